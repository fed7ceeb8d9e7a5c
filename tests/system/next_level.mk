# A node that supports one feature level more, at which `count` and the `limit` of `stream_list` begin. test_level upgrades to it.
NEXT_LEVEL         := $(B)/next-level
NEXT_LEVEL_HEADERS := $(NEXT_LEVEL)/include/base/format/feature_level.h $(NEXT_LEVEL)/include/node/request/methods.h
NEXT_LEVEL_SOURCES := base/format/backup_file.c node/core/settings.c node/request/needs_level.c storage/format/command.c \
                      storage/format/manifest.c storage/store/store.c storage/tables/tables.c

$(NEXT_LEVEL)/include/base/format/feature_level.h: base/format/feature_level.h
	@mkdir -p $(@D)
	@sed -E 's/^(#define LEVEL_HIGHEST) +(\w+)/\1 (\2 + 1)/' $< >$@

$(NEXT_LEVEL)/include/node/request/methods.h: node/request/methods.h
	@mkdir -p $(@D)
	@sed -e 's/X("position_at"/SINCE("next", LEVEL_HIGHEST, NULL) &/' -e 's/X("category_list"/SINCE("next", LEVEL_HIGHEST, "limit") &/' $< >$@

$(NEXT_LEVEL)/%.o: %.c $(NEXT_LEVEL_HEADERS) | $(LIBRAFT_READY)
	@mkdir -p $(@D)
	@$(COMPILE) -iquote $(NEXT_LEVEL)/include -MMD -MP -c $< -o $@

# The objects precede the archives, and so replace their members. cluster/local.sh expects the CLI beside the node.
$(NEXT_LEVEL)/annald: $(NEXT_LEVEL_SOURCES:%.c=$(NEXT_LEVEL)/%.o) $(B)/node/main.o $(B)/version.o $(WITH_node)
	@echo "  LINK  $@"
	@$(LINK) -o $@ $^ $(LIBS_node)
	@ln -sf ../annal $(@D)/annal
