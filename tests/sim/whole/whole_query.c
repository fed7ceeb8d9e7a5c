/*
 * The model's queries, and the conditions of appends with their cost limit.
 *
 * The real limits need tens of thousands of events, so each run replaces them with small ones. Conditions then reach the
 * limit hundreds of times in a run, over ranges in which each node has removed different records.
 */
#include "storage/store/store_inside.h"
#include "tests/sim/whole/whole.h"

#include <stdio.h>
#include <string.h>

#define ITEMS_MAX    2
#define ANY          UINT32_MAX
#define ALL_STREAMS  UINT64_MAX
#define PREFIX_BYTES 2 /* of WHOLE_QUERY_SHORT_PREFIX */

struct item {
	uint64_t streams;    /* the set of streams that match */
	uint64_t candidates; /* the set of streams whose events are scanned; empty: no scan */
	uint32_t type, tag;
	const char *names[2];
	char prefix[16];
};

struct model_query {
	struct annal_query request;
	struct annal_query_item request_items[ITEMS_MAX];
	struct item items[ITEMS_MAX];
};

/* ---- building queries ---- */

static uint64_t streams_with_prefix(const char *prefix)
{
	uint64_t streams = 0;

	for (uint32_t i = 0; i < WHOLE_STREAMS_MAX; i++)
		if (strncmp(model.streams[i].name, prefix, strlen(prefix)) == 0)
			streams |= UINT64_C(1) << i;
	return streams;
}

static struct annal_strings one_name(const char **place, const char *name)
{
	*place = name;
	return (struct annal_strings){.items = place, .count = 1};
}

static void set_prefix(struct model_query *query, unsigned index, const char *text, int bytes,
		       uint64_t candidates)
{
	struct item *item = &query->items[index];

	snprintf(item->prefix, sizeof item->prefix, "%.*s", bytes, text);
	item->streams = streams_with_prefix(item->prefix);
	item->candidates = candidates;
	query->request_items[index].stream_prefix = item->prefix;
	query->request.count = index + 1;
}

static void build_query(struct model_query *query, unsigned kind, uint32_t name)
{
	const char *category = model_category_name(name % WHOLE_CATEGORIES);
	const char *stream = model.streams[name].name;
	const struct whole_event tagged = {.stream = name,
					   .tag = kind == WHOLE_QUERY_OWNER ? WHOLE_TAG_OWNER
									    : name % WHOLE_TAGS};
	struct annal_query_item *request = &query->request_items[0];
	struct item *item = &query->items[0];

	query->request = (struct annal_query){.items = query->request_items, .count = 1};
	for (unsigned i = 0; i < ITEMS_MAX; i++)
		query->items[i] = (struct item){.streams = ALL_STREAMS, .type = ANY, .tag = ANY};
	if (kind == WHOLE_QUERY_TYPE || kind == WHOLE_QUERY_TYPE_AND_TAG) {
		item->type = name % WHOLE_TYPES;
		request->types = one_name(&item->names[0], model_type_name(item->type));
	}
	if (kind == WHOLE_QUERY_TAG || kind == WHOLE_QUERY_TYPE_AND_TAG ||
	    kind == WHOLE_QUERY_OWNER) {
		item->tag = tagged.tag;
		item->streams = kind == WHOLE_QUERY_OWNER ? UINT64_C(1) << name : ALL_STREAMS;
		request->tags = one_name(&item->names[1], model_tag_name(&tagged));
	}
	if (kind == WHOLE_QUERY_CATEGORY) {
		item->streams = streams_with_prefix(category);
		request->categories = one_name(&item->names[0], category);
	}
	if (kind == WHOLE_QUERY_STREAM || kind == WHOLE_QUERY_STREAM_OR_SCAN) {
		item->streams = UINT64_C(1) << name;
		request->streams = one_name(&item->names[0], stream);
	}
	if (kind == WHOLE_QUERY_SHORT_PREFIX)
		set_prefix(query, 0, category, PREFIX_BYTES, ALL_STREAMS);
	if (kind == WHOLE_QUERY_LONG_PREFIX)
		set_prefix(query, 0, stream, (int)strlen(stream), streams_with_prefix(category));
	if (kind == WHOLE_QUERY_STREAM_OR_SCAN)
		set_prefix(query, 1, "No", PREFIX_BYTES, ALL_STREAMS);
}

static const struct model_query *query_of(unsigned kind, uint32_t name)
{
	static struct model_query queries[WHOLE_QUERIES][WHOLE_STREAMS_MAX];
	struct model_query *query = &queries[kind][name];

	if (query->request.count == 0)
		build_query(query, kind, name);
	return query;
}

uint32_t model_draw_query_name(unsigned kind)
{
	if (kind == WHOLE_QUERY_STREAM || kind >= WHOLE_QUERY_LONG_PREFIX)
		return model_draw_stream(300);
	return (uint32_t)os_between(0, WHOLE_TYPES * WHOLE_TAGS - 1);
}

const struct annal_query *model_query(unsigned kind, uint32_t name)
{
	return kind == WHOLE_QUERY_ALL ? NULL : &query_of(kind, name)->request;
}

/* ---- matching ---- */

static bool is_in(uint64_t streams, const struct whole_record *record)
{
	return (streams >> record->event->stream & 1) != 0;
}

static bool has_type(const struct item *item, const struct whole_record *record)
{
	return item->type == ANY || item->type == record->event->type;
}

static bool has_tag(const struct item *item, const struct whole_record *record, uint64_t head)
{
	bool erased = record->tags_erased_at != 0 && record->tags_erased_at <= head;
	bool gained =
		item->tag == WHOLE_TAG_OWNER && record->tagged_at != 0 && record->tagged_at <= head;

	return item->tag == ANY || ((item->tag == record->event->tag || gained) && !erased);
}

