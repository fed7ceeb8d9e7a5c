# check-kurrent: KurrentDB's official clients against annal. They are installed into build/kurrent.
#         PART=go runs one of the parts; TESTS=TestDeleteSuite, TESTS=test_python.Streams or TESTS=Failover selects its tests.
#         PART=seats races the examples of consistency boundaries against annal's own clients.
#         PART=proxies uses HAProxy and nginx, and Traefik if TRAEFIK names its program.
#         The clients of PART=java and PART=rust are slow to install, so only check-long runs them.
KURRENT_PARTS        := go python node seats proxies
LONG_SUITES          += check-kurrent.proxies
LONG_SERVERS         += haproxy
INTEGRATION_SUITES   += $(filter-out %.proxies,$(KURRENT_PARTS:%=check-kurrent.%))
INTEGRATION_PACKAGES += $(if $(shell command -v go),,golang-go)
INTEGRATION_SETUP    += $(INTERPOSE) $(KURRENT_CLIENTS)/python/.complete $(KURRENT_CLIENTS)/node/.complete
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

build/kurrent/node/.complete: tests/kurrent/node/package.json
	@$(INSTALL_NPM)
	@echo "  FETCH the packages of $< into $(@D)"
	@rm -rf $(@D) && mkdir -p $(@D) && cp $< $(@D)
	@cd $(@D) && npm install --prefer-offline --no-audit --no-fund --no-update-notifier --loglevel=error --no-package-lock
	@touch $@

build/kurrent/java/.complete: tests/kurrent/java/pom.xml
	@echo "  FETCH the packages of $< into $(@D)"
	@javac --version 2>/dev/null | awk -F '[ .]' '$$2 >= 25 { found = 1 } END { exit !found }' || \
	    { echo "the tests of the Java client require JDK 25 or later; install it, and put it first in PATH" >&2; exit 1; }
	@command -v mvn >/dev/null || cluster/install-packages.sh maven
	@rm -rf $(@D) && mvn --batch-mode --quiet --file $< -DoutputDirectory=$(abspath $(@D)) \
	    org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies
	@touch $@

# Debian's Rust is too old for the client's dependencies.
build/kurrent/rust/.complete: tests/kurrent/rust/Cargo.toml tests/kurrent/rust/Cargo.lock
	@echo "  BUILD KurrentDB's Rust client into $(@D)"
	@cargo --version 2>/dev/null | awk -F '[ .]' '$$3 >= 100 { found = 1 } END { exit !found }' || \
	    { echo "the tests of the Rust client require Rust 1.100 or later; install it with rustup" >&2; exit 1; }
	@cargo test --no-run --locked --manifest-path $< --target-dir $(@D)
	@touch $@

KURRENT_UNITTEST = $(KURRENT_CLIENTS)/python/bin/python -m unittest --verbose

ifeq ($(PART),go)
check-kurrent: all $(KURRENT_CLIENTS)/go-suite
	@$(KURRENT_RUN) $(PYTHON) tests/kurrent/go_suite.py $(TESTS)
	@$(if $(TESTS),,$(KURRENT_RUN) $(PYTHON) tests/kurrent/test_go.py)
else ifeq ($(PART),python)
check-kurrent: all $(INTERPOSE) $(KURRENT_CLIENTS)/python/.complete
	@$(KURRENT_RUN) PYTHONPATH=tests/kurrent $(KURRENT_UNITTEST) $(or $(TESTS),test_python test_leader_faults)
else ifeq ($(PART),proxies)
check-kurrent: all $(KURRENT_CLIENTS)/python/.complete
	@tests/system/fetch-nginx.sh build/nginx
	@tests/integration/unpack-server.sh haproxy
	@$(KURRENT_RUN) PYTHONPATH=tests/kurrent:tests/subscriptions $(KURRENT_UNITTEST) $(or $(TESTS),test_proxies)
else ifeq ($(PART),seats)
check-kurrent: all $(KURRENT_CLIENTS)/python/.complete $(KURRENT_CLIENTS)/node/.complete $(TYPESCRIPT_PACKAGE)
	@command -v go >/dev/null || cluster/install-packages.sh golang-go
	@$(KURRENT_RUN) PYTHONPATH=tests/kurrent $(KURRENT_UNITTEST) $(or $(TESTS),test_seats)
else ifeq ($(PART),node)
check-kurrent: all $(KURRENT_CLIENTS)/node/.complete
	@$(KURRENT_RUN) $(PYTHON) tests/kurrent/test_node.py --verbose $(TESTS)
else ifneq ($(filter java rust,$(PART)),)
check-kurrent: all $(KURRENT_CLIENTS)/$(PART)/.complete
	@$(KURRENT_RUN) $(PYTHON) tests/kurrent/test_compiled.py --verbose $(or $(TESTS),$(if $(filter java,$(PART)),Java,Rust))
else
check-kurrent:
	@+$(call EACH_PART,$(KURRENT_PARTS))
endif
.PHONY: check-kurrent
