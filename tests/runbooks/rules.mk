# check-runbooks: runs the commands of docs/operations on secure clusters in private namespaces. It needs root or sudo.
#         TESTS='test_backups test_security.SecurityTest.test_rotate_the_cluster_key' runs these alone.
INTEGRATION_SUITES   += check-runbooks
INTEGRATION_PACKAGES += iproute2 curl openssl
INTEGRATION_SETUP    += $(B)/mutant/annald
RUNBOOK_TESTS := $(basename $(notdir $(wildcard tests/runbooks/test_*.py)))

check-runbooks: all $(B)/mutant/annald
	@printf '%s\n' $(or $(TESTS),$(RUNBOOK_TESTS)) | xargs -n 1 -P 3 \
	    $$([ "$$(id -u)" = 0 ] || echo sudo) env -C tests/runbooks ANNAL_BIN_DIR=$(abspath $(B)) \
	    unshare --pid --fork --kill-child --mount-proc $(PYTHON) -B -m unittest

.PHONY: check-runbooks
