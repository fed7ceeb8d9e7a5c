# annal: build, test, measure. `make help` lists what there is.
#
# Non-recursive: each folder of sources is a library; one build folder for each flavour.

OS_RELEASE ?= /etc/os-release
# A system that cannot build annal runs these goals in a container. It skips the rest of this file, which needs GNU make 4.3.
CONTAINER_GOALS := demo failover test image
IN_CONTAINER    :=
# CHECKED_TREE tells this file's own recursion from a call by another Makefile. annald would warn of a name with ANNAL_.
ifneq ($(if $(ANY_SYSTEM),$(CURDIR) $(OS_RELEASE),$(CHECKED_TREE)),$(CURDIR) $(OS_RELEASE))
export CHECKED_TREE := $(CURDIR) $(OS_RELEASE)
ifeq ($(filter-out $(CONTAINER_GOALS),$(or $(MAKECMDGOALS),all)),)
IN_CONTAINER := $(shell sh cluster/check-system.sh $(OS_RELEASE) 2>/dev/null || echo yes)
endif
# Another Makefile may have installed the dependencies in its own way, so it may try the other goals on any system.
ifneq ($(if $(IN_CONTAINER)$(filter-out 0,$(MAKELEVEL)),,$(filter-out help clean,$(or $(MAKECMDGOALS),all))),)
$(if $(shell sh cluster/check-system.sh $(OS_RELEASE) || echo failed),$(error unsupported system))
endif
endif
ifdef IN_CONTAINER
include cluster/in-container.mk
else

FLAVOUR ?= release
B       := build/$(FLAVOUR)
CORES   ?= $(shell nproc 2>/dev/null)
PREFIX  ?= /usr/local
VERSION := $(shell sed -nE 's/^\#define ANNAL_VERSION +"(.*)"$$/\1/p' client/c/annal.h)
ifeq ($(origin CC),default)
CC := $(shell sh cluster/compiler.sh $(OS_RELEASE))
COMPILER_READY := $(if $(shell command -v $(CC)),,install-compiler)
endif
# Fuzzing and the arm64 cross build always use clang.
CLANG    = $(shell sh cluster/compiler.sh $(OS_RELEASE) --clang)
OBJCOPY ?= objcopy

# `make test` and `make failover` need nothing from outside Debian, so they run on its Python. Everything else runs on the
# project's Python and Node.js, which tests/versions installs on first use.
SYSTEM_PYTHON ?= /usr/bin/python3
PYTHON        := $(CURDIR)/tests/versions/python
INSTALL_NPM   := tests/versions/install.sh node
RUNTIMES_PATH := $(CURDIR)/build/runtimes/python/bin:$(CURDIR)/build/runtimes/node/bin
export PATH   := $(RUNTIMES_PATH):$(subst $(RUNTIMES_PATH):,,$(PATH))

WARNINGS := -Wall -Wextra -Wshadow -Wconversion -Wsign-conversion -Wstrict-prototypes \
            -Wmissing-prototypes -Wpointer-arith -Wcast-qual -Wwrite-strings -Wvla -Wundef \
            -Wformat=2 $(if $(ANY_SYSTEM),,-Werror)
# Returns the flags $(1) if the compiler accepts them.
ACCEPTED = $(shell $(CC) -Werror $(1) -x c -c /dev/null -o /dev/null >/dev/null 2>&1 && echo '$(1)')
# For x86 gcc clears and copies structs by `rep stos` and `rep movs`, which take up to thirty times as long as a call of memset.
NO_REP := -mmemset-strategy=unrolled_loop:128:noalign,libcall:-1:noalign \
          -mmemcpy-strategy=unrolled_loop:128:noalign,libcall:-1:noalign
