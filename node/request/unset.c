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
		bool known = mp_bytes(&item->via.map.ptr[i].key, &name) && is_query_part(name);

		if (known && item->via.map.ptr[i].val.type != MSGPACK_OBJECT_NIL)
			continue;
		text_copy_printable(name, key, sizeof key);
		snprintf(place, sizeof place, "query[%u].%s", number, key);
		request_answer_invalid(
			request, place, "%s %s", place,
			known ? "must not be nil, because that would widen the erasure to more "
				"events; specify a value, or omit the key"
			      : "is unknown, and ignoring it would widen the "
				"erasure: use types, tags, categories, streams or "
				"stream_prefix");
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

bool unset_rejects_erasure(struct request *request)
{
	const struct arguments *arguments = &request->arguments;

	for (uint32_t i = 0; i < arguments->indexed; i++) {
		if (arguments->places[i].value_size > 0 ||
		    !span_equal_string(arguments_key(arguments, i), "fields"))
			continue;
		request_answer_invalid(request, "fields",
				       "'fields' must not be nil: list the fields to erase, or "
				       "omit the key to erase data, metadata and tags");
		return true;
	}
	return rejects_query(request);
}
