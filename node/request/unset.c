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

static struct span key_at(const struct arguments *map, uint32_t index)
{
	return span_of(map->map.data + map->places[index].name_at, map->places[index].name_size);
}

static bool is_nil_at(const struct arguments *map, uint32_t index)
{
	return map->places[index].value_size == 0;
}

static bool rejects_item(struct request *request, uint32_t number, struct span item)
{
	struct arguments parts;
	char key[64], place[96];

	if (!arguments_index(&parts, item))
		return false;
	for (uint32_t i = 0; i < parts.indexed; i++) {
		bool known = is_query_part(key_at(&parts, i));

		if (known && !is_nil_at(&parts, i))
			continue;
		text_copy_printable(key_at(&parts, i), key, sizeof key);
		snprintf(place, sizeof place, "query[%u].%s", number, key);
		request_answer_invalid(request, place, "%s %s", place,
				       known ? "is nil, which would widen the erasure: give it a "
					       "value, or omit the key"
					     : "is unknown, and ignoring it would widen the "
					       "erasure: use types, tags, categories, streams or "
					       "stream_prefix");
		return true;
	}
	return false;
}

static bool rejects_query(struct request *request)
{
	struct span query, item;
	uint32_t count;

	if (!arguments_find(&request->arguments, "query", &query))
		return false;
	struct mp_reader reader = mp_reader_of(query);

	if (!mp_read_array(&reader, &count) || count > LIMIT_QUERY_ITEMS)
		return false;
	for (uint32_t i = 0; i < count && mp_read_raw(&reader, &item); i++)
		if (rejects_item(request, i, item))
			return true;
	return false;
}

bool unset_rejects_erasure(struct request *request)
{
	const struct arguments *arguments = &request->arguments;

	for (uint32_t i = 0; i < arguments->indexed; i++) {
		if (!is_nil_at(arguments, i) || !span_equal_string(key_at(arguments, i), "fields"))
			continue;
		request_answer_invalid(request, "fields",
				       "fields is nil: list the fields to erase, or omit the key "
				       "to erase data, metadata and tags");
		return true;
	}
	return rejects_query(request);
}
