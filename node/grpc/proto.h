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

/* nanopb calls this for each span and list. */
bool proto_transfer_field(pb_istream_t *in, pb_ostream_t *out, const pb_field_t *field);

#endif
