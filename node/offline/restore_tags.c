#include "node/offline/restore_tags.h"

#include "base/encoding.h"
#include "base/format/seal.h"
#include "base/memory.h"
#include "node/offline/subcommand.h"
#include "node/offline/tag_groups.h"
#include "storage/tags/tagging.h"
#include "storage/tags/tally.h"

#include <errno.h>

struct restore_tags {
	struct tag_rules rules;
	bool allows_missed;
	struct tagger tagger;
	struct tag_report report;
	struct tag_groups groups;
	struct buffer record, rewritten;
	uint64_t hash; /* the running hash after the rewritten items */
};

static int read_rules(struct tag_rules *rules, const char *path, struct error *error)
{
	struct buffer text = {0};
	int rc = encoding_read_file(path, "rules file", &text, error);

	if (rc == 0 && tag_rules_parse(rules, buffer_span(&text), error) != 0) {
		error_prefix(error, "%.200s", path);
		rc = -EINVAL;
	}
	buffer_close(&text);
	return rc;
}

int restore_tags_new(struct restore_tags **tags, int *argc, char **argv, struct error *error)
{
	const char *path = subcommand_take_value(argc, argv, "--tags");
	const bool allows_missed = subcommand_take_flag(argc, argv, "--allow-missed");

	*tags = NULL;
	if (path == NULL && (allows_missed || subcommand_take_flag(argc, argv, "--tags")))
		return error_set(error, -EINVAL, "the rules file is missing: pass --tags FILE");
	if (path == NULL)
		return 0;
	struct restore_tags *made = memory_zeroed(1, sizeof *made);
	const int rc = read_rules(&made->rules, path, error);

	made->allows_missed = allows_missed;
	made->tagger.has_priorities = true;
	tally_begin(&made->report, &made->rules);
	if (rc == 0)
		*tags = made;
	else
		restore_tags_free(made);
	return rc;
}

void restore_tags_free(struct restore_tags *tags)
{
	if (tags == NULL)
		return;
	tag_report_close(&tags->report);
	tag_rules_close(&tags->rules);
	tagger_close(&tags->tagger);
	tag_groups_close(&tags->groups);
	buffer_close(&tags->record);
	buffer_close(&tags->rewritten);
	memory_free(tags);
}

static bool is_event(const struct backup_item *item)
{
	return !item->is_hole && tagger_is_event(&item->record);
}

static bool add_tags(struct restore_tags *tags, const struct backup_item *item)
{
	return tagger_apply(&tags->tagger, &tags->rules, &item->record,
			    seal_is_emptied(seal_size(item->bytes)));
}

/* ---- trying the rules ---- */

void restore_tags_note_group(struct restore_tags *tags, const struct record *record)
{
	tag_groups_note(&tags->groups, record);
}

void restore_tags_try(struct restore_tags *tags, const struct backup_item *item)
{
	if (!is_event(item))
		return;
	const struct record *event = &item->record;
	const bool has_changed = add_tags(tags, item);

	tally_event(&tags->report, &tags->tagger);
	if (has_changed)
		tag_groups_try(&tags->groups, event, &tags->tagger.tagged);
}

int restore_tags_report(const struct restore_tags *tags, struct error *error)
{
	tag_report_print(&tags->report);
	bool is_good = tag_report_check(&tags->report, "annald", tags->allows_missed);

	is_good &= tag_groups_report(&tags->groups);
	return is_good ? 0 : error_set(error, -EINVAL, "cannot add the tags; nothing was created");
}

bool restore_tags_need_repair(const struct restore_tags *tags)
{
	return tag_groups_gain_events(&tags->groups);
}

/* ---- rewriting ---- */

static void append_tagged(struct restore_tags *tags, const struct backup_item *item)
{
	tagging_write_event(&tags->tagger, &tags->record);
	backup_item_replace(item, tags->hash, buffer_span(&tags->record), &tags->rewritten);
}

struct span restore_tags_rewrite(struct restore_tags *tags, struct span items)
{
	buffer_clear(&tags->rewritten);
	for (struct backup_item item = {.hash = tags->hash}; backup_item_next(&items, &item);
	     tags->hash = item.hash)
		if (is_event(&item) && add_tags(tags, &item))
			append_tagged(tags, &item);
		else
			buffer_append_span(&tags->rewritten, item.bytes);
	return buffer_span(&tags->rewritten);
}
