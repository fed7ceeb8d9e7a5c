# check-timers: timers with a due time under faults, with the schedulers of Python, TypeScript and the CLI together. By default it runs a
#         few scenarios.     ARGS='--seeds 4' runs all.     ARGS='--seed 7 --only freeze outage'
# timer-mutants: bugs that check-timers must find.     ARGS='python no-guard'
# bench-timers: what pending timers cost, and how fast due ones are handled.     ARGS='--help'
INTEGRATION_SUITES    += check-timers
INTEGRATION_IN_MEMORY += check-timers
TIMERS_PYTHON = ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=$(abspath client/python):$(abspath tests/system) $(PYTHON)

check-timers timer-mutants bench-timers: all $(B)/model/shifted_clock.so $(TYPESCRIPT_PACKAGE)

check-timers:
	@$(TIMERS_PYTHON) tests/timers/check.py $(or $(ARGS),--only races leader_kill outage undelete restore)

timer-mutants:
	@CLI_COMPILE='$(COMPILE)' CLI_LINK='$(B)/client/tool/main.o $(B)/version.o $(WITH_client) $(LIBS_client) -lm' \
	    $(TIMERS_PYTHON) tests/timers/mutants.py $(ARGS)

bench-timers:
	@$(TIMERS_PYTHON) tests/timers/bench.py $(ARGS)

.PHONY: check-timers timer-mutants bench-timers
