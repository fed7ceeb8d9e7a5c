#include "storage/gc/expiry.h"

#include "base/assert.h"
#include "base/format/timer.h"
#include "base/memory.h"
#include "base/text.h"
#include "storage/store/store_inside.h"

#include <errno.h>

#define SECOND INT64_C(1000000000)
/* An event may stay this part of its age longer, so that a busy stream is not truncated for each single one. */
#define LATE_PART 1024
#define LATE_MIN  (10 * SECOND)
#define LATE_MAX  (3600 * SECOND)
/*
 * A truncation costs what several appends do, for one event as for many. So the next ones wait until all before them have had
 * so long each: thousands of busy streams are truncated less often, and by more.
 */
#define EACH_MS      5
#define CROWDED_PART 10    /* but they wait no longer than this part of their age … */
#define CROWDED_MS   60000 /* … or than this */
#define GUESSES      3 /* of where a stream has its first young event; then the rest is halved */
#define PAGE_EVENTS  256u
#define PAGE_BYTES   (256 * KIB)
#define PAGES_MAX    16u /* of one category in one look */

/* A stream or category with an age, or a stream without one that has changed. */
struct aged {
	enum retention_kind kind;
	uint32_t name;  /* its entry in expiry->names[kind] */
	int64_t age;    /* ns; 0: none */
	int64_t due;    /* nothing is before */
	int64_t due_ms; /* nor before this, see EACH_MS */
	/* Of a category: events up to here have been dealt with. */
	uint64_t after;
	/*
	 * Of a category whose streams take several looks: what was old at the first of them; 0: there is no such round. Else busy
	 * streams would have old events again before the last one had its turn, and be truncated without an end.
	 */
	int64_t cutoff;
};

struct expiry {
	struct store *store;
	int64_t audit_age;
	uint64_t noted;               /* store->retention_position when the settings were copied */
	bool is_known;                /* they were */
	struct retentions retentions; /* a copy */
	struct map names[RETENTION_KINDS]; /* name → index in `all` */
	struct buffer all;                 /* struct aged */
	struct map settled;                /* streams that this look has an item for */
	int64_t crowded_ms;                /* until then the truncations so far have their time */
	/* of a look */
	int64_t now, now_ms;
	struct clock_disputes disputes;
	struct buffer *items, *places;
};

struct expiry *expiry_new(struct store *store, uint64_t audit_age_s)
{
	struct expiry *expiry = memory_zeroed(1, sizeof *expiry);

	ASSERT(audit_age_s <= LIMIT_RETENTION_AGE_S);
	expiry->store = store;
	expiry->audit_age = (int64_t)audit_age_s * SECOND;
	return expiry;
}

void expiry_forget(struct expiry *expiry)
{
	retentions_close(&expiry->retentions);
	for (unsigned kind = 0; kind < RETENTION_KINDS; kind++)
		map_close(&expiry->names[kind]);
	buffer_clear(&expiry->all);
	expiry->is_known = false;
}

void expiry_free(struct expiry *expiry)
{
	if (expiry == NULL)
		return;
	expiry_forget(expiry);
	buffer_close(&expiry->all);
	map_close(&expiry->settled);
	memory_free(expiry);
}

/* ---- settings ---- */

static int64_t age_of(const struct expiry *expiry, enum retention_kind kind, struct span name)
{
	return (int64_t)retentions_get(&expiry->retentions, kind, name).retention.max_age_s *
	       SECOND;
}

/* Returns NULL if there is no such entry. */
static struct aged *find_aged(const struct expiry *expiry, enum retention_kind kind,
			      struct span name)
{
	const uint64_t *index = map_get(&expiry->names[kind], name);

	return index != NULL ? (struct aged *)(void *)expiry->all.data + *index : NULL;
}

/* Makes the entry due, as if it had never been looked at. */
static void set_aged(struct expiry *expiry, enum retention_kind kind, struct span name, int64_t age)
{
	const size_t count = expiry->all.size / sizeof(struct aged);
	const struct aged added = {.name = expiry->names[kind].count};

	if (*map_put(&expiry->names[kind], name, count) == count)
		buffer_append(&expiry->all, &added, sizeof added);
	struct aged *aged = find_aged(expiry, kind, name);

	*aged = (struct aged){.kind = kind, .name = aged->name, .age = age};
}

/* The scan of a category may have passed the events of a stream that now has its age, so that stream gets one look of its own. */
static void take_change(struct expiry *expiry, enum retention_kind kind, struct span name)
{
	const int64_t age = age_of(expiry, kind, name);
	struct aged *category = kind == RETENTION_STREAM && expiry->retentions.has_changes
					? find_aged(expiry, RETENTION_CATEGORY, text_category(name))
					: NULL;

	if (category != NULL && age == 0)
		category->due = 0;
	if (age > 0 || category != NULL || find_aged(expiry, kind, name) != NULL)
		set_aged(expiry, kind, name, age);
}

