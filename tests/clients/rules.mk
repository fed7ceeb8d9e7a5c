# check-clients: the cases that all clients share, and what single clients have beside them.
#         CLIENT=python CASES='lost frozen' runs those of one client with such a word in their names.
#         The Go client runs only with CLIENT=go. Warnings of Python and deprecations of Node.js are errors.
CLIENT_C := $(B)/client-c
$(B)/tests/clients/c/%.o: COMPILE += -Iclient/c
$(CLIENT_C): $(patsubst %.c,$(B)/%.o,$(wildcard tests/clients/c/*.c)) $(LIB_A) $(B)/base.a
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ -ljansson $(LIBS_base)

TYPED_TESTS += tests/clients/python/test_fast_encoder.py
# Some tests fork a program with threads on purpose. Node.js's other warnings are the client's own log, which the tests check.
STRICT_RUNTIMES := PYTHONWARNINGS='error,ignore:This process:DeprecationWarning' NODE_OPTIONS='--throw-deprecation --pending-deprecation'
CLIENTS_LOG      = $(B)/clients$(addprefix -,$(firstword $(CLIENT))).log

# Python only prints a warning from a finalizer, such as that of an unclosed socket, so the log is searched too.
check-clients: all $(CLIENT_C) $(if $(filter go,$(CLIENT)),build/go/driver) \
               $(if $(filter-out python c go,$(or $(CLIENT),all)),$(TYPESCRIPT_PACKAGE))
	@ANNAL_BIN_DIR=$(abspath $(B)) $(STRICT_RUNTIMES) bash -o pipefail -c \
	    '$(PYTHON) -u tests/clients/run.py $(CLIENT:%=--client %) $(CASES) 2>&1 | tee $(CLIENTS_LOG)'
	@! grep -E '^[A-Za-z]+Warning: ' $(CLIENTS_LOG)

# check-bundlers: installs the TypeScript client with npm 12 as the manual says, and runs it from each bundler's output.
check-bundlers: all $(TYPESCRIPT_PACKAGE)
	@ANNAL_BIN_DIR=$(abspath $(B)) NODE_PATH=$(abspath build/typescript/user/node_modules) \
	    node tests/clients/typescript/integration/bundlers.test.js

# check-go: lints the Go client, and runs its own tests and the shared cases under the race detector.
#         PART=lint, PART=tests or PART=cases runs one part, and TESTS=TestUpdate selects tests as `go test -run` does.
GO_PARTS             := lint tests cases
INTEGRATION_SUITES   += check-go
INTEGRATION_SETUP    += build/go/application
WITH_GO              := $(abspath tests/clients/go/go.sh)

build/go/driver build/go/application: GO_FLAGS := -race
build/go/driver build/go/application build/go/bench build/go/jobs build/go/readmodels: build/go/%: always
	@echo "  GO    $@"
	@$(WITH_GO) go build -C tests/clients/go $(GO_FLAGS) -o $(abspath $@) ./$*

build/go/staticcheck: tests/clients/rules.mk
	@echo "  FETCH staticcheck into $(@D)"
	@GOBIN=$(abspath $(@D)) $(WITH_GO) go install honnef.co/go/tools/cmd/staticcheck@v0.8.2
	@touch $@

ifeq ($(PART),lint)
check-go: build/go/staticcheck
	@for module in client/go tests/clients/go; do \
	    (cd $$module && $(WITH_GO) sh -ec 'gofmt -d . | (! grep .); go vet ./...; $(abspath $<) ./...') || exit 1; done
	@CGO_ENABLED=0 $(WITH_GO) go build -C client/go . ./annaltest
else ifeq ($(PART),tests)
check-go: all
	@ANNAL_BIN_DIR=$(abspath $(B)) $(WITH_GO) go test -C client/go -race -count=1 -run '$(TESTS)' .
else ifeq ($(PART),cases)
check-go:
	@$(MAKE) --no-print-directory check-clients CLIENT=go
else
check-go:
	@+$(call EACH_PART,$(GO_PARTS))
endif

.PHONY: check-clients check-bundlers check-go