NO_REP := $(call ACCEPTED,$(NO_REP))
# Intel's Skylake family decodes a jump again each time if it crosses a 32-byte boundary, so speed would depend on where code lies.
JUMPS := -Wa,-mbranches-within-32B-boundaries
JUMPS := $(or $(call ACCEPTED,$(JUMPS)),$(call ACCEPTED,-mbranches-within-32B-boundaries))
# Debian 12's Valgrind and dwz cannot read clang's DWARF 5.
DWARF := $(call ACCEPTED,-fdebug-default-version=4)
# With -fPIC alone, gcc inlines no function that other files can call.
FLAGS_release := -O2 -g -fno-omit-frame-pointer -fno-semantic-interposition $(NO_REP) $(JUMPS)
FLAGS_asan    := -O1 -g -fno-omit-frame-pointer -fsanitize=address,undefined -fno-sanitize-recover=undefined
FLAGS_tsan    := -O1 -g -fno-omit-frame-pointer -fsanitize=thread
FLAGS_fuzz    := -O1 -g -fno-omit-frame-pointer -fsanitize=fuzzer-no-link,address,undefined -fno-sanitize-recover=undefined
FLAGS_cov     := -O0 -g --coverage -fprofile-update=atomic -Wno-format-truncation
# What tests is not counted itself. Unit tests are many, and short: not optimized, each compiles in a third of the time.
$(B)/tests/%.o: FLAGS_cov := -O2 -g
$(B)/tests/unit/%.o: FLAGS_cov := -O0 -g
$(B)/tests/unit/%.o: FLAGS_release := -O0 -g -fno-omit-frame-pointer
# On a system whose dependencies were installed by hand, pkg-config locates those that it knows.
ifdef ANY_SYSTEM
PKG_CONFIG    ?= pkg-config
FOUND         := $(shell for name in libuv lmdb libxxhash jansson liblz4 libmd libzstd zlib libnghttp2 libpcre2-8 openssl \
                 msgpack-c msgpack libllhttp; do $(PKG_CONFIG) --exists $$name 2>/dev/null && echo $$name; done)
FOUND_CFLAGS  := $(if $(FOUND),$(patsubst -I%,-isystem %,$(shell $(PKG_CONFIG) --cflags $(FOUND))))
FOUND_LDFLAGS := $(if $(FOUND),$(shell $(PKG_CONFIG) --libs-only-L $(FOUND)))
# Other systems often lack archives of these two, so they are linked like any other library instead of being embedded.
NOT_EMBEDDED  := $(if $(filter msgpack-c,$(FOUND)),-lmsgpack-c,-lmsgpackc) -lmd
endif
NODE_MODULES     ?= /usr/share/nodejs
NANOPB_GENERATOR ?= $(SYSTEM_PYTHON) /usr/bin/nanopb_generator.py
COMPILE = $(CC) -std=c23 -D_GNU_SOURCE -I. -fPIC -pthread $(DWARF) \
           $(WARNINGS) $(FLAGS_$(FLAVOUR)) $(LIBRAFT:%=-isystem %/include) $(CFLAGS) $(FOUND_CFLAGS)
LINK     = $(CC) -pthread $(FLAGS_$(FLAVOUR)) $(LIBRAFT:%=-L%/lib) $(LDFLAGS) $(FOUND_LDFLAGS)

.DEFAULT_GOAL := all
.DELETE_ON_ERROR:
# Without this, make tries its built-in rules on every source, header and dependency file, which takes half a second.
.SUFFIXES:

# The recipe of a target that has parts, if PART names none of them: makes each of the parts $(1) in turn.
EACH_PART = $(if $(PART),$(error $@ has no part $(PART); its rules.mk lists them)) \
            for part in $(1); do $(MAKE) --no-print-directory $@ PART=$$part || exit 1; done

# ---- libraft: the guard reads structures of 0.15.0. A package with a recorded checksum is linked statically ----
# `make LIBRAFT=` takes the system's library instead, whatever its version.
LIBRAFT       := build/libraft
LIBRAFT_READY := $(LIBRAFT:%=%/include/raft.h)
# Packages always contain the checked archive.
PINNED_LIBRAFT := build/libraft/include/raft.h
$(sort $(LIBRAFT_READY) $(PINNED_LIBRAFT)):
	@cluster/fetch-libraft.sh $(@:%/include/raft.h=%)