/* Takes over the policies that have changed, and the streams whose old events an undelete may have brought back. */
static void know_settings(struct expiry *expiry)
{
	struct store *store = expiry->store;

	if (expiry->is_known && expiry->noted == store_last_retention(store))
		return;
	expiry->noted = store_last_retention(store);
	pthread_mutex_lock(&store->apply_lock);
	pthread_mutex_lock(&store->retentions_lock);
	if (expiry->retentions.purges != store->retentions.purges)
		expiry_forget(expiry);
	retentions_update(&store->retentions, &expiry->retentions);
	pthread_mutex_unlock(&store->retentions_lock);
	pthread_mutex_unlock(&store->apply_lock);
	if (!expiry->is_known && expiry->audit_age > 0)
		set_aged(expiry, RETENTION_STREAM, span_of_string(SYSTEM_AUDIT_STREAM),
			 expiry->audit_age);
	expiry->is_known = true;
	for (enum retention_kind kind = 0; kind < RETENTION_KINDS; kind++) {
		struct map *names = &expiry->retentions.changed[kind];

		for (uint32_t i = 0; i < names->count; i++)
			take_change(expiry, kind, map_key(names, &names->entries[i]));
		map_close(names);
	}
}

/* ---- one stream ---- */

/* The setting that the item was made for must still be the last one. */
static void add_check(struct buffer *items, enum retention_kind kind, struct span name,
		      uint64_t revision)
{
	struct expectation unchanged = {.kind = EXPECTATION_VERSION, .version = revision};
	struct buffer stream;

	buffer_init(&stream);
	system_stream_name(retention_prefix(kind), name, &stream);
	unchanged.stream = buffer_span(&stream);
	command_item_add_expectation(items, &unchanged);
	buffer_close(&stream);
}

/* `events`: so many go. */
static void add_item(struct expiry *expiry, struct span stream, uint64_t before, uint64_t events)
{
	struct life_section section = {.action = LIFE_TRUNCATE, .number = before, .stream = stream};
	struct span category = text_category(stream);
	struct retentions *retentions = &expiry->retentions;
	uint8_t id[UUID_BYTES];
	struct expiry_item place = {.offset = command_item_begin(expiry->items), .events = events};

	if (stream.data[0] != '$') {
		add_check(expiry->items, RETENTION_STREAM, stream,
			  retentions_get(retentions, RETENTION_STREAM, stream).revision);
		if (category.size > 0)
			add_check(
				expiry->items, RETENTION_CATEGORY, category,
				retentions_get(retentions, RETENTION_CATEGORY, category).revision);
	}
	uuid7_generate(id);
	section.id = id;
	command_item_add_life(expiry->items, &section);
	command_item_end(expiry->items, place.offset);
	place.size = expiry->items->size - place.offset;
	buffer_append(expiry->places, &place, sizeof place);
	if (expiry->crowded_ms < expiry->now_ms + CROWDED_MS)
		expiry->crowded_ms += EACH_MS;
}

/* When this version of a stream was created. -EIDRM: it is gone meanwhile. */
static int read_created(struct expiry *expiry, struct span stream, uint64_t version,
			int64_t *created, struct error *error)
{
	struct buffer record;

	buffer_init(&record);
	int rc = store_read_version(expiry->store, stream, version, &record, error);

	if (rc == 0)
		*created = record_created(record.data);
	buffer_close(&record);
	return rc;
}

struct dated {
	uint64_t version;
	int64_t created;
};

/* The last version of `cutoff` or before if events came steadily, but one between the two. */
static uint64_t guess(struct dated old, struct dated young, int64_t cutoff)
{
	uint64_t apart = young.version - old.version;
	double part = (double)(cutoff - old.created) / (double)(young.created - old.created);
	uint64_t on = (uint64_t)(part * (double)apart);

	return old.version + (on < 1 ? 1 : on < apart ? on : apart - 1);
}

/* Returns true if the version was truncated. The events of a soft-deleted stream are unreadable too, but they can return. */
static bool is_truncated(struct expiry *expiry, struct span stream, uint64_t version)
{
	struct stream_status status;
	struct error ignored;

	return store_stream_status(expiry->store, stream, &status, &ignored) == 0 &&
	       status.state == STREAM_LIVE && version < status.first_version;
}

static bool is_timer(struct expiry *expiry, struct span stream, uint64_t version)
{
	struct buffer bytes = {0};
	struct record record;
	struct error ignored;
	const bool is_found =
		store_read_version(expiry->store, stream, version, &bytes, &ignored) == 0 &&
		record_parse(buffer_span(&bytes), &record) == 0 && timer_is_type(record.type);

	buffer_close(&bytes);
	return is_found;
}

