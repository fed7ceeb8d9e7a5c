/* Reads the envelopes of the responses and notifications that a session writes. Any thread. */
#ifndef NODE_ENVELOPE_H
#define NODE_ENVELOPE_H

#include "base/mp.h"

/* The spans point into the message. */
struct envelope {
	bool is_response;
	uint64_t msgid;     /* of a response */
	struct span error;  /* of a response: a map, or empty on success */
	struct span method; /* of a notification */
	struct span value;  /* the result of a response, or the parameters of a notification */
};

/* Reads the next message. Returns false at the end, or if the message is neither a response nor a notification. */
static inline bool envelope_read(struct mp_reader *reader, struct envelope *envelope)
{
	uint32_t elements;
	uint64_t type;

	*envelope = (struct envelope){0};
	if (!mp_read_array(reader, &elements) || !mp_read_u64(reader, &type))
		return false;
	if (type == 2 && elements == 3)
		return mp_read_bytes(reader, &envelope->method) &&
		       mp_read_raw(reader, &envelope->value);
	envelope->is_response = true;
	return type == 1 && elements == 4 && mp_read_u64(reader, &envelope->msgid) &&
	       (mp_read_nil(reader) ||
		(mp_read_type(reader) == MP_TYPE_MAP && mp_read_raw(reader, &envelope->error))) &&
	       mp_read_raw(reader, &envelope->value);
}

/* Reads a successful response up to its result, which can be long. Returns false for any other message. */
static inline bool envelope_read_success(struct mp_reader *reader)
{
	uint32_t elements;
	uint64_t type, msgid;

	return mp_read_array(reader, &elements) && elements == 4 && mp_read_u64(reader, &type) &&
	       type == 1 && mp_read_u64(reader, &msgid) && mp_read_nil(reader);
}

#endif
