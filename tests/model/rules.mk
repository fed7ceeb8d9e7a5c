# model: seeded operations and faults on real processes, compared with an independent model (README.md).
#         ARGS='--seed 7 --steps 200'   ARGS='--seeds 20'   ARGS='--help'
# model-check: one short, fixed sequence; a part of check.
SHIFTED_CLOCK := $(B)/model/shifted_clock.so
MODEL = ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/model/run --clock $(abspath $(SHIFTED_CLOCK))

$(SHIFTED_CLOCK): $(B)/tests/model/shifted_clock.o
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(LINK) -shared -o $@ $^

model: all $(SHIFTED_CLOCK)
	@$(MODEL) $(ARGS)

model-check: all $(SHIFTED_CLOCK)
	@$(MODEL) --seed 1 --only jump_clock absence restart late_erasure

.PHONY: model model-check
