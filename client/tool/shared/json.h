/* Bytes as JSON, and back; msgpack as JSON. */
#ifndef CLIENT_TOOL_JSON_H
#define CLIENT_TOOL_JSON_H

#include "base/json/write.h"
#include "base/mp_tree.h"
#include "client/c/annal.h"

#include <jansson.h>

/* How bytes become a member of an object. */
enum tool_payload {
	TOOL_PAYLOAD_SHOWN, /* JSON is JSON, though its white space may change */
	TOOL_PAYLOAD_EXACT, /* `annal import` makes the same bytes of it */
};
/* `"<name>":<JSON>` if it is JSON, `"<name>_text":"…"` for other text, else `"<name>_base64":"…"`. */
void tool_json_payload(struct buffer *into, const char *name, struct annal_bytes payload,
		       enum tool_payload how);
/* From 2^63 on as text: jansson has no room for them. */
json_t *tool_json_number(uint64_t value);
/* The value as a JSON value: bin becomes hexadecimal text. NULL when it is no msgpack. */
json_t *tool_json_from_msgpack(struct span value);
json_t *tool_json_from_tree(const msgpack_object *value);

/* Calls a method without parameters on the client's node. Returns NULL if the call fails. */
json_t *tool_ask(struct annal_client *client, const char *method);

static inline json_t *tool_ask_stats(struct annal_client *client)
{
	return tool_ask(client, "stats");
}

#endif
