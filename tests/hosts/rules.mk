# check-hosts: the first services inside web servers, task queues and test runners. TESTS=test_forks selects tests.
#         PART=common has the test runners, gunicorn and eventlet, and PART=servers uWSGI, uvicorn and Celery.
LONG_SUITES += check-hosts.common check-hosts.servers
HOSTS := build/hosts
HOST_TESTS_common  := test_runners test_forks test_servers.GunicornTest test_servers.EventletTest test_servers.NodeClusterTest
HOST_TESTS_servers := test_servers.UwsgiTest test_servers.UvicornTest test_servers.CeleryTest

$(HOSTS)/.complete: tests/hosts/requirements.txt tests/hosts/rules.mk
	@echo "  FETCH the hosts into $(@D)"
	@$(PYTHON) -m venv --clear $(@D) && $(@D)/bin/pip install --quiet --requirement $<
	@$(INSTALL_NPM)
	@npm install --prefix $(@D) --no-audit --no-fund --ignore-scripts \
	    --loglevel=error express@5.3.0 jest@30.5.2 libsql@0.5.29 vitest@5.1.2
	@touch $@

check-hosts: all $(TYPESCRIPT_PACKAGE) $(HOSTS)/.complete
	$(if $(PART),$(if $(HOST_TESTS_$(PART)),,$(error $@ has no part $(PART); its rules.mk lists them)))
	@tests/integration/unpack-server.sh postgresql
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=tests/hosts:tests/system:tests/clients:tests/frameworks:client/python \
	    PATH="$(abspath $(HOSTS)/bin):$$PATH" $(HOSTS)/bin/python -m unittest --verbose \
	    $(or $(TESTS),$(HOST_TESTS_$(PART)),$(HOST_TESTS_common) $(HOST_TESTS_servers))
.PHONY: check-hosts
