/* Combining lists to find the events that match a query. The header has the method. */
#include "storage/search/matcher.h"

#include "base/assert.h"
#include "base/text.h"

#include <errno.h>

#define READ_STEPS 16U /* the cost of reading a masked event to see whether it still has a tag */

struct matcher_group {
	uint32_t number;       /* in its item, before the groups are sorted */
	uint32_t first, count; /* of its cursors, in matcher.order */
	uint64_t size;         /* positions in its lists */
	uint64_t key;          /* the lowest key of its cursors */
	bool is_tag;
	struct span tag;
	struct lost_tag *lost; /* may be NULL */
};

struct matcher_item {
	uint32_t first, count; /* of its groups; without groups every position is a candidate */
	bool must_look;        /* candidates are checked for the prefix */
	bool is_candidate; /* the position at `key` is a candidate; false: no candidate is before `key` */
	struct span prefix;
	uint64_t key;
};

static struct matcher_item *items_of(const struct matcher *matcher)
{
	return (struct matcher_item *)(void *)matcher->items.data;
}

static uint32_t item_count(const struct matcher *matcher)
{
	return (uint32_t)(matcher->items.size / sizeof(struct matcher_item));
}

static struct matcher_group *groups_of(const struct matcher *matcher)
{
	return (struct matcher_group *)(void *)matcher->groups.data;
}

static struct list_cursor *cursors_of(const struct matcher *matcher)
{
	return (struct list_cursor *)(void *)matcher->cursors.data;
}

static uint32_t *order_of(const struct matcher *matcher)
{
	return (uint32_t *)(void *)matcher->order.data;
}

/* True of an open matcher between two calls. */
static void matcher_check(const struct matcher *matcher)
{
	ASSERT((matcher->tail == NULL) == (matcher->tables.txn != NULL));
	ASSERT(!matcher->blocks_open || matcher->tail == NULL);
	ASSERT(item_count(matcher) <= query_item_count(matcher->query));
	/* Each list stands in the heap of one group. */
	ASSERT(matcher->cursors.size / sizeof(struct list_cursor) ==
	       matcher->order.size / sizeof(uint32_t));
}

/* ---- opening: items to groups to lists ---- */

static void begin_group(struct matcher *matcher, const struct matcher_item *planned)
{
	uint32_t number = (uint32_t)(matcher->groups.size / sizeof(struct matcher_group));
	struct matcher_group group = {.number = number - planned->first,
				      .first = (uint32_t)(matcher->order.size / sizeof(uint32_t))};

	buffer_append(&matcher->groups, &group, sizeof group);
}

static struct matcher_group *last_group(struct matcher *matcher)
{
	ASSERT(matcher->groups.size > 0);
	return (struct matcher_group *)(void *)(matcher->groups.data + matcher->groups.size) - 1;
}

/* Add the list of that name to the last group. A name without a list is left out. */
static int add_list(struct matcher *matcher, enum tables_list kind, struct span name,
		    struct error *error)
{
	uint32_t index = (uint32_t)(matcher->cursors.size / sizeof(struct list_cursor));
	struct list_cursor *cursor =
		(struct list_cursor *)(void *)buffer_reserve(&matcher->cursors, sizeof *cursor);
	struct matcher_group *group = last_group(matcher);
	int rc = matcher->tail != NULL ? list_cursor_open_tail(cursor, matcher->tail, kind, name,
							       matcher->backward)
				       : list_cursor_open_tables(cursor, &matcher->tables, kind,
								 name, matcher->backward, error);

	if (rc != 0)
		return rc == -ENOENT ? 0 : rc;
	matcher->cursors.size += sizeof *cursor;
	buffer_append(&matcher->order, &index, sizeof index);
	group->count++;
	group->size += cursor->count;
	return 0;
}

