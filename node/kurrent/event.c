#include "node/kurrent/event.h"

#include "base/json/scan.h"
#include "base/mp_tree.h"
#include "base/text.h"

#define NS_PER_TICK    100
#define DECIMAL_DIGITS 20u

/* ---- IDs ---- */

bool kurrent_uuid_parse(struct span text, uint8_t id[UUID_BYTES])
{
	char copy[2 * UUID_TEXT_BYTES];

	if (text.size == 0 || text.size >= sizeof copy || memchr(text.data, 0, text.size) != NULL)
		return false;
	memcpy(copy, text.data, text.size);
	copy[text.size] = '\0';
	return uuid_parse(copy, id);
}

bool kurrent_uuid_read(const kurrent_Uuid *uuid, uint8_t id[UUID_BYTES])
{
	if (!uuid->has_structured)
		return kurrent_uuid_parse(uuid->string, id);
	bytes_set_be64(id, (uint64_t)uuid->structured.most_significant_bits);
	bytes_set_be64(id + 8, (uint64_t)uuid->structured.least_significant_bits);
	return true;
}

void kurrent_put_uuid(struct buffer *into, uint32_t number, const uint8_t id[UUID_BYTES],
		      bool as_string)
{
	size_t uuid = proto_begin(into, number);

	if (as_string) {
		char text[UUID_TEXT_BYTES];

		uuid_format(id, text);
		proto_put_bytes(into, kurrent_Uuid_string_tag, span_of(text, sizeof text - 1));
	} else {
		size_t halves = proto_begin(into, kurrent_Uuid_structured_tag);

		proto_put_varint(into, kurrent_UuidHalves_most_significant_bits_tag,
				 bytes_be64(id));
		proto_put_varint(into, kurrent_UuidHalves_least_significant_bits_tag,
				 bytes_be64(id + 8));
		proto_end(into, halves);
	}
	proto_end(into, uuid);
}

/* ---- from records ---- */

static bool is_space(uint8_t byte)
{
	return byte == ' ' || byte == '\t' || byte == '\n' || byte == '\r';
}

bool kurrent_looks_like_json(struct span data)
{
	size_t first = 0, end = data.size;

	while (first < end && is_space(data.data[first]))
		first++;
	while (first < end && is_space(data.data[end - 1]))
		end--;
	if (first == end)
		return false;
	if (data.data[first] == '{')
		return data.data[end - 1] == '}';
	if (data.data[first] == '[')
		return data.data[end - 1] == ']';
	return scan_is_json(data);
}

static void apply_tag(struct span tag, struct kurrent_event *event)
{
	const size_t prefix = sizeof KURRENT_TAG_ID - 1;

	if (span_equal_string(tag, KURRENT_TAG_JSON))
		event->is_json = true;
	else if (span_equal_string(tag, KURRENT_TAG_BINARY))
		event->is_json = false;
	else if (span_extends(tag, KURRENT_TAG_ID))
		(void)kurrent_uuid_parse(span_of(tag.data + prefix, tag.size - prefix), event->id);
}

void kurrent_event_of(const struct record *record, struct kurrent_event *event)
{
	memcpy(event->id, record->id, UUID_BYTES);
	event->stream = record->stream;
	event->type = record->type;
	event->data = record->data;
	event->metadata = record->metadata;
	event->revision = record->version - 1;
	event->position = record->position;
	event->created_ns = record->created;
	event->is_json = kurrent_looks_like_json(record->data);
	for (uint32_t i = 0; i < record->tag_count; i++)
		apply_tag(record->tags[i], event);
}

bool kurrent_next_record(struct span *records, struct record *record)
{
	if (records->size == 0)
		return false;
	int rc = record_parse(*records, record);

	ASSERT(rc == 0); /* this node has sent it */
	*records = span_of(records->data + record->bytes.size, records->size - record->bytes.size);
	return true;
}

/* ---- encoding ---- */

static void put_pair(struct buffer *into, const char *key, struct span value)
{
	size_t pair = proto_begin(into, kurrent_RecordedEvent_metadata_tag);

	proto_put_bytes(into, kurrent_Pair_key_tag, span_of_string(key));
	proto_put_bytes(into, kurrent_Pair_value_tag, value);
	proto_end(into, pair);
}

static void put_created(struct buffer *into, int64_t created_ns)
{
	uint64_t ticks = created_ns > 0 ? (uint64_t)created_ns / NS_PER_TICK : 0;
	uint8_t digits[DECIMAL_DIGITS];
	size_t first = sizeof digits;

	do
		digits[--first] = (uint8_t)('0' + ticks % 10);
	while ((ticks /= 10) > 0);
	put_pair(into, "created", span_of(digits + first, sizeof digits - first));
}

void kurrent_put_event(struct buffer *into, uint32_t number, const struct kurrent_event *event,
		       bool string_ids)
{
	size_t recorded = proto_begin(into, number);

	kurrent_put_uuid(into, kurrent_RecordedEvent_id_tag, event->id, string_ids);
	size_t stream = proto_begin(into, kurrent_RecordedEvent_stream_identifier_tag);

	proto_put_bytes(into, kurrent_StreamIdentifier_stream_name_tag, event->stream);
	proto_end(into, stream);
	proto_put_varint(into, kurrent_RecordedEvent_stream_revision_tag, event->revision);
	proto_put_varint(into, kurrent_RecordedEvent_prepare_position_tag, event->position);
	proto_put_varint(into, kurrent_RecordedEvent_commit_position_tag, event->position);
	put_pair(into, "type", event->type);
	put_pair(into, "content-type",
		 span_of_string(event->is_json ? "application/json" : "application/octet-stream"));
	put_created(into, event->created_ns);
	if (event->metadata.size > 0)
		proto_put_bytes(into, kurrent_RecordedEvent_custom_metadata_tag, event->metadata);
	proto_put_bytes(into, kurrent_RecordedEvent_data_tag, event->data);
	proto_end(into, recorded);
}

/* ---- links that clients write ---- */

bool kurrent_link_params(const struct record *record, struct buffer *params)
{
	struct span data = record->data;
	uint64_t revision = 0;
	size_t at = 0;

	if (!span_equal_string(record->type, KURRENT_LINK_TYPE))
		return false;
	for (; at < data.size && data.data[at] >= '0' && data.data[at] <= '9'; at++) {
		if (revision >= LIMIT_POSITION / 10)
			return false;
		revision = revision * 10 + (uint64_t)(data.data[at] - '0');
	}
	if (at == 0 || at == data.size || data.data[at] != '@')
		return false;
	struct span stream = span_of(data.data + at + 1, data.size - at - 1);

	if (text_stream_name_problem(stream) != NULL)
		return false;
	mp_write_map(params, 2);
	mp_put_str(params, "stream", stream);
	mp_put_u64(params, "version", revision + 1);
	return true;
}

bool kurrent_link_target(struct span result, struct record *target)
{
	MP_UNPACK(map, result);
	struct span record = mp_encoded(mp_get(map, "event"));

	return kurrent_next_record(&record, target);
}
