# Fuzzing with libFuzzer: tests/fuzz/<layer>/fuzz_<what>.c is a target of that layer, its seeds are
# in tests/fuzz/corpus/fuzz_<what>.tar.xz, and in plain files of the folder fuzz_<what>/ beside it (seeds.py). Built by
# clang in a folder of its own.
#
#   make fuzz            run each target for FUZZ_SECONDS, FUZZ_JOBS at a time (default: one for each processor),
#                        then a table; FUZZ='fuzz_<what> …' picks some. FUZZ_MODE=replay runs only the seeds, and
#                        FUZZ_MODE=minimise makes seeds of the grown inputs that reach new code
#   make fuzz-seeds      write the seeds that are made by a script (tests/fuzz/make_*_corpus.py), and pack plain files
#   make fuzz-afl        build the targets for AFL++ instead, with FUZZ_AFL_CC; their seeds are in $(B)/afl/seeds/
#
# What breaks a target is left in $(FUZZ_BUILD)/found/; put it into that folder of plain files once it is mended.

FUZZ_SECONDS    ?= 60
FUZZ_JOBS       ?= $(shell nproc)
FUZZ            ?= fuzz_%
FUZZ_SEED_BYTES ?= 2048
FUZZ_CC         ?= clang
FUZZ_AFL_CC     ?= afl-clang-fast
FUZZ_BUILD      := $(B)/fuzzing
FUZZ_MAKE        = $(MAKE) --no-print-directory FLAVOUR=fuzz CC=$(FUZZ_CC) B=$(FUZZ_BUILD)

FUZZ_SOURCES := $(wildcard tests/fuzz/*/fuzz_*.c)
FUZZ_CHOSEN  := $(foreach source,$(FUZZ_SOURCES),$(if $(filter $(FUZZ),$(notdir $(source:.c=))),$(source)))
FUZZ_TARGETS := $(patsubst tests/fuzz/%.c,$(B)/fuzz/%,$(FUZZ_CHOSEN))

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

# The two below run inside the recursive make, where B is the fuzzing folder.
FUZZ_RUN = @test -n "$^" || { echo "no fuzz target is called $(FUZZ)" >&2; exit 1; }; \
	$(PYTHON) tests/fuzz/run.py --build $(B) --jobs $(FUZZ_JOBS)

fuzz-run: $(FUZZ_TARGETS)
	$(FUZZ_RUN) $(if $(filter minimise,$(FUZZ_MODE)),--minimise $(FUZZ_SEED_BYTES),--seconds $(FUZZ_SECONDS)) $^

fuzz-run-seeds: $(FUZZ_TARGETS)
	$(FUZZ_RUN) --seeds-only $^

fuzz-build: $(FUZZ_TARGETS)

# The replay shares its objects with asan-short. They lack the coverage instrumentation, which only the search for new
# inputs uses.
fuzz:
	@+$(if $(filter replay,$(FUZZ_MODE)),$(SANITIZED_MAKE) fuzz-run-seeds,$(FUZZ_MAKE) fuzz-run)

fuzz-afl:
	@+$(MAKE) --no-print-directory FLAVOUR=asan CC=$(FUZZ_AFL_CC) B=$(B)/afl fuzz-build
	@tests/fuzz/seeds.py unpack $(B)/afl/seeds

fuzz-seeds:
	@for script in tests/fuzz/make_*_corpus.py; do $(PYTHON) $$script || exit 1; done
	@tests/fuzz/seeds.py pack

.PHONY: fuzz fuzz-afl fuzz-seeds fuzz-build
.PHONY: fuzz-run fuzz-run-seeds
