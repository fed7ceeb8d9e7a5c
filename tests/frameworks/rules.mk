# check-frameworks: the clients with other projects' packages. Those in requirements.txt are installed into build/frameworks.
#         PART=emmett runs one of the parts; PART=eventsourcing TESTS=Applications selects tests of a part.
FRAMEWORK_PARTS     := eventsourcing emmett postgres python typescript
LONG_SUITES         += check-frameworks.postgres
INTEGRATION_SUITES  += $(filter-out %.postgres,$(FRAMEWORK_PARTS:%=check-frameworks.%))
INTEGRATION_SERVERS += postgresql pgbouncer
INTEGRATION_SETUP   += $(FRAMEWORKS)/.complete
FRAMEWORKS := build/frameworks

$(FRAMEWORKS)/.complete: tests/frameworks/requirements.txt
	@echo "  FETCH the packages of $< into $(FRAMEWORKS)"
	@{ $(PYTHON) -m venv --clear $(FRAMEWORKS) && $(FRAMEWORKS)/bin/pip install --quiet --requirement $<; } || \
	    { echo "check-frameworks: the installation failed; it needs a network" >&2; exit 1; }
	@touch $@

ifeq ($(PART),eventsourcing)
check-frameworks: all $(FRAMEWORKS)/.complete
	@$(FRAMEWORKS)/bin/mypy --strict $(PYTHON_ADAPTERS)
	@ANNAL_BIN_DIR=$(abspath $(B)) $(FRAMEWORKS)/bin/python tests/frameworks/test_eventsourcing.py $(TESTS)
else ifeq ($(PART),emmett)
check-frameworks: all
	@$(INSTALL_NPM)
	@tests/frameworks/emmett/build.sh
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/frameworks/test_emmett.py $(TESTS)
else ifeq ($(PART),postgres)
check-frameworks: all $(FRAMEWORKS)/.complete
	@tests/integration/unpack-server.sh postgresql pgbouncer
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=tests/frameworks $(FRAMEWORKS)/bin/python -m unittest --verbose \
	    $(or $(TESTS),test_postgres test_postgres_history)
else ifeq ($(PART),python)
check-frameworks: all $(FRAMEWORKS)/.complete
	@tests/integration/unpack-server.sh postgresql
	@ANNAL_BIN_DIR=$(abspath $(B)) $(FRAMEWORKS)/bin/python tests/frameworks/test_python_extras.py $(TESTS)
	@$(if $(TESTS),,$(FRAMEWORKS)/bin/python tests/frameworks/test_decoding.py)
else ifeq ($(PART),typescript)
check-frameworks: all $(TYPESCRIPT_PACKAGE)
	@tests/integration/unpack-server.sh postgresql
	@ANNAL_BIN_DIR=$(abspath $(B)) NODE_PATH=$(abspath build/typescript/user/node_modules) \
	    $(PYTHON) tests/clients/typescript/integration/run.py
else
check-frameworks:
	@+$(call EACH_PART,$(FRAMEWORK_PARTS))
endif
.PHONY: check-frameworks
