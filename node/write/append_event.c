/* Events of an append: from their maps to records, whose position, version and time are set when they are applied. */
#include "node/write/append_decoding.h"

#include "base/format/timer.h"
#include "base/random.h"
#include "base/text.h"
#include "storage/store/store.h"
#include <stdio.h>

/* The values of one event map, raw; no data when absent. */
struct event_parts {
	struct span type, data, metadata, id, tags;
};

static bool pass_over(struct decode *decode, struct span name)
{
	static const char *const keys[] = {"type", "data", "metadata", "id", "tags", NULL};
	struct unknown_key unknown;

	return arguments_pass_over(name, keys, decode->strict, &unknown) ||
	       decode_refuse_unknown(decode, "", &unknown);
}

static struct span *part_of(struct event_parts *parts, struct span name)
{
	if (span_equal_string(name, "type"))
		return &parts->type;
	if (span_equal_string(name, "data"))
		return &parts->data;
	if (span_equal_string(name, "metadata"))
		return &parts->metadata;
	if (span_equal_string(name, "id"))
		return &parts->id;
	return span_equal_string(name, "tags") ? &parts->tags : NULL;
}

static bool split_event(struct decode *decode, struct mp_reader *reader, struct event_parts *parts)
{
	uint32_t pairs;

	*parts = (struct event_parts){0};
	if (!mp_read_map(reader, &pairs))
		return decode_refuse(decode, "", "must be a map");
	if (pairs > LIMIT_MAP_PAIRS)
		return decode_refuse_pairs(decode, pairs);
	for (uint32_t i = 0; i < pairs; i++) {
		struct span name = {0}, value = {0};

		if (!mp_read_bytes(reader, &name))
			(void)mp_read_skip(reader);
		if (!mp_read_nil(reader) && !mp_read_raw(reader, &value))
			return decode_refuse(decode, "", "must be a map");
		struct span *part = part_of(parts, name);

		if (part == NULL && !pass_over(decode, name))
			return false;
		if (part != NULL && part->data != NULL && decode->strict &&
		    !span_equal(*part, value))
			return decode_refuse(decode, "",
					     "specifies `%.*s` twice with different values",
					     (int)name.size, (const char *)name.data);
		if (part != NULL)
			*part = value;
	}
	return true;
}

static bool read_type(struct decode *decode, struct span raw, struct span *type)
{
	struct mp_reader reader = mp_reader_of(raw);

	if (raw.data == NULL)
		return decode_refuse(decode, "type", "is missing");
	if (!mp_read_bytes(&reader, type))
		return decode_refuse_type(decode, "type", "a string", raw);
	const char *wrong = text_new_label_problem(*type);

	if (wrong != NULL)
		return decode_refuse(decode, "type", "%s", wrong);
	return true;
}

static bool read_content(struct decode *decode, const char *name, struct span raw,
			 struct span *content)
{
	struct mp_reader reader = mp_reader_of(raw);

	if (!mp_read_bytes(&reader, content))
		return decode_refuse_type(decode, name, "bin or str", raw);
	return true;
}

static bool refuse_id(struct decode *decode, struct span raw)
{
	struct mp_reader reader = mp_reader_of(raw);
	struct span given;

	if (!mp_read_bytes(&reader, &given))
		return decode_refuse_type(decode, "id", "16 bytes or a UUID string", raw);
	return decode_refuse(decode, "id",
			     "must be 16 bytes or a UUID string, but is %zu bytes long",
			     given.size);
}

static bool read_id(struct decode *decode, struct span raw, uint8_t id[UUID_BYTES])
{
	struct append_decoder *decoder = decode->decoder;

	if (raw.data == NULL) {
		uuid7_generate(id);
		return true;
	}
	if (!arguments_read_id(raw, id))
		return refuse_id(decode, raw);
	/* An unset UUID is zero in many languages. A second event with it would look like a retry. */
	if (uuid_compare(id, (const uint8_t[UUID_BYTES]){0}) == 0)
		return decode_refuse(decode, "id",
				     "must not be the zero UUID; generate an ID, or omit it");
	if (decode->ids++ == 0) { /* most appends have one event, and need no map */
		memcpy(decode->first_id, id, UUID_BYTES);
		return true;
	}
	if (decode->ids == 2) {
		map_clear(&decoder->ids);
		map_put(&decoder->ids, span_of(decode->first_id, UUID_BYTES), 1);
	}
	if (++*map_put(&decoder->ids, span_of(id, UUID_BYTES), 0) > 1)
		return decode_refuse(decode, "id",
				     "duplicates the ID of an earlier event in this append");
	return true;
}

static bool is_repeated(const struct record_fields *fields, struct span tag)
{
	for (uint32_t i = 0; i < fields->tag_count; i++)
		if (span_equal(fields->tags[i], tag))
			return true;
	return false;
}

