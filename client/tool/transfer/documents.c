#include "client/tool/transfer/documents.h"

#include "base/format/feature_level.h"
#include "base/limits.h"
#include "base/mp.h"
#include "base/mp_tree.h"
#include "client/tool/shared/marked.h"
#include <inttypes.h>

#define PREFIX_BYTES (sizeof TOOL_DOCUMENT_PREFIX - 1)

/* ---- export ---- */

static enum annal_code list_streams(struct annal_client *client, struct tool_documents *documents)
{
	struct annal_list list = {.prefix = TOOL_DOCUMENT_PREFIX, .limit = LIMIT_NAMES};
	struct annal_names *page = NULL;
	enum annal_code code;

	do {
		struct annal_names *previous = page;

		page = NULL;
		code = annal_list_streams(client, &list, &page);
		annal_names_free(previous);
		if (code != ANNAL_OK)
			break;
		for (size_t i = 0; i < page->count; i++) {
			struct annal_bytes name = page->items[i].name;

			(void)map_put(&documents->streams,
				      span_of((const char *)name.data + PREFIX_BYTES,
					      name.size - PREFIX_BYTES),
				      !documents->is_filtered);
		}
		list.after = page->next;
	} while (!page->end);
	annal_names_free(page);
	documents->is_unlisted = code == ANNAL_ACCESS_DENIED;
	return documents->is_unlisted ? ANNAL_OK : code;
}

enum annal_code tool_documents_find(struct annal_client *client, const char *stream,
				    bool is_filtered, struct tool_documents *documents)
{
	struct annal_cluster_identity identity = {0};

	/* If the level is unknown, the requests for the documents decide. */
	if (annal_cluster_identity(client, &identity) == ANNAL_OK &&
	    identity.level < LEVEL_METADATA)
		return ANNAL_OK;
	documents->is_filtered = is_filtered;
	if (stream == NULL)
		return list_streams(client, documents);
	if (stream[0] != '$')
		(void)map_put(&documents->streams, span_of_string(stream), 1);
	return ANNAL_OK;
}

void tool_documents_include(struct tool_documents *documents, struct annal_bytes stream)
{
	struct span name = span_of(stream.data, stream.size);

	if (documents->is_unlisted ||
	    (documents->is_filtered && map_get(&documents->streams, name) != NULL))
		*map_put(&documents->streams, name, 1) = 1;
}

/* Leaves `policy` empty if the stream has never had a policy of its own. */
static enum annal_code describe_policy(struct annal_client *client, const char *stream,
				       struct buffer *policy)
{
	struct annal_retention retention = {0};
	enum annal_code code = annal_retention_get(client, stream, NULL, &retention);

	if (code != ANNAL_OK || retention.revision == 0)
		return code;
	if (!span_equal_string(span_of(retention.from.data, retention.from.size), "stream"))
		retention.max_age_s = retention.max_count = 0;
	buffer_append_format(policy, "{\"max_age_s\":%" PRIu64 ",\"max_count\":%" PRIu64 "}",
			     retention.max_age_s, retention.max_count);
	return ANNAL_OK;
}

/* Finds the version of the last document, or 0 if there is none. */
static enum annal_code find_last(struct annal_client *client, const char *name, uint64_t *version)
{
	const struct annal_read read = {.stream = name, .backward = true, .limit = 1};
	struct annal_page *page = NULL;
	enum annal_code code = annal_read(client, &read, &page);

	*version = code == ANNAL_OK && page->count > 0 ? page->events[0].version : 0;
	annal_page_free(page);
	/* Only a node that has no documents denies this to a reader of the stream. */
	return code == ANNAL_STREAM_NOT_FOUND || code == ANNAL_ACCESS_DENIED ? ANNAL_OK : code;
}

static enum annal_code write_lines(struct annal_client *client, const char *name, uint64_t last,
				   enum tool_payload how, struct buffer *into, uint64_t *count)
{
	struct annal_iterator *iterator = NULL;
	const struct annal_event *event = NULL;
	struct buffer policy = {0};
	enum annal_code code = describe_policy(client, name + PREFIX_BYTES, &policy);

	if (code == ANNAL_OK)
		code = tool_iterate_marked(client, &(struct annal_read){.stream = name}, false,
					   &iterator, &event);
	for (; code == ANNAL_OK && event != NULL && event->version <= last;
	     code = annal_iterator_next(iterator, &event)) {
		struct annal_event document = *event;

		if (event->version == last)
			document.metadata = (struct annal_bytes){policy.data, policy.size};
		tool_event_line(into, &document, how);
		if (annal_iterator_is_erased(iterator))
			tool_mark_erased(into);
		buffer_append(into, "\n", 1);
		++*count;
	}
	annal_iterator_free(iterator);
	buffer_close(&policy);
	return code;
}

