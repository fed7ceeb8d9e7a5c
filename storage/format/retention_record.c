#include "storage/format/retention_record.h"

#include "base/assert.h"
#include "base/mp_tree.h"

#include <errno.h>

#define TYPE "$retention"

const char *retention_prefix(enum retention_kind kind)
{
	ASSERT(kind < RETENTION_KINDS);
	return kind == RETENTION_STREAM ? "$retention-stream-" : "$retention-category-";
}

bool retention_is_stream(struct span stream, enum retention_kind *kind, struct span *name)
{
	for (unsigned i = 0; i < RETENTION_KINDS; i++) {
		const char *prefix = retention_prefix((enum retention_kind)i);
		size_t size = strlen(prefix);

		if (!span_extends(stream, prefix))
			continue;
		*kind = (enum retention_kind)i;
		*name = span_of(stream.data + size, stream.size - size);
		return true;
	}
	return false;
}

void retention_fields(enum retention_kind kind, struct span name, const struct retention *retention,
		      const uint8_t id[UUID_BYTES], struct buffer *text,
		      struct record_fields *fields)
{
	buffer_clear(text);
	buffer_append_span(text, span_of_string(retention_prefix(kind)));
	buffer_append_span(text, name);
	size_t name_bytes = text->size;

	mp_write_map(text, 2);
	mp_put_u64(text, "max_age_s", retention->max_age_s);
	mp_put_u64(text, "max_count", retention->max_count);
	*fields = (struct record_fields){
		.id = id,
		.stream = span_of(text->data, name_bytes),
		.type = span_of_string(TYPE),
		.data = span_of(text->data + name_bytes, text->size - name_bytes)};
}

int retention_parse(const struct record *record, struct retention *retention)
{
	MP_UNPACK(map, record->data);
	struct retention read = {0};

	if (!span_equal_string(record->type, TYPE) || mp_pairs(map) != 2 ||
	    !mp_u64(mp_get(map, "max_age_s"), &read.max_age_s) ||
	    !mp_u64(mp_get(map, "max_count"), &read.max_count))
		return -EBADMSG;
	*retention = read;
	return 0;
}
