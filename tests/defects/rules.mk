# Planted defects, each of which a simulator must find (README.md): a build of its own, in which copies with the defects
# in them stand for the sources that they change. DEFECTS is the folder of these copies, and set in that build only.
DEFECTS_BUILD := $(B)/defects
DEFECTS       ?=
# For each defect: runs of the simulator of raft (two to a seed), seeds of whole nodes.
MUTANT_RUNS       ?= 200
WHOLE_MUTANT_RUNS ?= 400
# The first holds back garbage collection, which on real nodes can finish before a test sees the mutant. The second has virtual time.
MUTANT_UNIT_TESTS := unit/storage/test_erasure_complete unit/node/test_intake unit/node/test_write_turns

ifneq ($(DEFECTS),)
$(patsubst $(DEFECTS)/%.c,$(B)/%.o,$(shell find $(DEFECTS) -name '*.c')): $(B)/%.o: $(DEFECTS)/%.c | $(LIBRAFT_READY)
	@mkdir -p $(@D)
	@echo "  CC    $<"
	@$(COMPILE) -Wno-misleading-indentation -MMD -MP -c $< -o $@

$(ANNALD) $(MUTANT_UNIT_TESTS:%=$(B)/%): $(B)/tests/defects/defects.o
endif

MUTANT_OPTIONS_sim       = --rows tests/sim/regressions --runs $(MUTANT_RUNS) --seeds 10001-$$((10000 + $(MUTANT_RUNS) / 2))
MUTANT_OPTIONS_sim-whole = --seeds 1-$(WHOLE_MUTANT_RUNS)

# PART=sim or PART=sim-whole runs one simulator's mutants, and PART=processes those of annald.
mutants:
ifeq ($(PART),processes)
	@$(MAKE) --no-print-directory -j$(CORES) all $(SHIFTED_CLOCK)
	@tests/defects/defects.py plant $(DEFECTS_BUILD)/sources
	@$(MAKE) --no-print-directory -j$(CORES) B=$(DEFECTS_BUILD) DEFECTS=$(DEFECTS_BUILD)/sources $(DEFECTS_BUILD)/annald \
	    $(MUTANT_UNIT_TESTS:%=$(DEFECTS_BUILD)/%)
	@ln -sfn ../annal ../model -t $(DEFECTS_BUILD)
	@ANNAL_BIN_DIR=$(abspath $(DEFECTS_BUILD)) SHIFTED_CLOCK_LIBRARY=$(abspath $(SHIFTED_CLOCK)) \
	    tests/defects/defects.py run $(PYTHON) $(ARGS)
else ifdef MUTANT_OPTIONS_$(PART)
	@tests/defects/defects.py plant $(DEFECTS_BUILD)/sources
	@$(MAKE) --no-print-directory -j$(CORES) B=$(DEFECTS_BUILD) DEFECTS=$(DEFECTS_BUILD)/sources $(DEFECTS_BUILD)/$(PART)
	@tests/defects/defects.py find $(PART) $(DEFECTS_BUILD)/$(PART) $(MUTANT_OPTIONS_$(PART)) $(ARGS)
else
	@+$(call EACH_PART,sim sim-whole processes)
endif
.PHONY: mutants
