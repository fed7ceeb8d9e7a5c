# check-versions: the clients on the oldest and the newest supported Python and Node.js, with warnings as errors.
#         PART=python-oldest runs one of them; CASES='lost frozen' selects tests as in check-clients.
RUNTIMES := python-oldest python-newest node-oldest node-newest
RUNTIME_python-oldest := python=3.9
RUNTIME_python-newest := python=3.15
RUNTIME_node-oldest   := nodejs=18
RUNTIME_node-newest   := nodejs=26
# Each Python has a pydantic. The oldest also tests the oldest pydantic whose models get a fast encoder.
PYDANTIC_python-oldest := pydantic==2.0
PYDANTIC_python-newest := $(shell grep '^pydantic==' tests/frameworks/requirements.txt)
PYDANTIC_FAST          := build/runtimes/pydantic-fast
TYPED_TESTS        += tests/clients/python/test_fast_encoder.py
INTEGRATION_SUITES += $(RUNTIMES:%=check-versions.%)
INTEGRATION_SETUP  += build/runtimes/node-newest/.complete

build/runtimes/%/.complete: tests/versions/rules.mk tests/frameworks/requirements.txt
	@echo "  FETCH $(RUNTIME_$*) into $(@D)"
	@rm -rf $(@D) && mkdir -p build && flock build/conda.lock tests/versions/fetch.sh $(PYTHON) $(abspath $(@D)) $(RUNTIME_$*)
	@$(if $(filter python-%,$*),$(@D)/bin/python -m ensurepip >/dev/null 2>&1 && \
	    PIP_ROOT_USER_ACTION=ignore $(@D)/bin/python -m pip install --quiet msgpack $(PYDANTIC_$*))
	@touch $@

$(PYDANTIC_FAST)/.complete: build/runtimes/python-oldest/.complete
	@rm -rf $(@D) && PIP_ROOT_USER_ACTION=ignore $(<D)/bin/python -m pip install --quiet --target $(@D) pydantic==2.8.0
	@touch $@

# The tests of each client, the guides' programs and the protocol's examples. The shared cases mostly wait for faults.
VERSION_TESTS = --jobs 3 $(or $(CASES),test_ test.js programs examples)
# Some tests fork a program with threads on purpose.
PYTHON_WARNINGS := error,ignore:This process:DeprecationWarning

ifneq ($(filter python-%,$(PART)),)
# A warning in a finalizer, such as that of an unclosed socket, is only printed.
check-versions: all build/runtimes/$(PART)/.complete
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONWARNINGS='$(PYTHON_WARNINGS)' bash -o pipefail -c \
	    'build/runtimes/$(PART)/bin/python tests/versions/run.py --client python $(VERSION_TESTS) 2>&1 | tee build/runtimes/$(PART).log'
	@! grep -E '^[A-Za-z]+Warning: ' build/runtimes/$(PART).log
ifeq ($(PART),python-oldest)
	@PYTHONPATH=client/python:$(PYDANTIC_FAST) build/runtimes/$(PART)/bin/python -B tests/clients/python/test_fast_encoder.py
check-versions: $(PYDANTIC_FAST)/.complete
endif
else ifneq ($(filter node-%,$(PART)),)
# Other warnings are the client's own log, which the tests check.
check-versions: all $(TYPESCRIPT_PACKAGE) build/runtimes/$(PART)/.complete
	@ANNAL_BIN_DIR=$(abspath $(B)) PATH="$(abspath build/runtimes/$(PART)/bin):$$PATH" \
	    NODE_OPTIONS='--throw-deprecation --pending-deprecation' $(PYTHON) tests/clients/run.py --client typescript $(VERSION_TESTS)
else
check-versions:
	@+$(call EACH_PART,$(RUNTIMES))
endif
.PHONY: check-versions
