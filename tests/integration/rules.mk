# check-integration: the suites that need a package installation, a server of another project or a browser.
#         ONLY='check-page check-kurrent.go' runs only these.
# check-integration-long: those of them that are too slow for CI, such as all that build the sources again. check-long runs it.
#
# To add a suite, write a make target for it and extend these variables in its own rules.mk:
#   INTEGRATION_SUITES    the targets to run, or TARGET.PART for `make TARGET PART=PART`; several run at the same time
#   INTEGRATION_PACKAGES  Debian packages to install first
#   INTEGRATION_SERVERS   Debian packages to unpack into build/servers, because installing them would start a service
#   INTEGRATION_SETUP     targets that several suites need; they are made before any suite starts
#   INTEGRATION_IN_MEMORY targets that start many nodes and need no real disk; their TMPDIR is /dev/shm if it has room
# LONG_SUITES, LONG_PACKAGES, LONG_SERVERS and LONG_SETUP are the same for check-integration-long.
# A suite must fail if something that it needs is missing. A skipped test counts as a failure.

LONG_SUITES       += asan-short
INTEGRATION_SETUP += all $(TYPESCRIPT_PACKAGE)
# These take longest, so they start first.
INTEGRATION_FIRST := asan-short check-read-models check-read-models.sample check-runbooks check-page check-page.sample \
                     check-packages check-openapi check-frameworks.postgres check-network

check-integration-long: INTEGRATION_SUITES = $(LONG_SUITES)
check-integration-long: INTEGRATION_PACKAGES += $(LONG_PACKAGES)
check-integration-long: INTEGRATION_SERVERS += $(LONG_SERVERS)
check-integration-long: INTEGRATION_SETUP += $(LONG_SETUP)
check-integration-long: check-integration
check-integration: deps
	@cluster/install-packages.sh $(INTEGRATION_PACKAGES)
	@tests/integration/unpack-server.sh $(INTEGRATION_SERVERS)
	@IN_MEMORY='$(INTEGRATION_IN_MEMORY)' tests/integration/run.sh '$(INTEGRATION_SETUP)' \
	    $(or $(ONLY),$(filter $(INTEGRATION_SUITES),$(INTEGRATION_FIRST)) $(filter-out $(INTEGRATION_FIRST),$(INTEGRATION_SUITES)))

# asan-short: the fuzzers' corpus and a sample of the system tests, under the address and undefined behavior sanitizers.
# Both use one build, made by clang because the corpus needs libFuzzer.
# test_http.GreedyTest is left out, because its memory limit does not allow for the sanitizer's quarantine of freed memory.
ASAN_SHORT_TESTS := test_append test_reads test_subscribe test_bad_input test_erasure.EraseTest test_login.EveryNodeTest \
                    test_kurrent_append.BatchTest test_kurrent_append.V2Test \
                    $(addprefix test_http.,MethodsTest BytesTest SiteTest SubscribeTest MetricsTest LoginTest)
SANITIZED_BUILD := build/asan-clang
SANITIZED_MAKE = $(MAKE) --no-print-directory FLAVOUR=asan CC=$(FUZZ_CC) B=$(SANITIZED_BUILD) CFLAGS='$(CFLAGS) -gline-tables-only'
# Suites that run at the same time share this build, so they take turns making it.
make_sanitized = mkdir -p build && flock $(SANITIZED_BUILD).lock nice -n 5 tests/fast-malloc.sh $(SANITIZED_MAKE) -s -j$(CORES) $(1)

asan-short:
	@+$(call make_sanitized,$(SYSTEM_PROGRAMS:$(B)/%=$(SANITIZED_BUILD)/%))
	@+$(MAKE) --no-print-directory fuzz FUZZ_MODE=replay; replayed=$$?; \
	    $(SANITIZED_MAKE) system TESTS='$(ASAN_SHORT_TESTS)' && exit $$replayed

.PHONY: check-integration check-integration-long asan-short
