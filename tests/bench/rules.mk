# Benchmarks: programs that measure one layer by itself. Run them on an otherwise idle machine.
#
#   make bench-store     appends, flushes and reads of the store   BENCH_ARGS="--streams 1000000 --uniform"
#   make bench-scale     as the store grows: tables into tests/bench/README.md, pictures into docs/images/
#                        SCALE="--sizes 1000000,10000000 --ids v7 --only store --resume --dir DIR"
#   make soak            memory of three nodes at full load   SECONDS=600   SOAK="--set tail-bytes=16M"
#   make bench-profile   what appends cost the nodes, by stage of the data path   ROWS="append-256 batch-100"
#                        PROFILE="--seconds 20 --flames docs/images --paste tests/bench/profile/README.md"
#   make bench-calls     functions and files on the way of one append   CALLS="--files"
#   make bench-peers     the same work on annal and on other stores, side by side: tests/bench/peers/README.md
#                        PEERS="annal nats etcd"   ROWS="append-64 read-all"   SECONDS_PER_ROW=5   ROUNDS=3   HISTORY=FILE
#   make bench-groups    consumer groups beside JetStream and Kafka share groups: docs/reference/benchmarks.md
#                        PEERS="annal nats"   ROWS="drain failover"   SIZE=0.1
#   make bench-grpc      KurrentDB's gRPC API beside the native protocol   SECONDS_PER_ROW=2   PAIRS=3
#   make bench-conditions   what encryption costs, and a Prometheus and ten open pages: in turns with and without   PAIRS=40
#   make bench-removal   what appends lose while a retention removes as many events as they bring   PAIRS=120
#   make bench-retention  whether the disk stays as full as it is while streams keep a number of events, or an age   SECONDS=3600
#   make bench-deletion  what appends notice when a stream of ten million events is deleted, and whether its room is used
#                        again   EVENTS=10000000
#   make bench-figures   the results in README.md and docs/reference/benchmarks.md, from a clean commit
#                        HISTORY=FILE   FIGURES="--only peers --rounds 5"

BENCH_ARGS ?=

$(B)/bench/store_bench $(B)/bench/scale_store: $(B)/bench/%: $(B)/tests/bench/%.o $(B)/tests/bench/store_load.o \
    $(B)/client/tool/bench/histogram.o $(WITH_storage)
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ $(LIBS_storage)

bench-store: $(B)/bench/store_bench
	@$< $(BENCH_ARGS)

# ---- as the store grows ----
bench-scale: deps-build $(B)/bench/scale_store
	@cluster/install-packages.sh gnuplot-nox
	@$(MAKE) --no-print-directory -j2 all
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/bench/scale.py --scale-store $(abspath $(B))/bench/scale_store $(SCALE)
	@$(PYTHON) tests/bench/scale_page.py --plots docs/images --paste tests/bench/README.md
	@$(PYTHON) tests/bench/scale_page.py

# ---- memory under load ----
SOAK_SECONDS := $(if $(filter command%,$(origin SECONDS)),$(SECONDS),600)
soak: deps-test
	@cluster/install-packages.sh gnuplot-nox
	@$(MAKE) --no-print-directory -j2 all
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/bench/soak.py --seconds $(SOAK_SECONDS) \
	    --plot $(B)/soak.svg --json $(B)/soak.json $(SOAK)

# ---- streams with a retention ----
FAST_CLOCK := $(B)/bench/fast_clock.so
$(FAST_CLOCK): $(B)/tests/bench/fast_clock.o
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(LINK) -shared -o $@ $^

bench-retention: all $(FAST_CLOCK)
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/bench/retention.py \
	    $(if $(filter command%,$(origin SECONDS)),--seconds $(SECONDS))
.PHONY: bench-retention

bench-removal: all $(FAST_CLOCK)
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/bench/removal.py $(PAIRS:%=--pairs %)
.PHONY: bench-removal

bench-deletion: all $(B)/model/shifted_clock.so
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/bench/deletion.py $(EVENTS:%=--events %)
.PHONY: bench-deletion

