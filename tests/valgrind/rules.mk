# valgrind: the unit tests, seeds of the simulator, a node and the tool at work, under memcheck: uses of what was never
#           set, reads and writes out of bounds, memory that is lost. Prints the seconds of each; tests/valgrind/run says what is
#           left out, and why.
#           ARGS='--only raft/test_wire,system'
VALGRIND_SECONDS ?= 900

valgrind: export UNIT_PERCENT ?= 10
valgrind: deps all $(UNIT_TESTS) $(SIM)
	@cluster/install-packages.sh valgrind
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/valgrind/run --build $(B) --seconds $(VALGRIND_SECONDS) $(ARGS)

.PHONY: valgrind