/* Add a group of the one list that stands for the prefix. */
static void add_listed(struct matcher *matcher, struct matcher_item *planned)
{
	const struct prefix_list *listed = matcher->listed;
	uint32_t index = (uint32_t)(matcher->cursors.size / sizeof(struct list_cursor));
	struct list_cursor *cursor =
		(struct list_cursor *)(void *)buffer_reserve(&matcher->cursors, sizeof *cursor);

	planned->must_look = false;
	begin_group(matcher, planned);
	if (list_cursor_open_keys(cursor, (const uint64_t *)(const void *)listed->keys.data,
				  prefix_list_count(listed), matcher->backward) != 0)
		return;
	matcher->cursors.size += sizeof *cursor;
	buffer_append(&matcher->order, &index, sizeof index);
	last_group(matcher)->count = 1;
	last_group(matcher)->size = cursor->count;
}

/* The category that a prefix names. Empty: the prefix has no '-', or begins with one. */
static struct span prefix_category(struct span prefix)
{
	struct span category = text_category(prefix);

	return category.size < prefix.size ? category : span_of(NULL, 0);
}

static bool is_category_wanted(struct span category, struct span prefix)
{
	bool goes_beyond = prefix.size > 0 && memchr(prefix.data, '-', prefix.size) != NULL;

	return goes_beyond ? span_equal(category, prefix_category(prefix))
			   : span_begins_with(category, prefix);
}

static bool is_stream_wanted(const struct query *query, const struct query_item *item,
			     struct span stream)
{
	const struct span *categories = query_item_names(query, item, QUERY_CATEGORIES);
	struct span category = text_category(stream);
	bool wanted = item->count[QUERY_CATEGORIES] == 0;

	for (uint32_t i = 0; i < item->count[QUERY_CATEGORIES]; i++)
		wanted = wanted || span_equal(categories[i], category);
	return wanted && stream.data[0] != '$' && span_begins_with(stream, item->prefix);
}

/* Add one group for all that an item says of its streams, unless no list can answer it. */
static int add_places(struct matcher *matcher, const struct query_item *item,
		      struct matcher_item *planned, struct error *error)
{
	const struct query *query = matcher->query;
	struct span prefix = item->prefix, category = prefix_category(prefix);
	enum query_part part = item->count[QUERY_STREAMS] > 0 ? QUERY_STREAMS : QUERY_CATEGORIES;
	bool goes_beyond = prefix.size > 0 && memchr(prefix.data, '-', prefix.size) != NULL;
	int rc = 0;

	planned->prefix = prefix;
	planned->must_look = prefix.size > 0 && part != QUERY_STREAMS &&
			     (goes_beyond || item->count[QUERY_CATEGORIES] == 0);
	if (planned->must_look && matcher->listed != NULL) {
		add_listed(matcher, planned);
		return 0;
	}
	if (item->count[part] == 0 && category.size == 0)
		return 0;
	begin_group(matcher, planned);
	if (item->count[part] == 0)
		return add_list(matcher, TABLES_CATEGORIES, category, error);
	for (uint32_t i = 0; rc == 0 && i < item->count[part]; i++) {
		struct span name = query_item_names(query, item, part)[i];

		if (part == QUERY_STREAMS && is_stream_wanted(query, item, name))
			rc = add_list(matcher, TABLES_STREAMS, name, error);
		else if (part == QUERY_CATEGORIES && is_category_wanted(name, prefix))
			rc = add_list(matcher, TABLES_CATEGORIES, name, error);
	}
	return rc;
}

static void open_lost(struct matcher *matcher, struct matcher_group *group)
{
	if (matcher->lost_tags != NULL && erasures_may_mask_tag(matcher->erasures, group->tag))
		group->lost = lost_tags_open(matcher->lost_tags, group->tag,
					     group->size >= LOST_TAGS_LIST_MIN);
}

static int add_groups(struct matcher *matcher, const struct query_item *item,
		      struct matcher_item *planned, struct error *error)
{
	const struct span *types = query_item_names(matcher->query, item, QUERY_TYPES);
	const struct span *tags = query_item_names(matcher->query, item, QUERY_TAGS);
	int rc = add_places(matcher, item, planned, error);

