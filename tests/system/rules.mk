# system: every method, bad input and the life of a cluster, against real processes.
#         TESTS='erasure test_append test_reads.ReadAllTest' runs that feature's directory, module and class alone.
TYPED_TESTS += tests/system/null_calls.py

# A node with a bug that makes it diverge, for test_divergence.
MUTANT_ANNALD := $(B)/mutant/annald
$(MUTANT_ANNALD): $(B)/tests/system/mutant/diverging.o $(B)/node/main.o $(B)/version.o $(WITH_node)
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(LINK) -Wl,--wrap=machine_decide,--wrap=tagger_is_event -o $@ $^ $(LIBS_node)

FULL_DISK := $(B)/mutant/full_disk.so
$(FULL_DISK): $(B)/tests/system/mutant/full_disk.o
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(LINK) -shared -o $@ $^

SYSTEM_PROGRAMS := all $(MUTANT_ANNALD) $(NEXT_LEVEL)/annald $(FULL_DISK) $(B)/model/shifted_clock.so

# What the suites of tests/check.sh share. It includes the releases, which the tests otherwise build when they need them.
test-programs: $(SYSTEM_PROGRAMS) $(UNIT_TESTS)
	@$(COMPAT_PYTHON) tests/compat/release_build.py

ifeq ($(filter asan tsan,$(FLAVOUR)),)
system: $(SYSTEM_PROGRAMS)
	@$(if $(filter $(SYSTEM_PYTHON),$(PYTHON)),,$(INSTALL_NPM))
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/system/run.py $(TESTS)
else
# A sanitizer's report fails the run, whether or not a test notices. Instrumented nodes need longer than the default
# election timeout to copy an event of 4 MiB. Tests allow a node to grow by 64 MiB, so the sanitizer must
# hold back less freed memory than that.
REPORTS := $(abspath $(B))/found
system: export ANNAL_ELECTION_TIMEOUT_MS := 3000
system: export ASAN_OPTIONS := $(ASAN_OPTIONS) log_path=$(REPORTS) quarantine_size_mb=32
system: export TSAN_OPTIONS := $(TSAN_OPTIONS) log_path=$(REPORTS)
system: $(SYSTEM_PROGRAMS)
	@rm -f $(REPORTS).*
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/system/run.py \
	    $(or $(TESTS),test_subscribe test_reads test_cluster_life.StopTest test_append); \
	    status=$$?; ! cat $(REPORTS).* 2>/dev/null && exit $$status
endif

# test: the short run. It runs on the system's Python, so its modules must not import the Python client; ruff.toml lists them.
#         In CI, `make check AFTER_TEST=yes` then runs the rest of the unit and system tests.
SHORT_STORAGE := backup command condition erasure flusher kv life machine machine_rules query record store store_cases tail
SHORT_UNITS   := $(filter run-unit/raft/% run-unit/client/%,$(UNIT_RUNS)) $(SHORT_STORAGE:%=run-unit/storage/test_%)
SHORT_SYSTEM  := test_append test_conditions test_reads test_subscribe test_protocol test_forward

deps-test: deps-build
	@cluster/install-packages.sh libcmocka-dev procps python3 python3-msgpack
prepare-test: deps-test
	@$(MAKE) --no-print-directory -j$(CORES) short-programs
test: deps-test
	@tests/test.sh

short-programs: $(SYSTEM_PROGRAMS) $(SHORT_UNITS:run-unit/%=$(B)/unit/%)
unit-short: $(SHORT_UNITS)
unit-rest: $(filter-out $(if $(AFTER_TEST),$(SHORT_UNITS)),$(UNIT_RUNS))
system-short: PYTHON = $(SYSTEM_PYTHON)
system-short: TESTS = --jobs 4 $(SHORT_SYSTEM)
system-rest: TESTS = --jobs 6 $(if $(AFTER_TEST),$(SHORT_SYSTEM:%=--without %))
system-short system-rest: system
.PHONY: test deps-test prepare-test short-programs unit-short unit-rest system-short system-rest

# point-in-time: restores every file of a continuous backup that was taken while nodes and the CLI were killed.
#         ARGS='--points 100 --seed 7'
POINT_IN_TIME = ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/system/point_in_time.py
INTEGRATION_SUITES += point-in-time
INTEGRATION_SETUP  += $(B)/model/shifted_clock.so

point-in-time: all $(B)/model/shifted_clock.so
	@$(POINT_IN_TIME) --seed 1 $(ARGS)

# check-sniffer: captures a cluster's packets in a private network namespace. It needs root or sudo.
INTEGRATION_SUITES += check-sniffer

check-sniffer: all
	@$$([ "$$(id -u)" = 0 ] || echo sudo) env ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) -B tests/system/sniffer.py

.PHONY: check-sniffer point-in-time system test-programs
