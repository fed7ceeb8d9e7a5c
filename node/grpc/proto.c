#include "node/grpc/proto.h"

#include <pb_decode.h>
#include <pb_encode.h>

#define VARINT_BYTES 10u

/* ---- writing ---- */

static inline size_t store_varint(uint8_t *at, uint64_t value)
{
	return (size_t)(proto_store_varint(at, value) - at);
}

static void append_varint(struct buffer *into, uint64_t value)
{
	uint8_t *at = buffer_reserve(into, VARINT_BYTES);

	into->size += store_varint(at, value);
}

/* Appends a field's key, and its value or length. */
static inline void append_field(struct buffer *into, uint32_t key, uint64_t value)
{
	uint8_t *at = buffer_reserve(into, 2 * (size_t)VARINT_BYTES);
	size_t size = store_varint(at, key);

	into->size += size + store_varint(at + size, value);
}

void proto_put_varint(struct buffer *into, uint32_t number, uint64_t value)
{
	append_field(into, number << 3 | PB_WT_VARINT, value);
}

void proto_list_add_bytes(struct buffer *elements, struct span bytes)
{
	append_varint(elements, bytes.size);
	buffer_append_span(elements, bytes);
}

void proto_put_bytes(struct buffer *into, uint32_t number, struct span bytes)
{
	append_field(into, number << 3 | PB_WT_STRING, bytes.size);
	buffer_append_span(into, bytes);
}

/* Reserves one byte for the length. proto_end moves the contents if the length needs more. */
size_t proto_begin(struct buffer *into, uint32_t number)
{
	append_field(into, number << 3 | PB_WT_STRING, 0);
	return into->size;
}

/* Writes the length into the bytes that were reserved before `begun`, and moves the contents if it has another size. */
static void end_message(struct buffer *into, size_t begun, size_t reserved)
{
	size_t size = into->size - begun, start = begun - reserved;
	size_t contents = start + proto_varint_size(size);

	if (contents != begun) {
		(void)buffer_reserve(into, VARINT_BYTES);
		memmove(into->data + contents, into->data + begun, size);
		into->size = contents + size;
	}
	(void)store_varint(into->data + start, size);
}

void proto_end(struct buffer *into, size_t begun)
{
	end_message(into, begun, 1);
}

size_t proto_begin_long(struct buffer *into, uint32_t number)
{
	append_field(into, number << 3 | PB_WT_STRING, 0x80);
	return into->size;
}

void proto_end_long(struct buffer *into, size_t begun)
{
	end_message(into, begun, 2);
}

static bool write_to_buffer(pb_ostream_t *out, const pb_byte_t *bytes, size_t size)
{
	buffer_append(out->state, bytes, size);
	return true;
}

void proto_encode(struct buffer *into, const pb_msgdesc_t *fields, const void *message)
{
	pb_ostream_t out = {.callback = write_to_buffer, .state = into, .max_size = SIZE_MAX};
	bool encoded = pb_encode(&out, fields, message);

	ASSERT(encoded); /* a buffer cannot fail */
}

void proto_list_add(struct buffer *elements, const pb_msgdesc_t *fields, const void *message)
{
	append_varint(elements, 0);
	size_t begun = elements->size;

	proto_encode(elements, fields, message);
	proto_end(elements, begun);
}

struct proto_list proto_list_of(const struct buffer *elements)
{
	return (struct proto_list){.bytes = buffer_span(elements)};
}

static bool write_field(pb_ostream_t *out, const pb_field_t *field, struct span bytes)
{
	return pb_encode_tag(out, PB_WT_STRING, field->tag) &&
	       pb_encode_string(out, bytes.data, bytes.size);
}

static bool write_list(pb_ostream_t *out, const pb_field_t *field, struct proto_list list)
{
	struct span element;

	while (proto_next(&list, &element))
		if (!write_field(out, field, element))
			return false;
	return true;
}

/* ---- reading ---- */

/* The state of a stream that pb_istream_from_buffer has made is the address of its next byte. */
static struct span rest_of(const pb_istream_t *in)
{
	return span_of(in->state, in->bytes_left);
}

