#include "node/offline/restore_consumers.h"

#include "base/file.h"
#include "base/visible.h"
#include "node/offline/stored_journal.h"
#include "storage/format/system_record.h"

#include <inttypes.h>
#include <stdio.h>

#define SHELL_SAFE "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.:/@+="

/* A checkpoint, or a consumer group. */
struct consumer {
	uint64_t
		handled; /* it had handled all events up to this position; UINT64_MAX: it did not exist */
	bool has_moved; /* it has written a record since the mistake */
	bool is_deleted;
	struct stored_journal journal;       /* a group's records before the mistake */
	struct group_definition *definition; /* a group's last one, or NULL */
};

static struct consumer *consumer_at(const struct restore_consumers *consumers, uint64_t index)
{
	return &((struct consumer *)(void *)consumers->all.data)[index];
}

/* Returns the floor of the group whose journal consists of these stored records: UINT64_MAX if it is deleted, 0 if unknown. */
static uint64_t floor_of(struct span stored)
{
	struct group_table *table;
	uint64_t floor = 0;

	if (stored_journal_load(stored, &table))
		floor = table != NULL ? group_table_progress(table, INT64_MAX).floor : UINT64_MAX;
	group_table_free(table);
	return floor;
}

static void lower(struct consumer *consumer, uint64_t position)
{
	if (position < consumer->handled)
		consumer->handled = position;
}

static bool is_widened(const struct group_definition *before, const struct group_definition *after)
{
	return before != NULL && after != NULL &&
	       group_query_includes(after->settings.query, before->settings.query) &&
	       !group_query_includes(before->settings.query, after->settings.query);
}

static void note_group(struct consumer *consumer, const struct record *record, struct span entry,
		       bool is_since)
{
	const bool is_snapshot = group_journal_is_snapshot(entry);

	if (is_snapshot) {
		struct group_definition *definition = group_journal_read_definition(entry);

		/* A widening looks for earlier events in the whole log, whatever the floor is. */
		if (is_since && is_widened(consumer->definition, definition))
			lower(consumer, 0);
		group_definition_release(consumer->definition);
		consumer->definition = definition;
		consumer->is_deleted = group_journal_is_deleted(entry);
	}
	if (!is_since) {
		stored_journal_extend(&consumer->journal, record, is_snapshot);
		return;
	}
	if (!consumer->has_moved && record->version > 1)
		lower(consumer, floor_of(buffer_span(&consumer->journal.records)));
	if (is_snapshot) /* it may be a reset */
		lower(consumer, floor_of(record->bytes));
}

void restore_consumers_visit(struct restore_consumers *consumers, const struct backup_undo *undo,
			     const struct record *record)
{
	static const struct consumer unseen = {.handled = UINT64_MAX};
	const uint32_t count = consumers->names.count;
	struct system_checkpoint checkpoint;

	if (!system_is_checkpoint_stream(record->stream) ||
	    span_extends(record->stream, SYSTEM_TIMERS_PREFIX) ||
	    system_checkpoint_parse(record, &checkpoint) != 0)
		return;
	const uint64_t index = *map_put(&consumers->names, record->stream, count);

	if (index == count)
		buffer_append(&consumers->all, &unseen, sizeof unseen);
	struct consumer *consumer = consumer_at(consumers, index);
	const bool is_since = backup_undo_is_since(undo, record);

	if (checkpoint.group.size > 0) {
		note_group(consumer, record, checkpoint.group, is_since);
	} else {
		consumer->is_deleted = checkpoint.deleted;
		if (!is_since)
			consumer->handled = UINT64_MAX;
		/* A consumer without a checkpoint begins at the start of the log. */
		lower(consumer,
		      checkpoint.deleted || (is_since && index == count) ? 0 : checkpoint.position);
	}
	consumer->has_moved |= is_since;
}

static bool may_read(const void *definition, struct span stream)
{
	const struct group_definition *group = definition;

	return group == NULL || query_covers(&group->query, stream, false);
}

/* Appends the name as one word of a shell command, and a terminating zero. Invisible characters need $'…' quoting. */
static void append_word(struct buffer *into, struct span name)
{
	struct buffer visible = {0};

	(void)visible_append(&visible, name);
	const bool escapes = visible.size != name.size;

	buffer_append(&visible, "", 1);
	const char *quote =
		strspn((const char *)visible.data, SHELL_SAFE) == name.size && !escapes ? "" : "'";

	buffer_append_format(into, "%s%s", escapes ? "$" : "", quote);
	for (size_t i = 0; i < name.size; i++)
		if (escapes && strchr(SHELL_SAFE, name.data[i]) == NULL)
			buffer_append_format(into, "\\x%02x", name.data[i]);
		else if (name.data[i] == '\'')
			buffer_append_string(into, "'\\''");
		else
			buffer_append(into, &name.data[i], 1);
	buffer_append(into, quote, strlen(quote) + 1);
	buffer_close(&visible);
}

static void print_warning(struct span stream, uint64_t handled)
{
	const bool is_group = span_extends(stream, SYSTEM_GROUP_PREFIX);
	const struct span raw =
		system_name(stream, is_group ? SYSTEM_GROUP_PREFIX : SYSTEM_CHECKPOINT_PREFIX);
	struct buffer word = {0};

	append_word(&word, raw);
	const char *name = (const char *)word.data;
	const char *options_end = raw.data[0] == '-' ? "-- " : "";

	/* A consumer that has started since the restore has a new epoch, so none can be printed. */
	if (is_group)
		fprintf(stderr,
			"annald: warning: group %s may have skipped events while they "
			"were hidden. To deliver them, and all later events again, run: "
			"annal group reset --after %" PRIu64 " %s%s\n",
			name, handled, options_end, name);
	else
		fprintf(stderr,
			"annald: warning: consumer %s may have skipped events while they were "
			"hidden. Rebuild it, or to deliver them and all later events again, run: "
			"annal checkpoint put --force %s%s %" PRIu64 "\n",
			name, options_end, name, handled);
	buffer_close(&word);
}

void restore_consumers_report(const struct restore_consumers *consumers,
			      const struct backup_undo *undo)
{
	file_flush_stdout();
	for (uint32_t i = 0; i < consumers->names.count; i++) {
		const struct consumer *consumer = consumer_at(consumers, i);

		if (consumer->has_moved && !consumer->is_deleted &&
		    backup_undo_hid_after(undo, consumer->handled, may_read, consumer->definition))
			print_warning(map_key(&consumers->names, &consumers->names.entries[i]),
				      consumer->handled);
	}
}

void restore_consumers_close(struct restore_consumers *consumers)
{
	for (uint32_t i = 0; i < consumers->names.count; i++) {
		buffer_close(&consumer_at(consumers, i)->journal.records);
		group_definition_release(consumer_at(consumers, i)->definition);
	}
	map_close(&consumers->names);
	buffer_close(&consumers->all);
}
