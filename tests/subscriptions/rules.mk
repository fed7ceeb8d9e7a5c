# check-subscriptions: the model test of persistent subscriptions. ARGS='--seed 7 --steps 200' chooses another run.
INTEGRATION_SUITES += check-subscriptions

check-subscriptions: all
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/subscriptions/model.py $(ARGS)

.PHONY: check-subscriptions
