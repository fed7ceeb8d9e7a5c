#include "storage/format/erasure.h"

#include "base/assert.h"
#include "base/mp.h"
#include "storage/format/erasure_scope.h"

#include <errno.h>

void erasure_encode(const struct erasure_record *erasure, struct buffer *into)
{
	bool has_scope = erasure->scope.size > 0;

	ASSERT((erasure->count >= 1 || has_scope) && erasure->count <= ERASURE_POSITIONS_MAX);
	mp_write_map(into, has_scope ? 6 : 5);
	mp_write_string(into, "positions");
	mp_write_array(into, erasure->count);
	for (uint32_t i = 0; i < erasure->count; i++)
		mp_write_u64(into, erasure->positions[i]);
	mp_write_string(into, "fields");
	mp_write_u64(into, erasure->fields);
	mp_write_string(into, "replacement");
	mp_write_bin(into, erasure->replacement);
	mp_write_string(into, "reason");
	mp_write_str(into, erasure->reason);
	mp_write_string(into, "snapshots");
	mp_write_array(into, erasure->snapshot_count);
	buffer_append_span(into, erasure->snapshots);
	if (has_scope) {
		mp_write_string(into, "scope");
		mp_write_bin(into, erasure->scope);
	}
}

void erasure_write_fields(struct buffer *into, unsigned fields)
{
	static const char *const names[] = {"data", "metadata", "tags"};

	mp_write_array(into, (uint32_t)__builtin_popcount(fields));
	for (unsigned i = 0; i < 3; i++)
		if ((fields & 1u << i) != 0)
			mp_write_string(into, names[i]);
}

static bool read_name(struct mp_reader *reader, const char *name)
{
	struct span found;

	return mp_read_str(reader, &found) && span_equal_string(found, name);
}

void erasure_add_snapshots(struct buffer *into, struct span stream, uint64_t version)
{
	mp_write_array(into, 2);
	mp_write_str(into, stream);
	mp_write_u64(into, version);
}

bool erasure_next_snapshots(struct mp_reader *reader, struct span *stream, uint64_t *version)
{
	uint32_t count;

	return reader->at < reader->end && mp_read_array(reader, &count) && count == 2 &&
	       mp_read_str(reader, stream) && stream->size > 0 && mp_read_u64(reader, version);
}

/* Numbers that increase. */
static bool read_positions(struct mp_reader *reader, struct erasure_record *erasure)
{
	uint64_t position, before = 0;

	if (!mp_read_array(reader, &erasure->count) || erasure->count > ERASURE_POSITIONS_MAX)
		return false;
	erasure->packed.data = reader->at;
	for (uint32_t i = 0; i < erasure->count; i++, before = position)
		if (!mp_read_u64(reader, &position) || position <= before)
			return false;
	erasure->packed.size = (size_t)(reader->at - erasure->packed.data);
	return true;
}

static bool read_snapshots(struct mp_reader *reader, struct erasure_record *erasure)
{
	struct span stream;
	uint64_t version;

	if (!mp_read_array(reader, &erasure->snapshot_count) ||
	    erasure->snapshot_count > ERASURE_POSITIONS_MAX)
		return false;
	erasure->snapshots.data = reader->at;
	for (uint32_t i = 0; i < erasure->snapshot_count; i++)
		if (!erasure_next_snapshots(reader, &stream, &version))
			return false;
	erasure->snapshots.size = (size_t)(reader->at - erasure->snapshots.data);
	return true;
}

static bool read_scope(struct mp_reader *reader, struct erasure_record *erasure)
{
	struct erasure_scope scope;

	return read_name(reader, "scope") && mp_read_bin(reader, &erasure->scope) &&
	       erasure_scope_parse(erasure->scope, &scope);
}

int erasure_parse(const struct record *record, struct erasure_record *erasure)
{
	struct mp_reader reader = mp_reader_of(record->data);
	uint32_t pairs;
	uint64_t fields;

	*erasure = (struct erasure_record){0};
	if (!erasure_is_stream(record->stream) || !span_equal_string(record->type, ERASURE_TYPE) ||
	    !mp_read_map(&reader, &pairs) || pairs < 5 || pairs > 6 ||
	    !read_name(&reader, "positions") || !read_positions(&reader, erasure) ||
	    !read_name(&reader, "fields") || !mp_read_u64(&reader, &fields) || fields == 0 ||
	    fields > ERASE_ALL || !read_name(&reader, "replacement") ||
	    !mp_read_bin(&reader, &erasure->replacement) || !read_name(&reader, "reason") ||
	    !mp_read_str(&reader, &erasure->reason) || !read_name(&reader, "snapshots") ||
	    !read_snapshots(&reader, erasure) || (pairs == 6 && !read_scope(&reader, erasure)))
		return -EBADMSG;
	erasure->fields = (unsigned)fields;
	return 0;
}

void erasure_empty(const struct record *record, unsigned fields, struct span replacement,
		   struct buffer *into)
{
	size_t start = into->size;
	struct record_fields left = {.id = record->id,
				     .stream = record->stream,
				     .type = record->type,
				     .data = (fields & ERASE_DATA) != 0 ? replacement
									: record->data};

	if ((fields & ERASE_METADATA) == 0)
		left.metadata = record->metadata;
	if (left.data.size + left.metadata.size > LIMIT_EVENT_BYTES)
		left.data = span_of(NULL, 0);
	if ((fields & ERASE_TAGS) == 0) {
		left.tag_count = record->tag_count;
		memcpy(left.tags, record->tags, record->tag_count * sizeof left.tags[0]);
	}
	record_encode(into, &left);
	record_stamp(into->data + start, record->position, record->version, record->created);
}
