/* Labels by which the items of live queries are found, and the queries themselves, each kept once. */
#include "node/subscribe/live_queries.h"

#include "base/assert.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "base/text.h"

/* A name by which items are found; freed with the last of them. */
struct label {
	struct hash_table_link link;
	enum label_kind kind;
	uint32_t watch_count;
	LIST_HEAD(, watch) watches;
	struct span name; /* behind the struct */
};

/* One item under one label. */
struct watch {
	struct label *label;
	struct live_query *live_query;
	LIST_ENTRY(watch) entry; /* of the label */
	uint32_t item;
};

void live_queries_init(struct live_queries *set)
{
	*set = (struct live_queries){0};
	hash_table_init(&set->queries);
	hash_table_init(&set->labels);
}

void live_queries_close(struct live_queries *set)
{
	ASSERT(set->bytes == 0);
	hash_table_close(&set->queries);
	hash_table_close(&set->labels);
}

/* ---- labels ---- */

static uint64_t label_hash(enum label_kind kind, struct span name)
{
	return hash_table_hash(name) + (uint64_t)kind * UINT64_C(0x9e3779b97f4a7c15);
}

static struct label *label_find(const struct live_queries *set, enum label_kind kind,
				struct span name)
{
	if (set->label_counts[kind] == 0)
		return NULL;
	for (struct hash_table_link *link = hash_table_first(&set->labels, label_hash(kind, name));
	     link != NULL; link = hash_table_next(link)) {
		struct label *label = CONTAINER_OF(link, struct label, link);

		if (label->kind == kind && span_equal(label->name, name))
			return label;
	}
	return NULL;
}

static void count_prefix(struct live_queries *set, size_t bytes, bool more)
{
	ASSERT(bytes >= 1 && bytes <= LIMIT_STREAM_NAME_BYTES);
	if (more)
		set->prefix_counts[bytes]++;
	else
		set->prefix_counts[bytes]--;
	if (more && bytes > set->prefix_bytes_max)
		set->prefix_bytes_max = bytes;
	while (set->prefix_bytes_max > 0 && set->prefix_counts[set->prefix_bytes_max] == 0)
		set->prefix_bytes_max--;
}

static struct label *label_make(struct live_queries *set, enum label_kind kind, struct span name)
{
	struct label *label = memory_zeroed(1, sizeof *label + name.size);

	memcpy(label + 1, name.data, name.size);
	label->kind = kind;
	label->name = span_of(label + 1, name.size);
	hash_table_put(&set->labels, &label->link, label_hash(kind, name));
	set->label_counts[kind]++;
	if (kind == LABEL_PREFIX)
		count_prefix(set, name.size, true);
	return label;
}

static void label_free(struct live_queries *set, struct label *label)
{
	ASSERT(label->watch_count == 0 && LIST_EMPTY(&label->watches));
	hash_table_remove(&set->labels, &label->link);
	set->label_counts[label->kind]--;
	if (label->kind == LABEL_PREFIX)
		count_prefix(set, label->name.size, false);
	memory_free(label);
}

/* ---- watches ---- */

static void watch_put(struct live_queries *set, struct live_query *live_query, uint32_t item,
		      enum label_kind kind, struct span name)
{
	struct watch *watch = &live_query->watches[live_query->watch_count++];
	struct label *label = label_find(set, kind, name);

	if (label == NULL)
		label = label_make(set, kind, name);
	*watch = (struct watch){.label = label, .live_query = live_query, .item = item};
	LIST_INSERT_HEAD(&label->watches, watch, entry);
	label->watch_count++;
}

static void watch_remove(struct live_queries *set, struct watch *watch)
{
	struct label *label = watch->label;

	ASSERT(label->watch_count > 0);
	LIST_REMOVE(watch, entry);
	if (--label->watch_count == 0)
		label_free(set, label);
}

static void watch_all_of(struct live_queries *set, struct live_query *live_query, uint32_t index,
			 enum query_part part, enum label_kind kind)
{
	const struct query_item *item = query_item(&live_query->query, index);
	const struct span *names = query_item_names(&live_query->query, item, part);

