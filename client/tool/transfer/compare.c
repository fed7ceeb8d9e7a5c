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

static bool covers(const msgpack_object *rule, const struct annal_event *event)
{
	const msgpack_object *types = mp_get(rule, "types");
	struct span type;

	for (uint32_t i = 0; i < mp_count(types); i++)
		if (mp_str(mp_at(types, i), &type) && span_equal(type, span_from(event->type)))
			return true;
	return mp_count(types) == 0;
}

/* A rule without a prefix copies the tags from the metadata key that its field names. */
static bool can_add(const msgpack_object *rule, const struct annal_event *event, struct span tag)
{
	struct span prefix, field;

	if (!covers(rule, event))
		return false;
	if (mp_str(mp_get(rule, "prefix"), &prefix))
		return span_begins_with(tag, prefix);
	return mp_str(mp_get(rule, "field"), &field) && event->metadata.size > 0 &&
	       memmem(event->metadata.data, event->metadata.size, field.data, field.size) != NULL;
}

static bool is_from_kept_rule(const struct annal_event *event, struct span tag,
			      const msgpack_object *rules)
{
	for (uint32_t i = 0; i < mp_count(rules); i++)
		if (can_add(mp_get(mp_at(rules, i), "rule"), event, tag))
			return true;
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
		    !is_from_kept_rule(event, span_from(event->tags[i]), rules))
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
