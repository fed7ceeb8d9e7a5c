# check-tracing: the Python and TypeScript clients with OpenTelemetry's SDKs. TESTS=FailoverTest selects tests.
# check-tracing-guide: the guide's workers with the auto-instrumentation, which is slow to install. Part of check-long.
INTEGRATION_SUITES += check-tracing
# Inside the TypeScript client's directory, so that Node.js finds both the client and the SDK.
TRACING := build/typescript/user/tracing
# The latest sdk-trace-node accepts no newer API than 1.9.

$(TRACING)/.complete: tests/tracing/rules.mk | $(TYPESCRIPT_PACKAGE)
	@echo "  FETCH OpenTelemetry's SDKs into $(@D)"
	@$(PYTHON) -m venv --clear $(@D) && $(@D)/bin/pip install --quiet --no-compile msgpack opentelemetry-sdk==1.46.2
	@npm install --prefix $(@D) --no-audit --no-fund --ignore-scripts --loglevel=error \
	    @opentelemetry/api@1.9.1 @opentelemetry/sdk-trace-node@2.12.2
	@touch $@

check-tracing: all $(TRACING)/.complete
	@cp tests/tracing/application.mts $(TRACING)/
	@build/typescript/package/node_modules/.bin/tsc --strict --target esnext --lib esnext --module nodenext --skipLibCheck \
	    --types node --typeRoots build/typescript/package/node_modules/@types $(TRACING)/application.mts
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=tests/system:client/python $(TRACING)/bin/python tests/tracing/test_tracing.py $(TESTS)

$(TRACING)-guide/.complete: tests/tracing/rules.mk | $(TYPESCRIPT_PACKAGE)
	@echo "  FETCH OpenTelemetry's auto-instrumentation into $(@D)"
	@$(PYTHON) -m venv --clear $(@D) && $(@D)/bin/pip install --quiet --no-compile msgpack \
	    opentelemetry-distro==0.67b2 opentelemetry-exporter-otlp-proto-http==1.46.2
	@npm install --prefix $(@D) --no-audit --no-fund --ignore-scripts --loglevel=error \
	    @opentelemetry/api@1.10.0 @opentelemetry/auto-instrumentations-node@0.85.0 signal-exit@4.1.0
	@touch $@

check-tracing-guide: all $(TRACING)-guide/.complete
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=tests/system:client/python $(TRACING)-guide/bin/python tests/tracing/test_shutdown.py $(TESTS)

.PHONY: check-tracing check-tracing-guide