/* Advances to the length of the next element. Other fields may lie between two elements. */
static bool find_element(pb_istream_t *in, uint32_t number)
{
	pb_wire_type_t type;
	uint32_t tag;
	bool ended;

	while (pb_decode_tag(in, &type, &tag, &ended)) {
		if (tag == number && type == PB_WT_STRING)
			return true;
		if (!pb_skip_field(in, type))
			break;
	}
	return false;
}

bool proto_next(struct proto_list *list, struct span *element)
{
	pb_istream_t in = pb_istream_from_buffer(list->bytes.data, list->bytes.size);
	uint32_t size;

	if (list->bytes.size == 0 || !pb_decode_varint32(&in, &size) || size > in.bytes_left)
		return false;
	*element = span_of(in.state, size);
	(void)pb_read(&in, NULL, size);
	if (list->number != 0 && !find_element(&in, list->number))
		in.bytes_left = 0;
	list->bytes = rest_of(&in);
	list->count -= list->count > 0;
	return true;
}

/* The message that proto_decode is decoding on this thread. nanopb passes no argument to proto_transfer_field. */
static _Thread_local struct span decoding;

/* nanopb copies a field that is not length-delimited to its stack, so such a field lies outside the message. */
static bool is_in_message(struct span bytes)
{
	return (uintptr_t)bytes.data - (uintptr_t)decoding.data <= decoding.size;
}

/*
 * Extends the list by an element. The first element's length must have the shortest encoding, so that its start is known. A list
 * must not continue in a second copy of its message, because proto_next would not find those elements.
 */
static bool extend_list(struct proto_list *list, uint32_t number, struct span element)
{
	const uint8_t *end = element.data + element.size;
	uint8_t length[VARINT_BYTES];

	if (list->count++ == 0) {
		size_t size = store_varint(length, element.size);

		list->number = number;
		list->bytes = span_of(element.data - size, size + element.size);
		return memcmp(list->bytes.data, length, size) == 0;
	}
	const uint8_t *from = list->bytes.data + list->bytes.size;
	pb_istream_t between = pb_istream_from_buffer(from, (size_t)(end - from));
	uint32_t size;

	list->bytes.size = (size_t)(end - list->bytes.data);
	return find_element(&between, number) && pb_decode_varint32(&between, &size) &&
	       between.state == element.data;
}

bool proto_transfer_field(pb_istream_t *in, pb_ostream_t *out, const pb_field_t *field)
{
	bool is_list = PB_HTYPE(field->type) == PB_HTYPE_REPEATED;
	struct span *span = field->pData;

	if (out != NULL && is_list)
		return write_list(out, field, *(const struct proto_list *)field->pData);
	if (out != NULL)
		return span->data == NULL || write_field(out, field, *span);
	struct span bytes = rest_of(in);

	if (!is_in_message(bytes))
		return false;
	in->state = (uint8_t *)in->state + bytes.size;
	in->bytes_left = 0;
	if (is_list)
		return extend_list(field->pData, field->tag, bytes);
	*span = bytes;
	return true;
}

/* The remaining budget of proto_decode_within on this thread. */
static _Thread_local int64_t varint_budget;

/* nanopb reads varints one byte at a time. */
static bool read_within_budget(pb_istream_t *in, pb_byte_t *into, size_t size)
{
	uint8_t *from = in->state;

	in->state = from + size;
	if (size == 1) {
		*into = *from;
		return --varint_budget >= 0;
	}
	memcpy(into, from, size);
	return true;
}

bool proto_decode_within(int64_t *budget, struct span bytes, const pb_msgdesc_t *fields,
			 void *message, size_t size)
{
	pb_istream_t in = pb_istream_from_buffer(bytes.data, bytes.size);

	in.callback = read_within_budget;
	memset(message, 0, size);
	decoding = bytes;
	varint_budget = *budget;
	bool is_decoded = pb_decode_ex(&in, fields, message, PB_DECODE_NOINIT);

	*budget = varint_budget;
	return is_decoded && *budget >= 0;
}

bool proto_decode(struct span bytes, const pb_msgdesc_t *fields, void *message, size_t size)
{
	return proto_decode_within(&(int64_t){INT64_MAX}, bytes, fields, message, size);
}
