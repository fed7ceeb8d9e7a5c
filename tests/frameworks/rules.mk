# check-frameworks: the framework adapters and the PostgreSQL import. The packages in requirements.txt are installed
#         into build/frameworks. FRAMEWORK=emmett runs one part; TESTS='Applications' runs tests of eventsourcing.
# check-moving: only the PostgreSQL import and export.     TESTS='test_postgres.Page test_postgres_history.Source'
INTEGRATION_SUITES  += check-eventsourcing check-emmett check-moving
INTEGRATION_SERVERS += postgresql pgbouncer
INTEGRATION_SETUP   += $(FRAMEWORKS)/.complete
FRAMEWORKS := build/frameworks

$(FRAMEWORKS)/.complete: tests/frameworks/requirements.txt
	@echo "  FETCH the packages of $< into $(FRAMEWORKS)"
	@{ $(PYTHON) -m venv --clear $(FRAMEWORKS) && $(FRAMEWORKS)/bin/pip install --quiet --requirement $<; } || \
	    { echo "check-frameworks: the installation failed; it needs a network and the package python3-venv" >&2; exit 1; }
	@touch $@

check-frameworks: $(addprefix check-,$(or $(FRAMEWORK),eventsourcing $(if $(TESTS),,moving emmett)))

check-eventsourcing: all $(FRAMEWORKS)/.complete
	@$(FRAMEWORKS)/bin/mypy --strict $(PYTHON_ADAPTERS)
	@ANNAL_BIN_DIR=$(abspath $(B)) $(FRAMEWORKS)/bin/python tests/frameworks/test_eventsourcing.py $(TESTS)

check-emmett: all deps-npm
	@tests/frameworks/emmett/build.sh
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/frameworks/test_emmett.py $(TESTS)

check-moving: all $(FRAMEWORKS)/.complete
	@tests/integration/unpack-server.sh postgresql pgbouncer
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=tests/frameworks $(FRAMEWORKS)/bin/python -m unittest --verbose \
	    $(or $(TESTS),test_postgres test_postgres_history)

.PHONY: check-frameworks check-eventsourcing check-emmett check-moving
