# model: seeded operations and faults on real processes, compared with an independent model (README.md).
#         ARGS='--seed 7 --steps 200'   ARGS='--seeds 20'   ARGS='--help'
# model-check: one short, fixed sequence; a part of check.
# model-long: random seeds, then the steps that write many events; a part of check-long.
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

model-long: all $(SHIFTED_CLOCK)
	@$(MODEL) --seeds 4 --steps 40
	@$(MODEL) --only long_catch_up slow_collector busy_reads catch_up_under_erasures

check-long: model-long

.PHONY: model model-check model-long
