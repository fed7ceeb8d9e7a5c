/* Labels by which the items of live queries are found, and the queries themselves, each kept once. */
#include "node/subscribe/live_queries.h"

#include "base/assert.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "base/text.h"

/* A name by which items are found; freed with the last of them. */
struct label {
	struct hash_table_link link;
	struct label_index *index;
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
	hash_table_init(&set->events.labels);
	hash_table_init(&set->covered.labels);
}

void live_queries_close(struct live_queries *set)
{
	ASSERT(set->bytes == 0);
	hash_table_close(&set->queries);
	hash_table_close(&set->events.labels);
	hash_table_close(&set->covered.labels);
}

/* ---- labels ---- */

static uint64_t label_hash(enum label_kind kind, struct span name)
{
	return hash_table_hash(name) + (uint64_t)kind * UINT64_C(0x9e3779b97f4a7c15);
}

static struct label *label_find(const struct label_index *index, enum label_kind kind,
				struct span name)
{
	if (index->label_counts[kind] == 0)
		return NULL;
	for (struct hash_table_link *link =
		     hash_table_first(&index->labels, label_hash(kind, name));
	     link != NULL; link = hash_table_next(link)) {
		struct label *label = CONTAINER_OF(link, struct label, link);

		if (label->kind == kind && span_equal(label->name, name))
			return label;
	}
	return NULL;
}

static void count_prefix(struct label_index *index, size_t bytes, bool more)
{
	ASSERT(bytes >= 1 && bytes <= LIMIT_STREAM_NAME_BYTES);
	if (more)
		index->prefix_counts[bytes]++;
	else
		index->prefix_counts[bytes]--;
	if (more && bytes > index->prefix_bytes_max)
		index->prefix_bytes_max = bytes;
	while (index->prefix_bytes_max > 0 && index->prefix_counts[index->prefix_bytes_max] == 0)
		index->prefix_bytes_max--;
}

static struct label *label_make(struct label_index *index, enum label_kind kind, struct span name)
{
	struct label *label = memory_zeroed(1, sizeof *label + name.size);

	memcpy(label + 1, name.data, name.size);
	label->index = index;
	label->kind = kind;
	label->name = span_of(label + 1, name.size);
	hash_table_put(&index->labels, &label->link, label_hash(kind, name));
	index->label_counts[kind]++;
	if (kind == LABEL_PREFIX)
		count_prefix(index, name.size, true);
	return label;
}

static void label_free(struct label *label)
{
	struct label_index *index = label->index;

	ASSERT(label->watch_count == 0 && LIST_EMPTY(&label->watches));
	hash_table_remove(&index->labels, &label->link);
	index->label_counts[label->kind]--;
	if (label->kind == LABEL_PREFIX)
		count_prefix(index, label->name.size, false);
	memory_free(label);
}

/* ---- watches ---- */

/* Names of one kind, of which a matching record must have one. */
struct choice {
	enum label_kind kind;
	const struct span *names;
	uint32_t count;
	uint64_t watches; /* that their labels have */
};

static void consider(const struct label_index *index, struct choice *best, enum label_kind kind,
		     const struct span *names, uint32_t count)
{
	struct choice choice = {.kind = kind, .names = names, .count = count};

	for (uint32_t i = 0; i < count; i++) {
		const struct label *label = label_find(index, kind, names[i]);

		choice.watches += label != NULL ? label->watch_count : 0;
	}
	if (count > 0 && (best->count == 0 || choice.watches < best->watches))
		*best = choice;
}

