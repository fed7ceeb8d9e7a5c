#include "client/tool/shared/query.h"

#include "base/memory.h"

struct tool_query {
	struct query_text *text;
	struct annal_query_item items[LIMIT_QUERY_ITEMS];
};

struct tool_query *tool_query_new(void)
{
	struct tool_query *query = memory_zeroed(1, sizeof *query);

	query->text = query_text_new();
	return query;
}

void tool_query_free(struct tool_query *query)
{
	if (query != NULL)
		query_text_free(query->text);
	memory_free(query);
}

bool tool_query_is_empty(const struct tool_query *query)
{
	return query_text_is_empty(query->text);
}

int tool_query_parse(struct tool_query *query, const char *text, struct error *error)
{
	return query_text_parse(query->text, text, error);
}

int tool_query_add(struct tool_query *query, enum tool_query_part part, const char *value,
		   struct error *error)
{
	return query_text_add(query->text, (enum query_text_part)part, value, error);
}

static struct annal_strings strings_of(struct query_text_names part)
{
	return (struct annal_strings){.items = part.count > 0 ? part.names : NULL,
				      .count = part.count};
}

int tool_query_build(struct tool_query *query, struct annal_query *into, struct error *error)
{
	const struct query_text_item *items;
	size_t count;
	int rc = query_text_items(query->text, &items, &count, error);

	if (rc != 0)
		return rc;
	for (size_t i = 0; i < count; i++)
		query->items[i] = (struct annal_query_item){
			.types = strings_of(items[i].parts[QUERY_TEXT_TYPE]),
			.tags = strings_of(items[i].parts[QUERY_TEXT_TAG]),
			.categories = strings_of(items[i].parts[QUERY_TEXT_CATEGORY]),
			.streams = strings_of(items[i].parts[QUERY_TEXT_STREAM]),
			.stream_prefix = items[i].prefix};
	*into = (struct annal_query){count > 0 ? query->items : NULL, count};
	return 0;
}
