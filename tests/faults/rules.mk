# faults: real processes under every kind of fault, then the checker; a table and a report in HTML.
#         ARGS='--list' shows the cells, ARGS='--cells kill,partition+kill --seconds 60 --nodes 5'
INTERPOSE := $(B)/faults/interpose.so

$(INTERPOSE): $(B)/tests/faults/interpose.o $(B)/tests/faults/interpose_disk.o $(B)/tests/faults/journal.o
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(LINK) -shared -o $@ $^

# The fault injectors are tested first, so that a broken one cannot make a scenario pass.
faults: all $(INTERPOSE)
	@ANNAL_BIN_DIR=$(abspath $(B)) ANNAL_INTERPOSE=$(abspath $(INTERPOSE)) $(PYTHON) tests/faults/test_faults.py
	@$(PYTHON) tests/faults/test_fabric.py
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/faults/run --interpose $(abspath $(INTERPOSE)) $(ARGS)

# check-second-site: runs the commands of the second-site runbook in private namespaces. It needs root or sudo.
#         OUTAGE_SECONDS=600 keeps the link down for at least that long.
INTEGRATION_SUITES   += check-second-site
INTEGRATION_PACKAGES += iproute2
OUTAGE_SECONDS ?= 15

check-second-site: all
	@$$([ "$$(id -u)" = 0 ] || echo sudo) env ANNAL_BIN_DIR=$(abspath $(B)) OUTAGE_SECONDS=$(OUTAGE_SECONDS) \
	    unshare --pid --fork --kill-child --mount-proc $(PYTHON) -B tests/faults/test_second_site.py

# check-network: the client libraries under each network fault of network_faults.py. It needs root or sudo.
#         ARGS=--all runs every fault both with and without a cluster key, and ARGS=silent-leader runs one fault.
# bench-network: measures their outages. ARGS=--crowd measures 500 clients during a minute without a leader instead.
INTEGRATION_SUITES += check-network
INTEGRATION_IN_MEMORY += check-network
NETWORK_APPLICATION := $(B)/faults/application

$(B)/tests/faults/applications/%.o: COMPILE += -Iclient/c
$(NETWORK_APPLICATION): $(B)/tests/faults/applications/application.o $(LIB_A)
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ $(LIBS_library)

network-programs:
	@cluster/install-packages.sh $(PACKAGES_BUILD) iproute2
	@$(MAKE) --no-print-directory -s -j$(CORES) all $(NETWORK_APPLICATION) $(TYPESCRIPT_PACKAGE) \
	    build/go/application build/kurrent/python/.complete

IN_NAMESPACES = $(AS_ROOT) env ANNAL_BIN_DIR=$(abspath $(B)) NODE="$$(command -v node)" \
                unshare --pid --fork --kill-child --mount-proc $(PYTHON) -B

check-network: network-programs
	@$(IN_NAMESPACES) tests/faults/check_network.py $(ARGS)

bench-network: network-programs
	@$(IN_NAMESPACES) tests/faults/bench_network.py $(ARGS)

.PHONY: faults check-second-site network-programs check-network bench-network
