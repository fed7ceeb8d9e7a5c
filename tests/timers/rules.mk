# check-timers: timers with a due time under faults, with handlers in Python and TypeScript. By default it runs a few
#         scenarios.     ARGS='--seeds 4' runs all.     ARGS='--seed 7 --only freeze outage'
# timer-mutants: bugs that check-timers must find.     ARGS='python no-guard'
# bench-timers: what pending timers cost, and how fast due ones are handled.     ARGS='--help'
INTEGRATION_SUITES    += check-timers
INTEGRATION_IN_MEMORY += check-timers
TIMERS_PYTHON = ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=$(abspath client/python):$(abspath tests/system) $(PYTHON)

check-timers timer-mutants bench-timers: all $(B)/model/shifted_clock.so $(TYPESCRIPT_PACKAGE)

check-timers:
	@$(TIMERS_PYTHON) tests/timers/check.py $(or $(ARGS),--only races leader_kill outage undelete retention restore)

timer-mutants:
	@NODE_COMPILE='$(COMPILE)' NODE_LINK='$(filter-out $(CC),$(LINK)) $(B)/node/main.o $(B)/version.o $(WITH_node) $(LIBS_node)' \
	    $(TIMERS_PYTHON) tests/timers/mutants.py $(ARGS)

bench-timers:
	@$(TIMERS_PYTHON) tests/timers/bench.py $(ARGS)

.PHONY: check-timers timer-mutants bench-timers
