# check-subscriptions: the model test of persistent subscriptions. ARGS='--seed 7 --steps 200' chooses another run.
# check-grpc-proxies: gRPC behind HAProxy and nginx, and behind Traefik if TRAEFIK names its program.
INTEGRATION_SUITES  += check-subscriptions check-grpc-proxies
INTEGRATION_SERVERS += haproxy
INTEGRATION_SETUP   += $(KURRENT_CLIENTS)/python/.complete

check-subscriptions: all
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/subscriptions/model.py $(ARGS)

check-grpc-proxies: all nginx $(KURRENT_CLIENTS)/python/.complete
	@tests/integration/unpack-server.sh haproxy
	@$(KURRENT_RUN) PYTHONPATH=tests/kurrent:tests/subscriptions $(KURRENT_CLIENTS)/python/bin/python -m unittest --verbose test_proxies

.PHONY: check-subscriptions check-grpc-proxies
