#include "storage/format/erasure.h"

#include "base/assert.h"
#include "base/mp_tree.h"
#include "storage/format/erasure_scope.h"

#include <errno.h>

void erasure_encode(const struct erasure_record *erasure, struct buffer *into)
{
	bool has_scope = erasure->scope.size > 0;

	ASSERT((erasure->count >= 1 || has_scope) && erasure->count <= ERASURE_POSITIONS_MAX);
	mp_write_map(into, has_scope ? 6 : 5);
	mp_put_array(into, "positions", erasure->count);
	for (uint32_t i = 0; i < erasure->count; i++)
		mp_write_u64(into, erasure->positions[i]);
	mp_put_u64(into, "fields", erasure->fields);
	mp_put_bin(into, "replacement", erasure->replacement);
	mp_put_str(into, "reason", erasure->reason);
	mp_put_array(into, "snapshots", erasure->snapshot_count);
	buffer_append_span(into, erasure->snapshots);
	if (has_scope) {
		mp_put_bin(into, "scope", erasure->scope);
	}
}

static const char *const field_names[] = {"data", "metadata", "tags", "mask", "copies"};
#define FIELD_COUNT (sizeof field_names / sizeof field_names[0])

unsigned erasure_field_of(struct span name)
{
	for (unsigned i = 0; i < FIELD_COUNT; i++)
		if (span_equal_string(name, field_names[i]))
			return 1U << i;
	return 0;
}

void erasure_write_fields(struct buffer *into, unsigned fields)
{
	mp_write_array(into, (uint32_t)__builtin_popcount(fields));
	for (unsigned i = 0; i < FIELD_COUNT; i++)
		if ((fields & 1u << i) != 0)
			mp_write_string(into, field_names[i]);
}

void erasure_add_snapshots(struct buffer *into, struct span stream, uint64_t version)
{
	mp_write_array(into, 2);
	mp_write_str(into, stream);
	mp_write_u64(into, version);
}

static bool read_snapshots(const msgpack_object *pair, struct span *stream, uint64_t *version)
{
	return mp_count(pair) == 2 && mp_str(mp_at(pair, 0), stream) && stream->size > 0 &&
	       mp_u64(mp_at(pair, 1), version);
}

bool erasure_next_snapshots(struct span *rest, struct span *stream, uint64_t *version)
{
	MP_UNPACK(pair, *rest);

	*rest = pair_tree.rest;
	return read_snapshots(pair, stream, version);
}

bool erasure_next_position(struct span *rest, uint64_t *position)
{
	return mp_next_u64(rest, position);
}

static bool read_lists(const msgpack_object *positions, const msgpack_object *snapshots,
		       struct erasure_record *erasure)
{
	uint64_t number, before = 0;
	struct span stream;

	erasure->count = mp_count(positions);
	erasure->snapshot_count = mp_count(snapshots);
	if (!mp_is(positions, MSGPACK_OBJECT_ARRAY) || erasure->count > ERASURE_POSITIONS_MAX ||
	    !mp_is(snapshots, MSGPACK_OBJECT_ARRAY) ||
	    erasure->snapshot_count > ERASURE_POSITIONS_MAX)
		return false;
	for (uint32_t i = 0; i < erasure->count; i++, before = number)
		if (!mp_u64(mp_at(positions, i), &number) || number <= before)
			return false;
	for (uint32_t i = 0; i < erasure->snapshot_count; i++)
		if (!read_snapshots(mp_at(snapshots, i), &stream, &number))
			return false;
	erasure->packed = mp_elements(mp_encoded(positions));
	erasure->snapshots = mp_elements(mp_encoded(snapshots));
	return true;
}

struct span erasure_given(unsigned fields, struct span replacement)
{
	const uint8_t *end = erasure_removes_derived_tags(fields) && replacement.size > 0
				     ? memchr(replacement.data, 0, replacement.size)
				     : NULL;

	return end != NULL ? span_of(replacement.data, (size_t)(end - replacement.data))
			   : replacement;
}

struct span erasure_rules(unsigned fields, struct span replacement, struct span *exempt)
{
	const size_t start = erasure_given(fields, replacement).size + 1;

	*exempt = (struct span){0};
	if (start >= replacement.size)
		return (struct span){0};
	const struct span rest = span_of(replacement.data + start, replacement.size - start);
	const uint8_t *end = memchr(rest.data, 0, rest.size);

	if (end == NULL)
		return rest;
	*exempt = span_of(end + 1, (size_t)(rest.data + rest.size - end - 1));
	return span_of(rest.data, (size_t)(end - rest.data));
}

bool erasure_has_valid_mask(const struct erasure_record *erasure)
{
	struct error unused;

	return (erasure->fields & ERASE_MASK) == 0 ||
	       mask_check(erasure_given(erasure->fields, erasure->replacement), erasure->fields,
			  &unused) == 0;
}

int erasure_parse(const struct record *record, struct erasure_record *erasure)
{
	*erasure = (struct erasure_record){0};
	if (!erasure_is_stream(record->stream) || !span_equal_string(record->type, ERASURE_TYPE))
		return -EBADMSG;
	MP_UNPACK(map, record->data);
	bool has_scope = mp_bin(mp_get(map, "scope"), &erasure->scope);
	struct erasure_scope scope;
	uint64_t fields;

	if (mp_pairs(map) != 5U + has_scope ||
	    !read_lists(mp_get(map, "positions"), mp_get(map, "snapshots"), erasure) ||
	    !mp_u64(mp_get(map, "fields"), &fields) || fields == 0 ||
	    fields > (ERASE_ALL | ERASE_MASK | ERASE_COPIES) ||
	    !mp_bin(mp_get(map, "replacement"), &erasure->replacement) ||
	    !mp_str(mp_get(map, "reason"), &erasure->reason) ||
	    (has_scope && !erasure_scope_parse(erasure->scope, &scope)))
		return -EBADMSG;
	erasure->fields = (unsigned)fields;
	return erasure_has_valid_mask(erasure) ? 0 : -EBADMSG;
}

void erasure_empty(const struct record *record, unsigned fields, struct span replacement,
		   struct buffer *into)
{
	struct mask mask = {0};

	if ((fields & ERASE_MASK) != 0)
		mask_init(&mask, erasure_given(fields, replacement));
	erasure_empty_parsed(record, fields, replacement, &mask, into);
	mask_close(&mask);
}

void erasure_empty_parsed(const struct record *record, unsigned fields, struct span replacement,
			  const struct mask *mask, struct buffer *into)
{
	size_t start = into->size;
	struct mask_result masked = {0};
	struct record_fields left = {.id = record->id,
				     .stream = record->stream,
				     .type = record->type,
				     .data = (fields & ERASE_DATA) != 0 ? replacement
									: record->data};

	if ((fields & ERASE_METADATA) == 0)
		left.metadata = record->metadata;
	if ((fields & ERASE_MASK) != 0) {
		mask_apply(mask, left.data, left.metadata, &masked);
		left.data = buffer_span(&masked.data);
		left.metadata = buffer_span(&masked.metadata);
	}
	if (left.data.size + left.metadata.size > LIMIT_EVENT_BYTES)
		left.data = span_of(NULL, 0);
	if ((fields & ERASE_TAGS) == 0) {
		left.tag_count = record->tag_count;
		memcpy(left.tags, record->tags, record->tag_count * sizeof left.tags[0]);
	}
	record_encode(into, &left);
	record_stamp(into->data + start, record->position, record->version, record->created);
	if ((fields & ERASE_MASK) != 0)
		mask_result_close(&masked);
}
