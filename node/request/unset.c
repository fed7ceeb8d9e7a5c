#include "node/request/unset.h"

#include "base/text.h"
#include "node/request/request.h"

#include <stdio.h>

static bool is_query_part(struct span key)
{
	return span_equal_string(key, "types") || span_equal_string(key, "tags") ||
	       span_equal_string(key, "categories") || span_equal_string(key, "streams") ||
	       span_equal_string(key, "stream_prefix");
}

static bool rejects_item(struct request *request, uint32_t number, const msgpack_object *item)
{
	char key[64], place[96];

	for (uint32_t i = 0; i < mp_pairs(item); i++) {
		struct span name = span_of_string("");

		if (mp_bytes(&item->via.map.ptr[i].key, &name) && is_query_part(name))
			continue;
		text_copy_printable(name, key, sizeof key);
		snprintf(place, sizeof place, "query[%u].%s", number, key);
		request_answer_invalid(
			request, place,
			"%s is unknown, and ignoring it would widen the erasure: use "
			"types, tags, categories, streams or stream_prefix",
			place);
		return true;
	}
	return false;
}

static bool rejects_query(struct request *request)
{
	struct span raw = {0};

	(void)arguments_find(&request->arguments, "query", &raw);
	MP_UNPACK(query, raw);

	for (uint32_t i = 0; i < mp_count(query); i++)
		if (rejects_item(request, i, mp_at(query, i)))
			return true;
	return false;
}

static bool is_nil(const struct arguments *arguments, const char *key)
{
	for (uint32_t i = 0; i < arguments->indexed; i++)
		if (arguments->places[i].value_size == 0 &&
		    span_equal_string(arguments_key(arguments, i), key))
			return true;
	return false;
}

bool unset_rejects_erasure(struct request *request)
{
	if (!is_nil(&request->arguments, "fields"))
		return rejects_query(request);
	request_answer_invalid(
		request, "fields",
		"'fields' must not be nil: list the fields to erase, or omit the key "
		"to erase data, metadata and tags");
	return true;
}

bool unset_rejects_read(struct request *request)
{
	if (!is_nil(&request->arguments, "query"))
		return false;
	request_answer_invalid(
		request, "query",
		"query must not be null, because it would match every event; specify "
		"a query, or \"all\"");
	return true;
}

bool unset_rejects_list(struct request *request)
{
	const char *const keys[] = {"prefix", "category"};

	for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++) {
		if (!is_nil(&request->arguments, keys[i]))
			continue;
		request_answer_invalid(request, keys[i],
				       "%s must not be null, because more streams would be listed; "
				       "specify a value, or omit the key",
				       keys[i]);
		return true;
	}
	return false;
}