/* Narrows the range until `young` is the first version that is not known to be as old as `cutoff`, or truncated. */
static int find_younger(struct expiry *expiry, struct span stream, struct dated old,
			struct dated *young, int64_t cutoff, struct error *error)
{
	for (int looks = 0; old.version + 1 < young->version; looks++) {
		struct dated next = {
			.version = looks < GUESSES
					   ? guess(old, *young, cutoff)
					   : old.version + (young->version - old.version) / 2,
			.created = old.created};
		int rc = read_created(expiry, stream, next.version, &next.created, error);

		if (rc != 0 && rc != -EIDRM)
			return rc;
		if (rc == -EIDRM && !is_truncated(expiry, stream, next.version))
			young->version = old.version + 1;
		else if (next.created <= cutoff)
			old = next;
		else
			*young = next;
	}
	return 0;
}

/* `event` is of `cutoff` or before. */
static int expire_stream(struct expiry *expiry, const struct record *event, int64_t cutoff,
			 struct error *error)
{
	const struct span stream = event->stream;
	const struct dated old = {event->version, event->created};
	struct stream_status status;

	if (timer_is_type(event->type) || map_get(&expiry->settled, stream) != NULL)
		return 0;
	int rc = store_stream_status(expiry->store, stream, &status, error);

	if (rc != 0 || status.state != STREAM_LIVE)
		return rc;
	/* An event of any type can cancel a timer, and must then stay with it. */
	if (old.version > status.first_version && is_timer(expiry, stream, status.first_version))
		return 0;
	struct dated young = {.version = status.version, .created = status.updated};

	if (young.created <= cutoff)
		young.version += !is_timer(expiry, stream, young.version);
	else
		rc = find_younger(expiry, stream, old, &young, cutoff, error);
	if (rc != 0)
		return rc;
	map_put(&expiry->settled, stream, 1);
	if (young.version - old.version >= STORE_LARGE_CHANGE)
		store_prepare_deletion(expiry->store, stream, young.version, 0);
	add_item(expiry, stream, young.version, young.version - old.version);
	return 0;
}

/* ---- one setting ---- */

static bool is_full(const struct expiry *expiry)
{
	return expiry->settled.count >= EXPIRY_STREAMS;
}

/* Some events were old: the next ones can wait a little. */
static void rest(const struct expiry *expiry, struct aged *aged)
{
	int64_t late = aged->age / LATE_PART;
	int64_t latest_ms = expiry->now_ms + aged->age / CROWDED_PART / (SECOND / 1000);

	aged->due_ms = expiry->crowded_ms < latest_ms ? expiry->crowded_ms : latest_ms;
	aged->cutoff = 0;
	aged->due = expiry->now + (late < LATE_MIN ? LATE_MIN : late > LATE_MAX ? LATE_MAX : late);
}

/* Postpones the next look until an event of time `created` expires. With the longest ages, that is beyond the clock's range. */
static void wait_for(const struct expiry *expiry, struct aged *aged, int64_t created)
{
	int64_t expires = created > INT64_MAX - aged->age ? INT64_MAX : created + aged->age;

	rest(expiry, aged);
	if (expires > aged->due)
		aged->due = expires;
}

/* Returns the latest timestamp that has expired. */
static int64_t cutoff_of(const struct expiry *expiry, const struct aged *aged)
{
	return clock_disputes_horizon(&expiry->disputes, expiry->now - aged->age);
}

static int look_at_stream(struct expiry *expiry, struct aged *aged, struct span stream,
			  struct error *error)
{
	const struct read_range range = {.limit = 1, .bytes_max = 1};
	int64_t cutoff = cutoff_of(expiry, aged), created = expiry->now;
	struct stream_status status;
	struct page page = {0};
	struct record first = {0};

	buffer_init(&page.records);
	int rc = store_read_stream(expiry->store, stream, &range, &page, &status, error);

	if (rc == 0 && page.count > 0 && record_parse(buffer_span(&page.records), &first) == 0)
		created = first.created;
	if (rc == 0 && created <= cutoff) {
		rc = expire_stream(expiry, &first, cutoff, error);
		rest(expiry, aged);
	} else if (rc == 0) {
		wait_for(expiry, aged, created);
	}
	buffer_close(&page.records);
	return rc;
}

/* *done: the events behind these are younger, or there is no room for more streams. */
static int take_page(struct expiry *expiry, struct aged *aged, const struct page *page, bool *done,
		     struct error *error)
{
	int64_t cutoff = aged->cutoff;
	struct span left = buffer_span(&page->records);
	struct record record;
	int rc = 0;

