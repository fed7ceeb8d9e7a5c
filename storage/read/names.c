/*
 * Names of streams, categories and types, with their counts, as of one moment.
 *
 * The names in the tail are gathered under its lock, some at a time; when a flush moves records
 * meanwhile, gathering begins again. The names in the tables follow, in a transaction that was
 * begun in the same moment. Only the lowest names are kept: as many as the page takes, and one more
 * that shows whether the page is the last.
 */
#include "base/assert.h"
#include "base/text.h"
#include "storage/read/page.h"

#include <errno.h>
#include <stdlib.h>

#define TAIL_STEPS 4096u /* names looked at while the tail's lock is held */
#define SPARE 1024u /* so many names are gathered beyond the page before the highest are dropped */

enum source { IN_TABLES, IN_FROZEN, IN_ACTIVE, SOURCES };

struct found {
	uint32_t offset, size; /* of the name in the text */
	uint64_t counts[SOURCES];
	bool ends
		[SOURCES]; /* the stream was deleted there, and is not listed unless a later source has it */
};

struct gathering {
	const struct name_range *range;
	enum tables_list kind;
	uint64_t head;
	int64_t now;         /* of the range, or of the record at the head if that is later */
	bool has_hidden;     /* at the head */
	struct buffer found; /* struct found */
	struct buffer text, other_text;
	uint32_t sorted; /* so many of them, at the front, are in order */
	bool bounded;    /* `limit + 1` names are sorted already, so higher names are not wanted */
	bool has_frozen;
	uint64_t frozen_last; /* position */
};

/* ---- order and choice ---- */

/* Compare names by their keys, and by their bytes when the keys differ in the probe only. */
static int compare_names(struct span left, struct span right)
{
	struct tables_key left_key, right_key;

	if (left.size <= TABLES_NAME_BYTES_MAX && right.size <= TABLES_NAME_BYTES_MAX)
		return span_compare(left, right);
	tables_name_key(left, 0, &left_key);
	tables_name_key(right, 0, &right_key);
	int order = span_compare(tables_key_span(&left_key), tables_key_span(&right_key));

	return order != 0 ? order : span_compare(left, right);
}

static bool is_wanted(const struct name_range *range, struct span name)
{
	if (!span_begins_with(name, range->prefix))
		return false;
	if (range->kind == NAMES_STREAMS && name.data[0] == '$' && range->prefix.size == 0)
		return false;
	if (range->kind == NAMES_STREAMS && range->category.size > 0 &&
	    !span_equal(text_category(name), range->category))
		return false;
	return range->after.size == 0 || compare_names(name, range->after) > 0;
}

/* A deleted stream is listed on demand, and only while it can be brought back. */
static bool is_ended(const struct gathering *gathering, const struct stream_facts *facts)
{
	if (gathering->kind != TABLES_STREAMS || facts->state <= STREAM_LIVE ||
	    gathering->range->with_ended)
		return false;
	return !gathering->range->with_deleted || facts->undelete_until == 0 ||
	       facts->undelete_until < gathering->now;
}

/* ---- gathering ---- */

static struct found *found_of(const struct gathering *gathering)
{
	return (struct found *)(void *)gathering->found.data;
}

static uint32_t found_count(const struct gathering *gathering)
{
	return (uint32_t)(gathering->found.size / sizeof(struct found));
}

static struct span found_name(const struct gathering *gathering, const struct found *found)
{
	return span_of(gathering->text.data + found->offset, found->size);
}

static int compare_found(const void *left, const void *right, void *gathering)
{
	return compare_names(found_name(gathering, left), found_name(gathering, right));
}

/* Sort the names, join the counts of equal ones, and keep the lowest. */
static void sort_out(struct gathering *gathering)
{
	struct found *found = found_of(gathering);
	uint32_t count = found_count(gathering), kept = 0, wanted = gathering->range->limit + 1;

	if (count > 0)
		qsort_r(found, count, sizeof found[0], compare_found, gathering);
	buffer_clear(&gathering->other_text);
	for (uint32_t i = 0; i < count; i++) {
		struct span name = found_name(gathering, &found[i]);
		struct found *last = kept > 0 ? &found[kept - 1] : NULL;

		if (last != NULL &&
		    span_equal(name,
			       span_of(gathering->other_text.data + last->offset, last->size))) {
			for (int source = 0; source < SOURCES; source++) {
				last->counts[source] += found[i].counts[source];
				last->ends[source] = last->ends[source] || found[i].ends[source];
			}
			continue;
		}
		if (kept == wanted)
			break;
		found[kept] = found[i];
		found[kept++].offset = (uint32_t)gathering->other_text.size;
		buffer_append_span(&gathering->other_text, name);
	}
	struct buffer text = gathering->text;

	gathering->text = gathering->other_text;
	gathering->other_text = text;
	gathering->found.size = kept * sizeof found[0];
	gathering->sorted = kept;
	gathering->bounded = kept == wanted;
}

