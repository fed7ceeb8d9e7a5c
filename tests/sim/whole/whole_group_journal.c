/* Decodes the journal of a consumer group, from the description in node/group/journal.h and without the node's code. */
#include "base/checksum.h"
#include "tests/sim/whole/whole_group.h"

#include <string.h>

#define LEASES_MAX 200000U

enum operation {
	OP_ENTRY,
	OP_FAILURE,
	OP_REMOVAL,
	OP_LEASE,
	OP_BOOKMARK,
	OP_UNORDERED,
	OP_ANCHOR,
	OP_STOPPED,
	OP_SKIP,
	OP_PASS,
	OP_UNREAD,
	OP_CARRIED
};

/* ---- leases ---- */

static struct whole_lease *all_leases;
static uint32_t leases_count;

uint32_t lease_new(uint32_t group, uint32_t limit)
{
	if (all_leases == NULL)
		all_leases = memory_zeroed(LEASES_MAX, sizeof *all_leases);
	ASSERT(leases_count + 1 < LEASES_MAX);
	all_leases[++leases_count] =
		(struct whole_lease){.group = group, .limit = limit, .sent_at = os.now};
	return leases_count;
}

struct whole_lease *lease_of(uint32_t number)
{
	ASSERT(number >= 1 && number <= leases_count);
	return &all_leases[number];
}

uint32_t lease_named(struct span name)
{
	uint32_t number = 0;

	for (size_t i = 0; i < name.size; i++)
		number = number * 10 + (uint32_t)(name.data[i] - '0');
	return number;
}

/* ---- tables ---- */

static uint32_t index_from(const struct whole_table *table, uint64_t position)
{
	uint32_t index = 0;

	while (index < table->count && table->entries[index].position < position)
		index++;
	return index;
}

struct whole_entry *table_find(struct whole_table *table, uint64_t position)
{
	uint32_t index = index_from(table, position);

	return index < table->count && table->entries[index].position == position
		       ? &table->entries[index]
		       : NULL;
}

void table_remove(struct whole_table *table, uint64_t position)
{
	struct whole_entry *entry = table_find(table, position);

	if (entry == NULL)
		return;
	table->count--;
	memmove(entry, entry + 1, (size_t)(table->entries + table->count - entry) * sizeof *entry);
}

void table_put(struct whole_table *table, uint64_t position, uint32_t lease)
{
	table_remove(table, position);
	uint32_t index = index_from(table, position);
	struct whole_entry *entry = &table->entries[index];

	if (table->count == WHOLE_TABLE_ENTRIES_MAX) {
		os_violation("a group has far more entries than its limit");
		return;
	}
	memmove(entry + 1, entry, (table->count++ - index) * sizeof *entry);
	*entry = (struct whole_entry){.position = position, .lease = lease};
}

bool table_carries(const struct whole_table *table, uint64_t position)
{
	uint64_t bookmark = table->unread[model.records[position].event->stream];

	for (uint32_t i = 0; i < table->carried_count; i++)
		if (table->carried[i] == position)
			return true;
	return bookmark != 0 && bookmark <= position;
}

/* The order of the entries does not matter. */
uint64_t table_digest(const struct whole_table *table)
{
	uint64_t digest =
		checksum64_seeded(table->bookmarks, sizeof table->bookmarks, table->cursor);

	for (uint32_t i = 0; i < table->count; i++) {
		const struct whole_entry *entry = &table->entries[i];
		const uint64_t fields[] = {entry->position, entry->lease, entry->failures,
					   entry->is_parked};

		digest += checksum64_seeded(fields, sizeof fields, 0);
	}
	return table->exists ? digest : 0;
}

/* ---- records ---- */

struct decoder {
	struct mp_reader reader;
	struct whole_table *table;
	struct buffer *leases;
	uint64_t position;
};

static void require(bool is_valid)
{
	if (!is_valid)
		os_violation("the journal record at position %" PRIu64 " is malformed", model.head);
}

static uint64_t read_number(struct decoder *decoder)
{
	uint64_t number = 0;

	require(mp_read_u64(&decoder->reader, &number));
	return number;
}

static struct span read_bytes(struct decoder *decoder)
{
	struct span bytes = {0};

	require(mp_read_bin(&decoder->reader, &bytes));
	return bytes;
}

static uint64_t read_position(struct decoder *decoder)
{
	int64_t difference = 0;

	require(mp_read_i64(&decoder->reader, &difference));
	decoder->position += (uint64_t)difference;
	require(decoder->position < model.head && model.records[decoder->position].event != NULL);
	return decoder->position;
}

static uint32_t *read_lease_number(struct decoder *decoder)
{
	static const uint32_t none = 0;
	uint64_t number = read_number(decoder);

	while (WHOLE_COUNT(*decoder->leases, uint32_t) <= number)
		buffer_append(decoder->leases, &none, sizeof none);
	return &WHOLE_ITEMS(*decoder->leases, uint32_t)[number];
}

static void read_failure(struct decoder *decoder)
{
	struct whole_entry *entry = table_find(decoder->table, decoder->position);

	require(entry != NULL);
	if (entry == NULL)
		return;
	entry->failures = (uint32_t)read_number(decoder);
	require(mp_read_bool(&decoder->reader, &entry->is_parked));
	(void)read_bytes(decoder); /* the reason */
}

