/*
 * Stores the stream metadata documents of an import (documents.h). Documents of different streams
 * are sent together. A stream's next document is sent only when the one before it has an outcome.
 */
#include "client/tool/transfer/import_inside.h"

#include "base/mp_tree.h"
#include <inttypes.h>

struct policy {
	json_int_t max_age_s, max_count;
};

static bool read_policy(const struct tool_line *line, const uint8_t *bytes, struct policy *policy)
{
	json_t *json =
		json_loadb((const char *)bytes + line->metadata_at, line->metadata_size, 0, NULL);
	bool found = json_unpack(json, "{s:I, s:I!}", "max_age_s", &policy->max_age_s, "max_count",
				 &policy->max_count) == 0;

	json_decref(json);
	return found;
}

const char *import_document_problem(const struct tool_line *line, const uint8_t *bytes)
{
	struct policy policy = {0};

	if (line->data_size > LIMIT_STREAM_METADATA_BYTES)
		return "the \"data\" of a metadata document must be at most 65536 bytes";
	if (line->metadata_size > 0 && !read_policy(line, bytes, &policy))
		return "the \"metadata\" of a metadata document must have exactly the "
		       "integers \"max_age_s\" and \"max_count\"";
	if ((uint64_t)policy.max_age_s > LIMIT_RETENTION_AGE_S ||
	    (uint64_t)policy.max_count > LIMIT_FIRST_VERSION)
		return "\"max_age_s\" or \"max_count\" is negative or too large; use 0 for no "
		       "limit";
	return NULL;
}

bool import_document_has_limit(const struct tool_line *line, const uint8_t *bytes)
{
	struct policy policy = {0};

	return read_policy(line, bytes, &policy) && (policy.max_age_s > 0 || policy.max_count > 0);
}

/* The expected version keeps an old document from replacing one that the store got in another way. */
static void write_params(const struct tool_line *line, const uint8_t *bytes, struct buffer *params)
{
	struct policy policy = {0};
	bool has_policy = read_policy(line, bytes, &policy);

	mp_write_map(params, has_policy ? 6 : 4);
	mp_put_string(params, "stream", tool_line_subject(line, bytes));
	mp_put_bin(params, "id", span_of(line->id, ANNAL_ID_BYTES));
	mp_put_bin(params, "data", span_of(bytes + line->data_at, line->data_size));
	mp_put_u64(params, "expected_version", line->version - 1);
	if (has_policy) {
		mp_put_i64(params, "max_age_s", policy.max_age_s);
		mp_put_i64(params, "max_count", policy.max_count);
	}
}

/* Prepares the next document of each stream, up to the next event. Returns their number. */
static uint32_t prepare_puts(struct import *import)
{
	struct batch *batch = import->sending;
	struct map streams = {0};
	uint32_t count = 0;

	for (uint32_t i = batch->done;
	     i < batch->count && batch->events[i].line.kind == TOOL_LINE_DOCUMENT && !import->stop;
	     i++) {
		struct batch_event *document = &batch->events[i];

		if (document->match == MATCH_SETTLED ||
		    *map_put(&streams, span_of_string(batch_stream(batch, i)), i) != i)
			continue;
		document->match = MATCH_SETTLED;
		write_params(&document->line, batch->bytes.data,
			     tool_call_leader(&import->calls[count], "metadata_put"));
		import->calls[count++].index = i;
	}
	map_close(&streams);
	return count;
}

static void note_if_stored(struct tool_call *call, const struct annal_page *page)
{
	struct batch *batch = call->arg;
	struct batch_event *document = &batch->events[call->index];
	const struct tool_line *line = &document->line;

	if (page->count == 0 || memcmp(page->events[0].id, line->id, ANNAL_ID_BYTES) != 0)
		return;
	const struct annal_bytes stored = page->events[0].data;

	document->position = page->events[0].position;
	if (!line->erased || annal_page_is_erased(page, document->position))
		return;
	document->match = span_equal(span_of(stored.data, stored.size),
				     span_of(batch->bytes.data + line->data_at, line->data_size))
				  ? MATCH_SAME
				  : MATCH_DIFFERENT;
}

static bool is_duplicate(const struct tool_call *call)
{
	MP_UNPACK(result, buffer_span(&call->result));
	bool is_set = false;

	return mp_bool(mp_get(result, "duplicate"), &is_set) && is_set;
}

/* A document that was stored without the policy that it carries now gives a conflict. An erased one may still lack its mark. */
static bool must_read(const struct batch *batch, const struct tool_call *call)
{
	return call->error.code == ANNAL_EVENT_ID_CONFLICT ||
	       (batch->events[call->index].line.erased && is_duplicate(call));
}

static void prepare_read(struct batch *batch, struct tool_call *call)
{
	uint32_t index = call->index;

	tool_call_read(call, &(struct annal_read){.stream = batch_stream(batch, index),
						  .from = batch->events[index].line.version,
						  .limit = 1,
						  .consistency = ANNAL_CONSISTENCY_LINEARIZABLE});
	call->on_page = note_if_stored;
	call->arg = batch;
	call->index = index;
}

static void settle_stored(struct import *import, const struct tool_call *call)
{
	struct batch_event *document = &import->sending->events[call->index];

	if (document->match == MATCH_DIFFERENT)
		import_tell_bad(import, document->number,
				"the metadata document %s@%" PRIu64
				" is erased in the file, but this store has different content; "
				"repeat the erasure here with annal erase, and then import again",
				batch_stream(import->sending, call->index), document->line.version);
	else
		import->duplicates++;
	if (document->match == MATCH_SAME)
		import_erased_add(import, call->index, document->position, document->line.version);
	document->match = MATCH_SETTLED;
}

static void settle_new(struct import *import, const struct tool_call *call)
{
	import->stored++;
	if (import->sending->events[call->index].line.erased)
		import_erased_add(import, call->index, tool_call_number(call, "position"),
				  tool_call_number(call, "version"));
}

static void settle(struct import *import, const struct tool_call *call)
{
	const struct batch_event *document = &import->sending->events[call->index];
	const char *stream = batch_stream(import->sending, call->index);

	if (document->position != 0 || (call->method != NULL && is_duplicate(call)))
		settle_stored(import, call);
	else if (call->method == NULL && call->error.code != ANNAL_ACCESS_DENIED)
		import_tell_rejected(import, document->number, ANNAL_EVENT_ID_CONFLICT,
				     "another record has the ID of this metadata document", stream);
	else if (call->error.code == ANNAL_OK)
		settle_new(import, call);
	else
		import_tell_rejected(
			import, document->number, call->error.code,
			call->error.code == ANNAL_WRONG_EXPECTED_VERSION
				? "the stream's metadata in the store differs from that in "
				  "the file; use --skip-bad to keep the stored metadata"
				: call->error.message,
			stream);
}

void import_documents(struct import *import)
{
	uint32_t count = prepare_puts(import);

	import_call_all(import, count);
	for (uint32_t i = 0; i < count; i++)
		if (must_read(import->sending, &import->calls[i]))
			prepare_read(import->sending, &import->calls[i]);
	import_call_all(import, count);
	for (uint32_t i = 0; i < count; i++)
		if (!import->calls[i].is_due)
			settle(import, &import->calls[i]);
}
