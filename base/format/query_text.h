/*
 * Queries and lists of names as a person types them, in the CLI or in a KurrentDB client:
 *
 *   query  item [; item]…                an event must match ANY item; `all` matches every event
 *   item   part [white space part]…      ALL parts must match
 *   part   name=value[,value]…
 *   name   type, category, stream, prefix: ONE of the values must match; tag: ALL of them. A repeated name adds its values.
 *   value  plain text, without the spaces around it. White space and the characters , ; " \ = ( ) | * must be in "…"
 *          or '…', or follow a \
 *
 *   type=OrderPlaced,OrderPaid tag=customer:7; category=Refund
 *
 * Functions that can fail return 0, or -EINVAL with a message that says what is wrong and where.
 */
#ifndef BASE_FORMAT_QUERY_TEXT_H
#define BASE_FORMAT_QUERY_TEXT_H

#include "base/error.h"
#include "base/limits.h"

#include <stddef.h>

enum query_text_part {
	QUERY_TEXT_TYPE,
	QUERY_TEXT_TAG,
	QUERY_TEXT_CATEGORY,
	QUERY_TEXT_STREAM,
	QUERY_TEXT_PREFIX,
	QUERY_TEXT_PARTS,
};

/* An item as the protocol has it, with at most one prefix. */
struct query_text_item {
	struct query_text_names {
		const char *const *names; /* NULL if there are none */
		size_t count;
	} parts[QUERY_TEXT_PREFIX];
	const char *prefix; /* or NULL */
};

struct query_text;

struct query_text *query_text_new(void);
void query_text_free(struct query_text *query); /* NULL is allowed */
bool query_text_is_empty(const struct query_text *query);

/* Parses a whole query into an empty one. */
int query_text_parse(struct query_text *query, const char *text, struct error *error);
/* Adds a literal value, which is borrowed, to the only item of a query that was not parsed. */
int query_text_add(struct query_text *query, enum query_text_part part, const char *value,
		   struct error *error);
/*
 * Returns the query's items, which are valid until it is changed or freed. An item with several prefixes becomes several items.
 * A query without items matches every event.
 */
int query_text_items(struct query_text *query, const struct query_text_item **items, size_t *count,
		     struct error *error);

/* Parses comma-separated values, and passes each to add(). The values overwrite `list`, and point into it. */
int query_text_parse_list(char *list, void (*add)(void *arg, const char *name), void *arg,
			  struct error *error);

#endif
