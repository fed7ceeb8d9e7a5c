#include "node/access/audit_about.h"

#include "base/json/write.h"
#include "base/text.h"
#include "node/access/grants.h"
#include "node/request/own_strict.h"

#include <inttypes.h>
#include <stdio.h>

#define VALUE_BYTES    2048u /* a longer text is left out */
#define VALUE_ELEMENTS 64u
#define ENOUGH_BYTES   (16 * KIB) /* no further value starts after this many */
static_assert(ENOUGH_BYTES + 7 * VALUE_BYTES < AUDIT_ABOUT_BYTES,
	      "JSON needs up to six bytes for each byte of the last value");
/*
 * A handler may reject a parameter while it still holds that parameter's tree, so a tree that is built here must fit into the
 * rest of the reserve. The elements of a valid parameter are far fewer.
 */
#define TREE_VALUES 90000u
static_assert((LIMIT_TREE_VALUES + TREE_VALUES) * sizeof(msgpack_object) <= LIMIT_TREE_BYTES &&
		      TREE_VALUES > LIMIT_GROUP_PARKED,
	      "both trees fit the reserve, and the longest valid list is recorded");

/* Passwords, replacement data and the tags of a query are never recorded. `token` is the name of a token. */
static const char *const recorded[] = {"user",
				       "token",
				       "grants",
				       "before",
				       "expires",
				       "stream",
				       "version",
				       "id",
				       "role",
				       "peer_address",
				       "client_address",
				       "path",
				       "category",
				       "max_age_s",
				       "max_count",
				       "positions",
				       "ids",
				       "versions",
				       "until",
				       "fields",
				       "allow_absent",
				       "allow_state_loss",
				       "allow_unverified",
				       "allow_tag_copies",
				       "reason",
				       "dry_run",
				       "rules",
				       "allow_missed",
				       "include_masked",
				       "complete",
				       "group",
				       "reset",
				       "skip",
				       "cancel",
				       "connections",
				       "subscriptions",
				       "events_per_second",
				       "bytes_per_second",
				       NULL};

struct about {
	struct buffer *json;
	size_t start;
	void (*mask)(uint8_t *text, size_t size); /* for the current value; may be NULL */
};

static bool is_full(const struct about *about)
{
	return about->json->size - about->start >= ENOUGH_BYTES;
}

/* Bytes that are not UTF-8 must not make the entry unreadable. */
static void write_bytes(struct about *about, struct span bytes)
{
	char text[VALUE_BYTES + 1];
	size_t size = bytes.size;

	if (text_is_utf8(bytes)) {
		memcpy(text, bytes.data, size);
	} else {
		if (size == UUID_BYTES)
			uuid_format(bytes.data, text);
		else
			text_copy_printable(bytes, text, sizeof text);
		size = strlen(text);
	}
	if (about->mask != NULL)
		about->mask((uint8_t *)text, size);
	json_write_string(about->json, span_of(text, size));
}

static void write_scalar(struct about *about, const msgpack_object *scalar)
{
	char other[32] = "null";
	struct span text;
	uint64_t value;
	bool is_true;

	if (mp_bytes(scalar, &text)) {
		if (text.size <= VALUE_BYTES) {
			write_bytes(about, text);
			return;
		}
		snprintf(other, sizeof other, "\"…\"");
	} else if (mp_u64(scalar, &value)) {
		snprintf(other, sizeof other, "%" PRIu64, value);
	} else if (mp_bool(scalar, &is_true)) {
		snprintf(other, sizeof other, "%s", is_true ? "true" : "false");
	}
	buffer_append_span(about->json, span_of_string(other));
}

static void write_value(struct about *about, const msgpack_object *value)
{
	uint32_t i = 0;

	if (!mp_is(value, MSGPACK_OBJECT_ARRAY)) {
		write_scalar(about, value);
		return;
	}
	buffer_append(about->json, "[", 1);
	for (; i < mp_count(value) && i < VALUE_ELEMENTS && (i == 0 || !is_full(about)); i++) {
		if (i > 0)
			buffer_append(about->json, ", ", 2);
		write_scalar(about, mp_at(value, i));
	}
	buffer_append_span(about->json, span_of_string(i < mp_count(value) ? ", \"…\"]" : "]"));
}

static void write_member(struct about *about, const char *name, const msgpack_object *value)
{
	bool is_first = about->json->size == about->start;

	if (value == NULL || is_full(about))
		return;
	buffer_append_span(about->json, span_of_string(is_first ? "\"about\": {" : ", "));
	json_write_string(about->json, span_of_string(name));
	buffer_append(about->json, ": ", 2);
	write_value(about, value);
}

/* Returns the parameter, or an empty span if it has too many values to unpack here. */
static struct span if_small(struct span raw)
{
	uint64_t values;

	return mp_measure(raw, &values) > 0 && values <= TREE_VALUES ? raw : span_of(NULL, 0);
}

static bool are_grants(struct span raw)
{
	struct grants grants;
	struct error error;

	if (grants_parse(&grants, raw, &error) != 0)
		return false;
	grants_close(&grants);
	return true;
}

/*
 * A request can fail because a secret was given in the wrong place, such as a whole token instead of its name, or a password
 * instead of a grant. Names in a request that succeeded are stored in the log anyway, and are recorded as they are.
 */
static void write_argument(struct about *about, const char *name, struct span raw, bool succeeded)
{
	MP_UNPACK(value, if_small(raw));
	bool names_account = strcmp(name, "user") == 0 || strcmp(name, "token") == 0;

	about->mask = text_mask_tokens;
	if (names_account)
		about->mask = succeeded ? NULL : text_mask_hex;
	else if (succeeded && (strcmp(name, "stream") == 0 || strcmp(name, "category") == 0))
		about->mask = NULL;
	if (strcmp(name, "grants") != 0 || are_grants(raw))
		write_member(about, name, value);
}

/* Records which erasure a request created, and the streams that it affected. */
static void write_erasure(struct about *about, struct span result)
{
	static const char *const names[] = {"erasure", "erasures", "position", "events", NULL};
	MP_UNPACK(map, result);

	about->mask = NULL;
	for (size_t i = 0; names[i] != NULL; i++)
		write_member(about, names[i], mp_get(map, names[i]));
	write_member(about, "streams", mp_get(mp_get(map, "remains"), "streams"));
}

/* Records the streams that the query of an erasure names, which matters most if the request failed. */
static void write_query_streams(struct about *about, struct span query)
{
	MP_UNPACK(items, if_small(query));

	about->mask = text_mask_tokens;
	if (mp_count(items) == 1)
		write_member(about, "query_streams", mp_get(mp_at(items, 0), "streams"));
}

void audit_about_write(struct buffer *json, const struct request *request, struct span result)
{
	struct about about = {.json = json, .start = json->size};
	struct span raw;
	bool is_strict;

	if (request->method->handle == method_tag_keep &&
	    request_get_own_strict(request, &is_strict) && is_strict)
		write_member(
			&about, "strict",
			&(msgpack_object){.type = MSGPACK_OBJECT_BOOLEAN, .via.boolean = true});
	if (request->method->needs == NEEDS_ERASE) {
		if (result.size > 0)
			write_erasure(&about, result);
		if (arguments_find(&request->arguments, "query", &raw))
			write_query_streams(&about, raw);
	}
	for (size_t i = 0; recorded[i] != NULL; i++)
		if (arguments_find(&request->arguments, recorded[i], &raw))
			write_argument(&about, recorded[i], raw, result.size > 0);
	if (json->size > about.start)
		buffer_append(json, "}, ", 3);
}