	if (rc == 0 && item->count[QUERY_TYPES] > 0)
		begin_group(matcher, planned);
	for (uint32_t i = 0; rc == 0 && i < item->count[QUERY_TYPES]; i++)
		rc = add_list(matcher, TABLES_TYPES, types[i], error);
	for (uint32_t i = 0; rc == 0 && i < item->count[QUERY_TAGS]; i++) {
		begin_group(matcher, planned);
		last_group(matcher)->is_tag = true;
		last_group(matcher)->tag = tags[i];
		rc = add_list(matcher, TABLES_TAGS, tags[i], error);
		open_lost(matcher, last_group(matcher));
	}
	return rc;
}

/* The group with the fewest positions comes first, since it rules out most. */
static void sort_groups(struct matcher_group *groups, uint32_t count)
{
	for (uint32_t i = 1; i < count; i++) {
		struct matcher_group group = groups[i];
		uint32_t at = i;

		for (; at > 0 && groups[at - 1].size > group.size; at--)
			groups[at] = groups[at - 1];
		groups[at] = group;
	}
}

static int add_item(struct matcher *matcher, const struct query_item *item, struct error *error)
{
	struct matcher_item planned = {
		.first = (uint32_t)(matcher->groups.size / sizeof(struct matcher_group))};
	size_t cursors = matcher->cursors.size, order = matcher->order.size;
	bool nothing = item->prefix.size > 0 && item->prefix.data[0] == '$';
	int rc = nothing ? 0 : add_groups(matcher, item, &planned, error);

	if (rc != 0)
		return rc;
	planned.count =
		(uint32_t)(matcher->groups.size / sizeof(struct matcher_group)) - planned.first;
	for (uint32_t i = 0; i < planned.count; i++)
		nothing = nothing || groups_of(matcher)[planned.first + i].count == 0;
	if (nothing && !matcher->decides) {
		matcher->groups.size = planned.first * sizeof(struct matcher_group);
		matcher->cursors.size = cursors;
		matcher->order.size = order;
		return 0;
	}
	if (nothing)
		planned.key = LIST_NONE;
	if (planned.count > 1)
		sort_groups(groups_of(matcher) + planned.first, planned.count);
	buffer_append(&matcher->items, &planned, sizeof planned);
	return 0;
}

static int open_items(struct matcher *matcher, struct error *error)
{
	const struct query *query = matcher->query;
	int rc = 0;

	ASSERT(!query_is_all(query));
	ASSERT(matcher->items.size == 0 && !matcher->blocks_open);
	matcher->last_key = LIST_NONE - 1;
	matcher->looks = UINT64_MAX;
	matcher->steps = UINT64_MAX;
	matcher->rounds = UINT64_MAX;
	for (uint32_t i = 0; rc == 0 && i < query_item_count(query); i++)
		rc = add_item(matcher, query_item(query, i), error);
	if (rc != 0)
		matcher_close(matcher);
	return rc;
}

void matcher_open_tail(struct matcher *matcher, const struct query *query, const struct tail *tail,
		       bool backward)
{
	matcher->query = query;
	matcher->tail = tail;
	matcher->backward = backward;
	int rc = open_items(matcher, NULL);
	ASSERT(rc == 0);
}

int matcher_open_tables(struct matcher *matcher, const struct query *query, struct kv_txn *txn,
			bool backward, struct error *error)
{
	matcher->query = query;
	matcher->tail = NULL;
	matcher->tables.txn = txn;
	matcher->backward = backward;
	return open_items(matcher, error);
}

void matcher_close(struct matcher *matcher)
{
	if (matcher->blocks_open)
		block_reader_close(&matcher->blocks);
	matcher->blocks_open = false;
	list_tables_close(&matcher->tables);
	buffer_clear(&matcher->items);
	buffer_clear(&matcher->groups);
	buffer_clear(&matcher->cursors);
	buffer_clear(&matcher->order);
}

void matcher_free(struct matcher *matcher)
{
	ASSERT(matcher->items.size == 0);
	buffer_close(&matcher->items);
	buffer_close(&matcher->groups);
	buffer_close(&matcher->cursors);
	buffer_close(&matcher->order);
}

/* ---- records ---- */

