# The simulator: libraft with the guard under faults, in virtual time.
SIM := $(B)/sim
SEEDS ?= 1-1000
SIM_SECONDS ?=
SIM_OBJECTS := $(patsubst %.c,$(B)/%.o,$(wildcard tests/sim/*.c))

$(SIM): $(SIM_OBJECTS) $(B)/tests/defects/defects.o $(B)/node/catch_up/pull_page.o $(TEST_KV) $(WITH_raft)
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ $(LIBS_raft)

.PHONY: sim sim-check
# Without SEEDS it begins at a random one, and prints which.
sim: $(SIM)
	@$(SIM) $(if $(filter file,$(origin SEEDS)),--count 1000,--seeds $(SEEDS)) $(if $(SIM_SECONDS),--for $(SIM_SECONDS)) $(ARGS)

# The share of `make check`: seeds that must pass, and seeds that must fail without the guard. Both simulators run at once.
sim-check: $(SIM) $(B)/sim-whole
	@tests/sim/check.sh raft $(SIM) & tests/sim/check.sh whole $(SIM_WHOLE); whole=$$?; wait $$! && exit $$whole
