/*
 * Protocol Buffers, through the structs that nanopb generates from a schema. Decoding allocates and copies nothing:
 *
 *   string, bytes      struct span, which points into the encoded message. data is NULL if the field is absent.
 *   repeated           struct proto_list, whose elements stay encoded until proto_next returns them.
 *   message, optional  the value and a flag has_NAME, which must also be set for encoding.
 *
 * Strings are not checked for valid UTF-8. Any thread.
 */
#ifndef NODE_GRPC_PROTO_H
#define NODE_GRPC_PROTO_H

#include "base/buffer.h"

#include <pb.h>

/* A repeated field of strings or messages. */
struct proto_list {
	struct span bytes; /* from the length of the first element to the end of the last */
	uint32_t count;
	uint32_t number; /* of the field; 0 for a list that proto_list_of has made */
};

/* Clears `message` and decodes into it. Returns false if the bytes are malformed. */
#define PROTO_DECODE(type, bytes, message)                                                         \
	proto_decode(bytes, type##_fields, (type *){message}, sizeof(type))
bool proto_decode(struct span bytes, const pb_msgdesc_t *fields, void *message, size_t size);
/* Also subtracts the bytes of field keys, lengths and integers from *budget, and fails as soon as that is negative. */
bool proto_decode_within(int64_t *budget, struct span bytes, const pb_msgdesc_t *fields,
			 void *message, size_t size);
/* Appends the encoded message. */
void proto_encode(struct buffer *into, const pb_msgdesc_t *fields, const void *message);

/* Removes the first element from the list and returns its bytes. Returns false at the end. */
bool proto_next(struct proto_list *list, struct span *element);
/* To encode a repeated field, add its elements to a buffer, and assign proto_list_of(buffer) to the field. */
void proto_list_add(struct buffer *elements, const pb_msgdesc_t *fields, const void *message);
void proto_list_add_bytes(struct buffer *elements, struct span bytes);
struct proto_list proto_list_of(const struct buffer *elements);

/* These append one field without a schema, which is several times faster than proto_encode. */
void proto_put_varint(struct buffer *into, uint32_t number, uint64_t value);
void proto_put_bytes(struct buffer *into, uint32_t number, struct span bytes);
/* Begins a nested message. Append its fields, and pass the result to proto_end. */
size_t proto_begin(struct buffer *into, uint32_t number);
void proto_end(struct buffer *into, size_t begun);
/* The same pair for a message that usually has 128 bytes to 16 KiB, which then need not be moved. */
size_t proto_begin_long(struct buffer *into, uint32_t number);
void proto_end_long(struct buffer *into, size_t begun);

/* These write into reserved memory, for messages whose size is computed first. Each store returns the end of what it wrote. */

static inline size_t proto_varint_size(uint64_t value)
{
	return (size_t)(70 - __builtin_clzll(value | 1)) / 7;
}

static inline size_t proto_number_size(uint32_t number, uint64_t value)
{
	return proto_varint_size(number << 3) + proto_varint_size(value);
}

static inline size_t proto_field_size(uint32_t number, size_t size)
{
	return proto_number_size(number, size) + size;
}

static inline uint8_t *proto_store_varint(uint8_t *at, uint64_t value)
{
	for (; value >= 0x80; value >>= 7)
		*at++ = (uint8_t)(value | 0x80);
	*at = (uint8_t)value;
	return at + 1;
}

static inline uint8_t *proto_store_number(uint8_t *at, uint32_t number, uint64_t value)
{
	return proto_store_varint(proto_store_varint(at, number << 3 | PB_WT_VARINT), value);
}

/* Writes the key and length of a string or nested message. */
static inline uint8_t *proto_store_head(uint8_t *at, uint32_t number, size_t size)
{
	return proto_store_varint(proto_store_varint(at, number << 3 | PB_WT_STRING), size);
}

static inline uint8_t *proto_store_bytes(uint8_t *at, uint32_t number, struct span bytes)
{
	at = proto_store_head(at, number, bytes.size);
	if (bytes.size > 0)
		memcpy(at, bytes.data, bytes.size);
	return at + bytes.size;
}

/* nanopb calls this for each span and list. */
bool proto_transfer_field(pb_istream_t *in, pb_ostream_t *out, const pb_field_t *field);

#endif