/* With `by_name`, it ignores types and tags. An item without other parts then covers all streams, and gets the empty type. */
static void watch_item(struct label_index *index, struct live_query *live_query, uint32_t number,
		       bool by_name)
{
	static const struct span any = {.data = (const uint8_t *)""};
	const struct query *query = &live_query->query;
	const struct query_item *item = query_item(query, number);
	struct choice best = {0};

	consider(index, &best, LABEL_STREAM, query_item_names(query, item, QUERY_STREAMS),
		 item->count[QUERY_STREAMS]);
	for (uint32_t i = 0; !by_name && i < item->count[QUERY_TAGS]; i++)
		consider(index, &best, LABEL_TAG, query_item_names(query, item, QUERY_TAGS) + i, 1);
	consider(index, &best, LABEL_PREFIX, &item->prefix,
		 item->prefix.size > 0 && item->prefix.size <= LIMIT_STREAM_NAME_BYTES);
	consider(index, &best, LABEL_CATEGORY, query_item_names(query, item, QUERY_CATEGORIES),
		 item->count[QUERY_CATEGORIES]);
	if (!by_name)
		consider(index, &best, LABEL_TYPE, query_item_names(query, item, QUERY_TYPES),
			 item->count[QUERY_TYPES]);
	else if (best.count == 0)
		consider(index, &best, LABEL_TYPE, &any, 1);
	for (uint32_t i = 0; i < best.count; i++) {
		struct watch *watch = &live_query->watches[live_query->watch_count++];
		struct label *label = label_find(index, best.kind, best.names[i]);

		if (label == NULL)
			label = label_make(index, best.kind, best.names[i]);
		*watch = (struct watch){.label = label, .live_query = live_query, .item = number};
		LIST_INSERT_HEAD(&label->watches, watch, entry);
		label->watch_count++;
	}
}

static void watch_remove(struct watch *watch)
{
	struct label *label = watch->label;

	ASSERT(label->watch_count > 0);
	LIST_REMOVE(watch, entry);
	if (--label->watch_count == 0)
		label_free(label);
}

/* ---- queries ---- */

static struct live_query *find(const struct live_queries *set, struct span encoded, uint64_t hash,
			       bool life)
{
	for (struct hash_table_link *link = hash_table_first(&set->queries, hash); link != NULL;
	     link = hash_table_next(link)) {
		struct live_query *live_query = CONTAINER_OF(link, struct live_query, link);

		if (live_query->life == life && span_equal(live_query->encoded, encoded))
			return live_query;
	}
	return NULL;
}

/* What a query takes in memory with its labels, as if no other query shared them. */
static uint64_t bytes_of(const struct query *query, struct span encoded, bool life)
{
	uint64_t names = query_name_count(query);

	return sizeof(struct live_query) + 2 * encoded.size +
	       query_item_count(query) * sizeof(struct query_item) +
	       names * (sizeof(struct span) +
			(1u + life) * (sizeof(struct watch) + sizeof(struct label)));
}

static struct live_query *make(struct live_queries *set, const struct query *query,
			       struct span encoded, uint64_t hash, bool life)
{
	struct live_query *live_query = memory_zeroed(1, sizeof *live_query + encoded.size);
	struct error error;

	memcpy(live_query + 1, encoded.data, encoded.size);
	live_query->encoded = span_of(live_query + 1, encoded.size);
	live_query->bytes = bytes_of(query, encoded, life);
	live_query->life = life;
	TAILQ_INIT(&live_query->subscribers.live);
	query_init(&live_query->query);
	int rc = query_parse(live_query->encoded, &live_query->query, &error);

	ASSERT(rc == 0);
	live_query->watches = memory_zeroed((size_t)(1u + life) * query_name_count(query),
					    sizeof *live_query->watches);
	for (uint32_t i = 0; i < query_item_count(query); i++) {
		watch_item(&set->events, live_query, i, false);
		if (life)
			watch_item(&set->covered, live_query, i, true);
	}
	hash_table_put(&set->queries, &live_query->link, hash);
	set->bytes += live_query->bytes;
	return live_query;
}

static struct live_query *hold(struct live_queries *set, const struct query *query, bool life)
{
	struct buffer bytes;

	ASSERT(!query_is_all(query));
	buffer_init(&bytes);
	query_encode(query, &bytes);
	struct span encoded = buffer_span(&bytes);
	uint64_t hash = hash_table_hash(encoded);
	struct live_query *live_query = find(set, encoded, hash, life);