	for (uint32_t i = 0; rc == 0 && i < page->count; i++) {
		if (record_parse(left, &record) != 0)
			return error_set(error, -EBADMSG,
					 "cannot scan for expired events: a page of events cannot "
					 "be parsed");
		left = span_of(left.data + record.bytes.size, left.size - record.bytes.size);
		if (record.created > cutoff)
			wait_for(expiry, aged, record.created);
		*done = record.created > cutoff || is_full(expiry);
		if (*done)
			return 0;
		if (retentions_get(&expiry->retentions, RETENTION_STREAM, record.stream)
			    .retention.max_age_s == 0)
			rc = expire_stream(expiry, &record, cutoff, error);
		aged->after = record.position;
	}
	return rc;
}

static int look_at_category(struct expiry *expiry, struct aged *aged, struct span category,
			    struct error *error)
{
	struct read_range range = {
		.from = aged->after + 1, .limit = PAGE_EVENTS, .bytes_max = PAGE_BYTES};
	struct query query;
	bool done = false;
	int rc = 0;

	if (aged->cutoff == 0)
		aged->cutoff = cutoff_of(expiry, aged);
	query_init(&query);
	query_add_item(&query);
	query_add_name(&query, QUERY_CATEGORIES, category);
	for (uint32_t i = 0; rc == 0 && !done && i < PAGES_MAX; i++) {
		struct page page = {0};

		buffer_init(&page.records);
		rc = store_read_query(expiry->store, &query, &range, &page, error);
		if (rc == 0)
			rc = take_page(expiry, aged, &page, &done, error);
		if (rc == 0 && !done && page.end) {
			wait_for(expiry, aged, expiry->now);
			done = true;
		}
		range.from = page.next;
		buffer_close(&page.records);
	}
	query_close(&query);
	return rc;
}

static int look_at(struct expiry *expiry, struct aged *aged, struct error *error)
{
	const struct map *names = &expiry->names[aged->kind];
	struct span name = map_key(names, &names->entries[aged->name]);
	struct aged inherited = {0};

	if (aged->age > 0)
		return aged->kind == RETENTION_STREAM ? look_at_stream(expiry, aged, name, error)
						      : look_at_category(expiry, aged, name, error);
	aged->due = INT64_MAX;
	if (aged->kind == RETENTION_STREAM)
		inherited.age = age_of(expiry, RETENTION_CATEGORY, text_category(name));
	return inherited.age > 0 ? look_at_stream(expiry, &inherited, name, error) : 0;
}

static bool is_due(const struct expiry *expiry, const struct aged *aged)
{
	return aged->due <= expiry->now && aged->due_ms <= expiry->now_ms;
}

void expiry_set_disputes(struct expiry *expiry, const struct clock_disputes *disputes)
{
	expiry->disputes = *disputes;
}

int expiry_look(struct expiry *expiry, int64_t now, int64_t now_ms, struct buffer *items,
		struct buffer *places, bool *more, struct error *error)
{
	int rc = 0;

	*more = false;
	if (store_level(expiry->store) < LEVEL_ENDS)
		return 0;
	expiry->now = now;
	expiry->now_ms = now_ms;
	if (expiry->crowded_ms < now_ms)
		expiry->crowded_ms = now_ms;
	expiry->items = items;
	expiry->places = places;
	map_clear(&expiry->settled);
	know_settings(expiry);
	struct aged *all = (struct aged *)(void *)expiry->all.data;

	for (size_t i = 0; rc == 0 && i < expiry->all.size / sizeof *all; i++) {
		if (is_due(expiry, &all[i]) && !is_full(expiry))
			rc = look_at(expiry, &all[i], error);
		*more = *more || is_due(expiry, &all[i]);
	}
	if (rc != 0) /* the caller drops the items, but the scans have passed their events */
		expiry_forget(expiry);
	return rc;
}

void expiry_advance_clock(struct expiry *expiry, int64_t now, struct buffer *items,
			  struct buffer *places)
{
	const struct span stream = span_of_string(SYSTEM_CLOCK_STREAM);
	uint8_t id[UUID_BYTES];

	if (store_level(expiry->store) < LEVEL_REVISED || !store_awaits_time(expiry->store, now))
		return;
	struct expiry_item place = {.offset = command_item_begin(items)};

	uuid7_generate(id);
	command_item_add_expectation(items,
				     &(struct expectation){.written = true, .stream = stream});
	command_item_add_record(
		items, &(struct record_fields){.id = id, .stream = stream, .type = stream});
	command_item_end(items, place.offset);
	place.size = items->size - place.offset;
	buffer_append(places, &place, sizeof place);
}
