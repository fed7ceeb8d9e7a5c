/* Gives the nodes small limits for consumer groups, and checks that any node could load each group from what it has kept. */
#include "node/group/group.h"
#include "node/group/journal.h"
#include "tests/sim/whole/whole_group.h"

#include <errno.h>

#define REASON_BYTES      40u
#define JOURNAL_BYTES_MAX (4 * MIB)
#define STALLED_NS        (100 * OS_SECOND)

/* ---- limits ---- */

WHOLE_WRAP(groups_new);

struct groups *wrap_groups_new(struct node *node, groups_clock *read_clock)
{
	struct groups *groups = real_groups_new(node, read_clock);

	groups->limits = (struct group_limits){.entries = (uint32_t)whole.limits.group_entries,
					       .suspended = WHOLE_SUSPENDED_MAX,
					       .bookmarks = (uint32_t)whole.limits.group_bookmarks,
					       .reason_bytes = REASON_BYTES};
	return groups;
}

/*
 * The model learns of entries only from the journal, and a scan alone writes no record. If a full table has stalled the drain, its
 * last entries are saved, so that the model can check whether the table is really full.
 */
static void reveal_full_table(struct group *group)
{
	if (whole.ending && os.now > whole.calm_at + STALLED_NS && group->table != NULL &&
	    group_is_full(group) && group->journal.saved_cursor < group->table->cursor)
		group->journal.needs_snapshot = true;
}

WHOLE_WRAP(group_save);

bool wrap_group_save(struct group *group)
{
	if (group->table != NULL)
		group_table_check(group->table);
	for (uint32_t i = 0; group->table != NULL && group->table->has_evicted && i < WHOLE_GROUPS;
	     i++)
		if (span_equal_string(group->name, whole_groups[i].name))
			whole_groups[i].evicted_at = model.head;
	if (group->journal.records >= whole.limits.snapshot_records)
		group->journal.records = UINT32_MAX;
	reveal_full_table(group);
	return real_group_save(group);
}

WHOLE_WRAP(store_apply);

/* Lets the loop work for a while without knowing that a receipt is stored. */
int wrap_store_apply(struct store *store, uint64_t index, uint8_t *take_body, size_t size,
		     const struct apply_sink *sink, struct apply_result *result,
		     struct error *error)
{
	uint64_t receipts = whole.outcome->seen[WHOLE_SEEN_GROUP_RECEIPT];
	int status = real_store_apply(store, index, take_body, size, sink, result, error);

	if (whole.outcome->seen[WHOLE_SEEN_GROUP_RECEIPT] > receipts && os_chance(300))
		os_sleep(os_between(0, 20 * OS_MS));
	return status;
}

/* ---- loading ---- */

struct loading {
	struct store *store;
	struct buffer stream, event;
};

/* Reads up to `count` records that end at `version`, or with version 0 at the last record. */
static uint32_t read_backward(struct loading *loading, uint64_t version, uint32_t count,
			      struct buffer *into)
{
	const struct read_range range = {
		.from = version, .backward = true, .limit = count, .bytes_max = JOURNAL_BYTES_MAX};
	struct stream_status status;
	struct page page = {0};
	struct error error;

	(void)store_read_stream(loading->store, buffer_span(&loading->stream), &range, &page,
				&status, &error);
	*into = page.records;
	return page.count;
}

static struct span parse(struct span bytes, struct record *record,
			 struct system_checkpoint *checkpoint)
{
	bool valid = record_parse(bytes, record) == 0 &&
		     system_checkpoint_parse(record, checkpoint) == 0;

	ASSERT(valid);
	return span_of(bytes.data + record->bytes.size, bytes.size - record->bytes.size);
}

/* Returns the version of the journal's last record, or 0, and sets *keep. */
static uint64_t read_last(struct loading *loading, uint64_t *keep)
{
	struct system_checkpoint checkpoint = {0};
	struct record record = {0};
	struct buffer bytes;

	if (read_backward(loading, 0, 1, &bytes) == 1)
		(void)parse(buffer_span(&bytes), &record, &checkpoint);
	*keep = checkpoint.keep;
	buffer_close(&bytes);
	return record.version;
}