static void read_anchor(struct decoder *decoder)
{
	struct whole_table *table = decoder->table;
	uint64_t anchor = read_position(decoder), distance = read_number(decoder);

	if (os.violated)
		return;
	uint32_t stream = model.records[anchor].event->stream;

	require(table->anchors[stream] == (distance == 0 ? anchor : 0));
	table->anchors[stream] = distance == 0 ? 0 : anchor;
	table->bookmarks[stream] = distance == 0 ? 0 : anchor - distance + 1;
}

static void read_unread(struct decoder *decoder)
{
	uint64_t bookmark = read_number(decoder);
	uint32_t stream = mp_read_type(&decoder->reader) == MP_TYPE_BIN
				  ? model_find_stream(read_bytes(decoder))
				  : model.records[bookmark + read_number(decoder)].event->stream;

	decoder->table->unread[stream] = bookmark;
}

/* Ignores the ranges and queries of skips and passes, because the model knows from the requests what they must leave out. */
static void read_widening(struct decoder *decoder, uint64_t operation)
{
	struct whole_table *table = decoder->table;

	if (operation == OP_SKIP) {
		(void)read_number(decoder);
		(void)read_bytes(decoder);
		(void)read_bytes(decoder);
	} else if (operation == OP_PASS) {
		(void)read_number(decoder);
		(void)read_number(decoder);
		(void)read_bytes(decoder);
		memset(table->unread, 0, sizeof table->unread);
	} else if (operation == OP_UNREAD) {
		read_unread(decoder);
	} else {
		uint32_t index = table->carried_count++;

		ASSERT(index < WHOLE_PARTS_MAX * WHOLE_TABLE_ENTRIES_MAX);
		table->carried[index] =
			(index > 0 ? table->carried[index - 1] : 0) + read_number(decoder);
	}
}

static void read_operation(struct decoder *decoder)
{
	uint64_t operation = read_number(decoder);

	if (operation == OP_ENTRY) {
		uint64_t position = read_position(decoder);

		table_put(decoder->table, position, *read_lease_number(decoder));
	} else if (operation == OP_FAILURE) {
		read_failure(decoder);
	} else if (operation == OP_REMOVAL) {
		table_remove(decoder->table, read_position(decoder));
	} else if (operation == OP_LEASE) {
		uint32_t *lease = read_lease_number(decoder);

		*lease = lease_named(read_bytes(decoder));
		(void)read_bytes(decoder); /* the member */
	} else if (operation == OP_BOOKMARK) {
		uint32_t stream = model_find_stream(read_bytes(decoder));

		ASSERT(stream < WHOLE_STREAMS_MAX);
		decoder->table->bookmarks[stream] = read_number(decoder);
	} else if (operation == OP_ANCHOR) {
		read_anchor(decoder);
	} else if (operation == OP_STOPPED) {
		require(span_equal_string(read_bytes(decoder), "stopped"));
	} else if (operation >= OP_SKIP && operation <= OP_CARRIED) {
		read_widening(decoder, operation);
	} else {
		struct whole_entry *entry = table_find(decoder->table, decoder->position);

		require(operation == OP_UNORDERED && entry != NULL);
		if (entry != NULL)
			entry->is_unordered = true;
	}
}

static void read_definition(struct decoder *decoder)
{
	struct whole_table *table = decoder->table;

	table->exists = true;
	table->revision = read_number(decoder);
	(void)read_bytes(decoder); /* the query */
	table->key_kind = read_number(decoder);
	(void)read_bytes(decoder); /* the key's prefix */
	table->lease_ms = read_number(decoder);
	(void)read_number(decoder); /* max_attempts */
	(void)read_number(decoder); /* retry_ms */
	table->max_parked = read_number(decoder);
	if (mp_read_type(&decoder->reader) != MP_TYPE_BIN)
		table->delay_ms = read_number(decoder);
	struct span metadata = read_bytes(decoder);

	require(metadata.size == sizeof table->plan);
	if (metadata.size == sizeof table->plan)
		memcpy(&table->plan, metadata.data, metadata.size);
}

enum whole_journal_kind table_apply(struct whole_table *table, struct buffer *leases,
				    struct span record)
{
	struct decoder decoder = {.reader = mp_reader_of(record), .table = table, .leases = leases};
	enum whole_journal_kind kind = (enum whole_journal_kind)read_number(&decoder);

	if (kind == WHOLE_SNAPSHOT || kind == WHOLE_DELETION)
		*table = (struct whole_table){0};
	if (kind == WHOLE_SNAPSHOT)
		read_definition(&decoder);
	if (kind == WHOLE_SNAPSHOT || kind == WHOLE_DELTA)
		table->cursor = read_number(&decoder);
	require(table->exists == (kind != WHOLE_DELETION) && table->cursor < model.head);
	while (decoder.reader.at != decoder.reader.end && !os.violated) {
		if (kind == WHOLE_RECEIPT)
			table_remove(table, read_position(&decoder));
		else
			read_operation(&decoder);
	}
	return kind;
}
