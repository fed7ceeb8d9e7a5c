# check-runbooks: runs the commands of docs/operations on secure clusters in private namespaces. It needs root or sudo.
#         TESTS='test_backups test_security.SecurityTest.test_rotate_the_cluster_key' runs these alone.
INTEGRATION_SUITES   += check-runbooks
INTEGRATION_PACKAGES += iproute2 curl openssl rclone e2fsprogs
INTEGRATION_SETUP    += $(B)/mutant/annald $(B)/model/shifted_clock.so
RUNBOOK_TESTS := $(basename $(notdir $(wildcard tests/runbooks/test_*.py)))

# Debian has no S3 server.
MINIO := minio-server=2025.01.20.14.49.07
build/minio/bin/minio:
	@echo "  FETCH MinIO into build/minio"
	@tests/versions/fetch.sh build/minio $(MINIO)

check-runbooks: all $(B)/mutant/annald $(B)/model/shifted_clock.so build/minio/bin/minio
	@printf '%s\n' $(or $(TESTS),$(RUNBOOK_TESTS)) | xargs -n 1 -P 3 \
	    $$([ "$$(id -u)" = 0 ] || echo sudo) env -C tests/runbooks ANNAL_BIN_DIR=$(abspath $(B)) \
	    unshare --pid --fork --kill-child --mount-proc $(PYTHON) -B -m unittest

.PHONY: check-runbooks