	for (uint32_t i = 0; i < item->count[part]; i++)
		watch_put(set, live_query, index, kind, names[i]);
}

/* An item is found by that one of its tags by which the fewest others are found. */
static void watch_one_tag(struct live_queries *set, struct live_query *live_query, uint32_t index)
{
	const struct query_item *item = query_item(&live_query->query, index);
	const struct span *tags = query_item_names(&live_query->query, item, QUERY_TAGS);
	uint32_t best = 0, best_count = UINT32_MAX;

	for (uint32_t i = 0; i < item->count[QUERY_TAGS] && best_count > 0; i++) {
		const struct label *label = label_find(set, LABEL_TAG, tags[i]);
		uint32_t count = label == NULL ? 0 : label->watch_count;

		if (count < best_count) {
			best = i;
			best_count = count;
		}
	}
	watch_put(set, live_query, index, LABEL_TAG, tags[best]);
}

static bool names_category(struct span prefix)
{
	return prefix.size > 1 && memchr(prefix.data + 1, '-', prefix.size - 1) != NULL &&
	       prefix.data[0] != '-';
}

static void watch_item(struct live_queries *set, struct live_query *live_query, uint32_t index)
{
	const struct query_item *item = query_item(&live_query->query, index);

	if (item->count[QUERY_STREAMS] > 0)
		watch_all_of(set, live_query, index, QUERY_STREAMS, LABEL_STREAM);
	else if (item->count[QUERY_TAGS] > 0)
		watch_one_tag(set, live_query, index);
	else if (item->count[QUERY_CATEGORIES] > 0)
		watch_all_of(set, live_query, index, QUERY_CATEGORIES, LABEL_CATEGORY);
	else if (names_category(item->prefix))
		watch_put(set, live_query, index, LABEL_CATEGORY, text_category(item->prefix));
	else if (item->count[QUERY_TYPES] > 0)
		watch_all_of(set, live_query, index, QUERY_TYPES, LABEL_TYPE);
	else if (item->prefix.size <= LIMIT_STREAM_NAME_BYTES) /* no stream's name is that long */
		watch_put(set, live_query, index, LABEL_PREFIX, item->prefix);
}

/* ---- queries ---- */

static struct live_query *find(const struct live_queries *set, struct span encoded, uint64_t hash)
{
	for (struct hash_table_link *link = hash_table_first(&set->queries, hash); link != NULL;
	     link = hash_table_next(link)) {
		struct live_query *live_query = CONTAINER_OF(link, struct live_query, link);

		if (span_equal(live_query->encoded, encoded))
			return live_query;
	}
	return NULL;
}

/* What a query takes in memory with its labels, as if no other query shared them. */
static uint64_t bytes_of(const struct query *query, struct span encoded)
{
	uint64_t names = query_name_count(query);

	return sizeof(struct live_query) + 2 * encoded.size +
	       query_item_count(query) * sizeof(struct query_item) +
	       names * (sizeof(struct span) + sizeof(struct watch) + sizeof(struct label));
}

static struct live_query *make(struct live_queries *set, const struct query *query,
			       struct span encoded, uint64_t hash)
{
	struct live_query *live_query = memory_zeroed(1, sizeof *live_query + encoded.size);
	struct error error;

	memcpy(live_query + 1, encoded.data, encoded.size);
	live_query->encoded = span_of(live_query + 1, encoded.size);
	live_query->bytes = bytes_of(query, encoded);
	TAILQ_INIT(&live_query->subscribers.live);
	query_init(&live_query->query);
	int rc = query_parse(live_query->encoded, &live_query->query, &error);

	ASSERT(rc == 0);
	live_query->watches = memory_zeroed(query_name_count(query), sizeof *live_query->watches);
	for (uint32_t i = 0; i < query_item_count(query); i++)
		watch_item(set, live_query, i);
	hash_table_put(&set->queries, &live_query->link, hash);
	set->bytes += live_query->bytes;
	return live_query;
}

struct live_query *live_query_hold(struct live_queries *set, const struct query *query)
{
	struct buffer bytes;

