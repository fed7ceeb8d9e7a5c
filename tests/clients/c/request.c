#include "tests/clients/c/request.h"

#include "base/assert.h"
#include <stdlib.h>

#define BLOCKS_MAX 4096

static void *blocks[BLOCKS_MAX];
static size_t blocks_count;

void *keep(void *block)
{
	ASSERT(block != NULL && blocks_count < BLOCKS_MAX);
	blocks[blocks_count++] = block;
	return block;
}

void forget_all(void)
{
	while (blocks_count > 0)
		free(blocks[--blocks_count]);
}

const char *text(const json_t *from, const char *name)
{
	return json_string_value(json_object_get(from, name));
}

uint64_t number(const json_t *from, const char *name)
{
	return (uint64_t)json_integer_value(json_object_get(from, name));
}

struct annal_strings strings(const json_t *list)
{
	struct annal_strings strings = {.count = json_array_size(list)};
	const char **items = keep(calloc(strings.count + 1, sizeof *items));

	for (size_t i = 0; i < strings.count; i++)
		items[i] = json_string_value(json_array_get(list, i));
	strings.items = list != NULL ? items : NULL;
	return strings;
}

struct annal_query query(const json_t *list)
{
	struct annal_query query = {.count = json_array_size(list)};
	struct annal_query_item *items = keep(calloc(query.count + 1, sizeof *items));

	for (size_t i = 0; i < query.count; i++) {
		const json_t *item = json_array_get(list, i);

		items[i].types = strings(json_object_get(item, "types"));
		items[i].tags = strings(json_object_get(item, "tags"));
		items[i].categories = strings(json_object_get(item, "categories"));
		items[i].streams = strings(json_object_get(item, "streams"));
		items[i].stream_prefix = text(item, "stream_prefix");
	}
	query.items = json_is_array(list) ? items : NULL;
	return query;
}

bool is_set(const json_t *request, const char *name)
{
	return json_is_true(json_object_get(request, name));
}

const uint64_t *numbers(json_t *list)
{
	size_t count = json_array_size(list);
	uint64_t *made = keep(calloc(count + 1, sizeof *made));

	for (size_t i = 0; i < count; i++)
		made[i] = (uint64_t)json_integer_value(json_array_get(list, i));
	return list != NULL ? made : NULL;
}

void keep_forever(void)
{
	blocks_count = 0;
}
