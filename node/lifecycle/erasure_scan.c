/* Lists system streams by the narrowest names of each query item: its streams, else its categories, else its prefix. */
#include "node/lifecycle/erasure_scan.h"

#include "storage/format/system_record.h"

#define STEP_NAMES 256u

static bool is_whole(const struct query_item *item)
{
	return item->count[QUERY_TYPES] + item->count[QUERY_TAGS] == 0;
}

/* Returns whether the item can match events of the stream. */
static bool selects(const struct query *query, struct query_item item, struct span stream)
{
	const struct record any_event = {.stream = stream};

	item.count[QUERY_TYPES] = item.count[QUERY_TAGS] = 0;
	return stream.data[0] != '$' && query_item_matches(query, &item, &any_event);
}

bool erasure_scan_selects(const struct query *query, struct span stream)
{
	for (uint32_t i = 0; i < query_item_count(query); i++)
		if (selects(query, *query_item(query, i), stream))
			return true;
	return false;
}

/* Returns the start of the names that are in the category and have the prefix. */
static struct span narrower(struct span category, struct span prefix)
{
	return span_begins_with(prefix, category) ? prefix : category;
}

/* Visits the next page of streams that begin with `start`. Leaves scan->after empty after the last page. */
static int visit_page(struct erasure_scan *scan, struct store *store, struct span start,
		      erasure_visit *visit, void *arg, struct error *error)
{
	const struct query_item *item = query_item(scan->query, scan->item);
	struct name_page page = {0};
	struct buffer prefix = {0};

	buffer_append_string(&prefix, scan->prefix);
	buffer_append_span(&prefix, start);
	const struct name_range range = {.kind = NAMES_STREAMS,
					 .prefix = buffer_span(&prefix),
					 .after = buffer_span(&scan->after),
					 .with_ended = true,
					 .limit = STEP_NAMES};
	int rc = store_list_names(store, &range, &page, error);

	for (uint32_t i = 0; rc == 0 && i < page.count; i++) {
		struct span stream = system_name(name_page_name(&page, i), scan->prefix);

		if (selects(scan->query, *item, stream))
			rc = visit(arg, store, stream, is_whole(item), error);
	}
	scan->listed += page.count;
	buffer_clear(&scan->after);
	if (rc == 0 && !page.end && page.count > 0)
		buffer_append_span(&scan->after, name_page_name(&page, page.count - 1));
	buffer_close(&prefix);
	buffer_close(&page.entries);
	buffer_close(&page.text);
	return rc;
}

bool erasure_scan_can_resume(const struct erasure_scan *scan)
{
	if (erasure_scan_is_done(scan))
		return false;
	const struct query_item *item = query_item(scan->query, scan->item);

	if (item->count[QUERY_STREAMS] > 0)
		return scan->name < item->count[QUERY_STREAMS] && scan->after.size == 0;
	return scan->name == 0 || scan->name < item->count[QUERY_CATEGORIES];
}

int erasure_scan_step(struct erasure_scan *scan, struct store *store, erasure_visit *visit,
		      void *arg, struct error *error)
{
	const struct query_item *item = query_item(scan->query, scan->item);
	enum query_part part = item->count[QUERY_STREAMS] > 0 ? QUERY_STREAMS : QUERY_CATEGORIES;
	struct span name = item->count[part] > 0
				   ? query_item_names(scan->query, item, part)[scan->name]
				   : item->prefix;
	int rc = 0;

	if (scan->whole_streams && !is_whole(item))
		scan->name = item->count[part];
	else if (part != QUERY_STREAMS)
		rc = visit_page(scan, store, narrower(name, item->prefix), visit, arg, error);
	else if (selects(scan->query, *item, name))
		rc = visit(arg, store, name, is_whole(item), error);
	if (scan->after.size == 0 && ++scan->name >= item->count[part]) {
		scan->item++;
		scan->name = 0;
	}
	return rc;
}
