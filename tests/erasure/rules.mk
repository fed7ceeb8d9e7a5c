# check-erasure: erases marked data on real nodes, and searches for it at every stage (README.md).
#         ARGS='--seed 7 --seeds 20'   ARGS='--help'
INTEGRATION_SUITES += check-erasure
INTEGRATION_SETUP  += $(B)/model/shifted_clock.so

check-erasure: all $(B)/model/shifted_clock.so
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/erasure/run --clock $(abspath $(B)/model/shifted_clock.so) \
	    $(or $(ARGS),--seed 1 --nodes 3 --rounds 1 --no-import)

.PHONY: check-erasure
