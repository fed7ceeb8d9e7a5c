# Real nodes on real file systems, in private namespaces (README.md). Both targets need root or sudo.
# check-full-disks: nodes and backups that run out of space or inodes.
# check-power-cuts: power cuts and disk errors on ext4, XFS and btrfs. It also needs loop devices and FUSE.
#         CUTS=200 cuts each cluster's power that often. TESTS=test_power_cuts.PowerCutTest.test_xfs runs one test.
INTEGRATION_SUITES   += check-full-disks
# clang-tidy needs libfuse's header.
PACKAGES_TEST        += libfuse3-dev
INTEGRATION_PACKAGES += e2fsprogs
TYPED_TESTS          += tests/disks/file_systems.py
CUTS ?= 30
DISK_TESTS = $$([ "$$(id -u)" = 0 ] || echo sudo) env -C tests/disks ANNAL_BIN_DIR=$(abspath $(B)) CUTS=$(CUTS) \
             unshare --pid --fork --kill-child --mount-proc $(PYTHON) -B -m unittest

power-cut-packages:
	@cluster/install-packages.sh e2fsprogs xfsprogs btrfs-progs libfuse3-dev

$(B)/tests/disks/volatile_disk.o: | power-cut-packages
$(B)/disks/volatile_disk: $(B)/tests/disks/volatile_disk.o
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ -lfuse3

# A node that does not sync its Raft log. The power cuts must catch it.
UNSYNCED_WAL := $(B)/disks/wal_files.c $(B)/disks/wal_writer.c
$(UNSYNCED_WAL): $(B)/disks/%: raft/log/%
	@mkdir -p $(@D)
	@sed -E 's/ \| (O|RWF)_DSYNC//' $< >$@

$(B)/disks/annald: $(UNSYNCED_WAL:%.c=$(B)/%.o) $(B)/node/main.o $(B)/version.o $(WITH_node)
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ $(LIBS_node)

check-full-disks: all
	@$(DISK_TESTS) $(or $(TESTS),test_full_disks)

check-power-cuts: all $(B)/disks/volatile_disk $(B)/disks/annald
	@$(DISK_TESTS) --verbose $(or $(TESTS),test_failing_disks test_power_cuts)

.PHONY: check-full-disks check-power-cuts power-cut-packages
