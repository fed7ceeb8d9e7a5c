# check-arm64: cross-compiles every source on x86-64, and runs the unit tests and a mixed cluster under QEMU.
#         PART=build, unit (LAYER=raft) or cluster runs one part. ARM64_LIBRAFT_FILE names a copy of libraft's package.
ARM64       := build/arm64
ARM64_TOOLS := $(abspath $(ARM64))/toolchain
# QEMU's option -p would simulate larger pages, but it breaks LMDB's mapping.
ARM64_QEMU  := qemu-aarch64 -L $(ARM64_TOOLS)/sysroot
ARM64_MAKE   = $(MAKE) --no-print-directory -j$(CORES) B=$(ARM64)/$(FLAVOUR) LIBRAFT=$(ARM64)/libraft EMULATOR='$(ARM64_QEMU)' \
               CC=$(ARM64_TOOLS)/bin/cc LD=$(ARM64_TOOLS)/bin/ld AR=$(ARM64_TOOLS)/bin/ar OBJCOPY=$(ARM64_TOOLS)/bin/objcopy \
               FAST_LINKER=

$(ARM64)/.complete: tests/arm64/fetch-toolchain.sh tests/arm64/rules.mk | deps-build
	@cluster/install-packages.sh qemu-user $(CLANG)
	@$< $(ARM64_TOOLS) $(CLANG) $(filter %-dev,$(PACKAGES_BUILD)) libcmocka-dev libfuse3-dev libgcc-s1
	@LIBRAFT_FILE='$(ARM64_LIBRAFT_FILE)' LIBRAFT_URL= cluster/fetch-libraft.sh $(ARM64)/libraft aarch64
	@touch $@

# The fuzzers and benchmarks are compiled but not linked. Left out are the programs that tests/compat builds with a
# release's headers, the benchmark that needs PostgreSQL's, and the coverage counters, which need GCC's.
EVERY_SOURCE = $(SYSTEM_PROGRAMS) $(UNIT_TESTS) $(addprefix $(B)/,sim sim-whole faults/interpose.so fail/fail.so client-c) \
               $(patsubst %.c,$(B)/%.o,$(shell find tests -name '*.c' ! -path 'tests/compat/*' ! -name store_postgres.c \
                   ! -name counters.c))

ifeq ($(PART),build)
check-arm64: $(ARM64)/.complete
	@$(ARM64_MAKE) -s $(EVERY_SOURCE:$(B)/%=$(ARM64)/$(FLAVOUR)/%)
else ifeq ($(PART),unit)
# Emulation is about ten times slower, so the randomized tests run a tenth of their rounds.
check-arm64: export UNIT_PERCENT ?= 10
check-arm64: $(ARM64)/.complete
	@$(ARM64_MAKE) --keep-going --output-sync unit UNIT_SECONDS=3600
else ifeq ($(PART),cluster)
check-arm64: all $(ARM64)/.complete
	@$(ARM64_MAKE) all
	@ANNAL_BIN_DIR=$(abspath $(B)) ARM64_BIN_DIR=$(abspath $(ARM64)/$(FLAVOUR)) ARM64_QEMU='$(ARM64_QEMU)' \
	    PYTHONPATH=tests/system $(PYTHON) -B tests/arm64/test_mixed_cluster.py --verbose
else
check-arm64:
	@+$(call EACH_PART,build unit cluster)
endif
.PHONY: check-arm64
