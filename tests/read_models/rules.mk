# check-read-models: the read model helpers of Python, TypeScript and Go under seeded faults and migrations, with SQLite
#         and with PostgreSQL behind PgBouncer. Also Go's example and first service, which need PostgreSQL.
#         ARGS='--seed 7 --driver python --database sqlite --kind provided'
#         PART=sample runs Python with SQLite and TypeScript and Go with PostgreSQL, and the faults of sound transactions.
LONG_SUITES        += check-read-models
INTEGRATION_SUITES += check-read-models.sample
TYPED_TESTS        += tests/read_models/test_go.py
READ_MODEL_CLASSES = $(if $(filter sample,$(PART)),PythonSqliteTest PgTest)
READ_MODEL_FAULTS  = $(if $(filter sample,$(PART)),--driver python --driver pg --driver pgx --kind provided)
READ_MODEL_DRIVERS := build/typescript/drivers

$(READ_MODEL_DRIVERS)/.complete: tests/read_models/rules.mk
	@echo "  FETCH the database drivers into $(@D)"
	@$(INSTALL_NPM)
	@mkdir -p $(@D) && npm install --prefix $(@D) --no-audit --no-fund --loglevel=error \
	    --ignore-scripts pg@8.23.1 libsql@0.5.29 better-sqlite3@13.3.0 >&2
	@touch $@

check-read-models: all build/frameworks/.complete $(TYPESCRIPT_PACKAGE) $(READ_MODEL_DRIVERS)/.complete build/go/readmodels
	@tests/integration/unpack-server.sh postgresql pgbouncer
	@export ANNAL_BIN_DIR=$(abspath $(B)) \
	    NODE_PATH=$(abspath build/typescript/user/node_modules):$(abspath $(READ_MODEL_DRIVERS)/node_modules); \
	    $(if $(ARGS),,build/frameworks/bin/python tests/read_models/test_tables.py $(READ_MODEL_CLASSES) &&) \
	    $(if $(ARGS),,build/frameworks/bin/python tests/read_models/test_production.py $(READ_MODEL_CLASSES) &&) \
	    $(if $(ARGS),,build/frameworks/bin/python tests/read_models/test_deletions.py $(READ_MODEL_CLASSES) &&) \
	    $(if $(ARGS),,build/frameworks/bin/python tests/read_models/test_plans.py $(READ_MODEL_CLASSES) &&) \
	    $(if $(ARGS),,PYTHONPATH=client/python:tests/frameworks build/frameworks/bin/python tests/read_models/template_strings.py &&) \
	    $(if $(ARGS)$(filter sample,$(PART)),,build/frameworks/bin/python tests/read_models/test_go_cases.py &&) \
	    $(if $(ARGS),,$(WITH_GO) $(PYTHON) tests/read_models/test_go.py &&) \
	    build/frameworks/bin/python tests/read_models/faults.py $(or $(ARGS),$(READ_MODEL_FAULTS))

.PHONY: check-read-models
