#include "storage/tags/tag_copies.h"

#include "base/assert.h"
#include "base/json/scan.h"
#include "base/json/write.h"
#include "base/memory.h"
#include "storage/format/erasure.h"
#include "storage/tags/kurrent_tags.h"

/* ---- derived tags ---- */

static bool contains(const struct span *tags, uint32_t count, struct span tag)
{
	for (uint32_t i = 0; i < count; i++)
		if (span_equal(tags[i], tag))
			return true;
	return false;
}

void derived_tags_find(struct derived_tags *derived, const struct tag_rules *rules,
		       const struct record *event, struct span data, struct span metadata)
{
	const struct record *before = &derived->before.tagged;
	const struct record *after = &derived->after.tagged;
	struct record untagged = *event;

	derived->count = 0;
	untagged.tag_count = 0;
	if (!tagger_apply(&derived->before, rules, &untagged, false))
		return;
	untagged.data = data;
	untagged.metadata = metadata;
	(void)tagger_apply(&derived->after, rules, &untagged, false);
	for (uint32_t i = 0; i < before->tag_count; i++)
		if (!contains(after->tags, after->tag_count, before->tags[i]))
			derived->lost[derived->count++] = before->tags[i];
}

bool derived_tags_has(const struct derived_tags *derived, struct span tag)
{
	return contains(derived->lost, derived->count, tag);
}

void derived_tags_close(struct derived_tags *derived)
{
	tagger_close(&derived->before);
	tagger_close(&derived->after);
}

bool tag_copies_may_derive(const struct tag_rules *rules, struct span tag)
{
	for (uint32_t i = 0; i < rules->count; i++)
		if (rules->all[i].source == TAG_SOURCE_KURRENT ||
		    span_begins_with(tag, buffer_span(&rules->all[i].prefix)))
			return true;
	return false;
}

/* ---- the list in the metadata ---- */

/* Writes the listed tags that stay as a JSON array, or nothing if none does. Returns false if all stay. NULL removes all. */
static bool write_remaining(struct span metadata, const struct derived_tags *derived,
			    struct buffer *array)
{
	struct buffer listed = {0};
	struct error ignored;
	struct span tag;
	bool loses = false;
	const int count = kurrent_tags_write(metadata, &listed, &ignored);
	struct mp_reader reader = mp_reader_of(buffer_span(&listed));

	while (count > 0 && mp_read_bytes(&reader, &tag)) {
		if (derived == NULL || derived_tags_has(derived, tag)) {
			loses = true;
			continue;
		}
		buffer_append_string(array, array->size == 0 ? "[" : ",");
		json_write_string(array, tag);
	}
	if (array->size > 0)
		buffer_append_string(array, "]");
	buffer_close(&listed);
	return loses;
}

/* Writes the metadata with another list. The list stays a string if it was one, because some clients allow only strings. */
static void replace_list(struct span metadata, struct span array, struct buffer *into)
{
	const struct span json = scan_trim(scan_without_mark(metadata));
	struct scan_object object = {.at = json.data, .end = json.data + json.size};
	struct scan_problem unused;
	struct span key;
	struct span value;
	bool is_found = false;

	while (!is_found && scan_member(&object, &key, &value, &unused) == 1)
		is_found = scan_is_key(key, span_of_string(KURRENT_TAGS_KEY), into);
	ASSERT(is_found); /* kurrent_tags_write has read it */
	const uint8_t *rest = value.data + value.size;

	buffer_clear(into);
	buffer_append(into, metadata.data, (size_t)(value.data - metadata.data));
	if (value.data[0] == '"')
		json_write_string(into, array.size > 0 ? array : span_of_string(""));
	else
		buffer_append_span(into, array.size > 0 ? array : span_of_string("[]"));
	buffer_append(into, rest, (size_t)(metadata.data + metadata.size - rest));
}

/* ---- the event ---- */

static void append_without(const struct record *event, const struct derived_tags *derived,
			   struct buffer *into)
{
	struct record_fields left = {.id = event->id,
				     .stream = event->stream,
				     .type = event->type,
				     .data = event->data,
				     .metadata = event->metadata};
	const size_t start = into->size;
	struct buffer array = {0};
	struct buffer metadata = {0};

	for (uint32_t i = 0; derived != NULL && i < event->tag_count; i++)
		if (!derived_tags_has(derived, event->tags[i]))
			left.tags[left.tag_count++] = event->tags[i];
	if (write_remaining(event->metadata, derived, &array)) {
		replace_list(event->metadata, buffer_span(&array), &metadata);
		/* Quotes can make the list longer, but an empty one always fits. */
		if (left.data.size + metadata.size > LIMIT_EVENT_BYTES)
			replace_list(event->metadata, (struct span){0}, &metadata);
		left.metadata = buffer_span(&metadata);
	}
	record_encode(into, &left);
	record_stamp(into->data + start, event->position, event->version, event->created);
	buffer_close(&array);
	buffer_close(&metadata);
}

static void append_without_derived(const struct record *event, const struct record *masked,
				   const struct tag_rules *rules, struct buffer *into)
{
	struct derived_tags derived = {0};

	derived_tags_find(&derived, rules, event, masked->data, masked->metadata);
	append_without(masked, &derived, into);
	derived_tags_close(&derived);
}

static bool is_exempt(struct span exempt, uint64_t event)
{
	for (uint64_t position; exempt.size > 0 && erasure_next_position(&exempt, &position);)
		if (position == event)
			return true;
	return false;
}

void tag_copies_erase_parsed(const struct record *event, const struct parsed_erasure *erasure,
			     struct buffer *into)
{
	const unsigned fields = erasure->fields;
	const bool erases_tags = (fields & ERASE_TAGS) != 0;

	if ((fields & ERASE_COPIES) == 0 ||
	    (!erases_tags &&
	     (erasure->rules == NULL || is_exempt(erasure->exempt, event->position)))) {
		erasure_empty_parsed(event, fields, erasure->replacement, erasure->mask, into);
		return;
	}
	struct buffer bytes = {0};
	struct record erased;

	erasure_empty_parsed(event, fields, erasure->replacement, erasure->mask, &bytes);
	const int rc = record_parse(buffer_span(&bytes), &erased);

	ASSERT(rc == 0);
	if (erases_tags)
		append_without(&erased, NULL, into);
	else
		append_without_derived(event, &erased, erasure->rules, into);
	buffer_close(&bytes);
}

void tag_copies_erase(const struct record *event, unsigned fields, struct span replacement,
		      struct buffer *into)
{
	struct mask mask = {0};
	struct parsed_erasure erasure = {
		.fields = fields, .replacement = replacement, .mask = &mask};
	const struct span text = erasure_rules(fields, replacement, &erasure.exempt);
	struct tag_rules *rules = text.size > 0 ? memory_zeroed(1, sizeof *rules) : NULL;
	struct error ignored;

	if ((fields & ERASE_MASK) != 0)
		mask_init(&mask, erasure_given(fields, replacement));
	if (rules != NULL && tag_rules_parse(rules, text, &ignored) == 0)
		erasure.rules = rules;
	tag_copies_erase_parsed(event, &erasure, into);
	if (rules != NULL)
		tag_rules_close(rules);
	memory_free(rules);
	mask_close(&mask);
}
