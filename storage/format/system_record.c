/* System records: their names and their data. */
#include "storage/format/system_record.h"

#include "base/assert.h"
#include "base/mp_tree.h"

#include <errno.h>

#define CHECKPOINT         "$checkpoint"
#define CHECKPOINT_DELETED "$checkpoint-deleted"
#define SNAPSHOT           "$snapshot"
#define SNAPSHOT_DELETED   "$snapshot-deleted"

bool system_is_access_stream(struct span stream)
{
	return span_extends(stream, SYSTEM_USER_PREFIX) ||
	       span_extends(stream, SYSTEM_TOKEN_PREFIX);
}

bool system_is_checkpoint_stream(struct span stream)
{
	return span_extends(stream, SYSTEM_CHECKPOINT_PREFIX);
}

bool system_is_erasable_stream(struct span stream)
{
	return stream.data[0] != '$' || span_extends(stream, SYSTEM_METADATA_PREFIX);
}

bool system_is_checkpoint_record(const uint8_t *record)
{
	return record_is_system(record) && system_is_checkpoint_stream(record_stream(record));
}

struct span system_name(struct span stream, const char *prefix)
{
	ASSERT(span_extends(stream, prefix));
	return span_of(stream.data + strlen(prefix), stream.size - strlen(prefix));
}

void system_stream_name(const char *prefix, struct span name, struct buffer *into)
{
	buffer_append(into, prefix, strlen(prefix));
	buffer_append_span(into, name);
}

void system_record_fields(uint8_t id[UUID_BYTES], const char *type, const struct buffer *text,
			  size_t name_bytes, struct record_fields *fields)
{
	uuid7_generate(id);
	fields->id = id;
	fields->stream = span_of(text->data, name_bytes);
	fields->type = span_of_string(type);
	fields->data = span_of(text->data + name_bytes, text->size - name_bytes);
	fields->metadata = span_of(NULL, 0);
	fields->tag_count = 0;
}

static void write_checkpoint(const struct system_checkpoint *checkpoint, struct buffer *text)
{
	if (checkpoint->deleted) {
		mp_write_map(text, 0);
		return;
	}
	size_t more = checkpoint->holder.size + checkpoint->group.size + checkpoint->failure.size;

	mp_write_map(text,
		     (more > 0 ? 4u : 2u) + checkpoint->has_query + (checkpoint->hidden.size > 0));
	mp_put_u64(text, "position", checkpoint->position);
	mp_put_u64(text, "epoch", checkpoint->epoch);
	if (checkpoint->has_query)
		mp_put_u64(text, "until", checkpoint->until);
	if (checkpoint->hidden.size > 0)
		mp_put_bin(text, "hidden", checkpoint->hidden);
	if (checkpoint->group.size > 0) {
		mp_put_u64(text, "keep", checkpoint->keep);
		mp_put_bin(text, "group", checkpoint->group);
	}
	if (checkpoint->failure.size > 0) {
		mp_put_str(text, "failure", checkpoint->failure);
		mp_put_u64(text, "failed_at", checkpoint->failed_at);
	}
	if (checkpoint->holder.size == 0)
		return;
	mp_put_str(text, "holder", checkpoint->holder);
	mp_put_u64(text, "ttl_ms", checkpoint->ttl_ms);
}

void system_checkpoint_fields(struct span consumer, const struct system_checkpoint *checkpoint,
			      uint8_t id[UUID_BYTES], struct buffer *text,
			      struct record_fields *fields)
{
	buffer_clear(text);
	system_stream_name(SYSTEM_CHECKPOINT_PREFIX, consumer, text);
	size_t name_bytes = text->size;

	write_checkpoint(checkpoint, text);
	system_record_fields(id, checkpoint->deleted ? CHECKPOINT_DELETED : CHECKPOINT, text,
			     name_bytes, fields);
}

