# compat: the data of every release opens, and release 1.3's programs, commands, settings and nodes work with this build.
#         TESTS='test_data test_upgrade.UpgradeTest' runs these alone.
#         PART=rollback rolls an upgrade with max-feature-level back under load, and PART=read_models continues the
#         releases' read models in SQLite and PostgreSQL. check-integration runs both.
#
# Handed on: what a program of a user, and the release itself, are built with.
COMPAT_CFLAGS  = $(CFLAGS) $(if $(LIBRAFT),-isystem $(abspath $(LIBRAFT))/include)
COMPAT_LDFLAGS = $(LDFLAGS) $(if $(LIBRAFT),-L$(abspath $(LIBRAFT))/lib)
COMPAT_PYTHON = ANNAL_BIN_DIR=$(abspath $(B)) CC="$(CC)" CFLAGS="$(strip $(COMPAT_CFLAGS))" \
                LDFLAGS="$(strip $(COMPAT_LDFLAGS))" LIBS_base="$(LIBS_base)" LIBS_library="$(LIBS_library)" \
                $(PYTHON)
INTEGRATION_SUITES += compat.rollback compat.read_models
INTEGRATION_SETUP  += build/typescript/drivers/.complete

ifeq ($(PART),read_models)
compat: build/frameworks/.complete build/typescript/drivers/.complete
endif

compat: all
	@$(if $(filter read_models,$(PART)),tests/integration/unpack-server.sh postgresql)
	@$(COMPAT_PYTHON) tests/compat/run.py $(or $(PART),$(TESTS))

.PHONY: compat
