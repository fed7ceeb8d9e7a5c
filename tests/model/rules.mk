# model: seeded operations and faults on real processes, compared with an independent model (README.md).
#         ARGS='--seed 7 --steps 200'   ARGS='--seeds 20'   ARGS='--help'
SHIFTED_CLOCK := $(B)/model/shifted_clock.so
MODEL = ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/model/run --clock $(abspath $(SHIFTED_CLOCK))

$(SHIFTED_CLOCK): $(B)/tests/model/shifted_clock.o
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(LINK) -shared -o $@ $^

model: all $(SHIFTED_CLOCK)
	@$(MODEL) $(ARGS)

.PHONY: model
