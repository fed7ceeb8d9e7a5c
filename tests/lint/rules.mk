# lint: what is wrong, by file and line.   format: rewrite what clang-format would write otherwise.
# clang-tidy takes most of the time: TIDY_SOURCES=FILE limits it to one file.
# Tools that find other things in each version are installed into build/lint-tools, in the versions of requirements.txt.
PYTHON     ?= /usr/bin/python3
LINT_TOOLS := build/lint-tools
# TypeScript and JavaScript are looked at where there is npm, which brings the linter.
BIOME := tests/clients/typescript/biome.sh
# Python that is no test and no example.
# What uses a framework is checked where that is installed: `make check-frameworks`.
PYTHON_ADAPTERS = client/python/annal/eventsourcing.py $(wildcard client/python/annal/postgres/*.py)
PYTHON_SOURCES = $(shell git ls-files --cached --others --exclude-standard -- '*.py' ':!tests' ':!examples' 2>/dev/null)

$(LINT_TOOLS)/.complete: tests/lint/requirements.txt
	@echo "  FETCH clang-format, clang-tidy, mypy and ruff into $(LINT_TOOLS)"
	@rm -rf $(LINT_TOOLS)
	@{ $(PYTHON) -m venv $(LINT_TOOLS) && $(LINT_TOOLS)/bin/pip install --quiet --no-compile --requirement $<; } || \
	    { echo "lint: they could not be installed: is there a network, and the package python3-venv?" >&2; exit 1; }
	@touch $@

TIDY_SOURCES = $(filter-out $(shell grep -v '^\#' tests/lint/untidied.txt), \
               $(wildcard $(shell git ls-files --cached --others --exclude-standard -- '*.c' 2>/dev/null)))

# The static analyzer explores at most this many states in each function. `make check-long` uses its default, which takes
# six times as long.
TIDY_STATES ?= 20000
# The binary itself: the launcher in bin/ starts a Python interpreter for every file.
CLANG_TIDY = $$(echo $(LINT_TOOLS)/lib/python*/site-packages/clang_tidy/data/bin/clang-tidy)

lint: $(LINT_TOOLS)/.complete $(LIBRAFT_READY) $(KURRENT_SCHEMA)
	@$(PYTHON) tests/lint/test_lint.py --quiet
	@$(PYTHON) tests/lint/lint.py
	@$(PYTHON) tests/lint/test_api_lint.py --quiet
	@$(PYTHON) tests/lint/api_lint.py
	@$(PYTHON) tests/lint/test_limit_lint.py --quiet
	@$(PYTHON) tests/lint/limit_lint.py
	@$(PYTHON) tests/defects/defects.py check
	@$(LINT_TOOLS)/bin/ruff check --quiet --output-format concise
	@$(if $(PYTHON_SOURCES),$(LINT_TOOLS)/bin/ruff format --check $(PYTHON_SOURCES))
	@$(if $(PYTHON_SOURCES),$(LINT_TOOLS)/bin/mypy --strict $(filter-out $(PYTHON_ADAPTERS),$(PYTHON_SOURCES)))
	@$(BIOME) check
	@tests/page/lint.sh check
	@printf '%s\n' $(TIDY_SOURCES) | xargs -r -P 2 -I FILE $(CLANG_TIDY) --quiet FILE -- \
	    -Xclang -analyzer-config -Xclang max-nodes=$(TIDY_STATES) \
	    -std=c11 -D_GNU_SOURCE -I. -Iclient/c -isystem $(GENERATED) $(NANOPB_INCLUDE) -fno-caret-diagnostics $(LIBRAFT:%=-isystem %/include)

format: $(LINT_TOOLS)/.complete
	@git ls-files -z -- '*.c' '*.h' ':!client/annal.h' | xargs -0 -r $(LINT_TOOLS)/bin/clang-format -i
	@$(if $(PYTHON_SOURCES),$(LINT_TOOLS)/bin/ruff format --quiet $(PYTHON_SOURCES))
	@$(BIOME) check --write
	@tests/page/lint.sh check --write

.PHONY: lint format
