/*
 * Loads any bytes as the journal of a consumer group. Each record follows a byte with its length. The load must fail with a
 * message, or give a consistent table whose snapshot loads as the same table.
 */
#include "base/assert.h"
#include "node/group/journal.h"

#include <errno.h>

#define RECORDS_MAX   32u
#define REMOVED_EVERY 11u /* positions */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int find_event(void *arg, uint64_t position, struct record *record, struct error *error)
{
	static const char *const streams[] = {"s-0", "s-1", "s-2"};

	(void)arg, (void)error;
	*record = (struct record){.position = position,
				  .stream = span_of_string(streams[position % 3]),
				  .tag_count = position % 2,
				  .tags = {span_of_string("k:1")},
				  .bytes = span_of_string("event")};
	return position % REMOVED_EVERY == 0 ? -ENOENT : 0;
}

/* Loads the records and writes a snapshot of the table. Returns false if they are malformed. */
static bool load_and_save(const struct group_journal_record *records, size_t count,
			  struct buffer *snapshot)
{
	const struct group_journal_load load = {.records = records,
						.count = count,
						.limits = &group_default_limits,
						.find_event = find_event};
	struct error error = {0};
	struct group_table *table;
	int rc = group_journal_load(&load, &table, &error);

	ASSERT(rc == 0 || (rc == -EBADMSG && table == NULL && error.message[0] != '\0'));
	if (table != NULL)
		group_table_check(table);
	group_journal_write_snapshot(table, snapshot);
	if (table != NULL)
		group_journal_write_passes(table, snapshot);
	group_journal_write_stopped(table, snapshot);
	group_table_free(table);
	return rc == 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct group_journal_record records[RECORDS_MAX];
	struct buffer first = {0}, second = {0};
	size_t count = 0;

	for (size_t at = 0; at < size && data[at] < size - at && count < RECORDS_MAX;
	     at += 1u + data[at])
		records[count++] =
			(struct group_journal_record){1, span_of(data + at + 1, data[at])};
	if (load_and_save(records, count, &first)) {
		const struct group_journal_record snapshot = {1, buffer_span(&first)};
		bool loads = load_and_save(&snapshot, 1, &second);

		ASSERT(loads && span_equal(buffer_span(&first), buffer_span(&second)));
	}
	buffer_close(&first);
	buffer_close(&second);
	return 0;
}