# ---- the same work in turns with and without ----
bench-conditions: all
	@for condition in encryption watched; do \
	    echo "$$condition:"; ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/bench/conditions.py $$condition $(or $(PAIRS),20); \
	done
.PHONY: bench-conditions

# ---- what an append costs, by stage ----
bench-profile: deps-test
	@cluster/install-packages.sh linux-perf binutils
	@$(MAKE) --no-print-directory -j2 all
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/bench/profile/profile.py $(PROFILE) $(or $(ROWS),append-256 batch-100)

# ---- side by side: one program for each store, the workload the same in all ----
PEER_NAMES    := annal annal_grpc nats kafka etcd umadb postgres redis
PEER_PROGRAMS := $(PEER_NAMES:%=$(B)/bench/peers/bench-%)
PEER_SHARED   := $(patsubst %.c,$(B)/%.o,$(filter-out tests/bench/peers/store_% %/grpc.c,$(wildcard tests/bench/peers/*.c)))
PEER_FOLDER   := $(abspath build)/peers
PEER_PACKAGES := $(PEER_FOLDER)/packages
PEER_STAMP    := $(PEER_PACKAGES)/.complete

# Servers and headers that are not installed are unpacked into a folder: the system stays as it is.
$(PEER_STAMP): tests/bench/peers/packages.sh
	@$< $(PEER_PACKAGES)

PEER_GRPC     := $(B)/tests/bench/peers/grpc.o
$(B)/tests/bench/peers/store_postgres.o: $(PEER_STAMP)
$(B)/tests/bench/peers/store_postgres.o: COMPILE += -isystem $(PEER_PACKAGES)/usr/include/postgresql \
                                                    -isystem /usr/include/postgresql
PEER_LIBS     := -L$(PEER_PACKAGES)/lib -Wl,-rpath,$(PEER_PACKAGES)/lib -lxxhash -lzstd
$(addprefix $(B)/bench/peers/bench-,annal_grpc etcd umadb): PEER_LIBS += -lnghttp2
$(addprefix $(B)/bench/peers/bench-,annal_grpc etcd umadb): $(PEER_GRPC)
$(B)/bench/peers/bench-postgres: PEER_LIBS += -l:libpq.so.5

$(PEER_PROGRAMS): $(B)/bench/peers/bench-%: $(B)/tests/bench/peers/store_%.o $(PEER_SHARED) $(WITH_client)
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ $(PEER_LIBS) $(LIBS_embedded)

peer-programs: $(PEER_PROGRAMS)

bench-tail: all $(B)/bench/peers/bench-annal
	@cluster/install-packages.sh linux-perf
	@ANNAL_BIN_DIR=$(abspath $(B)) ROWS= $(PYTHON) tests/bench/peers/tail.py $(ROWS)
.PHONY: bench-tail

# Those that are built here. A store that cannot be had is named in the table as left out, with the reason.
PEER_BUILT := $(filter $(if $(PEERS),$(PEERS:%-sync=%),%),nats etcd kafka umadb)

peer-stores:
	@$(if $(PEER_BUILT),tests/bench/peers/fetch.sh $(PEER_FOLDER) $(PEER_BUILT))

bench-peers: deps-build peer-stores
	@$(MAKE) --no-print-directory -j2 all
	@$(MAKE) --no-print-directory -k -j2 peer-programs || true
	@ANNAL_BIN_DIR=$(abspath $(B)) PEERS="$(PEERS)" ROWS="$(ROWS)" \
	    SECONDS_PER_ROW="$(SECONDS_PER_ROW)" FAILOVERS="$(FAILOVERS)" FILL_STREAMS="$(FILL_STREAMS)" \
	    MINUTES="$(MINUTES)" ROUNDS="$(ROUNDS)" HISTORY="$(abspath $(HISTORY))" \
	    $(PYTHON) tests/bench/peers/run.py --json $(B)/bench-peers.json

# ---- consumer groups, with the peers driven through their official clients ----
GROUP_PEERS := $(filter $(if $(PEERS),$(PEERS:%-sync=%),%),nats kafka)

$(B)/bench/groups-annal: $(B)/tests/bench/groups/driver_annal.o $(B)/tests/bench/peers/payload.o $(WITH_client)
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ $(LIBS_client)

bench-groups: deps-build
	@$(if $(GROUP_PEERS),tests/bench/peers/fetch.sh $(PEER_FOLDER) $(GROUP_PEERS) $(GROUP_PEERS:%=%_driver))
	@$(MAKE) --no-print-directory -j2 all $(B)/bench/groups-annal
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/bench/groups/main.py --json $(B)/bench-groups.json \
	    $(if $(PEERS),--peers $(PEERS)) $(if $(ROWS),--rows $(ROWS)) $(SIZE:%=--size %)
.PHONY: bench-groups

# ---- the published results; bench-figures-setup builds and installs everything without measuring ----
bench-figures-setup: deps-build peer-stores build/frameworks/.complete
	@tests/integration/unpack-server.sh postgresql
	@$(MAKE) --no-print-directory -j2 all
	@$(MAKE) --no-print-directory -k -j2 peer-programs || true
.PHONY: bench-figures-setup

bench-figures:
	@$(PYTHON) tests/bench/figures.py --check $(FIGURES)
	@$(MAKE) --no-print-directory bench-figures-setup
	@HISTORY="$(abspath $(HISTORY))" $(PYTHON) tests/bench/figures.py $(FIGURES)

# ---- KurrentDB's gRPC API beside the native protocol; the last part of `make bench` ----
bench-grpc: deps-build
	@$(MAKE) --no-print-directory -j2 all $(B)/bench/peers/bench-annal $(B)/bench/peers/bench-annal_grpc
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/bench/grpc_rows.py $(SECONDS_PER_ROW:%=--seconds %) $(PAIRS:%=--rounds %)
.PHONY: bench-grpc

# ---- a change: two builds of annal in turns, BEFORE=FOLDER (a build/release that was kept) and this one ----
bench-pairs: deps-build
	@$(MAKE) --no-print-directory -j2 all $(B)/bench/peers/bench-annal
	@ROWS="$(ROWS)" PAIRS="$(PAIRS)" SECONDS_PER_ROW="$(SECONDS_PER_ROW)" FILL_STREAMS="$(FILL_STREAMS)" \
	    $(PYTHON) tests/bench/peers/pairs.py "$(BEFORE)" $(abspath $(B))

# ---- how long the way of one append is: calls, functions, files ----
# With DWARF 5, addr2line takes some functions of headers for those of the file that includes them.
CALLS_BUILD := $(B)/calls
bench-calls: deps-test
	@$(MAKE) --no-print-directory -j2 B=$(CALLS_BUILD) CFLAGS='$(CFLAGS) -finstrument-functions -gdwarf-4 -ffile-prefix-map=$(CURDIR)=.' \
	    LDFLAGS='$(LDFLAGS) $(abspath $(CALLS_BUILD))/calls.o' $(CALLS_BUILD)/calls.o
	@$(MAKE) --no-print-directory -j2 B=$(CALLS_BUILD) CFLAGS='$(CFLAGS) -finstrument-functions -gdwarf-4 -ffile-prefix-map=$(CURDIR)=.' \
	    LDFLAGS='$(LDFLAGS) $(abspath $(CALLS_BUILD))/calls.o' $(CALLS_BUILD)/annald $(CALLS_BUILD)/annal
	@ANNAL_BIN_DIR=$(abspath $(CALLS_BUILD)) $(PYTHON) tests/bench/profile/calls.py $(CALLS)

$(CALLS_BUILD)/calls.o $(B)/calls.o: tests/bench/profile/calls.c
	@mkdir -p $(@D)
	@$(CC) -O2 -Wall -Wextra -Werror -c $< -o $@

.PHONY: bench-calls
.PHONY: bench-pairs bench-profile bench-store bench-scale soak bench-figures bench-peers peer-programs peer-stores
