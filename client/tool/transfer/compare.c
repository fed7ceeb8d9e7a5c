#include "client/tool/transfer/compare.h"

#include "base/assert.h"
#include <inttypes.h>
#include <stdio.h>

static struct span span_from(struct annal_bytes bytes)
{
	return span_of(bytes.data, bytes.size);
}

static bool has_tag(const struct annal_event *event, const char *tag)
{
	for (size_t i = 0; i < event->tags_count; i++)
		if (span_equal_string(span_from(event->tags[i]), tag))
			return true;
	return false;
}

/* A tag that is given twice is stored once. */
static bool same_tags(const struct tool_line *line, const uint8_t *bytes,
		      const struct annal_event *event)
{
	const char *tag = (const char *)bytes + line->tags_at;
	size_t different = 0;

	for (size_t i = 0; i < line->tags_count; i++, tag += strlen(tag) + 1) {
		const char *before = (const char *)bytes + line->tags_at;

		if (!has_tag(event, tag))
			return false;
		while (strcmp(before, tag) != 0)
			before += strlen(before) + 1;
		different += before == tag;
	}
	return different == event->tags_count;
}

/*
 * An event that was moved in behind later ones has their time, and its own in its metadata. Compares them without that.
 */
static bool same_metadata(struct span wanted, int64_t created_ns, struct span stored)
{
	char begin[64];
	int size = snprintf(begin, sizeof begin, "{\"original_created\":%" PRId64, created_ns);
	struct buffer rest;

	if (tool_compare_payload(wanted, stored))
		return true;
	if (created_ns == 0 || stored.size <= (size_t)size ||
	    memcmp(stored.data, begin, (size_t)size) != 0)
		return false;
	stored = span_of(stored.data + size, stored.size - (size_t)size);
	if (stored.data[0] == '}')
		return wanted.size == 0 || tool_compare_payload(wanted, span_of("{}", 2));
	buffer_init(&rest);
	buffer_append(&rest, "{", 1);
	buffer_append(&rest, stored.data + 1, stored.size - 1);
	bool same = tool_compare_payload(wanted, buffer_span(&rest));
	buffer_close(&rest);
	return same;
}

static bool is_same(const struct tool_line *line, const uint8_t *bytes,
		    const struct annal_event *event)
{
	return span_equal_string(span_from(event->type), (const char *)bytes + line->type_at) &&
	       same_tags(line, bytes, event) &&
	       tool_compare_payload(span_of(bytes + line->data_at, line->data_size),
				    span_from(event->data)) &&
	       same_metadata(span_of(bytes + line->metadata_at, line->metadata_size),
			     line->created_ns, span_from(event->metadata));
}

static void read_done(void *arg, enum annal_code code, const struct annal_page *page,
		      const struct annal_error *error)
{
	struct tool_compare *same = arg;

	if (code == ANNAL_UNKNOWN_METHOD && same->marks == TOOL_SAME_MARKED) {
		same->marks = TOOL_SAME_UNMARKED;
		code = tool_compare_read(same);
		if (code != ANNAL_OK)
			same->done(same->arg, code, NULL);
		return;
	}
	for (size_t i = 0; code == ANNAL_OK && i < page->count && same->at < same->count; i++) {
		const struct tool_line *line = &same->lines[same->at];
		const struct annal_event *event = &page->events[i];

		if (event->position != same->position + same->at) { /* it is gone */
			same->at = same->count;
			break;
		}
		bool equal = is_same(line, same->bytes, event) ||
			     (same->marks == TOOL_SAME_MARKED &&
			      annal_page_is_erased(page, event->position));

		if (!equal && same->marks == TOOL_SAME_PLAIN) {
			same->marks = TOOL_SAME_MARKED; /* from here on again */
			break;
		}
		same->found(same->arg, same->at, event, equal);
		same->at++;
	}
	if (code == ANNAL_OK && same->at < same->count && page->count > 0)
		code = tool_compare_read(same);
	if (code != ANNAL_OK || same->at == same->count || page->count == 0)
		same->done(same->arg, code, error);
}

enum annal_code tool_compare_read(struct tool_compare *same)
{
	const struct annal_read read = {.from = same->position + same->at,
					.limit = same->count - same->at};
	const struct annal_read_options options = {.size = sizeof options,
						   .marks = same->marks == TOOL_SAME_MARKED};

	ASSERT(same->at < same->count && same->position > 0);
	return annal_read_async_with(same->client, &read, &options, read_done, same);
}

bool tool_compare_time(const struct tool_line *line, int64_t created_ns)
{
	return line->created_ns == 0 || line->created_ns / 1000 == created_ns / 1000;
}
