# The benchmarks. README.md describes them and their options. Run them on an otherwise idle machine.

# ---- memory under load ----
SOAK_SECONDS := $(if $(filter command%,$(origin SECONDS)),$(SECONDS),600)
soak: deps
	@cluster/install-packages.sh gnuplot-nox
	@$(MAKE) --no-print-directory -j$(CORES) all
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/bench/soak.py --seconds $(SOAK_SECONDS) \
	    --plot $(B)/soak.svg --json $(B)/soak.json $(SOAK)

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

# Those that are built here. A store that cannot be had is named in the table as left out, with the reason.
PEER_BUILT := $(filter $(if $(PEERS),$(PEERS:%-sync=%),%),nats etcd kafka umadb)

FETCH_PEERS = $(if $(PEER_BUILT),tests/bench/peers/fetch.sh $(PEER_FOLDER) $(PEER_BUILT))

bench-peers: deps-build
	@$(FETCH_PEERS)
	@$(MAKE) --no-print-directory -j$(CORES) all
	@$(MAKE) --no-print-directory -k -j$(CORES) $(PEER_PROGRAMS) || true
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

FETCH_GROUP_PEERS = $(if $(GROUP_PEERS),tests/bench/peers/fetch.sh $(PEER_FOLDER) $(GROUP_PEERS) $(GROUP_PEERS:%=%_driver))

bench-groups: deps-build
	@$(FETCH_GROUP_PEERS)
	@$(MAKE) --no-print-directory -j$(CORES) all $(B)/bench/groups-annal
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/bench/groups/main.py --json $(B)/bench-groups.json \
	    $(if $(PEERS),--peers $(PEERS)) $(if $(ROWS),--rows $(ROWS)) $(SIZE:%=--size %)
.PHONY: bench-groups

# ---- the clients' CPU time per event, beside PostgreSQL's drivers ----
bench-clients: all build/frameworks/.complete $(TYPESCRIPT_PACKAGE) build/typescript/drivers/.complete build/go/bench
	@tests/integration/unpack-server.sh postgresql
	@ANNAL_BIN_DIR=$(abspath $(B)) build/frameworks/bin/python tests/bench/clients/main.py $(ARGS)
.PHONY: bench-clients

# ---- each feature through each interface, at two sizes ----
bench-features: all build/frameworks/.complete build/kurrent/python/.complete $(TYPESCRIPT_PACKAGE) build/go/jobs
	@tests/integration/unpack-server.sh postgresql
	@ANNAL_BIN_DIR=$(abspath $(B)) HISTORY="$(abspath $(HISTORY))" \
	    PYTHONPATH=tests/bench:tests/bench/peers:tests/system:tests/frameworks:client/python \
	    build/frameworks/bin/python tests/bench/jobs/main.py $(ARGS)
.PHONY: bench-features

# ---- a restore that adds tags ----
bench-tags: all
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/bench/tags.py $(ARGS)
bench-online-tags: all $(B)/bench/cold_driver
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) -u tests/bench/online_tags.py $(ARGS)
bench-kept-rules: all
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) -u tests/bench/kept_rules.py
.PHONY: bench-tags bench-online-tags bench-kept-rules

# ---- the peak memory of ordinary workloads ----
TYPED_TESTS += tests/bench/memory/bench_memory.py

bench-memory: all
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=tests/system $(PYTHON) tests/bench/memory/bench_memory.py $(ARGS)
.PHONY: bench-memory

# ---- a light service beside each heavy load ----
TYPED_TESTS += tests/system/idle_subscribers.py $(wildcard tests/bench/neighbors/*.py)

bench-neighbors: all
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=tests/system:client/python $(PYTHON) tests/bench/neighbors/bench_neighbors.py \
	    --json $(B)/bench-neighbors.json $(if $(LOADS),--loads $(LOADS)) $(ARGS)
.PHONY: bench-neighbors

# ---- the published results ----
bench-figures:
	@$(PYTHON) tests/bench/figures.py --check $(FIGURES)
	@$(MAKE) --no-print-directory deps-build build/frameworks/.complete $(TYPESCRIPT_PACKAGE)
	@$(FETCH_PEERS)
	@$(FETCH_GROUP_PEERS)
	@tests/integration/unpack-server.sh postgresql
	@$(MAKE) --no-print-directory -j$(CORES) all $(B)/bench/groups-annal
	@$(MAKE) --no-print-directory -k -j$(CORES) $(PEER_PROGRAMS) || true
	@HISTORY="$(abspath $(HISTORY))" $(PYTHON) tests/bench/figures.py $(FIGURES)

# ---- KurrentDB's gRPC API beside the native protocol; the last part of `make bench` ----
bench-grpc: deps-build
	@$(MAKE) --no-print-directory -j$(CORES) all $(B)/bench/peers/bench-annal $(B)/bench/peers/bench-annal_grpc
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/bench/grpc_rows.py $(SECONDS_PER_ROW:%=--seconds %) $(PAIRS:%=--rounds %)
.PHONY: bench-grpc

# ---- appends while older blocks are compressed, beside appends without compression ----
TYPED_TESTS += tests/bench/steady.py

bench-steady: all
	@ANNAL_BIN_DIR=$(abspath $(B)) HISTORY="$(abspath $(HISTORY))" $(PYTHON) tests/bench/steady.py $(ARGS)
.PHONY: bench-steady

# ---- a change: two builds of annal in turns, BEFORE=FOLDER (a build/release that was kept) and this one ----
bench-pairs: deps-build
	@$(MAKE) --no-print-directory -j$(CORES) all $(B)/bench/peers/bench-annal
	@ROWS="$(ROWS)" PAIRS="$(PAIRS)" COUNT="$(COUNT)" SECONDS_PER_ROW="$(SECONDS_PER_ROW)" FILL_STREAMS="$(FILL_STREAMS)" \
	    $(PYTHON) tests/bench/peers/pairs.py "$(BEFORE)" $(abspath $(B))

.PHONY: bench-pairs soak bench-figures bench-peers
