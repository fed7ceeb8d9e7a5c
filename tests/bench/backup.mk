#   make bench-backup    what a continuous backup costs appends; restore rate; memory; a directory of 250,000 files
#                        ARGS="--only appends --pairs 20 --every 10"
$(B)/bench/backup_split: $(B)/tests/bench/backup_split.o $(WITH_storage)
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ $(LIBS_storage)

bench-backup: all $(B)/bench/backup_split
	@ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) tests/bench/backup.py $(ARGS)
.PHONY: bench-backup
