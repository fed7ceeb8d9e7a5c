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

# model-undo: a mistake in a seeded history, undone by a restore and compared with a model.     ARGS='--seed 7 --seeds 20'
INTEGRATION_SUITES += model-undo
INTEGRATION_SETUP  += $(SHIFTED_CLOCK)

model-undo: all $(SHIFTED_CLOCK)
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/model/undo --clock $(abspath $(SHIFTED_CLOCK)) $(or $(ARGS),--seed 3 --seeds 3)

# model-tags: a restore with --tags, compared with a plain one.     ARGS='--seed 7 --seeds 20'
INTEGRATION_SUITES += model-tags

model-tags: all $(SHIFTED_CLOCK)
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/model/tags --clock $(abspath $(SHIFTED_CLOCK)) $(or $(ARGS),--seed 1 --releases)

.PHONY: model model-undo model-tags
