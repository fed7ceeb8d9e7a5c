#include "node/request/query_includes.h"

static bool has_names_of(const struct span *names, uint32_t count, const struct span *others,
			 uint32_t other_count)
{
	for (uint32_t other = 0; other < other_count; other++) {
		uint32_t i = 0;

		while (i < count && !span_equal(names[i], others[other]))
			i++;
		if (i == count)
			return false;
	}
	return true;
}

/* Returns whether each part of `wide` accepts whatever the same part of `narrow` does. */
static bool item_includes(const struct query *a, const struct query_item *wide,
			  const struct query *b, const struct query_item *narrow)
{
	for (enum query_part part = 0; part < QUERY_PARTS; part++) {
		const struct span *a_names = query_item_names(a, wide, part);
		const struct span *b_names = query_item_names(b, narrow, part);
		uint32_t a_count = wide->count[part], b_count = narrow->count[part];

		/* An event needs all of an item's tags, but only one of its other names. */
		if (part == QUERY_TAGS && !has_names_of(b_names, b_count, a_names, a_count))
			return false;
		if (part != QUERY_TAGS && a_count > 0 &&
		    (b_count == 0 || !has_names_of(a_names, a_count, b_names, b_count)))
			return false;
	}
	return span_begins_with(narrow->prefix, wide->prefix);
}

bool query_includes_item(const struct query *query, const struct query *other,
			 const struct query_item *item)
{
	for (uint32_t i = 0; i < query_item_count(query); i++)
		if (item_includes(query, query_item(query, i), other, item))
			return true;
	return query_is_all(query);
}

bool query_includes(const struct query *wide, const struct query *narrow)
{
	for (uint32_t i = 0; i < query_item_count(narrow); i++)
		if (!query_includes_item(wide, narrow, query_item(narrow, i)))
			return false;
	return query_is_all(wide) || !query_is_all(narrow);
}