# A directory without the package is from a build that did not check it.
$(PINNED_LIBRAFT): $(if $(wildcard build/libraft/*.deb),,always)
libraft: $(LIBRAFT_READY)
	@:
.PHONY: libraft

# ---- libraries: one for each top folder, with the parts in it ----
# Files with a main() are programs, not parts of a library.
PROGRAMS := node/main.c client/tool/main.c
MODULES  := base storage raft node client
SOURCES   = $(filter-out $(PROGRAMS),$(shell find $(1) -name '*.c' | sort))
OBJECTS  = $(patsubst %.c,$(B)/%.o,$(SOURCES))
define module_rules
OBJECTS_$(1) := $$(OBJECTS_$(1)) $(OBJECTS)
$$(B)/$(1).a: $$(OBJECTS_$(1))
	@rm -f $$@
	@$(AR) qcs $$@ $$^
endef
include node/kurrent/rules.mk

# node/http/page.c embeds the web UI, whose script and style sheet are bundled first.
PAGE_BUNDLES := $(GENERATED)/page.js $(GENERATED)/page.css
$(GENERATED)/page.js: $(wildcard node/http/page/src/*)
	@echo "  PAGE  $@"
	@NODE_PATH=$(NODE_MODULES) esbuild node/http/page/src/main.tsx --bundle --minify --jsx-factory=h --target=es2021 \
	    --main-fields=module,main --log-level=warning --outfile=$@
$(GENERATED)/page.css: node/http/page/style.css
	@esbuild $< --minify --log-level=warning --outfile=$@
$(B)/node/http/page.o: $(PAGE_BUNDLES)
$(B)/node/http/page.o: private COMPILE += --embed-dir=$(GENERATED)

$(foreach module,$(MODULES),$(eval $(call module_rules,$(module))))

# What a program of each layer links with. Those that count branches write their counters however they end.
ALSO_cov     := $(B)/tests/coverage/counters.o
WITH_base    := $(B)/base.a $(ALSO_$(FLAVOUR))
WITH_storage := $(B)/storage.a $(WITH_base)
WITH_raft    := $(B)/raft.a $(WITH_storage)
WITH_client  := $(B)/client.a $(WITH_base)
WITH_node    := $(B)/node.a $(B)/raft.a $(B)/storage.a $(B)/client.a $(WITH_base)
# msgpack-c (msgpackc on Debian 12) and libmd are embedded, so that users of libannal need not link them.
# The libraries are looked up when a recipe first needs them, because `make deps` may install them in the same run.
ARCHIVE       = $(firstword $(filter /%,$(foreach name,$(1),$(shell $(CC) -print-file-name=lib$(name).a))) -l:lib$(firstword $(1)).a)
ONCE          = $(eval $(1) := $(2))$($(1))
LIBS_embedded = $(if $(NOT_EMBEDDED),,$(call ONCE,LIBS_embedded,$(call ARCHIVE,msgpack-c msgpackc) $(call ARCHIVE,md)))
LIBS_library  = $(strip -lxxhash $(NOT_EMBEDDED))
LIBS_base     = $(LIBS_library) -lzstd $(LIBS_embedded)
LIBS_storage  = -llmdb -llz4 $(LIBS_base)
LIBS_raft     = -lraft -luv $(LIBS_storage)
LIBS_client   = -ljansson -lz $(LIBS_base)
LIBS_http     = $(call ONCE,LIBS_http,$(shell $(CC) $(CFLAGS) $(FOUND_CFLAGS) -E -include llhttp.h -x c /dev/null >/dev/null 2>&1 && \
                echo -lllhttp || echo -lhttp_parser))
LIBS_node     = -lraft -luv -llmdb -llz4 $(LIBS_http) -lnghttp2 -lpcre2-8 -lprotobuf-nanopb $(LIBS_client)

$(B)/%.o: %.c | $(LIBRAFT_READY) $(COMPILER_READY)
	@echo "  CC    $<"; [ -d $(@D) ] || mkdir -p $(@D)
	@$(COMPILE) -MMD -MP -c $< -o $@

install-compiler:
	@cluster/install-packages.sh $(CC)
	@command -v $(CC) >/dev/null || { echo "annal needs GCC 15 or clang 19, or later; install one and name it in CC" >&2; exit 1; }
.PHONY: install-compiler

# The key-value store in memory, for tests of the layers that store something.
TEST_KV    := $(B)/tests/kv.a
KV_storage := $(TEST_KV)
KV_raft    := $(TEST_KV)
KV_node    := $(TEST_KV)
$(TEST_KV): $(patsubst %.c,$(B)/%.o,$(wildcard tests/kv/*.c))
	@rm -f $@
	@$(AR) qcs $@ $^

# ---- tests: tests/unit/<module>/test_<what>.c is a cmocka program of that layer ----
UNIT_SOURCES := $(wildcard tests/unit/*/test_*.c)
UNIT_SECONDS ?= 600
UNIT_TESTS   := $(patsubst tests/unit/%.c,$(B)/unit/%,$(UNIT_SOURCES))
UNIT_RUNS    := $(UNIT_TESTS:$(B)/unit/%=run-unit/%)
# gold, if installed, links in half the time.
FAST_LINKER  := $(if $(filter release,$(FLAVOUR)),$(if $(shell command -v ld.gold 2>/dev/null),-fuse-ld=gold))
define unit_rules
$$(B)/unit/$(1)/%: $$(B)/tests/unit/$(1)/%.o $$(KV_$(1)) $$(WITH_$(1))
	@mkdir -p $$(@D)
	@echo "  LINK  $$@"
	@$$(LINK) $$(FAST_LINKER) -o $$@ $$^ -lcmocka $$(LIBS_$(1))
endef
$(foreach module,$(MODULES),$(eval $(call unit_rules,$(module))))
$(B)/unit/raft/test_hardstate: LIBS_raft += -Wl,--wrap=mmap
$(B)/unit/storage/test_expiry: LIBS_storage += -Wl,--wrap=store_read_version
$(B)/unit/node/test_divergence: LIBS_node += -Wl,--wrap=store_get_status,--wrap=store_get_identity,--wrap=data_dir_mark_diverged \
                                             -Wl,--wrap=member_monitor_report,--wrap=member_monitor_call
$(B)/unit/node/test_slow_standby: LIBS_node += -Wl,--wrap=store_head,--wrap=store_is_full,--wrap=member_monitor_report,--wrap=notifier_cut_off
$(B)/unit/node/test_session $(B)/fuzz/node/fuzz_session: LIBS_node += -Wl,--wrap=member_monitor_poll_address
$(B)/unit/node/test_group_leader: LIBS_node += -Wl,--wrap=account_check_start
$(B)/unit/node/test_snapshot_truncation: LIBS_node += -Wl,--wrap=snapshot_find
.SECONDARY:

# Each runs by itself, so that -j keeps all processors busy until the last.
$(UNIT_RUNS): run-unit/%: $(B)/unit/%
	@echo "  TEST  $<"; timeout --kill-after=10 $(UNIT_SECONDS) $(EMULATOR) $< || \
	    { status=$$?; echo "$< ended with $$status (124: after $(UNIT_SECONDS) s)"; exit 1; }
.PHONY: $(UNIT_RUNS)

unit: $(filter run-unit/$(LAYER)%,$(UNIT_RUNS))

# ---- what a user gets ----
ANNALD := $(B)/annald
ANNAL  := $(B)/annal
LIB_A  := $(B)/libannal.a
LIB_SO := $(B)/libannal.so
EXAMPLES := $(B)/orders $(B)/event_loop

# The nodes' address book would take thread-local memory from every thread of a user's program.
LIBRARY_SOURCES := $(filter-out base/address_book.c,$(wildcard client/c/*.c base/*.c base/tls/*.c)) \
                   base/format/status_code.c base/json/scan.c
LIBRARY_OBJECTS := $(LIBRARY_SOURCES:%.c=$(B)/%.o)

# The version with the commit, told by one small object that stands before the archives: each commit makes that one anew
# and links the two programs, no more. Without git, as from an archive of the sources, it is the version alone.
$(B)/version: always
	@mkdir -p $(@D)
	@commit=$${ANNAL_COMMIT:-$$(test -e .git && git rev-parse --short=7 HEAD 2>/dev/null)} && \
	    changed=$$(git --no-optional-locks status --porcelain --untracked-files=no | head -c 1); \
	    version="$(VERSION)$${commit:++$$commit}$${changed:+.changed}"; \
	    [ "$$(cat $@ 2>/dev/null)" = "$$version" ] || echo "$$version" >$@
$(B)/version.o: base/version.c $(B)/version
	@$(COMPILE) -DANNAL_VERSION="\"$$(cat $(B)/version)\"" -c $< -o $@

$(ANNALD): $(B)/node/main.o $(B)/version.o $(WITH_node)
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ $(LIBS_node)

$(ANNAL): $(B)/client/tool/main.o $(B)/version.o $(WITH_client)
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ $(LIBS_client) -lm

# One archive that a user links with, with the base layer, msgpack-c and libmd inside, and no names but annal_*.
$(LIB_A): $(LIBRARY_OBJECTS)
	@rm -f $@
	@$(LD) -r -o $(B)/libannal.o $^ $(filter -L%,$(LDFLAGS)) $(LIBS_embedded)
	@$(OBJCOPY) --wildcard --keep-global-symbol='annal_*' $(B)/libannal.o
	@$(AR) qcs $@ $(B)/libannal.o

# A thread that looks a host name up may outlive its client: the library stays where it is.
$(LIB_SO): $(LIBRARY_OBJECTS) client/c/libannal.map
	@echo "  LINK  $@"
	@$(LINK) -shared -Wl,-z,nodelete -Wl,-soname,libannal.so.0 -Wl,--version-script=client/c/libannal.map \
	    -o $@ $(filter %.o,$^) $(LIBS_embedded) $(LIBS_library)

# As its users see it: the public header alone.
$(B)/examples/%.o: COMPILE += -Iclient/c
$(EXAMPLES): $(B)/%: $(B)/examples/%.o $(LIB_A)
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ $(LIBS_library)

.PHONY: always all unit check check-long demo bench deps deps-build asan tsan install help clean
all: $(ANNALD) $(ANNAL) $(LIB_A) $(LIB_SO) $(EXAMPLES)

# ---- packages: what is missing is installed, with sudo when not root ----
PACKAGES_BUILD  = $(shell sh cluster/build-packages.sh $(OS_RELEASE))
PACKAGES_CLANG  = $(CLANG) lib$(CLANG:clang%=clang-rt%)-dev
PACKAGES_TEST   = libcmocka-dev libhttp-parser-dev pkg-config cmake procps python3 python3-msgpack $(PACKAGES_CLANG) shellcheck curl \
                  systemd libseccomp2 iproute2
deps-build:
	@cluster/install-packages.sh $(PACKAGES_BUILD)
	@$(MAKE) --no-print-directory libraft
# The test tools are downloaded into build/.
deps:
	@cluster/install-packages.sh $(PACKAGES_BUILD) $(PACKAGES_TEST)
	@$(MAKE) --no-print-directory -s libraft runtimes $(LINT_TOOLS)/.complete
	@tests/system/fetch-nginx.sh build/nginx
	@tests/page/lint.sh tools
TYPESCRIPT_PACKAGE := build/typescript/user/.complete
$(TYPESCRIPT_PACKAGE): always
	@$(INSTALL_NPM)
	@tests/clients/typescript/build.sh

# ---- the commands of the README ----
# prepare-GOAL installs and builds what the goal needs. The Containerfile keeps the result in an image.
.PHONY: prepare-demo
prepare-demo: deps-build
	@$(MAKE) --no-print-directory -j$(CORES) all
demo: prepare-demo
	@ANNAL_BIN_DIR=$(abspath $(B)) cluster/demo.sh

check:
	@cluster/install-packages.sh $(PACKAGES_BUILD) $(PACKAGES_TEST)
	@$(MAKE) --no-print-directory libraft runtimes
	@tests/check.sh

# The slow integration suites, longer runs of the randomized suites, the full static analysis, arm64, and the KurrentDB clients that are slow to install.
check-long: all $(B)/model/shifted_clock.so
	@$(MAKE) --no-print-directory check-integration-long
	@$(MAKE) --no-print-directory compat TESTS='long_upgrade long_clients'
	@$(MAKE) --no-print-directory check-kurrent PART=java
	@$(MAKE) --no-print-directory check-kurrent PART=rust
	@$(MAKE) --no-print-directory check-bundlers check-tracing-guide
	@$(MAKE) --no-print-directory check-laptop
	@[ "$$(uname -m)" != x86_64 ] || $(MAKE) --no-print-directory check-windows
	@$(MAKE) --no-print-directory lint TIDY_STATES=225000
	@[ "$$(uname -m)" != x86_64 ] || $(MAKE) --no-print-directory check-arm64
	@$(MODEL) --seeds 4 --steps 40
	@$(MODEL) --only long_catch_up slow_collector busy_reads catch_up_under_erasures unverified_restore
	@$(POINT_IN_TIME) --points 150
	@$(MAKE) --no-print-directory sweep
	@$(MAKE) --no-print-directory system TESTS='--jobs 2 long_tagging long_undo'
	@$(MAKE) --no-print-directory check-timers ARGS='--seeds 3'
	@$(MAKE) --no-print-directory timer-mutants
	@$(MAKE) --no-print-directory sim-whole SEEDS=101-200
	@tests/sim/check.sh regressions $(B)/sim-whole
	@$(MAKE) --no-print-directory sim SEEDS=10001-10080
	@$(MAKE) --no-print-directory check-releases
	@$(MAKE) --no-print-directory check-network ARGS=--all
	@$(MAKE) --no-print-directory faults ARGS='--short --seconds 30'

bench: deps-build
	@$(MAKE) --no-print-directory -j$(CORES) all
ifdef DELAY_MS
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/bench/delay.py $(DELAY_MS)
else
	@$(MAKE) --no-print-directory runtimes $(TYPESCRIPT_PACKAGE)
	@ANNAL_BIN_DIR=$(abspath $(B)) tests/bench/run.sh --json $(B)/bench.json --last build/bench-last.json $(BENCH)
	@$(MAKE) --no-print-directory bench-grpc
endif

# ---- sanitizers: the unit tests, a share of the simulator, and of the system tests with instrumented nodes ----
tsan: export TSAN_OPTIONS := halt_on_error=1 $(TSAN_OPTIONS)
tsan: export UNIT_PERCENT ?= 25
define sanitized
@begun=$$(date +%s); $(MAKE) --no-print-directory -j$(CORES) FLAVOUR=$@ $(1) && \
    echo "$@: $(firstword $(1)) passed, $$(($$(date +%s) - begun)) s"
endef
asan:
	$(call sanitized,unit --output-sync UNIT_SECONDS=1800)
	$(call sanitized,unit --output-sync UNIT_SECONDS=1800 LAYER=storage UNIT_PACKED=1)
	$(call sanitized,sim SEEDS=1-100)
	$(call sanitized,sim-whole SEEDS=1-20)
	$(call sanitized,system)
# Without the simulator: it has one thread, nothing in it can race.
tsan:
	$(call sanitized,unit --output-sync UNIT_SECONDS=1800)
	$(call sanitized,system)

LIBDIR  ?= $(PREFIX)/lib
UNITDIR ?= $(PREFIX)/lib/systemd/system
# What is only known here, in the files that tell others where annal is.
FILL_IN = sed -e 's|@PREFIX@|$(PREFIX)|' -e 's|@LIBDIR@|$(LIBDIR)|' -e 's|@VERSION@|$(VERSION)|' -e 's|@LIBRARIES@|$(LIBS_library)|' \
    -e "s|@TO_PREFIX@|$$(realpath -m --relative-to=$(LIBDIR)/cmake/annal $(PREFIX))|"

install: all
	install -d $(DESTDIR)$(PREFIX)/bin $(DESTDIR)$(LIBDIR) $(DESTDIR)$(PREFIX)/include
	install -m 755 $(ANNALD) $(ANNAL) $(DESTDIR)$(PREFIX)/bin
	install -m 644 $(LIB_A) $(DESTDIR)$(LIBDIR)
	install -m 755 $(LIB_SO) $(DESTDIR)$(LIBDIR)/libannal.so.0
	ln -sf libannal.so.0 $(DESTDIR)$(LIBDIR)/libannal.so
	install -m 644 client/c/annal.h $(DESTDIR)$(PREFIX)/include
	install -d $(DESTDIR)$(LIBDIR)/pkgconfig $(DESTDIR)$(LIBDIR)/cmake/annal $(DESTDIR)$(UNITDIR)
	$(FILL_IN) client/c/install/annal.pc >$(DESTDIR)$(LIBDIR)/pkgconfig/annal.pc
	$(FILL_IN) client/c/install/annal-config.cmake >$(DESTDIR)$(LIBDIR)/cmake/annal/annal-config.cmake
	$(FILL_IN) client/c/install/annal-config-version.cmake >$(DESTDIR)$(LIBDIR)/cmake/annal/annal-config-version.cmake
	for unit in annald.service annal-backup.service annal-backup.timer annal-backup-follow.service; do \
	    $(FILL_IN) cluster/$$unit >$(DESTDIR)$(UNITDIR)/$$unit || exit 1; done

# ---- packages, from the files that git sees. Build on Debian 12: programs need a glibc at least as new as the build's ----
PACKAGES_OF_PACKAGES := build-essential debhelper dpkg-dev
deb: deps-build
	@cluster/install-packages.sh $(PACKAGES_OF_PACKAGES)
	@$(MAKE) --no-print-directory $(PINNED_LIBRAFT)
	@tests/fast-malloc.sh cluster/packaging/deb.sh $(subst -dev,~dev$(shell git rev-list --count HEAD 2>/dev/null),$(VERSION)) build/packages
# Every library goes into the programs but what each Linux has.
# Debian 12 calls libuv's archive libuv_a.a.
STATIC_UV = $(if $(filter /%,$(shell $(CC) -print-file-name=libuv_a.a)),-luv_a,-luv)
INSIDE = -Wl,-Bstatic $(patsubst -luv,$(STATIC_UV),$(1)) -Wl,-Bdynamic
TAR_IN          := build/packages/linked
LINKED_PROGRAMS := $(TAR_IN)/annald $(TAR_IN)/annal
$(TAR_IN)/annald: $(B)/node/main.o $(B)/version.o $(WITH_node) | $(PINNED_LIBRAFT)
	@mkdir -p $(@D)
	@$(LINK) -o $@ $^ $(call INSIDE,$(LIBS_node:-lraft=build/libraft/lib/libraft.a))
$(TAR_IN)/annal: $(B)/client/tool/main.o $(B)/version.o $(WITH_client)
	@mkdir -p $(@D)
	@$(LINK) -o $@ $^ $(call INSIDE,$(LIBS_client)) -lm
tarball: deps-build
	@cluster/install-packages.sh $(PACKAGES_OF_PACKAGES)
	@$(MAKE) --no-print-directory -s $(LINKED_PROGRAMS)
	@cluster/packaging/tarball.sh $(VERSION) $(TAR_IN) build/packages
wheel: tarball
	@cluster/install-packages.sh python3
	@$(SYSTEM_PYTHON) cluster/packaging/build_wheel.py build/packages/annal-$(VERSION)-$$(uname -m)-linux.tar.gz build/packages
# The image contains the tarball's programs and this system's glibc and OpenSSL, so it needs no base image.
CONTAINER_ENGINE ?= podman
IMAGE            := localhost/annal
image-files: deps-build
	@cluster/install-packages.sh curl
	@$(MAKE) --no-print-directory -s -j$(CORES) $(LINKED_PROGRAMS)
	@cluster/packaging/image.sh $(TAR_IN) build/image
image: image-files
	@command -v $(CONTAINER_ENGINE) >/dev/null || cluster/install-packages.sh podman
	@BUILDAH_FORMAT=docker $(CONTAINER_ENGINE) build --quiet --build-context build=$(abspath build) \
	    --file cluster/packaging/containers/Containerfile --tag $(IMAGE):$(VERSION) --tag $(IMAGE):latest cluster/packaging/containers
	@echo $(IMAGE):$(VERSION)
# One after another, because they share the build directory.
release:
	@for part in deb tarball image $(TYPESCRIPT_PACKAGE); do $(MAKE) --no-print-directory $$part || exit 1; done
	@cluster/packaging/release.sh $(VERSION) '$(CONTAINER_ENGINE)' $(IMAGE) build/dist
.PHONY: deb tarball wheel image-files image release

# ---- for contributors ----
docs: $(ANNALD) $(ANNAL)
	@$(PYTHON) docs/generate_pages.py $(B)

# For clangd and similar tools: every C file, with the flags of the chosen build.
compile_commands.json: always | $(LIBRAFT_READY) $(KURRENT_SCHEMA) $(PAGE_BUNDLES)
	@find $(MODULES) examples tests -name '*.c' | sort | awk -v dir='$(CURDIR)' \
	    -v cc='$(filter-out $(NO_REP) $(JUMPS),$(COMPILE)) -Iclient/c -isystem $(GENERATED) --embed-dir=$(GENERATED)' \
	    '{ printf "%s\n{\"directory\": \"%s\", \"file\": \"%s\", \"command\": \"%s -c %s\"}", \
	       NR == 1 ? "[" : ",", dir, $$0, cc, $$0 } END { print "\n]" }' >$@
.PHONY: docs

# The manual as a web site with navigation, search and API pages, in build/site. A broken link fails the build.
SITE_TOOLS  := build/site-tools
SITE_SOURCE := build/site-source

$(SITE_TOOLS)/.complete: docs/site/requirements.txt docs/site/package.json
	@echo "  FETCH Zensical and TypeDoc into $(@D)"
	@$(INSTALL_NPM)
	@$(PYTHON) -m venv --clear $(@D) && $(@D)/bin/pip install --quiet --no-compile --requirement $<
	@cp docs/site/package.json $(@D)
	@cd $(@D) && npm install --ignore-scripts --no-audit --no-fund --no-package-lock --loglevel=error
	@touch $@

site: $(SITE_TOOLS)/.complete $(TYPESCRIPT_PACKAGE)
	@echo "  SITE  build/site"
	@rm -rf $(SITE_SOURCE)
	@$(SITE_TOOLS)/bin/python docs/site/collect.py $(SITE_SOURCE)
	@$(SITE_TOOLS)/node_modules/.bin/typedoc --plugin typedoc-plugin-markdown --options docs/site/typedoc.json \
	    --out $(SITE_SOURCE)/pages/api/typescript
	@cd $(SITE_SOURCE) && PATH="$(abspath $(SITE_TOOLS))/bin:$$PATH" zensical build --strict
	@rm -rf build/site && mv $(SITE_SOURCE)/site build/site
	@echo "To read it, run: python3 -m http.server --bind 127.0.0.1 --directory build/site"
.PHONY: site

clean:
	rm -rf build

define HELP
  make                    build annald, annal and libannal in $(B)
  make deps               install the missing build and test dependencies
  make demo               start three nodes, kill the leader, and lose nothing
  make install            install programs and library (PREFIX=/usr/local)
  make deb|tarball|wheel  build a package in build/packages
  make image              build the container image localhost/annal
  make release            build all of these in build/dist, with checksums
On a system that cannot build annal, demo, failover, test and image use a container.

Test (docs/internals/testing.md lists every suite)
  make test               the core tests, in about five minutes
  make failover           kill and freeze nodes, and check each guarantee
  make check-network      run the clients on networks that go silent
  make check              lint, unit and system tests
  make check-integration  frameworks, runbooks and the web UI (ONLY=check-go)
  make check-long         the long-running suites
  make hunt               look for new faults with fresh seeds (MINUTES=60)
  make lint|unit|system   one part of `make check` (LAYER=raft, TESTS=test_append)
  make sim|sim-whole      simulate faults (SEEDS=1-200)

Measure (tests/bench/README.md lists every benchmark)
  make bench              measure a local cluster against the previous run
  make bench DELAY_MS=20  count round trips, with that delay on every link
  make bench-peers        compare with NATS, Kafka, etcd and others

Develop
  make format             format the sources
  make docs               regenerate the reference pages
  make site               build the manual as a web site in build/site
  make clean              remove the build directory
endef

help: export HELP_TEXT = $(HELP)
help:
	@printf '%s\n' "$$HELP_TEXT"

include $(wildcard tests/*/*.mk) tests/sim/whole/rules.mk

-include $(shell find $(B) -name '*.d' 2>/dev/null)
endif # IN_CONTAINER