static bool item_matches(const struct item *item, const struct whole_record *record, uint64_t head)
{
	return is_in(item->streams, record) && has_type(item, record) &&
	       has_tag(item, record, head);
}

bool model_matches(unsigned kind, uint32_t name, uint64_t position, uint64_t head)
{
	const struct whole_record *record = &model.records[position];
	const struct model_query *query = query_of(kind, name);

	for (size_t i = 0; record->event != NULL && i < query->request.count; i++)
		if (item_matches(&query->items[i], record, head))
			return true;
	return false;
}

bool model_may_match(unsigned kind, uint32_t name, uint64_t position, uint64_t head)
{
	/* An event that gains a tag has not been erased until then. */
	whole_raise(&head, model.records[position].tagged_at);
	return model_matches(kind, name, position, head);
}

uint64_t model_whole_streams(unsigned kind, uint32_t name)
{
	const struct model_query *query = query_of(kind, name);
	uint64_t streams = 0;

	for (size_t i = 0; i < query->request.count; i++)
		if (query->items[i].type == ANY && query->items[i].tag == ANY)
			streams |= query->items[i].streams;
	return streams;
}

/* ---- deciding a condition ---- */

/* The search for a match after `after` and up to `last`, in the log as it is at `head`. */
struct search {
	uint64_t after, last, head;
	uint64_t scans_left;
	uint64_t match; /* 0: none yet */
};

/* Only readable events cost a scan, because every node has those. */
static bool costs_a_scan(const struct search *search, const struct item *item, uint64_t position)
{
	return model_is_visible(position, search->head) &&
	       is_in(item->candidates, &model.records[position]);
}

/* Returns false if the item costs too much. */
static bool search_item(struct search *search, const struct item *item)
{
	uint64_t with_type = 0;
	uint64_t with_tag = 0;

	for (uint64_t position = search->after + 1; position <= search->last; position++) {
		const struct whole_record *record = &model.records[position];

		if (costs_a_scan(search, item, position)) {
			if (search->scans_left == 0)
				return false;
			search->scans_left--;
		}
		if (!model_is_visible(position, search->head))
			continue;
		with_type += has_type(item, record);
		with_tag += has_tag(item, record, search->head);
		if (item_matches(item, record, search->head)) {
			search->match = position;
			search->last = position - 1;
		}
	}
	if (item->type == ANY || item->tag == ANY)
		return true;
	/* With two parts, one of them must be rare enough. The limit is divided by the two names. */
	uint64_t rarer = with_type < with_tag ? with_type : with_tag;

	if (rarer == whole.limits.condition_seeks / 2)
		whole_saw(WHOLE_SEEN_AT_SEEK_LIMIT);
	return rarer <= whole.limits.condition_seeks / 2;
}

enum status_code model_decide_condition(const struct whole_append *append, uint64_t head,
					uint64_t *match)
{
	const struct model_query *query = query_of(append->query, append->query_name);
	struct search search = {.after = append->query_after,
				.last = head,
				.head = head,
				.scans_left = whole.limits.condition_scans};

	while (search.last > 0 && model.records[search.last].event == NULL)
		search.last--;
	for (size_t i = 0; i < query->request.count; i++)
		if (!search_item(&search, &query->items[i]))
			return STATUS_INVALID_ARGUMENT;
	if (search.scans_left == 0)
		whole_saw(WHOLE_SEEN_AT_SCAN_LIMIT);
	*match = search.match;
	return search.match != 0 ? STATUS_CONDITION_FAILED : STATUS_OK;
}

WHOLE_WRAP(store_find_match);

/* Scales the budget of an append down before its first condition uses any of it. */
int wrap_store_find_match(struct store *store, const struct query *query, uint64_t after,
			  struct match_budget *budget, uint64_t *position, struct error *error)
{
	if (budget->looks == LIMIT_CONDITION_SCAN) {
		budget->looks = whole.limits.condition_scans;
		budget->depth =
			budget->depth * whole.limits.condition_seeks / LIMIT_CONDITION_SEEKS;
	}
	return real_store_find_match(store, query, after, budget, position, error);
}

/* ---- drawing a condition ---- */

/* Returns the `after` that leaves `count` readable events of these streams up to `last`. */
static uint64_t leave_events(uint64_t streams, uint64_t last, uint64_t count)
{
	for (; last > 0 && count > 0; last--)
		count -= model_is_visible(last, model.head) && is_in(streams, &model.records[last]);
	return last;
}

void model_draw_condition(struct whole_append *append, uint64_t known_head)
{
	uint64_t near_limit = whole.limits.condition_scans + os_between(0, 2) - 1;
	uint64_t last = model.floor;

	append->query = os_chance(300) ? WHOLE_QUERY_STREAM_OR_SCAN
				       : (unsigned)os_between(1, WHOLE_QUERIES - 1);
	append->query_name = model_draw_query_name(append->query);
	append->query_after = os_chance(800) ? model.floor : known_head;
	if (os_chance(300))
		return;
	if (append->query == WHOLE_QUERY_STREAM_OR_SCAN) {
		/* The first item ends the scan at an old event, most likely one that follows a gap. */
		uint64_t position = os_between(0, model.floor);

		while (position < model.floor && !model_is_visible(position, model.head))
			position++;
		if (position < model.floor) {
			append->query_name = model.records[position].event->stream;
			last = position - 1;
		}
	}
	const struct model_query *query = query_of(append->query, append->query_name);
	uint64_t candidates = query->items[query->request.count - 1].candidates;

	if (candidates != 0)
		append->query_after = leave_events(candidates, last, near_limit);
	else if (append->query == WHOLE_QUERY_TYPE_AND_TAG)
		append->query_after = os_between(0, model.floor);
}