static bool read_tags(struct decode *decode, struct span raw, struct record_fields *fields)
{
	struct mp_reader reader = mp_reader_of(raw);
	uint32_t count;
	struct span tag;

	fields->tag_count = 0;
	if (raw.data == NULL)
		return true;
	if (!mp_read_array(&reader, &count))
		return decode_refuse_type(decode, "tags", "an array of strings", raw);
	if (count > LIMIT_TAGS_GIVEN)
		return decode_refuse(decode, "tags",
				     "must be an array of at most %u strings, not %u",
				     LIMIT_TAGS_GIVEN, count);
	for (uint32_t i = 0; i < count; i++) {
		const char *wrong = "must be a string";
		char name[32];

		if (mp_read_bytes(&reader, &tag))
			wrong = text_new_label_problem(tag);
		if (wrong != NULL) {
			snprintf(name, sizeof name, "tags[%u]", i);
			return decode_refuse(decode, name, "%s", wrong);
		}
		if (is_repeated(fields, tag))
			continue;
		if (fields->tag_count == LIMIT_TAGS)
			return decode_refuse(decode, "tags", "must have at most %u distinct values",
					     LIMIT_TAGS);
		fields->tags[fields->tag_count++] = tag;
	}
	return true;
}

static bool check_timer(struct decode *decode, const struct record_fields *fields)
{
	struct store *store = decode->decoder->store;
	uint32_t count;

	if (!span_equal_string(fields->type, TIMER_SET))
		return true;
	/* An imported timer may have lost its tags to an erasure. */
	if (timer_parse_tags(fields->tags, fields->tag_count, &count) < 0 &&
	    (count > 0 || decode->date == 0))
		return decode_refuse(
			decode, "tags",
			"must have exactly one due time like " TIMER_TAG_PREFIX TIMER_TIME_FORM
			", in the years 1970 to 9999, because the type is " TIMER_SET);
	return store == NULL || !store_has_count_limit(store, fields->stream) ||
	       decode_refuse(decode, "type",
			     "is " TIMER_SET ", but the stream has a count limit, with which a "
			     "replay could fire timers again; run `annal retention remove`");
}

static bool count_bytes(struct decode *decode, const struct record_fields *fields)
{
	const struct append_decoder *decoder = decode->decoder;
	uint64_t bytes = fields->data.size + fields->metadata.size;
	char place[APPEND_PATH_BYTES], what[APPEND_PATH_BYTES + 32];

	if (bytes > decoder->max_event) {
		decode_write_place(decode, place);
		snprintf(what, sizeof what, "%s exceeds the size limit in bytes", place);
		return decode_too_large(decode, bytes, decoder->max_event, what);
	}
	decode->bytes += bytes;
	decode->form->bytes += bytes;
	if (decode->bytes > decoder->max_append)
		return decode_too_large(decode, decode->bytes, decoder->max_append,
					"the append exceeds the size limit in bytes");
	return true;
}

static void add_sealed(struct salts *salts, struct buffer *item, const struct record_fields *fields,
		       int64_t date)
{
	if (salts->left == 0) {
		random_bytes(salts->drawn, sizeof salts->drawn);
		salts->left = SALTS_DRAWN;
	}
	uint64_t *salt = &salts->drawn[--salts->left];

	command_item_add_dated(item, fields, *salt, date);
	*salt = 0; /* it is to be in the log alone */
}

void salts_add_record(struct salts *salts, struct buffer *item, const struct record_fields *fields)
{
	add_sealed(salts, item, fields, 0);
}

/* The event at the reader becomes a record of the item. */
static bool decode_event(struct decode *decode, struct span stream, struct mp_reader *reader)
{
	struct record_fields fields;
	struct event_parts parts;
	uint8_t id[UUID_BYTES];

	fields.stream = stream;
	fields.metadata = (struct span){0};
	fields.id = id;
	if (!split_event(decode, reader, &parts))
		return false;
	if (parts.data.data == NULL)
		return decode_refuse(decode, "data", "is required, but may be empty");
	if (!read_type(decode, parts.type, &fields.type) ||
	    !read_content(decode, "data", parts.data, &fields.data) ||
	    (parts.metadata.data != NULL &&
	     !read_content(decode, "metadata", parts.metadata, &fields.metadata)) ||
	    !read_id(decode, parts.id, id) || !read_tags(decode, parts.tags, &fields) ||
	    !check_timer(decode, &fields) || !count_bytes(decode, &fields))
		return false;
	add_sealed(&decode->decoder->salts, decode->item, &fields, decode->date);
	return true;
}

bool decode_events(struct decode *decode, struct span stream, struct span raw)
{
	struct mp_reader reader = mp_reader_of(raw);
	uint32_t count;

	if (raw.data == NULL)
		return decode_refuse(decode, "events", "is missing");
	if (!mp_read_array(&reader, &count))
		return decode_refuse_type(decode, "events", "an array of maps", raw);
	if (count == 0)
		return decode_refuse(decode, "events", "must not be empty");
	if (count > LIMIT_APPEND_EVENTS - decode->form->event_count)
		return decode_too_large(decode, (uint64_t)decode->form->event_count + count,
					LIMIT_APPEND_EVENTS, "the append has too many events");
	decode->form->event_count += count;
	decode->in_event = true;
	for (uint32_t i = 0; i < count; i++) {
		decode->event_index = i;
		if (!decode_event(decode, stream, &reader))
			return false;
		if (!decode_check_item_size(decode))
			return false;
	}
	decode->in_event = false;
	return true;
}