enum annal_code tool_documents_export(struct annal_client *client,
				      const struct tool_documents *documents, uint32_t entry,
				      enum tool_payload how, struct buffer *into, uint64_t *count)
{
	const struct map_entry *stream = &documents->streams.entries[entry];
	char name[PREFIX_BYTES + LIMIT_STREAM_NAME_BYTES + 1];
	uint64_t last;

	if (stream->value == 0)
		return ANNAL_OK;
	snprintf(name, sizeof name, TOOL_DOCUMENT_PREFIX "%.*s", (int)stream->key_size,
		 (const char *)documents->streams.arena.data + stream->key_offset);
	enum annal_code code = find_last(client, name, &last);

	return last > 0 ? write_lines(client, name, last, how, into, count) : code;
}

/* ---- import ---- */

/* The expected version keeps an old document from replacing one that the store got in another way. */
static bool write_params(const struct tool_line *line, const uint8_t *bytes, struct buffer *params)
{
	json_int_t max_age_s = 0, max_count = 0;
	json_t *policy =
		json_loadb((const char *)bytes + line->metadata_at, line->metadata_size, 0, NULL);
	bool has_policy = json_unpack(policy, "{s:I, s:I!}", "max_age_s", &max_age_s, "max_count",
				      &max_count) == 0;

	json_decref(policy);
	mp_write_map(params, has_policy ? 6 : 4);
	mp_put_string(params, "stream", (const char *)bytes + line->stream_at + PREFIX_BYTES);
	mp_put_bin(params, "id", span_of(line->id, ANNAL_ID_BYTES));
	mp_put_bin(params, "data", span_of(bytes + line->data_at, line->data_size));
	mp_put_u64(params, "expected_version", line->version - 1);
	if (has_policy) {
		mp_put_i64(params, "max_age_s", max_age_s);
		mp_put_i64(params, "max_count", max_count);
	}
	return has_policy || line->metadata_size == 0;
}

/* A document that was stored without the policy that it carries now is reported as a conflict. */
static enum annal_code check_stored(struct annal_client *client, const struct tool_line *line,
				    const char *name, bool *is_stored)
{
	const struct annal_read read = {.stream = name,
					.from = line->version,
					.limit = 1,
					.consistency = ANNAL_CONSISTENCY_LINEARIZABLE};
	struct annal_page *page = NULL;
	enum annal_code code = annal_read(client, &read, &page);

	*is_stored = code == ANNAL_OK && page->count > 0 &&
		     memcmp(page->events[0].id, line->id, ANNAL_ID_BYTES) == 0;
	annal_page_free(page);
	return code;
}

static void set_outcome(struct annal_error *outcome, enum annal_code code, const char *message)
{
	*outcome = (struct annal_error){.code = code};
	snprintf(outcome->message, sizeof outcome->message, "%s", message);
}

static void put(struct annal_client *client, struct span params, bool *is_duplicate,
		struct annal_error *outcome)
{
	struct annal_bytes result;
	enum annal_code code = annal_call(client, ANNAL_TARGET_LEADER, "metadata_put",
					  (struct annal_bytes){params.data, params.size}, &result);

	set_outcome(outcome, code, code == ANNAL_OK ? "" : annal_client_error(client)->message);
	if (code == ANNAL_WRONG_EXPECTED_VERSION)
		set_outcome(outcome, code,
			    "the stream's metadata in the store differs from that in the file; use "
			    "--skip-bad to keep the stored metadata");
	if (code != ANNAL_OK)
		return;
	MP_UNPACK(map, span_of(result.data, result.size));

	(void)mp_bool(mp_get(map, "duplicate"), is_duplicate);
}

void tool_documents_import(struct annal_client *client, const struct tool_line *line,
			   const uint8_t *bytes, bool *is_duplicate, struct annal_error *outcome)
{
	struct buffer params = {0};

	*is_duplicate = false;
	if (!write_params(line, bytes, &params))
		set_outcome(
			outcome, ANNAL_INVALID_ARGUMENT,
			"the \"metadata\" of a metadata document must have exactly the integers "
			"\"max_age_s\" and \"max_count\"");
	else
		put(client, buffer_span(&params), is_duplicate, outcome);
	buffer_close(&params);
	if (outcome->code != ANNAL_EVENT_ID_CONFLICT)
		return;
	enum annal_code code =
		check_stored(client, line, (const char *)bytes + line->stream_at, is_duplicate);

	if (*is_duplicate || tool_exit_for(code) == TOOL_UNREACHABLE)
		set_outcome(outcome, code, annal_client_error(client)->message);
}