static int find_event(void *arg, uint64_t position, struct record *record, struct error *error)
{
	struct loading *loading = arg;
	const struct record_place place = {.position = position};

	buffer_clear(&loading->event);
	int status = store_read_kept(loading->store, &place, &loading->event, error);

	if (status == 0)
		return record_parse(buffer_span(&loading->event), record);
	return status == -EIDRM ? -ENOENT : status;
}

static uint64_t digest_of(const struct group_table *loaded)
{
	struct whole_table table = {.exists = loaded != NULL};
	const struct group_key *key;

	if (loaded == NULL)
		return table_digest(&table);
	group_table_check(loaded);
	table.cursor = loaded->cursor;
	TAILQ_FOREACH (key, &loaded->keys, in_table) {
		if (key->bookmark != 0)
			table.bookmarks[model_find_stream(group_key_name(key))] = key->bookmark;
		for (const struct group_entry *entry = key->first;
		     entry != NULL && table.count < WHOLE_TABLE_ENTRIES_MAX; entry = entry->next)
			table.entries[table.count++] = (struct whole_entry){
				.position = entry->position,
				.lease = entry->is_leased ? lease_named(key->lease->name) : 0,
				.failures = entry == key->first ? key->failures : 0,
				.is_parked = entry == key->first && key->is_parked};
	}
	return table_digest(&table);
}

/* `bytes` has the records, newest first. Returns what is wrong, or NULL. */
static const char *load_problem(struct loading *loading, struct span bytes, uint32_t count,
				uint64_t digest)
{
	struct group_journal_record *records = memory_zeroed(count, sizeof *records);
	const struct group_journal_load load = {.records = records,
						.count = count,
						.limits = &group_default_limits,
						.find_event = find_event,
						.arg = loading};
	struct system_checkpoint checkpoint;
	struct group_table *table;
	struct record record;
	struct error error;

	for (uint32_t i = count; i > 0; i--) {
		bytes = parse(bytes, &record, &checkpoint);
		records[i - 1] = (struct group_journal_record){checkpoint.epoch, checkpoint.group};
	}
	int status = group_journal_load(&load, &table, &error);
	/* A node that has collected an anchor does not restore its bookmark. */
	bool is_same =
		digest_of(table) == digest || (table != NULL && table->stale_anchors.size > 0);

	group_table_free(table);
	memory_free(records);
	if (status != 0)
		return "cannot load it";
	return is_same ? NULL : "loads a table that differs from the full history";
}

static void check_group(struct loading *loading, const struct whole_group *group)
{
	uint64_t keep, later_keep, version = read_last(loading, &keep);
	const struct whole_journal_record *history =
		WHOLE_ITEMS(group->records, struct whole_journal_record);
	struct buffer bytes;
	uint32_t count = 0;

	if (version == 0 || os.violated)
		return;
	while (count < version && history[version - 1 - count].position >= keep)
		count++;
	uint64_t digest = history[version - 1].digest;
	/* The record before `keep` shows whether garbage collection has been here. */
	uint32_t found = read_backward(loading, version, count + 1, &bytes);
	const char *problem = NULL;

	if (found == count && count < version)
		whole_saw(WHOLE_SEEN_GROUP_COLLECTED);
	if (found >= count)
		problem = load_problem(loading, buffer_span(&bytes), count, digest);
	else if (read_last(loading, &later_keep) != 0 && later_keep == keep)
		problem = "has removed records that a load needs";
	if (problem != NULL)
		os_violation("group %s: %s %s, at version %" PRIu64 " of the journal", group->name,
			     os_current()->name, problem, version);
	buffer_close(&bytes);
}

void groups_check_node(const struct whole_node *node)
{
	struct loading loading = {.store = node->node->store};

	for (uint32_t i = 0; i < WHOLE_GROUPS; i++) {
		buffer_clear(&loading.stream);
		system_stream_name(SYSTEM_GROUP_PREFIX, span_of_string(whole_groups[i].name),
				   &loading.stream);
		check_group(&loading, &whole_groups[i]);
	}
	buffer_close(&loading.stream);
	buffer_close(&loading.event);
}