	ASSERT(!query_is_all(query));
	buffer_init(&bytes);
	query_encode(query, &bytes);
	struct span encoded = buffer_span(&bytes);
	uint64_t hash = hash_table_hash(encoded);
	struct live_query *live_query = find(set, encoded, hash);

	if (live_query == NULL && set->bytes + bytes_of(query, encoded) <= LIMIT_FOLLOWED_BYTES)
		live_query = make(set, query, encoded, hash);
	buffer_close(&bytes);
	return live_query == NULL ? NULL : live_query_again(live_query);
}

struct live_query *live_query_again(struct live_query *live_query)
{
	live_query->references++;
	return live_query;
}

void live_query_release(struct live_queries *set, struct live_query *live_query)
{
	ASSERT(live_query->references > 0);
	if (--live_query->references > 0)
		return;
	ASSERT(live_query->subscribers.chain_first == 0 &&
	       TAILQ_EMPTY(&live_query->subscribers.live));
	for (uint32_t i = 0; i < live_query->watch_count; i++)
		watch_remove(set, &live_query->watches[i]);
	hash_table_remove(&set->queries, &live_query->link);
	set->bytes -= live_query->bytes;
	query_close(&live_query->query);
	memory_free(live_query->watches);
	memory_free(live_query);
}

/* ---- records ---- */

/* Calls visit(arg, label) for each label that the record has. False: a visit returned false, which ends the walk. */
static bool each_label(const struct live_queries *set, const struct record *record,
		       bool (*visit)(void *arg, const struct label *label), void *arg)
{
	const struct {
		enum label_kind kind;
		struct span name;
	} single[] = {{LABEL_STREAM, record->stream},
		      {LABEL_CATEGORY, text_category(record->stream)},
		      {LABEL_TYPE, record->type}};
	const struct label *label;

	for (size_t i = 0; i < sizeof single / sizeof single[0]; i++) {
		label = label_find(set, single[i].kind, single[i].name);
		if (label != NULL && !visit(arg, label))
			return false;
	}
	for (uint32_t i = 0; i < record->tag_count; i++) {
		label = label_find(set, LABEL_TAG, record->tags[i]);
		if (label != NULL && !visit(arg, label))
			return false;
	}
	for (size_t bytes = 1; bytes <= set->prefix_bytes_max && bytes <= record->stream.size;
	     bytes++) {
		label = set->prefix_counts[bytes] == 0
				? NULL
				: label_find(set, LABEL_PREFIX,
					     span_of(record->stream.data, bytes));
		if (label != NULL && !visit(arg, label))
			return false;
	}
	return true;
}

static bool stop_at_any(void *arg, const struct label *label)
{
	(void)arg;
	(void)label;
	return false;
}

static bool is_system(const struct record *record)
{
	return record->stream.data[0] == '$';
}

bool live_queries_concerns(const struct live_queries *set, const struct record *record)
{
	return !is_system(record) && !each_label(set, record, stop_at_any, NULL);
}

struct matching {
	const struct record *record;
	void (*matched)(void *arg, struct live_query *live_query);
	void *arg;
};

static bool match_label(void *arg, const struct label *label)
{
	const struct matching *matching = arg;
	const struct record *record = matching->record;

	for (const struct watch *watch = LIST_FIRST(&label->watches); watch != NULL;
	     watch = LIST_NEXT(watch, entry)) {
		struct live_query *live_query = watch->live_query;
		const struct query *query = &live_query->query;

		if ((TAILQ_EMPTY(&live_query->subscribers.live) && live_query->owner == NULL) ||
		    live_query->matched == record->position ||
		    !query_item_matches(query, query_item(query, watch->item), record))
			continue;
		live_query->matched = record->position;
		matching->matched(matching->arg, live_query);
	}
	return true;
}

void live_queries_match(const struct live_queries *set, const struct record *record,
			void (*matched)(void *arg, struct live_query *live_query), void *arg)
{
	struct matching matching = {.record = record, .matched = matched, .arg = arg};

	if (!is_system(record))
		each_label(set, record, match_label, &matching);
}
