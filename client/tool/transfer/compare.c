#include "client/tool/transfer/compare.h"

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

static bool line_has_tag(const struct tool_line *line, const uint8_t *bytes, struct span wanted)
{
	const char *tag = (const char *)bytes + line->tags_at;

	for (size_t i = 0; i < line->tags_count; i++, tag += strlen(tag) + 1)
		if (span_equal_string(wanted, tag))
			return true;
	return false;
}

static bool has_kept_prefix(struct span tag, const msgpack_object *rules)
{
	for (uint32_t i = 0; i < mp_count(rules); i++) {
		struct span prefix = span_of_string("");

		(void)mp_str(mp_get(mp_get(mp_at(rules, i), "rule"), "prefix"), &prefix);
		if (span_begins_with(tag, prefix))
			return true;
	}
	return false;
}

/* Checks that the event has the line's tags, and no others except those that kept rules can add. */
static bool same_tags(const struct tool_line *line, const uint8_t *bytes,
		      const struct annal_event *event, const msgpack_object *rules)
{
	const char *tag = (const char *)bytes + line->tags_at;

	for (size_t i = 0; i < line->tags_count; i++, tag += strlen(tag) + 1)
		if (!has_tag(event, tag))
			return false;
	for (size_t i = 0; i < event->tags_count; i++)
		if (!line_has_tag(line, bytes, span_from(event->tags[i])) &&
		    !has_kept_prefix(span_from(event->tags[i]), rules))
			return false;
	return true;
}

/*
 * An event that was moved in behind later ones has their time, and its own in its metadata. Compares them without that.
 */
static bool same_metadata(struct span wanted, const struct tool_line *line, struct span stored)
{
	char begin[64];
	int size =
		snprintf(begin, sizeof begin, "{\"original_created\":%" PRId64, line->created_ns);
	struct buffer rest;

	if (tool_compare_payload(wanted, stored))
		return true;
	if (!line->has_created || stored.size <= (size_t)size ||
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

bool tool_compare_content(const struct tool_line *line, const uint8_t *bytes,
			  const struct annal_event *event, const msgpack_object *kept_rules)
{
	return span_equal_string(span_from(event->type), (const char *)bytes + line->type_at) &&
	       same_tags(line, bytes, event, kept_rules) &&
	       tool_compare_payload(span_of(bytes + line->data_at, line->data_size),
				    span_from(event->data)) &&
	       same_metadata(span_of(bytes + line->metadata_at, line->metadata_size), line,
			     span_from(event->metadata));
}
