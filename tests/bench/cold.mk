# bench-cold: annal and PostgreSQL on a simulated network disk (cold/README.md). ARGS=--help lists the options.
TYPED_TESTS += tests/disks/slow_disk.py $(wildcard tests/bench/cold/*.py)
COLD_ORDERS := $(B)/tests/bench/cold/orders.o

$(B)/disks/slow_disk: $(B)/tests/disks/slow_disk.o $(WITH_base)
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ -lfuse3 $(LIBS_base)

$(B)/bench/cold_fill: $(B)/tests/bench/cold/fill.o $(COLD_ORDERS) $(WITH_raft)
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ $(LIBS_raft)

$(B)/bench/cold_driver: $(B)/tests/bench/cold/driver.o $(COLD_ORDERS) $(WITH_client)
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ $(LIBS_client)

bench-cold: deps-build
	@cluster/install-packages.sh e2fsprogs libfuse3-dev
	@tests/integration/unpack-server.sh postgresql
	@$(MAKE) --no-print-directory -s -j$(CORES) all $(B)/disks/slow_disk $(B)/bench/cold_fill $(B)/bench/cold_driver
	@$$([ "$$(id -u)" = 0 ] || echo sudo) env ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=tests/disks:tests/system \
	    unshare --mount $(PYTHON) -B tests/bench/cold/bench_cold.py $(ARGS)
.PHONY: bench-cold
