# check-python-extras: the Python client with pydantic and PostgreSQL, and installed from its packages.
#         TESTS='Packages' runs one class.
INTEGRATION_SUITES += check-python-extras

check-python-extras: all build/frameworks/.complete
	@tests/integration/unpack-server.sh postgresql
	@ANNAL_BIN_DIR=$(abspath $(B)) $(FRAMEWORKS)/bin/python tests/frameworks/test_python_extras.py $(TESTS)

.PHONY: check-python-extras
