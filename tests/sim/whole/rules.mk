# Whole nodes and the client library on a simulated operating system.
SIM_WHOLE := $(B)/sim-whole
# Programs without libannal: they use parts of it that have names of the node's, and see these alone.
SIM_WHOLE_PLAIN := $(patsubst %.c,$(B)/%.o,$(wildcard tests/sim/whole/whole_plain*.c) \
                   tests/sim/whole/whole_window.c client/c/link.c client/c/wire.c client/c/decode.c)
SIM_WHOLE_OBJECTS := $(filter-out $(SIM_WHOLE_PLAIN),$(patsubst %.c,$(B)/%.o,$(wildcard tests/sim/whole/*.c)))
# These define functions of libc. gcc would not recognize its local alias of closedir() as the counterpart of opendir().
$(SIM_WHOLE_OBJECTS): FLAGS_release += -fsemantic-interposition

# What stands in for these files is in tests/sim/whole; main() is left out everywhere.
SIM_WHOLE_LEFT_OUT := $(B)/storage/tables/kv_lmdb.o $(B)/storage/tables/kv_lmdb_open.o $(B)/base/assert.o $(B)/base/tls/secret.o
SIM_WHOLE_PARTS := $(filter-out $(SIM_WHOLE_LEFT_OUT),$(OBJECTS_base) $(OBJECTS_storage) \
                   $(OBJECTS_raft) $(OBJECTS_node)) $(TEST_KV)

$(B)/tests/sim/whole/plain.o: $(SIM_WHOLE_PLAIN)
	@$(LD) -r -o $@ $^
	@$(OBJCOPY) --keep-global-symbol=whole_plain_start --keep-global-symbol=whole_window_start $@

# libannal as in LIB_A, except for one call: see whole_private_network.c.
$(B)/tests/sim/whole/libannal.o: $(LIBRARY_OBJECTS)
	@$(LD) -r --wrap=address_is_loopback -o $@ $^ $(filter -L%,$(LDFLAGS)) $(LIBS_embedded)
	@$(OBJCOPY) --wildcard --keep-global-symbol='annal_*' $@

# Calls that the simulator observes or adjusts; see WHOLE_WRAP in whole.h, and whole_raft.c.
SIM_WHOLE_WATCHED := $(patsubst %,-Xlinker --wrap=%,guard_new founding_judge machine_decide store_find_match \
                     store_wants_gc tail_add_hole request_answer_result groups_new group_save store_apply)
SIM_WHOLE_WATCHED += $(patsubst %,-Xlinker --wrap=%,request_new requests_abandon session_answer_result \
                     session_answer_page session_answer_error os_disk_slow write_route replica_propose write_budget_admits)
SIM_WHOLE_WATCHED += $(patsubst %,-Xlinker --wrap=%,auto_join_free peer_client_call snapshot_find packed_builder_finish)
SIM_WHOLE_WATCHED += $(patsubst %,-Xlinker --wrap=%,wal_batch_seal wal_files_renew instance_steer wire_entries_that_fit replica_resume)
SIM_WHOLE_WATCHED += $(patsubst %,-Xlinker --wrap=%,backup_writer_open backup_writer_open_sink snapshot_expiry_look store_tag)

# -rdynamic: libuv and libraft get the simulated functions, too.
# The programs use libannal as its users get it; the nodes use parts of the same sources.
$(SIM_WHOLE): $(SIM_WHOLE_OBJECTS) $(B)/tests/sim/seed.o $(B)/tests/defects/defects.o $(SIM_WHOLE_PARTS) \
              $(B)/tests/sim/whole/plain.o $(B)/tests/sim/whole/libannal.o $(B)/client.a
	@echo "  LINK  $@"
	@$(LINK) -rdynamic $(SIM_WHOLE_WATCHED) -o $@ $^ $(LIBS_node) -ldl

.PHONY: sim-whole
# Without SEEDS it begins at a random one, and prints which.
sim-whole: $(SIM_WHOLE)
	@$(SIM_WHOLE) $(if $(filter file,$(origin SEEDS)),--count 200,--seeds $(SEEDS)) $(if $(SIM_SECONDS),--for $(SIM_SECONDS)) $(ARGS)
