# failover: clients and subscribers while nodes are killed, frozen and restarted; then the checker.
#         ARGS='--seconds 600 --nodes 5 --seed 7'
prepare-failover: deps-build
	@cluster/install-packages.sh python3 python3-msgpack
	@$(MAKE) --no-print-directory -s -j$(CORES) all
failover: prepare-failover
	@ANNAL_BIN_DIR=$(abspath $(B)) $(SYSTEM_PYTHON) tests/failover/failover.py $(ARGS)

.PHONY: failover prepare-failover
