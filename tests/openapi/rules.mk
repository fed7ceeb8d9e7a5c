# check-openapi: a real node matches node/http/openapi.json, according to Schemathesis and to a generated client.
#         The tools in requirements.txt are installed into build/openapi from the network.
#         SEED=7 EXAMPLES_PER_METHOD=500 generates other and more requests; TESTS=OpenApiTest.test_… runs one test.
OPENAPI_TOOLS := build/openapi
LONG_SUITES += check-openapi

$(OPENAPI_TOOLS)/.complete: tests/openapi/requirements.txt
	@echo "  FETCH Schemathesis and openapi-python-client into $(OPENAPI_TOOLS)"
	@{ $(PYTHON) -m venv --clear $(OPENAPI_TOOLS) && $(OPENAPI_TOOLS)/bin/pip install --quiet --requirement $<; } || \
	    { echo "check-openapi: the installation failed; it needs a network" >&2; exit 1; }
	@touch $@

check-openapi: all $(OPENAPI_TOOLS)/.complete
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=tests/system:docs PATH="$(abspath $(OPENAPI_TOOLS))/bin:$$PATH" \
	    python tests/openapi/test_openapi.py $(TESTS)

.PHONY: check-openapi
