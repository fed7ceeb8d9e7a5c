# Fuzzing with libFuzzer: tests/fuzz/<layer>/fuzz_<what>.c is a target of that layer, its seeds are
# in tests/fuzz/corpus/fuzz_<what>.tar.xz, and in plain files of the folder fuzz_<what>/ beside it (seeds.py). Built by
# clang in a folder of its own.
#
#   make fuzz            run each target for FUZZ_SECONDS, FUZZ_JOBS at a time (default: one for each processor),
#                        then a table; FUZZ='fuzz_<what> …' picks some
#   FUZZ_MODE=replay     run only the seeds
#   FUZZ_MODE=minimise   make seeds of the grown inputs that reach new code
#   FUZZ_MODE=seeds      write the seeds that are made by a script (tests/fuzz/make_*_corpus.py), and pack plain files
#   FUZZ_MODE=afl        build the targets for AFL++, with FUZZ_AFL_CC; their seeds are in $(B)/afl/seeds/.
#                        It must wrap clang 19 or later, which Debian 12's does not
#
# What breaks a target is left in $(FUZZ_BUILD)/found/; put it into that folder of plain files once it is mended.

FUZZ_SECONDS    ?= 60
FUZZ_JOBS       ?= $(shell nproc)
FUZZ            ?= fuzz_%
FUZZ_SEED_BYTES ?= 2048
FUZZ_CC         ?= $(CLANG)
FUZZ_AFL_CC     ?= afl-clang-fast
FUZZ_BUILD      := $(B)/fuzzing
FUZZ_MAKE        = $(MAKE) --no-print-directory FLAVOUR=fuzz CC=$(FUZZ_CC) B=$(FUZZ_BUILD)

FUZZ_SOURCES := $(wildcard tests/fuzz/*/fuzz_*.c)
FUZZ_CHOSEN  := $(foreach source,$(FUZZ_SOURCES),$(if $(filter $(FUZZ),$(notdir $(source:.c=))),$(source)))
# The chosen programs in the build directory $(1).
FUZZERS = $(or $(FUZZ_CHOSEN:tests/fuzz/%.c=$(1)/fuzz/%),$(error no fuzz target is called $(FUZZ)))

# No target calls the CLI's commands or benchmarks, so they are not compiled.
$(B)/fuzz/client.a: $(filter-out $(B)/client/tool/commands/% $(B)/client/tool/bench/%,$(OBJECTS_client))
	@mkdir -p $(@D)
	@rm -f $@
	@$(AR) qcs $@ $^

define fuzz_link_rules
$$(B)/fuzz/$(1)/%: $$(B)/tests/fuzz/$(1)/%.o $$(KV_$(1)) $$(WITH_$(1):$$(B)/client.a=$$(B)/fuzz/client.a)
	@mkdir -p $$(@D)
	@echo "  LINK  $$@"
	@$$(LINK) -fsanitize=fuzzer -o $$@ $$^ $$(LIBS_$(1))
endef
$(foreach module,$(MODULES),$(eval $(call fuzz_link_rules,$(module))))

FUZZ_RUN = $(PYTHON) tests/fuzz/run.py --build $(1) --jobs $(FUZZ_JOBS) $(2) $(FUZZERS)

# The replay shares its objects with asan-short. They lack the coverage instrumentation, which only the search for new
# inputs uses.
fuzz:
ifeq ($(FUZZ_MODE),replay)
	@+$(call make_sanitized,$(call FUZZERS,$(SANITIZED_BUILD)))
	@$(call FUZZ_RUN,$(SANITIZED_BUILD),--seeds-only)
else ifeq ($(FUZZ_MODE),seeds)
	@for script in tests/fuzz/make_*_corpus.py; do $(PYTHON) $$script || exit 1; done
	@tests/fuzz/seeds.py pack
else ifeq ($(FUZZ_MODE),afl)
	@+$(MAKE) --no-print-directory -s FLAVOUR=asan CC=$(FUZZ_AFL_CC) B=$(B)/afl $(call FUZZERS,$(B)/afl)
	@tests/fuzz/seeds.py unpack $(B)/afl/seeds
else
	@+$(FUZZ_MAKE) -s $(call FUZZERS,$(FUZZ_BUILD))
	@$(call FUZZ_RUN,$(FUZZ_BUILD),$(if $(filter minimise,$(FUZZ_MODE)),--minimise $(FUZZ_SEED_BYTES),--seconds $(FUZZ_SECONDS)))
endif
.PHONY: fuzz