static int open_blocks(struct matcher *matcher, struct error *error)
{
	if (matcher->blocks_open)
		return 0;
	int rc = block_reader_open(&matcher->blocks, matcher->tables.txn, error);
	matcher->blocks_open = rc == 0;
	return rc;
}

/* -ENODATA, without a message: the record was dropped, and *hole is the hole that it was in. */
static int get_from_tail(const struct tail *tail, uint64_t position, struct span *record,
			 struct hole *hole)
{
	const struct tail_record *found = tail_find(tail, position);

	if (found != NULL) {
		*record = span_of(found->bytes, found->size);
		return 0;
	}
	const struct hole *dropped = tail_find_hole(tail, position);

	ASSERT(dropped != NULL);
	*hole = *dropped;
	return -ENODATA;
}

static int get_record(struct matcher *matcher, uint64_t position, struct span *record,
		      struct hole *hole, struct error *error)
{
	uint64_t hash;

	if (matcher->tail != NULL)
		return get_from_tail(matcher->tail, position, record, hole);
	int rc = open_blocks(matcher, error);
	if (rc == 0)
		rc = block_reader_get(&matcher->blocks, position, record, &hash, error);
	if (rc == -ENOENT)
		rc = tables_damage(matcher->tables.txn->kv, error,
				   "position %llu in the 'block' table",
				   (unsigned long long)position);
	if (rc == -ENODATA)
		*hole = matcher->blocks.hole;
	return rc;
}

/* ---- groups ---- */

/* Restore the order of the heap after the cursor at its top has moved on. */
static void sift_down(const struct list_cursor *cursors, uint32_t *heap, uint32_t count)
{
	uint32_t moved = heap[0], at = 0;

	for (uint32_t child = 1; child < count; child = 2 * at + 1) {
		if (child + 1 < count && cursors[heap[child + 1]].key < cursors[heap[child]].key)
			child++;
		if (cursors[heap[child]].key >= cursors[moved].key)
			break;
		heap[at] = heap[child];
		at = child;
	}
	heap[at] = moved;
}

/* Returns whether the group's list may hold events that have lost its tag. */
static bool has_lost_tags(const struct matcher *matcher, const struct matcher_group *group)
{
	return group->is_tag && matcher->erasures != NULL &&
	       (hidden_count(&matcher->erasures->untagged) > 0 ||
		erasures_may_mask_tag(matcher->erasures, group->tag));
}

/* Finds out whether to skip a listed position: one that has lost the tag, or in a condition, where it would count, a hidden one. */
static int is_dead(struct matcher *matcher, const struct matcher_group *group, uint64_t position,
		   bool *dead, struct error *error)
{
	struct erasures *erasures = group->is_tag ? matcher->erasures : NULL;
	struct span record;
	struct hole hole;

	*dead = (erasures != NULL && is_hidden(&erasures->untagged, position)) ||
		(matcher->decides && !matcher->counts_all && is_hidden(matcher->hidden, position));
	if (*dead || erasures == NULL || !is_hidden(&erasures->retagged, position) ||
	    !erasures_may_mask_tag(erasures, group->tag))
		return 0;
	*dead = group->lost != NULL && lost_tag_has(group->lost, position);
	if (*dead)
		return 0;
	const int rc = get_record(matcher, position, &record, &hole, error);

	*dead = rc == 0 && !erasures_leave_tag(erasures, record, group->tag, UINT64_MAX);
	if (*dead && group->lost != NULL)
		lost_tag_add(group->lost, position);
	matcher->steps -= matcher->steps < READ_STEPS ? matcher->steps : READ_STEPS;
	return rc == -ENODATA ? 0 : rc;
}

/* Go on behind a position that the list holds in vain. What is hidden in a condition may be a long run. */
static int pass_dead(const struct matcher *matcher, struct list_cursor *cursor, struct error *error)
{
	uint64_t next = matcher->decides && !matcher->counts_all
				? hidden_skip(matcher->hidden, cursor->key, false)
				: cursor->key;

	return next > cursor->key ? list_cursor_seek(cursor, next, error)
				  : list_cursor_step(cursor, error);
}