	if (live_query == NULL &&
	    set->bytes + bytes_of(query, encoded, life) <= LIMIT_FOLLOWED_BYTES)
		live_query = make(set, query, encoded, hash, life);
	buffer_close(&bytes);
	return live_query == NULL ? NULL : live_query_again(live_query);
}

struct live_query *live_query_hold(struct live_queries *set, const struct query *query)
{
	return hold(set, query, false);
}

struct live_query *live_query_hold_with_life(struct live_queries *set, const struct query *query)
{
	return hold(set, query, true);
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
		watch_remove(&live_query->watches[i]);
	hash_table_remove(&set->queries, &live_query->link);
	set->bytes -= live_query->bytes;
	query_close(&live_query->query);
	memory_free(live_query->watches);
	memory_free(live_query);
}

/* ---- records ---- */

/* Calls visit(arg, label) for each label that the record has. False: a visit returned false, which ends the walk. */
static bool each_label(const struct label_index *index, const struct record *record,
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
		label = label_find(index, single[i].kind, single[i].name);
		if (label != NULL && !visit(arg, label))
			return false;
	}
	for (uint32_t i = 0; i < record->tag_count; i++) {
		label = label_find(index, LABEL_TAG, record->tags[i]);
		if (label != NULL && !visit(arg, label))
			return false;
	}
	for (size_t bytes = 1; bytes <= index->prefix_bytes_max && bytes <= record->stream.size;
	     bytes++) {
		label = index->prefix_counts[bytes] == 0
				? NULL
				: label_find(index, LABEL_PREFIX,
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
	return !is_system(record) && !each_label(&set->events, record, stop_at_any, NULL);
}

bool live_queries_may_cover(const struct live_queries *set, struct span stream)
{
	return set->covered.labels.count > 0 &&
	       !each_label(&set->covered,
			   &(struct record){.stream = stream, .type = span_of_string("")},
			   stop_at_any, NULL);
}

struct matching {
	struct live_queries *set;
	const struct record *record;
	live_query_visitor *matched;
	void *arg;
};

static bool is_listening(const struct live_query *live_query, uint64_t position)
{
	return (!TAILQ_EMPTY(&live_query->subscribers.live) || live_query->owner != NULL) &&
	       live_query->matched != position;
}

static bool match_label(void *arg, const struct label *label)
{
	const struct matching *matching = arg;
	const struct record *record = matching->record;

	for (const struct watch *watch = LIST_FIRST(&label->watches); watch != NULL;
	     watch = LIST_NEXT(watch, entry)) {
		struct live_query *live_query = watch->live_query;
		const struct query *query = &live_query->query;
		const struct query_item *item = query_item(query, watch->item);

		matching->set->checks++;
		if (!is_listening(live_query, record->position) ||
		    !(label->index == &matching->set->covered
			      ? query_item_covers(query, item, record->stream, false)
			      : query_item_matches(query, item, record)))
			continue;
		live_query->matched = record->position;
		matching->matched(matching->arg, live_query);
	}
	return true;
}

void live_queries_match(struct live_queries *set, const struct record *record,
			live_query_visitor *matched, void *arg)
{
	struct matching matching = {.set = set, .record = record, .matched = matched, .arg = arg};

	if (!is_system(record))
		each_label(&set->events, record, match_label, &matching);
}

void live_queries_cover(struct live_queries *set, struct span stream, uint64_t position,
			live_query_visitor *matched, void *arg)
{
	const struct record record = {
		.position = position, .stream = stream, .type = span_of_string("")};
	struct matching matching = {.set = set, .record = &record, .matched = matched, .arg = arg};

	if (stream.size > 0) {
		each_label(&set->covered, &record, match_label, &matching);
		return;
	}
	for (size_t i = 0; i < set->queries.slots_count; i++)
		for (struct hash_table_link *at = set->queries.slots[i]; at != NULL;
		     at = at->next) {
			struct live_query *live_query = CONTAINER_OF(at, struct live_query, link);

			if (live_query->life && is_listening(live_query, position))
				matched(arg, live_query);
		}
}
