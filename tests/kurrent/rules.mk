# KurrentDB's official clients against annal. They are installed into build/kurrent.
#         TESTS=TestDeleteSuite, TESTS=test_python.Streams or TESTS=Failover selects tests of these targets.
# The Java and Rust clients are slow to install, so they are a part of check-long.
INTEGRATION_SUITES   += check-kurrent-go check-kurrent-python check-kurrent-node
INTEGRATION_PACKAGES += $(if $(shell command -v go),,golang-go)
INTEGRATION_SETUP    += $(INTERPOSE)
KURRENT_CLIENTS ?= build/kurrent
KURRENT_RUN      = ANNAL_BIN_DIR=$(abspath $(B)) KURRENT_CLIENTS=$(abspath $(KURRENT_CLIENTS))

build/kurrent/go-suite: tests/kurrent/go/go.mod tests/kurrent/go/go.sum
	@echo "  BUILD the tests of KurrentDB's Go client into $@"
	@command -v go >/dev/null || cluster/install-packages.sh golang-go
	@tests/kurrent/go/go.sh test -c -vet=off -o $(abspath $@) github.com/kurrent-io/KurrentDB-Client-Go/test

build/kurrent/python/.complete: tests/kurrent/requirements.txt
	@echo "  FETCH the packages of $< into $(@D)"
	@$(PYTHON) -m venv --clear $(@D) && $(@D)/bin/pip install --quiet --no-compile --requirement $<
	@touch $@

build/kurrent/node/.complete: tests/kurrent/node/package.json | deps-npm
	@echo "  FETCH the packages of $< into $(@D)"
	@rm -rf $(@D) && mkdir -p $(@D) && cp $< $(@D)
	@cd $(@D) && npm install --prefer-offline --no-audit --no-fund --no-update-notifier --loglevel=error --no-package-lock
	@touch $@

build/kurrent/java/.complete: tests/kurrent/java/pom.xml
	@echo "  FETCH the packages of $< into $(@D)"
	@command -v javac >/dev/null && command -v mvn >/dev/null || cluster/install-packages.sh default-jdk-headless maven
	@rm -rf $(@D) && mvn --batch-mode --quiet --file $< -DoutputDirectory=$(abspath $(@D)) \
	    org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies
	@touch $@

# Debian's Rust is too old for the client's dependencies.
build/kurrent/rust/.complete: tests/kurrent/rust/Cargo.toml tests/kurrent/rust/Cargo.lock
	@echo "  BUILD KurrentDB's Rust client into $(@D)"
	@cargo --version 2>/dev/null | awk -F '[ .]' '$$3 >= 89 { found = 1 } END { exit !found }' || \
	    { echo "check-kurrent-rust requires Rust 1.89 or later; install it with rustup" >&2; exit 1; }
	@cargo test --no-run --locked --manifest-path $< --target-dir $(@D)
	@touch $@

check-kurrent-go: all $(KURRENT_CLIENTS)/go-suite
	@$(KURRENT_RUN) $(PYTHON) tests/kurrent/go_suite.py $(TESTS)
	@$(if $(TESTS),,$(KURRENT_RUN) $(PYTHON) tests/kurrent/test_go.py)

check-kurrent-python: all $(INTERPOSE) $(KURRENT_CLIENTS)/python/.complete
	@$(KURRENT_RUN) PYTHONPATH=tests/kurrent $(KURRENT_CLIENTS)/python/bin/python -m unittest --verbose \
	    $(or $(TESTS),test_python test_leader_faults)

check-kurrent-node: all $(KURRENT_CLIENTS)/node/.complete
	@$(KURRENT_RUN) $(PYTHON) tests/kurrent/test_node.py --verbose $(TESTS)

check-kurrent-java: all $(KURRENT_CLIENTS)/java/.complete
	@$(KURRENT_RUN) $(PYTHON) tests/kurrent/test_compiled.py --verbose $(or $(TESTS),Java)

check-kurrent-rust: all $(KURRENT_CLIENTS)/rust/.complete
	@$(KURRENT_RUN) $(PYTHON) tests/kurrent/test_compiled.py --verbose $(or $(TESTS),Rust)


.PHONY: check-kurrent-go check-kurrent-python check-kurrent-node check-kurrent-java check-kurrent-rust