/*
 * Moves the group to its first position at or after the key. Sets *is_paused if the steps run out among events
 * that have lost the tag; the group then has no position before group->key.
 */
static int seek_group(struct matcher *matcher, struct matcher_group *group, uint64_t key,
		      bool *is_paused, struct error *error)
{
	struct list_cursor *cursors = cursors_of(matcher);
	uint32_t *heap = order_of(matcher) + group->first;

	while (cursors[heap[0]].key != LIST_NONE) {
		struct list_cursor *cursor = &cursors[heap[0]];
		bool dead = false;
		int rc = cursor->key < key
				 ? 0
				 : is_dead(matcher, group, list_key(cursor->key, matcher->backward),
					   &dead, error);

		if (rc == 0 && cursor->key >= key && !dead)
			break;
		if (rc == 0)
			rc = dead ? pass_dead(matcher, cursor, error)
				  : list_cursor_seek(cursor, key, error);
		if (rc != 0)
			return rc;
		sift_down(cursors, heap, group->count);
		matcher->steps -= matcher->steps > 0;
		*is_paused = dead && matcher->steps == 0;
		if (*is_paused)
			break;
	}
	group->key = cursors[heap[0]].key;
	return 0;
}

/* ---- items ---- */

/*
 * Seek the first candidate at or behind the key, as far as steps and rounds allow. The groups seek
 * one after the other until all stand at the same key. So in every round but the last, each group
 * moves on by at least one position.
 */
static int seek_item(struct matcher *matcher, struct matcher_item *item, uint64_t key,
		     struct error *error)
{
	uint32_t at = 0, agreed = 0; /* agreed: how many groups in a row stand at the key */
	/* An item's first seek must get somewhere, or an earlier item that uses up the steps would do so in every turn. */
	const uint64_t must_pass = item->key == 0 ? key : 0;

	while (agreed < item->count && key <= matcher->last_key) {
		if ((matcher->steps == 0 && key > must_pass) || matcher->rounds == 0) {
			item->is_candidate = false;
			item->key = key;
			return 0;
		}
		struct matcher_group *group = groups_of(matcher) + item->first + at;
		bool is_paused = false;
		int rc = seek_group(matcher, group, key, &is_paused, error);
		if (rc != 0)
			return rc;
		agreed = group->key == key ? agreed + 1 : 1;
		agreed -= is_paused;
		key = group->key;
		at = at + 1 < item->count ? at + 1 : 0;
		matcher->rounds -= at == 0 && item->count > 1;
	}
	item->is_candidate = true;
	item->key = key <= matcher->last_key ? key : LIST_NONE;
	return 0;
}

/* The item with the lowest key, and of several the first. NULL: no item has more candidates. */
static struct matcher_item *lowest_item(struct matcher *matcher)
{
	struct matcher_item *items = items_of(matcher), *lowest = NULL;

	for (uint32_t i = 0; i < item_count(matcher); i++)
		if (items[i].key != LIST_NONE && (lowest == NULL || items[i].key < lowest->key))
			lowest = &items[i];
	return lowest;
}

/* ---- candidates ---- */

int matcher_any_record(struct matcher *matcher, uint64_t position, struct span *record,
		       struct error *error)
{
	struct hole hole;

	matcher_check(matcher);
	return get_record(matcher, position, record, &hole, error);
}

int matcher_record(struct matcher *matcher, uint64_t position, struct span *record,
		   struct error *error)
{
	int rc = matcher_any_record(matcher, position, record, error);

	ASSERT(rc != -ENODATA || matcher->tail == NULL);
	if (rc == -ENODATA && matcher->listed == NULL)
		rc = tables_damage(matcher->tables.txn->kv, error,
				   "an index contains position %llu, which was removed",
				   (unsigned long long)position);
	return rc;
}

/* The key behind a hole. When dropped records count as looked at, it is no farther than the looks that are left. */
static uint64_t skip_hole(struct matcher *matcher, uint64_t key, const struct hole *hole)
{
	uint64_t last = list_key(matcher->backward ? hole->first : hole->last, matcher->backward);
	uint64_t skipped = last - key + 1;

	ASSERT(last >= key);
	if (matcher->counts_all) {
		skipped = skipped < matcher->looks ? skipped : matcher->looks;
		matcher->looks -= skipped;
	}
	return key + skipped;
}

