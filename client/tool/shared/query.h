/* A typed query (base/format/query_text.h) in the form that libannal takes. */
#ifndef CLIENT_TOOL_QUERY_H
#define CLIENT_TOOL_QUERY_H

#include "base/format/query_text.h"
#include "client/c/annal.h"

#define TOOL_QUERY_SYNTAX                                                                          \
	"A QUERY says which events to select. It is a list of items separated by `;`, and an "     \
	"event must match at least one. An item is a list of parts separated by spaces, and "      \
	"an event must match all of them. The parts type=A,B category=A,B stream=A,B and "         \
	"prefix=A,B match any listed value; tag=A,B requires all. Use \"quotes\" or a "            \
	"backslash for special characters. `all` selects every event.\n"                           \
	"Example: 'type=OrderPlaced,OrderPaid tag=customer:7; category=Refund'"

enum tool_query_part {
	TOOL_QUERY_TYPE = QUERY_TEXT_TYPE,
	TOOL_QUERY_TAG = QUERY_TEXT_TAG,
	TOOL_QUERY_CATEGORY = QUERY_TEXT_CATEGORY,
	TOOL_QUERY_STREAM = QUERY_TEXT_STREAM,
	TOOL_QUERY_PREFIX = QUERY_TEXT_PREFIX,
};

struct tool_query;

struct tool_query *tool_query_new(void);
void tool_query_free(struct tool_query *query); /* NULL is allowed */
bool tool_query_is_empty(const struct tool_query *query);

/* The whole query; 0, or -EINVAL with a message that says where. Once, on an empty one. */
int tool_query_parse(struct tool_query *query, const char *text, struct error *error);
/* One more value, as it is, for the one item of a query that is not parsed. It is borrowed. */
int tool_query_add(struct tool_query *query, enum tool_query_part part, const char *value,
		   struct error *error);
/* For requests; valid until the query is freed or changed. Without items it means every event. */
int tool_query_build(struct tool_query *query, struct annal_query *into, struct error *error);

#endif
