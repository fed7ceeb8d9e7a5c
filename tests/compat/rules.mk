# compat: what was released keeps working: its data, programs, commands, settings, and nodes beside new ones.
#         TESTS='test_data test_upgrade.UpgradeTest' runs these alone.
# check-rollback: an upgrade with max-feature-level is rolled back under load; a part of check-integration.
# compat-release: the set of files that later versions are tested with.
#         NAME=v1.0 BUILD=DIR   with annald and annal built from that commit or tag
#
# The first release reads its settings with inih, and MessagePack with msgpack-c.
# Handed on: what a program of a user, and the release itself, are built with.
COMPAT_CFLAGS  = $(CFLAGS) $(if $(LIBRAFT),-isystem $(abspath $(LIBRAFT))/include)
COMPAT_LDFLAGS = $(LDFLAGS) $(if $(LIBRAFT),-L$(abspath $(LIBRAFT))/lib)
COMPAT_PYTHON = ANNAL_BIN_DIR=$(abspath $(B)) CC="$(CC)" CFLAGS="$(strip $(COMPAT_CFLAGS))" \
                LDFLAGS="$(strip $(COMPAT_LDFLAGS))" LIBS_base="$(LIBS_base) -linih" LIBS_library="$(LIBS_library)" \
                $(PYTHON)
COMPAT = $(COMPAT_PYTHON) tests/compat/run.py

# Builds the releases in advance. The tests otherwise build each one when they first need it.
compat-programs: all
	@$(COMPAT_PYTHON) tests/compat/release_build.py

compat: all
	@$(COMPAT) $(TESTS)

check-rollback: all
	@$(COMPAT) rollback

INTEGRATION_SUITES += check-rollback

compat-release:
	@ANNAL_BIN_DIR=$(abspath $(BUILD)) $(PYTHON) tests/compat/make_release.py $(BUILD) $(NAME)

.PHONY: check-rollback compat compat-programs compat-release