/* Read the candidate and check its stream for the prefix. *next: the first key behind it that can be a candidate. */
static int look(struct matcher *matcher, const struct matcher_item *item, bool *matches,
		uint64_t *next, struct error *error)
{
	struct span record;
	struct hole hole;
	int rc = get_record(matcher, list_key(item->key, matcher->backward), &record, &hole, error);

	if (rc == -ENODATA && item->count == 0) {
		*next = skip_hole(matcher, item->key, &hole);
		return 0;
	}
	if (rc == -ENODATA)
		rc = tables_damage(matcher->tables.txn->kv, error,
				   "an index contains position %llu, which was removed",
				   (unsigned long long)list_key(item->key, matcher->backward));
	*next = item->key + 1;
	if (rc != 0)
		return rc;
	*matches = span_begins_with(record_stream(record.data), item->prefix);
	matcher->looks -=
		!matcher->decides || matcher->counts_all || !record_is_system(record.data);
	return 0;
}

/* Whether a hidden candidate was removed, and where to go on then. */
static bool skip_removed(struct matcher *matcher, const struct matcher_item *item, uint64_t *next)
{
	struct span record;
	struct hole hole;
	struct error error; /* who takes the record is told, too */

	if (get_record(matcher, list_key(item->key, matcher->backward), &record, &hole, &error) !=
	    -ENODATA)
		return false;
	*next = skip_hole(matcher, item->key, &hole);
	return true;
}

/* Whether the candidate is hidden, and where to go on then. */
static bool skip_hidden(struct matcher *matcher, const struct matcher_item *item, uint64_t *next)
{
	uint64_t position = list_key(item->key, matcher->backward);

	if (matcher->hidden == NULL || !is_hidden(matcher->hidden, position))
		return false;
	if (matcher->finds_hidden)
		return skip_removed(matcher, item, next);
	*next = item->key + 1;
	if (matcher->counts_all)
		matcher->looks--;
	else
		*next = list_key(hidden_skip(matcher->hidden, position, matcher->backward),
				 matcher->backward);
	return true;
}

/* Finds out whether the candidate is an event, as opposed to a system record or a hole. */
static int is_event(struct matcher *matcher, uint64_t position, bool *event, struct error *error)
{
	struct span record;
	struct hole hole;
	int rc = get_record(matcher, position, &record, &hole, error);

	*event = rc == 0 && !record_is_system(record.data);
	return rc == -ENODATA ? 0 : rc;
}

/* Finds out whether the search ends at this candidate because no looks are left. */
static int check_looks(struct matcher *matcher, const struct matcher_item *item, bool *exhausted,
		       struct error *error)
{
	*exhausted = false;
	if (matcher->looks > 0)
		return 0;
	uint64_t position = list_key(item->key, matcher->backward);
	bool hidden = matcher->hidden != NULL && is_hidden(matcher->hidden, position);

	*exhausted = hidden ? matcher->counts_all : item->must_look;
	/* A hole is marked as hidden on some nodes only, so it must not end a condition's search. */
	return *exhausted && matcher->events_only ? is_event(matcher, position, exhausted, error)
						  : 0;
}

/* ---- the query ---- */

int matcher_next(struct matcher *matcher, uint64_t *key, enum matcher_result *result,
		 struct error *error)
{
	struct matcher_item *items = items_of(matcher);
	int rc = 0;

