# check-frameworks: the suites that frameworks have for their stores, against the adapters, and the examples.
#         What requirements.txt names is installed into build/frameworks, from the network.
#         FRAMEWORK=emmett runs that one alone; TESTS='Applications Boundaries.test_append_read' these tests of eventsourcing.
#         EMMETT=FOLDER is a clone of Emmett's repository, where its suites are.
# check-moving: a part of it: events from PostgreSQL to annal and back.     TESTS='MovingIn Page'
FRAMEWORKS := build/frameworks

$(FRAMEWORKS)/.complete: tests/frameworks/requirements.txt
	@echo "  FETCH eventsourcing and psycopg into $(FRAMEWORKS)"
	@{ $(PYTHON) -m venv --clear $(FRAMEWORKS) && $(FRAMEWORKS)/bin/pip install --quiet --requirement $<; } || \
	    { echo "check-frameworks: it could not be installed: is there a network, and the package python3-venv?" >&2; exit 1; }
	@touch $@

check-frameworks: $(addprefix check-,$(or $(FRAMEWORK),eventsourcing $(if $(TESTS),,moving emmett)))

check-eventsourcing: all $(FRAMEWORKS)/.complete
	@$(FRAMEWORKS)/bin/mypy --strict $(PYTHON_ADAPTERS)
	@ANNAL_BIN_DIR=$(abspath $(B)) $(FRAMEWORKS)/bin/python tests/frameworks/test_eventsourcing.py $(TESTS)

check-emmett: all
	@if command -v npm >/dev/null; then EMMETT="$(EMMETT)" tests/frameworks/emmett/build.sh && \
	    ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/frameworks/test_emmett.py $(TESTS); \
	else echo "check-frameworks: Emmett is left out, there is no npm"; fi

check-moving: all $(FRAMEWORKS)/.complete
	@ls /usr/lib/postgresql/*/bin/initdb >/dev/null 2>&1 || cluster/install-packages.sh postgresql
	@ANNAL_BIN_DIR=$(abspath $(B)) $(FRAMEWORKS)/bin/python tests/frameworks/test_postgres.py $(TESTS)

# The figure of docs/guides/migrating.md.
bench-moving: all $(FRAMEWORKS)/.complete
	@ANNAL_BIN_DIR=$(abspath $(B)) $(FRAMEWORKS)/bin/python tests/frameworks/bench_postgres.py

# Decisions on annal and on other stores of the framework.     SECONDS=5
bench-boundaries: all $(FRAMEWORKS)/.complete
	@ls /usr/lib/postgresql/*/bin/initdb >/dev/null 2>&1 || cluster/install-packages.sh postgresql
	@ANNAL_BIN_DIR=$(abspath $(B)) tests/bench/peers/namespace.py $(FRAMEWORKS)/bin/python \
	    tests/frameworks/bench_boundaries.py $(if $(filter command%,$(origin SECONDS)),$(SECONDS))

.PHONY: check-frameworks check-eventsourcing check-emmett check-moving bench-moving bench-boundaries
