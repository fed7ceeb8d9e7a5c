# check-tokens: the three clients and the CLI with token_file, and the manual's steps with a real OpenID Connect provider.
# bench-tokens: compares appends with a JWT and with a stored token.
INTEGRATION_SUITES   += check-tokens
INTEGRATION_SETUP    += build/oidc/.complete $(B)/faults/application
TOKENS_PYTHON = ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=$(CURDIR)/tests/system:$(CURDIR)/client/python $(PYTHON) -B

build/oidc/.complete: tests/tokens/rules.mk | $(TYPESCRIPT_PACKAGE)
	@echo "  FETCH oidc-provider into $(@D)"
	@mkdir -p $(@D) && echo '{"private": true}' >$(@D)/package.json
	@cd $(@D) && npm install --no-audit --no-fund --ignore-scripts --loglevel=error oidc-provider@9.18.0
	@touch $@

check-tokens: all $(B)/faults/application $(B)/model/shifted_clock.so $(TYPESCRIPT_PACKAGE) build/oidc/.complete
	@cluster/install-packages.sh curl
	@$(TOKENS_PYTHON) -m unittest discover --verbose -s tests/tokens $(TESTS:%=-k %)

bench-tokens: all $(B)/model/shifted_clock.so
	@$(TOKENS_PYTHON) tests/tokens/bench.py

.PHONY: check-tokens bench-tokens