	matcher_check(matcher);
	for (uint32_t i = 0; rc == 0 && i < item_count(matcher); i++)
		if (items[i].key < *key)
			rc = seek_item(matcher, &items[i], *key, error);
	while (rc == 0) {
		struct matcher_item *item = lowest_item(matcher);
		uint64_t next = item != NULL ? item->key : 0;
		bool matches = false, exhausted;

		*result = MATCHER_END;
		if (item == NULL)
			return 0;
		*key = item->key;
		if (item->is_candidate) {
			*result = MATCHER_NO_LOOKS;
			rc = check_looks(matcher, item, &exhausted, error);
			if (rc != 0 || exhausted)
				return rc;
			*result = MATCHER_FOUND;
			if (!skip_hidden(matcher, item, &next)) {
				if (!item->must_look)
					return 0;
				rc = look(matcher, item, &matches, &next, error);
			}
			if (rc != 0 || matches)
				return rc;
		} else if (matcher->steps == 0 || matcher->rounds == 0) {
			*result = MATCHER_NO_STEPS;
			return 0;
		}
		rc = seek_item(matcher, item, next, error);
	}
	return rc;
}

bool matcher_reads_records(const struct matcher *matcher)
{
	for (uint32_t i = 0; i < item_count(matcher); i++)
		if (items_of(matcher)[i].must_look)
			return true;
	return false;
}

struct list_cursor *matcher_single(struct matcher *matcher)
{
	const struct matcher_item *item = items_of(matcher);

	matcher_check(matcher);
	if (item_count(matcher) != 1 || item->count != 1 || item->must_look ||
	    groups_of(matcher)->count != 1 || has_lost_tags(matcher, groups_of(matcher)))
		return NULL;
	return &cursors_of(matcher)[order_of(matcher)[groups_of(matcher)->first]];
}

/* ---- how large the groups are ---- */

uint32_t matcher_group_count(const struct matcher *matcher)
{
	return (uint32_t)(matcher->groups.size / sizeof(struct matcher_group));
}

void matcher_add_sizes(const struct matcher *matcher, uint64_t *counts)
{
	const struct matcher_group *groups = groups_of(matcher);

	matcher_check(matcher);
	ASSERT(matcher->decides && item_count(matcher) <= 1);
	for (uint32_t i = 0; i < matcher_group_count(matcher); i++)
		counts[groups[i].number] += groups[i].size;
}

/* What `count` counts: positions of a list behind `after` and up to `last`. */
struct between {
	uint64_t after, last, enough;
};

/* Count one by one what can be seen, until there is enough. */
static int add_visible(struct matcher *matcher, const struct matcher_group *group,
		       struct list_cursor *list, const struct between *between, uint64_t *count,
		       struct error *error)
{
	int rc = list_cursor_seek(list, between->after + 1, error);

	while (rc == 0 && list->key <= between->last && *count <= between->enough) {
		bool dead = false;

		rc = is_dead(matcher, group, list->key, &dead, error);
		if (rc != 0)
			break;
		*count += !dead;
		rc = dead ? pass_dead(matcher, list, error) : list_cursor_step(list, error);
	}
	return rc;
}

static int add_ranks(struct list_cursor *list, const struct between *between, uint64_t *count,
		     struct error *error)
{
	uint64_t before, rank;
	int rc = list_cursor_rank(list, between->after, &before, error);

	if (rc == 0)
		rc = list_cursor_rank(list, between->last, &rank, error);
	if (rc == 0)
		*count += rank - before;
	return rc;
}

int matcher_add_between(struct matcher *matcher, uint64_t after, uint64_t last, uint64_t enough,
			uint64_t *counts, struct error *error)
{
	const struct matcher_group *groups = groups_of(matcher);
	const struct between between = {.after = after, .last = last, .enough = enough};
	int rc = 0;

	matcher_check(matcher);
	ASSERT(matcher->decides && item_count(matcher) <= 1 && after <= last);
	for (uint32_t i = 0; i < matcher_group_count(matcher); i++)
		for (uint32_t at = 0; rc == 0 && at < groups[i].count; at++) {
			struct list_cursor *list =
				&cursors_of(matcher)[order_of(matcher)[groups[i].first + at]];
			uint64_t *count = &counts[groups[i].number];
			const bool all =
				matcher->counts_all || (hidden_count(matcher->hidden) == 0 &&
							!has_lost_tags(matcher, &groups[i]));

			rc = all ? add_ranks(list, &between, count, error)
				 : add_visible(matcher, &groups[i], list, &between, count, error);
		}
	return rc;
}
