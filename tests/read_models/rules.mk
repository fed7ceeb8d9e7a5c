# check-read-models: the read model helpers of Python and TypeScript under seeded faults and migrations, with SQLite
#         and with PostgreSQL behind PgBouncer. better-sqlite3 and node:sqlite need a newer Node.js than Debian's.
#         ARGS='--seed 7 --driver python --database sqlite --kind provided'
INTEGRATION_SUITES += check-read-models
READ_MODEL_DRIVERS := build/typescript/drivers

$(READ_MODEL_DRIVERS)/.complete: tests/read_models/rules.mk
	@echo "  FETCH the database drivers into $(@D)"
	@mkdir -p $(@D) && npm install --prefix $(@D) --no-audit --no-fund --loglevel=error \
	    --ignore-scripts pg@8.16.3 libsql@0.5.22 better-sqlite3@13.2.0 >&2
	@touch $@

# WITH_RELEASES=yes adds the programs of releases 0.4 and 0.5, as `make check-long` does.
check-read-models: all build/frameworks/.complete $(TYPESCRIPT_PACKAGE) $(READ_MODEL_DRIVERS)/.complete \
                   build/runtimes/node-newest/.complete
	@tests/integration/unpack-server.sh postgresql pgbouncer
	@export ANNAL_BIN_DIR=$(abspath $(B)) \
	    NODE_PATH=$(abspath build/typescript/user/node_modules):$(abspath $(READ_MODEL_DRIVERS)/node_modules); \
	    $(if $(ARGS),,build/frameworks/bin/python tests/read_models/test_tables.py &&) \
	    $(if $(ARGS),,build/frameworks/bin/python tests/read_models/test_production.py &&) \
	    $(if $(ARGS),,build/frameworks/bin/python tests/read_models/test_deletions.py &&) \
	    $(if $(ARGS),,build/frameworks/bin/python tests/read_models/test_plans.py &&) \
	    $(if $(WITH_RELEASES),build/frameworks/bin/python tests/read_models/releases.py &&) \
	    build/frameworks/bin/python tests/read_models/faults.py $(ARGS)

# check-template-strings: a PostgreSQL model whose statements are template strings, which need Python 3.14.
check-template-strings: all build/runtimes/python-newest/.complete
	@tests/integration/unpack-server.sh postgresql
	@cluster/install-packages.sh libpq5
	@PIP_ROOT_USER_ACTION=ignore build/runtimes/python-newest/bin/python -m pip install --quiet --upgrade \
	    --target build/template-strings 'psycopg~=3.3.0'
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=build/template-strings:client/python:tests/frameworks \
	    build/runtimes/python-newest/bin/python -B tests/read_models/template_strings.py

.PHONY: check-read-models check-template-strings
