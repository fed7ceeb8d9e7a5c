# generate: sends generated requests with extreme values to nodes under the address and undefined behavior sanitizers.
#         ARGS='--seed 7 --seconds 600', or ARGS='--seed 7 --requests 500 --verbose'
#         Without ARGS it uses fixed seeds, for one plain node and for three nodes with TLS and authentication.
GENERATOR = ANNAL_BIN_DIR=$(abspath $(SANITIZED_BUILD)) $(PYTHON) tests/generator/run.py
LONG_SUITES += generate

generate:
	@+$(call make_sanitized,all)
	@$(GENERATOR) $(or $(ARGS),--seed 1 --requests 1500)
	@$(if $(ARGS),,$(GENERATOR) --seed 6 --requests 500)

.PHONY: generate