void system_checkpoint_encode_again(const struct record *record,
				    const struct system_checkpoint *checkpoint, struct buffer *into)
{
	struct record_fields fields = {
		.id = record->id, .stream = record->stream, .type = record->type};
	struct buffer data;

	ASSERT(!checkpoint->deleted && span_equal_string(record->type, CHECKPOINT));
	buffer_init(&data);
	write_checkpoint(checkpoint, &data);
	fields.data = buffer_span(&data);
	record_encode(into, &fields);
	buffer_close(&data);
}

void system_snapshot_fields(struct span stream, const struct system_snapshot *snapshot,
			    uint8_t id[UUID_BYTES], struct buffer *text,
			    struct record_fields *fields)
{
	buffer_clear(text);
	system_stream_name(SYSTEM_SNAPSHOT_PREFIX, stream, text);
	size_t name_bytes = text->size;

	if (snapshot->deleted) {
		mp_write_map(text, 0);
	} else {
		mp_write_map(text, 3);
		mp_put_u64(text, "version", snapshot->version);
		mp_put_str(text, "type", snapshot->type);
		mp_put_bin(text, "data", snapshot->data);
	}
	system_record_fields(id, snapshot->deleted ? SNAPSHOT_DELETED : SNAPSHOT, text, name_bytes,
			     fields);
}

static bool read_claim(const msgpack_object *map, struct system_checkpoint *checkpoint)
{
	return mp_str(mp_get(map, "holder"), &checkpoint->holder) && checkpoint->holder.size > 0 &&
	       mp_u64(mp_get(map, "ttl_ms"), &checkpoint->ttl_ms);
}

static bool read_group(const msgpack_object *map, struct system_checkpoint *checkpoint)
{
	return mp_pairs(map) == 4 && mp_u64(mp_get(map, "keep"), &checkpoint->keep) &&
	       mp_bin(mp_get(map, "group"), &checkpoint->group) && checkpoint->group.size > 0;
}

static bool read_failure(const msgpack_object *map, struct system_checkpoint *checkpoint)
{
	return mp_u64(mp_get(map, "failed_at"), &checkpoint->failed_at) &&
	       mp_str(mp_get(map, "failure"), &checkpoint->failure) && checkpoint->failure.size > 0;
}

int system_checkpoint_parse(const struct record *record, struct system_checkpoint *checkpoint)
{
	MP_UNPACK(map, record->data);

	*checkpoint = (struct system_checkpoint){
		.deleted = span_equal_string(record->type, CHECKPOINT_DELETED)};
	if (checkpoint->deleted)
		return 0;
	if (!span_equal_string(record->type, CHECKPOINT) ||
	    !mp_u64(mp_get(map, "position"), &checkpoint->position) ||
	    !mp_u64(mp_get(map, "epoch"), &checkpoint->epoch))
		return -EBADMSG;
	checkpoint->has_query = mp_u64(mp_get(map, "until"), &checkpoint->until);
	(void)mp_bin(mp_get(map, "hidden"), &checkpoint->hidden);
	uint32_t pairs = mp_pairs(map) - checkpoint->has_query - (checkpoint->hidden.size > 0);

	if (pairs == 2)
		return 0;
	return pairs == 4 && (read_claim(map, checkpoint) || read_group(map, checkpoint) ||
			      read_failure(map, checkpoint))
		       ? 0
		       : -EBADMSG;
}

int system_snapshot_parse(const struct record *record, struct system_snapshot *snapshot)
{
	MP_UNPACK(map, record->data);

	*snapshot = (struct system_snapshot){
		.deleted = span_equal_string(record->type, SNAPSHOT_DELETED)};
	if (snapshot->deleted)
		return 0;
	if (!span_equal_string(record->type, SNAPSHOT) || mp_pairs(map) != 3 ||
	    !mp_u64(mp_get(map, "version"), &snapshot->version) ||
	    !mp_str(mp_get(map, "type"), &snapshot->type) ||
	    !mp_bin(mp_get(map, "data"), &snapshot->data))
		return -EBADMSG;
	return 0;
}
