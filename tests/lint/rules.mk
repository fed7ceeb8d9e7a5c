# lint: what is wrong, by file and line.   format: rewrite what clang-format would write otherwise.
# clang-tidy takes most of the time, so it checks only files that have changed, or whose headers have, since they last passed.
# TIDY_SOURCES=FILE limits it to one file, and `make -k lint` continues after the first finding.
# Tools that find other things in each version are installed into build/lint-tools, in the versions of requirements.txt.
LINT_TOOLS := build/lint-tools
BIOME := tests/clients/typescript/biome.sh
# Python that is no test and no example.
# What uses a framework is checked where that is installed: `make check-frameworks`.
PYTHON_ADAPTERS = client/python/annal/eventsourcing.py $(wildcard client/python/annal/postgres/*.py)
PYTHON_SOURCES = $(shell git ls-files --cached --others --exclude-standard -- '*.py' ':!tests' ':!examples' 2>/dev/null) \
                 $(TYPED_TESTS)
# Test code that is formatted and type-checked like the sources. A suite's rules.mk can add to it.
TYPED_TESTS += tests/watchdog.py tests/system/project/test_suites.py

$(LINT_TOOLS)/.complete: tests/lint/requirements.txt .python-version
	@echo "  FETCH clang-format, clang-tidy, mypy and ruff into $(LINT_TOOLS)"
	@rm -rf $(LINT_TOOLS)
	@{ $(PYTHON) -m venv $(LINT_TOOLS) && $(LINT_TOOLS)/bin/pip install --quiet --no-compile --requirement $<; } || \
	    { echo "lint: the tools could not be installed; check the connection to PyPI" >&2; exit 1; }
	@touch $@

TIDY_SOURCES = $(filter-out $(shell grep -v '^\#' tests/lint/untidied.txt), \
               $(wildcard $(shell git ls-files --cached --others --exclude-standard -- '*.c' 2>/dev/null)))

# The static analyzer explores at most this many states in each function. `make check-long` uses its default, which takes
# six times as long.
TIDY_STATES ?= 20000
# The binary itself: the launcher in bin/ starts a Python interpreter for every file.
CLANG_TIDY = $$(echo $(LINT_TOOLS)/lib/python*/site-packages/clang_tidy/data/bin/clang-tidy)

TIDY_FLAGS  = -std=c23 -D_GNU_SOURCE -I. -Iclient/c -isystem $(GENERATED) --embed-dir=$(GENERATED) $(NANOPB_INCLUDE) \
              $(LIBRAFT:%=-isystem %/include)
TIDY_STAMPS := build/tidy/$(TIDY_STATES)
# A new finding is most likely in a file that has changed recently, so those come first.
TIDY_RECENT = $(filter $(TIDY_SOURCES),$(shell { git diff --name-only HEAD; git log -n 50 --format= --name-only; } 2>/dev/null))

lint: $(LINT_TOOLS)/.complete $(LIBRAFT_READY) $(KURRENT_SCHEMA) $(PAGE_BUNDLES)
	@$(MAKE) --no-print-directory -s -j$(CORES) lint-project lint-scripts $(patsubst %.c,$(TIDY_STAMPS)/%.ok,$(TIDY_RECENT) $(TIDY_SOURCES))

lint-project:
	@$(PYTHON) tests/lint/test_lint.py --quiet
	@$(PYTHON) tests/lint/lint.py
	@$(PYTHON) tests/lint/test_api_lint.py --quiet
	@$(PYTHON) tests/lint/api_lint.py
	@$(PYTHON) tests/lint/test_limit_lint.py --quiet
	@$(PYTHON) tests/lint/limit_lint.py
	@$(PYTHON) tests/defects/defects.py check

lint-scripts:
	@$(INSTALL_NPM)
	@$(LINT_TOOLS)/bin/ruff check --quiet --output-format concise
	@$(if $(PYTHON_SOURCES),$(LINT_TOOLS)/bin/ruff format --check $(PYTHON_SOURCES))
	@$(if $(PYTHON_SOURCES),$(LINT_TOOLS)/bin/mypy --strict $(filter-out $(PYTHON_ADAPTERS),$(PYTHON_SOURCES)))
	@$(BIOME) check
	@tests/page/lint.sh check

$(TIDY_STAMPS)/%.ok: %.c .clang-tidy tests/lint/rules.mk $(LINT_TOOLS)/.complete $(KURRENT_SCHEMA) | $(PAGE_BUNDLES)
	@echo "  TIDY  $<"; mkdir -p $(@D)
	@$(CLANG_TIDY) --quiet $< -- -Xclang -analyzer-config -Xclang max-nodes=$(TIDY_STATES) $(TIDY_FLAGS) -fno-caret-diagnostics
	@$(CC) $(TIDY_FLAGS) -MM -MP -MT $@ -MF $(@:.ok=.d) $<
	@touch $@
-include $(wildcard $(patsubst %.ok,%.d,$(filter $(TIDY_STAMPS)/%.ok,$(MAKECMDGOALS))))

format: $(LINT_TOOLS)/.complete
	@$(INSTALL_NPM)
	@git ls-files -z -- '*.c' '*.h' ':!client/annal.h' | xargs -0 -r $(LINT_TOOLS)/bin/clang-format -i
	@$(if $(PYTHON_SOURCES),$(LINT_TOOLS)/bin/ruff format --quiet $(PYTHON_SOURCES))
	@$(BIOME) check --write
	@tests/page/lint.sh check --write

.PHONY: lint lint-project lint-scripts format
