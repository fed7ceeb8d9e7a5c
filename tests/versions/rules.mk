# check-versions: the clients on the oldest and the newest supported Python and Node.js, with warnings as errors.
#         PART=python-oldest runs one of them; CASES='lost frozen' selects tests as in check-clients.
RUNTIMES := python-oldest python-newest node-oldest node-newest
RUNTIME_python-oldest := python=3.9
RUNTIME_python-newest := python=3.15
RUNTIME_node-oldest   := nodejs=18
RUNTIME_node-newest   := nodejs=26
INTEGRATION_SUITES += $(RUNTIMES:%=check-versions.%)
INTEGRATION_SETUP  += build/runtimes/node-newest/.complete

build/runtimes/%/.complete: tests/versions/rules.mk
	@echo "  FETCH $(RUNTIME_$*) into $(@D)"
	@rm -rf $(@D) && mkdir -p build && flock build/conda.lock tests/versions/fetch.sh $(PYTHON) $(abspath $(@D)) $(RUNTIME_$*)
	@$(if $(filter python-%,$*),$(@D)/bin/python -m ensurepip >/dev/null 2>&1 && \
	    PIP_ROOT_USER_ACTION=ignore $(@D)/bin/python -m pip install --quiet msgpack)
	@touch $@

.PHONY: check-versions
