#include "client/tool/transfer/documents.h"

#include "base/limits.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "client/tool/shared/calls.h"
#include <inttypes.h>
#include <sys/param.h>

#define PREFIX_BYTES (sizeof TOOL_DOCUMENT_PREFIX - 1)
#define PAGE_BYTES   (256 * KIB)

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

/* One stream whose documents are being exported. */
struct exported {
	char name[PREFIX_BYTES + LIMIT_STREAM_NAME_BYTES + 1];
	uint64_t last; /* the version of its last document; 0: it has none, or all have been read */
	struct buffer policy; /* empty if the stream has never had a policy of its own */
	struct buffer lines;
	uint64_t count;
	enum tool_payload how;
};

static void describe_policy(const struct tool_call *call, struct buffer *policy)
{
	MP_UNPACK(result, buffer_span(&call->result));
	bool is_own = mp_equals(mp_get(result, "from"), "stream");

	if (tool_call_number(call, "revision") != 0)
		buffer_append_format(policy,
				     "{\"max_age_s\":%" PRIu64 ",\"max_count\":%" PRIu64 "}",
				     is_own ? tool_call_number(call, "max_age_s") : 0,
				     is_own ? tool_call_number(call, "max_count") : 0);
}

static void write_lines(struct tool_call *call, const struct annal_page *page)
{
	struct exported *stream = call->arg;

	for (size_t i = 0; i < page->count && page->events[i].version <= stream->last; i++) {
		struct annal_event document = page->events[i];

		if (document.version == stream->last)
			document.metadata =
				(struct annal_bytes){stream->policy.data, stream->policy.size};
		tool_event_line(&stream->lines, &document, stream->how);
		if (annal_page_is_erased(page, document.position))
			tool_mark_erased(&stream->lines);
		buffer_append(&stream->lines, "\n", 1);
		stream->count++;
	}
	if (page->end || page->next > stream->last)
		stream->last = 0;
}

/* Finds the last document of each stream whose call is due, and then the policies of those that have one. */
static enum annal_code find_last(struct annal_client *client, struct exported *streams,
				 struct tool_call *calls, uint32_t count)
{
	tool_calls_run(client, calls, count);
	for (uint32_t i = 0; i < count; i++) {
		enum annal_code code = tool_call_code(&calls[i]);

		/* Only a node that has no documents denies this to a reader of the stream. */
		if (code != ANNAL_OK && code != ANNAL_STREAM_NOT_FOUND &&
		    code != ANNAL_ACCESS_DENIED)
			return code;
		streams[i].last = calls[i].first.version;
		if (streams[i].last > 0)
			tool_call_stream(&calls[i], "retention_get",
					 streams[i].name + PREFIX_BYTES);
	}
	tool_calls_run(client, calls, count);
	for (uint32_t i = 0; i < count; i++) {
		if (streams[i].last == 0)
			continue;
		if (calls[i].error.code != ANNAL_OK)
			return tool_call_code(&calls[i]);
		describe_policy(&calls[i], &streams[i].policy);
	}
	return ANNAL_OK;
}

static enum annal_code read_documents(struct annal_client *client, struct exported *streams,
				      struct tool_call *calls, uint32_t count)
{
	for (bool has_more = true; has_more;) {
		has_more = false;
		for (uint32_t i = 0; i < count; i++) {
			if (streams[i].last == 0)
				continue;
			if (calls[i].error.code != ANNAL_OK)
				return tool_call_code(&calls[i]);
			tool_call_read(&calls[i], &(struct annal_read){.stream = streams[i].name,
								       .from = calls[i].page.next,
								       .max_bytes = PAGE_BYTES});
			calls[i].on_page = write_lines;
			calls[i].arg = &streams[i];
			has_more = true;
		}
		tool_calls_run(client, calls, count);
	}
	return ANNAL_OK;
}

enum annal_code tool_documents_export(struct annal_client *client, struct tool_documents *documents,
				      uint32_t first, enum tool_payload how, struct buffer *into,
				      uint64_t *count)
{
	uint32_t entries = MIN(documents->streams.count - first, TOOL_DOCUMENT_STREAMS);
	struct exported *streams = memory_zeroed(entries, sizeof *streams);
	struct tool_call *calls = memory_zeroed(entries, sizeof *calls);

	for (uint32_t i = 0; i < entries; i++) {
		const struct map_entry *entry = &documents->streams.entries[first + i];
		struct span name = map_key(&documents->streams, entry);

		snprintf(streams[i].name, sizeof streams[i].name, TOOL_DOCUMENT_PREFIX "%.*s",
			 (int)name.size, (const char *)name.data);
		streams[i].how = how;
		if (entry->value != 0)
			tool_call_read(&calls[i], &(struct annal_read){.stream = streams[i].name,
								       .backward = true,
								       .limit = 1});
	}
	enum annal_code code = find_last(client, streams, calls, entries);

	if (code == ANNAL_OK)
		code = read_documents(client, streams, calls, entries);
	for (uint32_t i = 0; i < entries; i++) {
		buffer_append_span(into, buffer_span(&streams[i].lines));
		*count += streams[i].count;
		if (streams[i].policy.size > 0)
			(void)map_put(&documents->policies,
				      span_of_string(streams[i].name + PREFIX_BYTES), 0);
		buffer_close(&streams[i].lines);
		buffer_close(&streams[i].policy);
	}
	tool_calls_free(calls, entries);
	memory_free(streams);
	return code;
}
