# Planted defects, each of which a simulator must find (README.md): a build of its own, in which copies with the defects
# in them stand for the sources that they change. DEFECTS is the folder of these copies, and set in that build only.
DEFECTS_BUILD := $(B)/defects
DEFECTS       ?=
DEFECTS_FOUND := tests/defects/defects.py find
# For each defect: runs of the simulator of raft (two to a seed), seeds of whole nodes.
MUTANT_RUNS       ?= 200
WHOLE_MUTANT_RUNS ?= 400

ifneq ($(DEFECTS),)
$(patsubst $(DEFECTS)/%.c,$(B)/%.o,$(shell find $(DEFECTS) -name '*.c')): $(B)/%.o: $(DEFECTS)/%.c | $(LIBRAFT_READY)
	@mkdir -p $(@D)
	@echo "  CC    $<"
	@$(COMPILE) -Wno-misleading-indentation -MMD -MP -c $< -o $@
endif

define build_with_defects
@tests/defects/defects.py plant $(DEFECTS_BUILD)/sources
@$(MAKE) --no-print-directory -j2 B=$(DEFECTS_BUILD) DEFECTS=$(DEFECTS_BUILD)/sources $(DEFECTS_BUILD)/$(1)
endef
.PHONY: sim-mutants sim-whole-mutants
sim-mutants:
	$(call build_with_defects,sim)
	@$(DEFECTS_FOUND) sim $(DEFECTS_BUILD)/sim --rows tests/sim/regressions --runs $(MUTANT_RUNS) \
	    --seeds 10001-$$((10000 + $(MUTANT_RUNS) / 2)) $(ARGS)
sim-whole-mutants:
	$(call build_with_defects,sim-whole)
	@$(DEFECTS_FOUND) sim-whole $(DEFECTS_BUILD)/sim-whole --seeds 1-$(WHOLE_MUTANT_RUNS) $(ARGS)
