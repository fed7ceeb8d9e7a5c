# generate: sends generated requests with extreme values to nodes under the address and undefined behavior sanitizers.
#         ARGS='--seed 7 --seconds 600', or ARGS='--seed 7 --requests 500 --verbose'
# generate-short: the same with fixed seeds, for one plain node and for three nodes with TLS and authentication.
GENERATOR = ANNAL_BIN_DIR=$(abspath $(SANITIZED_BUILD)) $(PYTHON) tests/generator/run.py
INTEGRATION_SUITES += generate-short

generate: sanitized-programs
	@$(GENERATOR) $(ARGS)

generate-short: sanitized-programs
	@$(GENERATOR) --seed 1 --requests 1500
	@$(GENERATOR) --seed 6 --requests 500

.PHONY: generate generate-short
