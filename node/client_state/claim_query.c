#include "node/client_state/claim_query.h"

#include "node/read/system_read.h"
#include "node/request/query_decode.h"
#include "node/request/query_includes.h"
#include "storage/format/command.h"

#include <errno.h>

static bool includes(struct span wide, struct span narrow)
{
	struct query_problem problem;
	struct query outer, inner;

	query_init(&outer);
	query_init(&inner);
	bool does = query_decode(wide, "query", false, &outer, &problem) &&
		    query_decode(narrow, "query", false, &inner, &problem) &&
		    query_includes(&outer, &inner);

	query_close(&outer);
	query_close(&inner);
	return does;
}

static bool parse(struct claim_query *queries, uint64_t until)
{
	struct record record;
	struct mp_reader reader;
	uint32_t count = 0;

	if (record_parse(buffer_span(&queries->record), &record) != 0)
		return false;
	reader = mp_reader_of(record.data);
	if (!mp_read_array(&reader, &count) || count / 2 > LIMIT_FORMER_QUERIES ||
	    !mp_read_raw(&reader, &queries->stored))
		return false;
	while (queries->former_count < count / 2) {
		struct former_query *former = &queries->former[queries->former_count++];

		if (!mp_read_raw(&reader, &former->query) || !mp_read_u64(&reader, &former->until))
			return false;
		if (former->until > until)
			former->until = until;
	}
	return true;
}

int claim_query_load(struct claim_query *queries, struct store *store, struct span consumer,
		     const struct system_checkpoint *checkpoint, struct span wanted,
		     struct error *error)
{
	struct stream_status status;
	struct page page = {0};
	int rc = system_read_last(store, SYSTEM_QUERY_PREFIX, consumer, &page, &status, error);

	queries->record = page.records;
	if (rc != 0 || page.count == 0)
		return rc;
	if (!parse(queries, checkpoint->until))
		return error_set(error, -EBADMSG,
				 "cannot read the consumer's query: the stored record is corrupt");
	queries->adds = !includes(queries->stored, wanted);
	queries->drops = !includes(wanted, queries->stored);
	queries->is_unfinished = checkpoint->until > checkpoint->position;
	/* The holder may still advance. If it is finished, the next `until` is its exact position. */
	queries->done = queries->is_unfinished ? checkpoint->position : UINT64_MAX;
	return 0;
}

void claim_query_clear(struct claim_query *queries)
{
	buffer_close(&queries->record);
	*queries = (struct claim_query){};
}

uint64_t claim_query_done_until(const struct claim_query *queries, struct span wanted)
{
	uint64_t until = 0;

	for (uint32_t i = 0; i < queries->former_count; i++)
		if (queries->former[i].until > until && includes(queries->former[i].query, wanted))
			until = queries->former[i].until;
	return until;
}

/* Lists the stored query, and the former ones that it does not cover. Returns their number. */
static uint32_t list_former(const struct claim_query *queries,
			    struct former_query list[LIMIT_FORMER_QUERIES])
{
	uint32_t count = 0;

	if (queries->stored.size > 0)
		list[count++] = (struct former_query){queries->stored, queries->done};
	for (uint32_t i = 0; i < queries->former_count && count < LIMIT_FORMER_QUERIES; i++)
		if (queries->former[i].until > queries->done ||
		    !includes(queries->stored, queries->former[i].query))
			list[count++] = queries->former[i];
	return count;
}

void claim_query_add_record(const struct claim_query *queries, struct span consumer,
			    struct span wanted, struct buffer *item)
{
	struct former_query former[LIMIT_FORMER_QUERIES];
	uint32_t count = list_former(queries, former);
	struct record_fields fields;
	uint8_t id[UUID_BYTES];
	struct buffer text = {0};

	system_stream_name(SYSTEM_QUERY_PREFIX, consumer, &text);
	size_t name_bytes = text.size;

	mp_write_array(&text, 1 + (2 * count));
	buffer_append_span(&text, wanted);
	for (uint32_t i = 0; i < count; i++) {
		buffer_append_span(&text, former[i].query);
		mp_write_u64(&text, former[i].until);
	}
	system_record_fields(id, "$query", &text, name_bytes, &fields);
	command_item_add_expectation(
		item, &(struct expectation){.written = true, .stream = fields.stream});
	command_item_add_record(item, &fields);
	buffer_close(&text);
}

uint32_t claim_query_count_passed(const struct claim_query *queries, uint64_t position)
{
	uint32_t count = 0;

	for (uint32_t i = 0; i < queries->former_count; i++)
		count += queries->former[i].until > position;
	return count;
}

void claim_query_put_passed(const struct claim_query *queries, uint64_t position,
			    struct buffer *into)
{
	uint32_t older = claim_query_count_passed(queries, position) - 1;

	mp_write_string(into, "passed");
	for (uint32_t i = 0; i < queries->former_count; i++) {
		if (queries->former[i].until <= position)
			continue;
		mp_write_map(into, older > 0 ? 3 : 2);
		mp_put_u64(into, "until", queries->former[i].until);
		mp_write_string(into, "query");
		buffer_append_span(into, queries->former[i].query);
		if (older > 0) {
			mp_write_string(into, "older");
			mp_write_array(into, older);
			older = 0;
		}
	}
}
