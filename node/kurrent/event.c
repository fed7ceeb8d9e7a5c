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

static inline size_t halves_size(const uint8_t id[UUID_BYTES])
{
	return proto_number_size(kurrent_UuidHalves_most_significant_bits_tag, bytes_be64(id)) +
	       proto_number_size(kurrent_UuidHalves_least_significant_bits_tag, bytes_be64(id + 8));
}

/* Returns the size of the contents of a Uuid message. */
static inline size_t uuid_size(const uint8_t id[UUID_BYTES], bool as_string)
{
	return as_string ? proto_field_size(kurrent_Uuid_string_tag, UUID_TEXT_BYTES - 1)
			 : proto_field_size(kurrent_Uuid_structured_tag, halves_size(id));
}

static uint8_t *store_uuid(uint8_t *at, uint32_t number, const uint8_t id[UUID_BYTES],
			   bool as_string)
{
	char text[UUID_TEXT_BYTES];

	at = proto_store_head(at, number, uuid_size(id, as_string));
	if (as_string) {
		uuid_format(id, text);
		return proto_store_bytes(at, kurrent_Uuid_string_tag,
					 span_of(text, sizeof text - 1));
	}
	at = proto_store_head(at, kurrent_Uuid_structured_tag, halves_size(id));
	at = proto_store_number(at, kurrent_UuidHalves_most_significant_bits_tag, bytes_be64(id));
	return proto_store_number(at, kurrent_UuidHalves_least_significant_bits_tag,
				  bytes_be64(id + 8));
}

void kurrent_put_uuid(struct buffer *into, uint32_t number, const uint8_t id[UUID_BYTES],
		      bool as_string)
{
	size_t size = proto_field_size(number, uuid_size(id, as_string));

	(void)store_uuid(buffer_reserve(into, size), number, id, as_string);
	into->size += size;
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

static inline size_t pair_size(const char *key, struct span value)
{
	return proto_field_size(kurrent_Pair_key_tag, strlen(key)) +
	       proto_field_size(kurrent_Pair_value_tag, value.size);
}

static inline uint8_t *store_pair(uint8_t *at, const char *key, struct span value)
{
	at = proto_store_head(at, kurrent_RecordedEvent_metadata_tag, pair_size(key, value));
	at = proto_store_bytes(at, kurrent_Pair_key_tag, span_of_string(key));
	return proto_store_bytes(at, kurrent_Pair_value_tag, value);
}

/* Formats a time as decimal ticks, two digits per division. The result lies in `digits`. */
static struct span format_ticks(int64_t created_ns, uint8_t digits[DECIMAL_DIGITS])
{
	uint64_t ticks = created_ns > 0 ? (uint64_t)created_ns / NS_PER_TICK : 0;
	size_t first = DECIMAL_DIGITS;

	do {
		uint32_t two = (uint32_t)(ticks % 100);

		digits[--first] = (uint8_t)('0' + two % 10);
		digits[--first] = (uint8_t)('0' + two / 10);
	} while ((ticks /= 100) > 0);
	first += digits[first] == '0';
	return span_of(digits + first, DECIMAL_DIGITS - first);
}

/* Returns the size of the contents of a RecordedEvent message. */
static inline size_t event_size(const struct kurrent_event *event, bool string_ids,
				struct span content_type, struct span created)
{
	const uint32_t pair = kurrent_RecordedEvent_metadata_tag;
	size_t stream =
		proto_field_size(kurrent_StreamIdentifier_stream_name_tag, event->stream.size);
	size_t metadata = event->metadata.size == 0
				  ? 0
				  : proto_field_size(kurrent_RecordedEvent_custom_metadata_tag,
						     event->metadata.size);

	return proto_field_size(kurrent_RecordedEvent_id_tag, uuid_size(event->id, string_ids)) +
	       proto_field_size(kurrent_RecordedEvent_stream_identifier_tag, stream) +
	       proto_number_size(kurrent_RecordedEvent_stream_revision_tag, event->revision) +
	       proto_number_size(kurrent_RecordedEvent_prepare_position_tag, event->position) +
	       proto_number_size(kurrent_RecordedEvent_commit_position_tag, event->position) +
	       proto_field_size(pair, pair_size("type", event->type)) +
	       proto_field_size(pair, pair_size("content-type", content_type)) +
	       proto_field_size(pair, pair_size("created", created)) + metadata +
	       proto_field_size(kurrent_RecordedEvent_data_tag, event->data.size);
}

/* Computes the size first, so that each byte is written once. Flattening turns the keys and their sizes into constants. */
__attribute__((flatten)) void kurrent_put_event(struct buffer *into, uint32_t number,
						const struct kurrent_event *event, bool string_ids)
{
	uint8_t digits[DECIMAL_DIGITS];
	struct span created = format_ticks(event->created_ns, digits);
	struct span content_type = event->is_json ? span_of_string("application/json")
						  : span_of_string("application/octet-stream");
	size_t size = event_size(event, string_ids, content_type, created);
	uint8_t *at = buffer_reserve(into, proto_field_size(number, size));

	into->size += proto_field_size(number, size);
	at = proto_store_head(at, number, size);
	at = store_uuid(at, kurrent_RecordedEvent_id_tag, event->id, string_ids);
	at = proto_store_head(
		at, kurrent_RecordedEvent_stream_identifier_tag,
		proto_field_size(kurrent_StreamIdentifier_stream_name_tag, event->stream.size));
	at = proto_store_bytes(at, kurrent_StreamIdentifier_stream_name_tag, event->stream);
	at = proto_store_number(at, kurrent_RecordedEvent_stream_revision_tag, event->revision);
	at = proto_store_number(at, kurrent_RecordedEvent_prepare_position_tag, event->position);
	at = proto_store_number(at, kurrent_RecordedEvent_commit_position_tag, event->position);
	at = store_pair(at, "type", event->type);
	at = store_pair(at, "content-type", content_type);
	at = store_pair(at, "created", created);
	if (event->metadata.size > 0)
		at = proto_store_bytes(at, kurrent_RecordedEvent_custom_metadata_tag,
				       event->metadata);
	at = proto_store_bytes(at, kurrent_RecordedEvent_data_tag, event->data);
	ASSERT(at == into->data + into->size);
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
