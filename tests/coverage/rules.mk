# cov: which branches the tests take: unit tests, and shares of the simulator, of the failing calls and of the
#      system tests, in a build that counts; a table, build/cov/index.html and build/cov/summary.json. Fails when
#      a folder has less than tests/coverage/report.py says.
#      COV_SEEDS=1-100   COV_SYSTEM='test_append test_trim'
COV_BUILD  := build/cov
COV_SEEDS  ?= 1-15
COV_FAILS  ?= 40
COV_SYSTEM ?= test_backup test_cluster test_cluster_grow test_cluster_life test_local
# What the guard does without one of its rows is only counted here: tests/sim/check.sh judges it. Nor is a seed that
# fails to be made smaller, which would take longer than all else.
COV_ROWS   := none all-clamp all-barrier all-hold all-commit all-serial all-jump all-vote all-flow all-failstop \
              all-members all-elect
# Unoptimized, and perhaps beside other work: nothing here is about time.
COV_MAKE   := $(MAKE) --no-print-directory -j$(CORES) FLAVOUR=cov UNIT_SECONDS=3600

# The first rounds by chance take the branches that the last ones do.
cov: export UNIT_PERCENT ?= 25
# A node that is killed while it writes its counters leaves some that others cannot add to: they say so here, and not
# among what they tell their users, which tests read.
cov: export GCOV_ERROR_FILE := $(abspath $(COV_BUILD))/counters.log
# What ran before does not count, nor what was built of other sources: gcovr fails when they differ.
cov: deps
	$(if $(findstring clang,$(CC)),$(error cov counts branches as GCC does; put GCC 16 and its gcov first in PATH))
	@cluster/install-packages.sh gcovr
	@rm -rf $(COV_BUILD)
	@$(COV_MAKE) unit
	@$(COV_MAKE) sim SEEDS=$(COV_SEEDS)
	@for rows in $(COV_ROWS); do $(COV_BUILD)/sim --seeds 1-2 --rows $$rows --expect-violation >/dev/null 2>&1 || true; done
	@$(COV_MAKE) fail-loops SAMPLE=$(COV_FAILS) FAIL_CHECK='$(FAIL_CHECK),member'
	@$(COV_MAKE) system TESTS='$(COV_SYSTEM)'
	@$(PYTHON) tests/coverage/report.py $(COV_BUILD)

.PHONY: cov
