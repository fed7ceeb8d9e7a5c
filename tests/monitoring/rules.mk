# monitoring: the alert rules and the dashboard of cluster/monitoring, with a real Prometheus that scrapes a cluster.
INTEGRATION_SUITES  += monitoring
INTEGRATION_SERVERS += prometheus

monitoring: all
	@$(INSTALL_NPM)
	@tests/integration/unpack-server.sh prometheus
	@tests/monitoring/dashboard.sh
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=tests/system $(PYTHON) tests/monitoring/test_prometheus.py $(TESTS)

.PHONY: monitoring