static void gather(struct gathering *gathering, struct span name, enum source source,
		   uint64_t count, bool ends)
{
	uint32_t wanted = gathering->range->limit + 1;
	struct found found = {.offset = (uint32_t)gathering->text.size,
			      .size = (uint32_t)name.size};

	if (gathering->bounded &&
	    compare_names(name, found_name(gathering, &found_of(gathering)[wanted - 1])) > 0)
		return;
	found.counts[source] = count;
	found.ends[source] = ends;
	buffer_append(&gathering->found, &found, sizeof found);
	buffer_append_span(&gathering->text, name);
	if (found_count(gathering) >= 2 * wanted + SPARE)
		sort_out(gathering);
}

/* ---- the tail ---- */

/* Count the records of a list up to the head. */
static uint32_t count_places(const struct tail_generation *generation, const struct tail_list *list,
			     uint64_t head)
{
	const uint32_t *places = tail_places(list);
	uint32_t beyond = tail_place(generation, head + 1), low = 0, high = list->count;

	if (places[high - 1] < beyond)
		return high;
	while (low < high) {
		uint32_t middle = low + (high - low) / 2;

		if (places[middle] < beyond)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static void gather_name(struct gathering *gathering, const struct tail_generation *generation,
			uint32_t index, enum source source)
{
	const struct map *names = &generation->names[gathering->kind].map;
	struct span name = map_key(names, &names->entries[index]);

	if (!is_wanted(gathering->range, name))
		return;
	const struct tail_list *list = tail_list(generation, gathering->kind, index);
	uint64_t count = list->count > 0 ? count_places(generation, list, gathering->head) : 0;
	bool ends = false;

	if (gathering->kind == TABLES_STREAMS) {
		const struct stream_facts *facts = &generation->streams[index].facts;

		ends = is_ended(gathering, facts);
		if (count > 0)
			count = record_version(
				generation->records[tail_places(list)[count - 1]].bytes);
		else if (list->count == 0) /* only its state has changed */
			count = facts->version;
	}
	if (count > 0)
		gather(gathering, name, source, count, ends);
}

struct generations {
	const struct tail_generation *frozen, *active;
	uint64_t frozen_first, active_first;
};

static struct generations generations_of(const struct tail *tail)
{
	return (struct generations){.frozen = tail->frozen,
				    .active = tail->active,
				    .frozen_first =
					    tail->frozen != NULL ? tail->frozen->first_position : 0,
				    .active_first = tail->active->first_position};
}

/* Give the lock to threads that wait for it. False: a flush has moved records meanwhile. */
static bool pause_in_tail(struct tail *tail, const struct generations *before)
{
	pthread_rwlock_unlock(&tail->lock);
	pthread_rwlock_rdlock(&tail->lock);
	struct generations now = generations_of(tail);

	return now.frozen == before->frozen && now.active == before->active &&
	       now.frozen_first == before->frozen_first && now.active_first == before->active_first;
}

/* Gather the names of the tail up to the head. False: a flush came in between, so begin again. The lock is held. */
static bool gather_tail(struct gathering *gathering, struct contents *contents)
{
	struct generations now = generations_of(&contents->tail);
	const struct tail_generation *generations[] = {now.frozen, now.active};
	uint32_t looked_at = 0;

	buffer_clear(&gathering->found);
	buffer_clear(&gathering->text);
	gathering->bounded = false;
	gathering->sorted = 0;
	gathering->head = contents->head.position;
	gathering->now = contents->head.created > gathering->range->now ? contents->head.created
									: gathering->range->now;
	gathering->has_hidden = hidden_count(&contents->hidden) > 0;
	gathering->has_frozen = now.frozen != NULL;
	gathering->frozen_last = now.active_first - 1;
	for (int i = 0; i < 2; i++) {
		if (generations[i] == NULL)
			continue;
		uint32_t count = generations[i]->names[gathering->kind].map.count;

		for (uint32_t index = 0; index < count; index++) {
			gather_name(gathering, generations[i], index,
				    i == 0 ? IN_FROZEN : IN_ACTIVE);
			if (++looked_at % TAIL_STEPS == 0 && !pause_in_tail(&contents->tail, &now))
				return false;
		}
	}
	return true;
}

/* ---- the tables ---- */

static bool same_but_for_probe(struct span left, struct span right)
{
	return left.size == TABLES_KEY_BYTES_MAX && right.size == TABLES_KEY_BYTES_MAX &&
	       memcmp(left.data, right.data, TABLES_KEY_BYTES_MAX - 4) == 0;
}

/* Whether the tail has the name of a row. The names of the tail were sorted before any row was looked at. */
static bool is_in_tail(const struct gathering *gathering, struct span name)
{
	uint32_t low = 0, high = gathering->sorted;

	while (low < high) {
		uint32_t middle = low + (high - low) / 2;
		int order =
			compare_names(name, found_name(gathering, &found_of(gathering)[middle]));

		if (order == 0)
			return true;
		if (order < 0)
			high = middle;
		else
			low = middle + 1;
	}
	return false;
}

/* *wanted counts each row in the range once, whether its name is kept or not. */
static int gather_row(struct gathering *gathering, struct kv_txn *txn, const struct kv_pair *pair,
		      uint32_t *wanted, struct error *error)
{
	struct tables_row row;

	if (tables_row_decode(pair->key, pair->value, &row) != 0)
		return tables_damage(txn->kv, error, "a row in table %s",
				     kv_table_name(tables_of_names(gathering->kind)));
	struct span name = row.name.size > 0 ? row.name : pair->key;

	if (!is_wanted(gathering->range, name))
		return 0;
	bool ends = is_ended(gathering, &row.facts);

	if (ends && !is_in_tail(gathering, name))
		return 0;
	gather(gathering, name, IN_TABLES, row.facts.version, ends);
	(*wanted)++;
	return 0;
}

/* Gather rows from `pair` on while their keys begin with `start`, until the page has enough. */
static int gather_from(struct gathering *gathering, struct kv_cursor *cursor, struct kv_pair *pair,
		       struct span start, struct error *error)
{
	bool skip_system = gathering->kind == TABLES_STREAMS && start.size == 0;
	struct span last = {0};
	uint32_t wanted = 0;
	int rc = 0;

	while (rc == 0 && span_begins_with(pair->key, start)) {
		enum kv_seek how = KV_NEXT;

		if (wanted > gathering->range->limit && !same_but_for_probe(pair->key, last))
			break;
		last = pair->key;
		if (skip_system && last.data[0] == '$')
			how = KV_AT_LEAST;
		else
			rc = gather_row(gathering, cursor->txn, pair, &wanted, error);
		if (rc == 0)
			rc = kv_cursor_seek(cursor, how, span_of_string("%"), pair, error);
	}
	return rc;
}

static int gather_rows(struct gathering *gathering, struct kv_txn *txn, struct span start,
		       struct error *error)
{
	struct span after = gathering->range->after, from = start;
	struct tables_key key;
	struct kv_scan scan;

	if (after.size > 0)
		tables_name_key(after, 0, &key);
	if (after.size > 0 && span_compare(tables_key_span(&key), start) > 0)
		from = tables_key_span(&key);
	int rc = kv_scan_open(&scan, txn, tables_of_names(gathering->kind), from, error);

	if (rc == 0)
		rc = gather_from(gathering, scan.cursor, &scan.pair, start, error);
	return kv_scan_close(&scan, rc);
}

static int gather_one(struct gathering *gathering, struct kv_txn *txn, struct span name,
		      struct error *error)
{
	struct tables_key key;
	struct tables_row row;

	if (!is_wanted(gathering->range, name))
		return 0;
	int rc = tables_get_row(txn, gathering->kind, name, &key, &row, error);
	if (rc == 0)
		gather(gathering, name, IN_TABLES, row.facts.version,
		       is_ended(gathering, &row.facts));
	return rc == -ENOENT ? 0 : rc;
}

/* The bytes that the keys of all names with this prefix begin with. */
static struct span key_start(struct span name_start)
{
	return span_of(name_start.data, name_start.size < TABLES_NAME_BYTES_MAX
						? name_start.size
						: TABLES_NAME_BYTES_MAX);
}

/* The streams of a category are the stream of the same name, and all whose names go on with a '-'. */
static int gather_category(struct gathering *gathering, struct kv_txn *txn, struct error *error)
{
	struct span category = gathering->range->category, prefix = gathering->range->prefix;
	uint8_t start[TABLES_NAME_BYTES_MAX];
	int rc = 0;

	if (memchr(category.data, '-', category.size) != NULL ||
	    (category.data[0] == '$' && prefix.size == 0))
		return 0;
	if (prefix.size > category.size)
		return span_begins_with(prefix, category) && prefix.data[category.size] == '-'
			       ? gather_rows(gathering, txn, key_start(prefix), error)
			       : 0;
	if (category.size >= TABLES_NAME_BYTES_MAX)
		return gather_rows(gathering, txn, key_start(category), error);
	memcpy(start, category.data, category.size);
	start[category.size] = '-';
	rc = gather_one(gathering, txn, category, error);
	return rc == 0 && span_begins_with(category, prefix)
		       ? gather_rows(gathering, txn, span_of(start, category.size + 1), error)
		       : rc;
}

static int gather_tables(struct gathering *gathering, struct kv_txn *txn, struct error *error)
{
	const struct name_range *range = gathering->range;
	struct tables_state state = {0};
	int rc = tables_get_state(txn, &state, error);

	if (rc == -ENOENT)
		return 0;
	if (rc != 0)
		return rc;
	/* A flush has committed the frozen part, but not dropped it yet: its records are in the tables, too. */
	if (gathering->has_frozen && state.position >= gathering->frozen_last)
		for (uint32_t i = 0; i < found_count(gathering); i++)
			found_of(gathering)[i].counts[IN_FROZEN] = 0;
	sort_out(gathering);
	return range->kind == NAMES_STREAMS && range->category.size > 0
		       ? gather_category(gathering, txn, error)
		       : gather_rows(gathering, txn, key_start(range->prefix), error);
}

/* ---- the page ---- */

static int gather_all(struct gathering *gathering, struct contents *contents, struct error *error)
{
	struct kv_txn *txn;
	bool again = true;
	int rc = 0;

	pthread_rwlock_rdlock(&contents->tail.lock);
	while (rc == 0 && again)
		if (gather_tail(gathering, contents))
			rc = contents_begin_read(contents, &txn, &again, error);
	pthread_rwlock_unlock(&contents->tail.lock);
	if (rc != 0)
		return rc;
	rc = gather_tables(gathering, txn, error);
	kv_abort(txn);
	return rc;
}

/* The count of a stream is its newest version; that of a category or type is the sum. */
static uint64_t total(const struct gathering *gathering, const struct found *found)
{
	uint64_t sum = 0, most = 0;

	for (int source = 0; source < SOURCES; source++) {
		uint64_t count = found->counts[source];

		sum += count;
		most = count > most ? count : most;
	}
	return gathering->kind == TABLES_STREAMS ? most : sum;
}

/* What the newest source says of the stream holds. */
static bool has_ended(const struct found *found)
{
	for (int source = SOURCES - 1; source > 0; source--)
		if (found->counts[source] > 0)
			return found->ends[source];
	return found->ends[IN_TABLES];
}

/* The state of one call of store_list_names. */
struct listing {
	struct contents *contents;
	struct gathering gathering;
	struct name_range rest;
	struct buffer after;
	struct name_page *page;
};

/* Gathers the names that follow those of the previous gathering. */
static int gather_next(struct listing *listing, struct error *error)
{
	struct gathering *gathering = &listing->gathering;
	uint32_t limit = listing->rest.limit;

	if (found_count(gathering) > 0) {
		ASSERT(found_count(gathering) > limit);
		buffer_clear(&listing->after);
		buffer_append_span(&listing->after,
				   found_name(gathering, &found_of(gathering)[limit - 1]));
		listing->rest.after = buffer_span(&listing->after);
	}
	int rc = gather_all(gathering, listing->contents, error);

	if (rc == 0)
		sort_out(gathering);
	return rc;
}

static void add_entry(struct name_page *page, struct span name, uint64_t count)
{
	const struct name_entry entry = {
		.offset = (uint32_t)page->text.size, .size = (uint32_t)name.size, .count = count};

	buffer_append(&page->entries, &entry, sizeof entry);
	buffer_append_span(&page->text, name);
	page->count++;
}

/* Lists names without counting their events, including names without readable events. One gathering may yield no name, if all its streams were deleted recently. */
static int list_streams(struct listing *listing, struct error *error)
{
	struct gathering *gathering = &listing->gathering;
	struct name_page *page = listing->page;

	while (page->count == 0 && !page->end) {
		int rc = gather_next(listing, error);

		if (rc != 0)
			return rc;
		page->head = gathering->head;
		page->end = found_count(gathering) <= listing->rest.limit;
		for (uint32_t i = 0; i < found_count(gathering) && i < listing->rest.limit; i++) {
			const struct found *found = &found_of(gathering)[i];

			if (!has_ended(found))
				add_entry(page, found_name(gathering, found),
					  total(gathering, found));
		}
	}
	return 0;
}

/*
 * Adds the gathered categories or types that have readable events. The others are left out, because their lists disappear
 * whenever this node's garbage collection gets to them. *full: a name did not fit.
 */
static int add_counted(struct listing *listing, const struct hidden_snapshot *snapshot,
		       uint32_t limit, bool *full, struct error *error)
{
	const struct gathering *gathering = &listing->gathering;
	struct query query;
	int rc = 0;

	query_init(&query);
	for (uint32_t i = 0;
	     rc == 0 && !*full && i < found_count(gathering) && i < listing->rest.limit; i++) {
		struct span name = found_name(gathering, &found_of(gathering)[i]);
		uint64_t count = total(gathering, &found_of(gathering)[i]);

		if (snapshot != NULL) {
			query_clear(&query);
			query_add_item(&query);
			query_add_name(&query,
				       gathering->kind == TABLES_TYPES ? QUERY_TYPES
								       : QUERY_CATEGORIES,
				       name);
			rc = contents_count(listing->contents, snapshot, &query, &count, error);
		}
		*full = count > 0 && listing->page->count == limit;
		if (count > 0 && !*full)
			add_entry(listing->page, name, count);
	}
	query_close(&query);
	return rc;
}

/* Lists categories or types. While nothing is hidden, the lengths of their lists are their counts. */
static int list_counted(struct listing *listing, struct error *error)
{
	const struct gathering *gathering = &listing->gathering;
	struct name_page *page = listing->page;
	uint32_t limit = listing->rest.limit;
	struct hidden_snapshot snapshot;
	bool full = false;

	contents_lock_snapshot(listing->contents, &snapshot);
	pthread_rwlock_unlock(&listing->contents->tail.lock);
	listing->rest.limit = limit + SPARE;
	int rc = gather_next(listing, error);
	bool counts = gathering->has_hidden || hidden_count(&snapshot.hidden) > 0;

	page->head = counts ? snapshot.head : gathering->head;
	while (rc == 0) {
		rc = add_counted(listing, counts ? &snapshot : NULL, limit, &full, error);
		if (rc != 0 || full || found_count(gathering) <= listing->rest.limit)
			break;
		rc = gather_next(listing, error);
	}
	page->end = !full;
	contents_close_snapshot(listing->contents, &snapshot);
	return rc;
}

int store_list_names(struct store *store, const struct name_range *range, struct name_page *page,
		     struct error *error)
{
	static const enum tables_list kinds[] = {TABLES_STREAMS, TABLES_CATEGORIES, TABLES_TYPES,
						 TABLES_TAGS};
	struct listing listing = {.contents = contents_of(store), .rest = *range, .page = page};

	ASSERT(range->limit >= 1 && range->limit <= LIMIT_NAMES);
	listing.gathering = (struct gathering){.range = &listing.rest, .kind = kinds[range->kind]};
	page->count = 0;
	page->end = false;
	int rc = range->kind == NAMES_STREAMS || range->kind == NAMES_TAGS || range->with_ended
			 ? list_streams(&listing, error)
			 : list_counted(&listing, error);

	buffer_close(&listing.after);
	buffer_close(&listing.gathering.found);
	buffer_close(&listing.gathering.text);
	buffer_close(&listing.gathering.other_text);
	return rc;
}
