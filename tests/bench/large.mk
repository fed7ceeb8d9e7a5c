# The benchmark of a store that is larger than its node's memory. It needs root and 65 GB of free disk space.
#
#   make bench-large LARGE="--dir DIR"     see tests/bench/large/main.py --help

LARGE_HISTORY := $(B)/tests/bench/large/history.o

$(B)/bench/large_fill: $(B)/tests/bench/large/fill.o $(LARGE_HISTORY) $(WITH_raft)
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ $(LIBS_raft)

$(B)/bench/large_driver: $(B)/tests/bench/large/driver.o $(LARGE_HISTORY) $(B)/client/tool/bench/histogram.o $(WITH_client)
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ $(LIBS_client)

bench-large: all $(B)/bench/large_fill $(B)/bench/large_driver
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/bench/large/main.py $(LARGE)
.PHONY: bench-large
