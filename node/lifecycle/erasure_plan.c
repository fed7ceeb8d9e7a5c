#include "node/lifecycle/erasure_plan.h"

#include "base/assert.h"
#include "base/compare.h"
#include "base/mp_tree.h"
#include "node/request/arguments.h"
#include "storage/format/life.h"
#include "storage/format/retention_record.h"
#include "storage/format/system_record.h"

#include <errno.h>
#include <stdlib.h>

#define STEP_EVENTS 256u
#define STEP_BYTES  (1 * MIB)
/* Bounds the search through a stream's snapshots. An erased one costs 1, and any other, which may be large, LOOK_COST. */
#define LOOKS_MAX 4096u
#define LOOK_COST 256u
/* The search for unverified snapshots ends after so many streams, once it has found any. */
#define SCANNED_STREAMS_MAX 50000u
/* A page of their names ends with the step that reaches this size. Pages are large because every request is audited. */
#define UNVERIFIED_PAGE_BYTES (128 * KIB)
/* The scope item of the SCOPE_SNAPSHOTS terms; the items of a query come before it. */
#define SNAPSHOTS_ITEM LIMIT_QUERY_ITEMS

static_assert(SCOPE_SALT_BYTES == CLUSTER_ID_BYTES, "the cluster id is the salt");

void erasure_plan_init(struct erasure_plan *plan)
{
	*plan = (struct erasure_plan){.from = 1};
	query_init(&plan->query);
	map_init(&plan->streams);
	map_init(&plan->types);
	map_init(&plan->snapshots);
	map_init(&plan->unverified);
}

void erasure_plan_close(struct erasure_plan *plan)
{
	query_close(&plan->query);
	mask_trial_close(&plan->trial);
	map_close(&plan->streams);
	map_close(&plan->types);
	buffer_close(&plan->positions);
	buffer_close(&plan->missing);
	map_close(&plan->snapshots);
	map_close(&plan->all_snapshots);
	map_close(&plan->named);
	tag_trial_close(&plan->tags);
	map_close(&plan->unverified);
	buffer_close(&plan->cursor);
	buffer_close(&plan->scan.after);
	buffer_close(&plan->documents);
	buffer_close(&plan->terms);
	buffer_close(&plan->snapshot_terms);
	buffer_close(&plan->stored);
	buffer_close(&plan->record);
}

/* ---- garbage-collected events ---- */

/* An import can bring a snapshot without its events, and leaves no record of that. */
static bool may_lack_events(const struct erasure_plan *plan)
{
	return plan->may_have_collected || plan->has_snapshots;
}

static int is_collected(const struct erasure_plan *plan, struct store *store, struct span stream,
			uint64_t version, bool *collected, struct error *error)
{
	const struct record_place place = {.stream = stream, .version = version};
	struct buffer record;

	*collected = false;
	if (!may_lack_events(plan) || version == 0)
		return 0;
	buffer_init(&record);
	int rc = store_read_kept(store, &place, &record, error);

	buffer_close(&record);
	*collected = rc == -EIDRM;
	return rc == -EIDRM || rc == -ENOENT ? 0 : rc;
}

static void add_term(struct erasure_plan *plan, uint32_t item, enum scope_kind kind,
		     struct span name, uint64_t number)
{
	struct scope_term term = scope_term_of(plan->scope.salt, kind, name, number);

	term.item = (uint16_t)item;
	scope_term_encode(&term, kind == SCOPE_SNAPSHOTS ? &plan->snapshot_terms : &plan->terms);
}

/* ---- snapshots ---- */

/* The first erased event of a stream. */
struct first_erased {
	struct span stream;
	uint64_t version;
	uint64_t position; /* 0: unknown, because the event was collected */
	uint64_t below;    /* only snapshots of lower versions count; 0: all do */
	bool is_deleted;   /* only snapshots that were deleted with the stream count */
};

enum look { LOOK_ON, LOOK_GOES, LOOK_STAYS };

static bool is_emptied(struct span bytes)
{
	struct record record;

	return record_parse(bytes, &record) == 0 && record.data.size == 0;
}

/* A snapshot stored before the event cannot include it. Deleted snapshots may still be on disk. */
static enum look look_at(struct span bytes, const struct first_erased *event)
{
	struct system_snapshot snapshot;
	struct record record;

	if (record_parse(bytes, &record) != 0 || record.position < event->position)
		return LOOK_STAYS;
	return system_snapshot_parse(&record, &snapshot) == 0 && !snapshot.deleted &&
			       snapshot.version >= event->version &&
			       (event->below == 0 || snapshot.version < event->below)
		       ? LOOK_GOES
		       : LOOK_ON;
}

/*
 * Sets *found to the position of the last snapshot on this node that may include the event: 0 if there is none, and UINT64_MAX if
 * the search was given up. *ever: the stream has had a snapshot.
 */
static int find_snapshots(struct store *store, const struct first_erased *event, uint64_t *found,
			  bool *ever, struct error *error)
{
	struct record_place place = {0};
	struct stream_status status = {0};
	struct buffer name, record;
	enum look look = LOOK_ON;

	buffer_init(&name);
	buffer_init(&record);
	system_stream_name(SYSTEM_SNAPSHOT_PREFIX, event->stream, &name);
	place.stream = buffer_span(&name);
	int rc = store_stream_status(store, place.stream, &status, error);

	place.version = event->is_deleted && status.first_version > 0 ? status.first_version - 1
								      : status.version;
	for (uint32_t i = 0; rc == 0 && look == LOOK_ON && i < LOOKS_MAX && place.version > 0;
	     place.version--) {
		buffer_clear(&record);
		rc = store_read_kept(store, &place, &record, error);
		if (rc == 0)
			look = look_at(buffer_span(&record), event);
		i += rc == 0 && is_emptied(buffer_span(&record)) ? 1 : LOOK_COST;
	}
	if (rc == -ENOENT || rc == -EIDRM) { /* it was collected, and so were all earlier ones */
		look = LOOK_STAYS;
		rc = 0;
	}
	*found = look == LOOK_ON && place.version > 0 ? UINT64_MAX : 0;
	if (look == LOOK_GOES)
		*found = record_position(record.data);
	*ever = status.version > 0;
	buffer_close(&name);
	buffer_close(&record);
	return rc;
}

/*
 * A backup may hold snapshots without the event that would lead a restore to them: another node may have collected an unreadable
 * event that this node still has. So the scope names the stream.
 */
static int add_snapshot_term(struct erasure_plan *plan, struct store *store,
			     const struct first_erased *event, struct error *error)
{
	struct stream_status status = {0};
	int rc = store_stream_status(store, event->stream, &status, error);

	if (rc == 0 && event->version < status.first_version)
		add_term(plan, SNAPSHOTS_ITEM, SCOPE_SNAPSHOTS, event->stream, event->version);
	return rc;
}

/* Erase the snapshots that may include the event: those of its version and later. */
static int add_snapshots(struct erasure_plan *plan, struct store *store,
			 const struct first_erased *event, struct error *error)
{
	uint64_t *from = map_get(&plan->snapshots, event->stream);
	uint64_t found = 0;
	bool ever = false;

	if (plan->keeps_snapshots || plan->stored.size > 0 ||
	    (from != NULL && *from <= event->version))
		return 0;
	int rc = find_snapshots(store, event, &found, &ever, error);

	if (rc == 0 && ever && plan->may_have_collected)
		rc = add_snapshot_term(plan, store, event, error);
	if (from != NULL)
		*from = event->version;
	if (rc != 0 || from != NULL || found == 0)
		return rc;
	if (plan->by != ERASE_BY_QUERY && plan->snapshot_bytes >= ERASURE_SNAPSHOT_BYTES_MAX)
		return error_set(error, -E2BIG,
				 "the erasure is too large: it would delete the snapshots of too "
				 "many streams; erase fewer events at a time");
	(void)map_put(&plan->snapshots, event->stream, event->version);
	plan->snapshot_bytes += event->stream.size;
	plan->snapshot_count++;
	return 0;
}

/*
 * Garbage collection leaves the last event of a stream in place, but without the tags by which a query would find it. So does the
 * placeholder of a stream that was imported without events.
 */
static int is_collected_or_emptied(struct erasure_plan *plan, struct store *store,
				   const struct first_erased *event, bool *collected,
				   struct error *error)
{
	const struct record_place place = {.stream = event->stream, .version = event->version};
	struct store_status status;
	struct record record;

	buffer_clear(&plan->record);
	int rc = store_read_kept(store, &place, &plan->record, error);

	store_get_status(store, &status);
	*collected = rc == -EIDRM ||
		     (rc == 0 && record_parse(buffer_span(&plan->record), &record) == 0 &&
		      record.data.size + record.metadata.size + record.tag_count == 0 &&
		      (record.created < status.created - LIMIT_ID_MEMORY_NS ||
		       record.type.data[0] == '$'));
	return rc == -EIDRM || rc == -ENOENT ? 0 : rc;
}

/* Checks the snapshots that may include this event, which can no longer be read. A stream loses its oldest events first. */
static int check_snapshots_from(struct erasure_plan *plan, struct store *store,
				struct first_erased event, bool is_whole, struct error *error)
{
	const struct span stream = event.stream;
	const uint64_t *erased_from = map_get(&plan->all_snapshots, stream);
	bool collected = true, ever = false;
	uint64_t found = 0;
	int rc = 0;

	if (erased_from == NULL)
		erased_from = map_get(&plan->snapshots, stream);
	if (erased_from != NULL && (event.below == 0 || *erased_from < event.below))
		event.below = *erased_from;
	/* An earlier leader may have collected, and so not found, truncated events that this node still has. */
	if (plan->node == plan->first_node && may_lack_events(plan))
		rc = is_collected_or_emptied(plan, store, &event, &collected, error);
	else
		collected = plan->node != plan->first_node;
	if (rc == 0 && collected && (event.below == 0 || event.below > event.version))
		rc = find_snapshots(store, &event, &found, &ever, error);
	if (rc != 0 || found == 0)
		return rc;
	if (is_whole && plan->by == ERASE_BY_QUERY && plan->terms.size > 0 &&
	    plan->scope.from == 1 && found <= plan->until &&
	    plan->snapshot_count < ERASURE_POSITIONS_MAX &&
	    plan->snapshot_bytes + stream.size < ERASURE_SNAPSHOT_BYTES_MAX)
		return add_snapshots(plan, store, &event, error);
	if (plan->more) /* the plan for the last events reports the stream, if it still must */
		return 0;
	if (plan->cursor.size == 0 && map_get(&plan->unverified, stream) == NULL) {
		(void)map_put(&plan->unverified, stream, 1);
		plan->unverified_bytes += stream.size;
	}
	return 0;
}

/*
 * Erases the snapshots of a stream if they certainly include collected events that the request covers, and otherwise names it.
 * Snapshots from before a deletion count too: they may still be on disk, and a restore can undo the deletion.
 */
static int check_snapshots(void *plan, struct store *store, struct span stream, bool is_whole,
			   struct error *error)
{
	struct stream_status status = {0};
	int rc = store_stream_status(store, stream, &status, error);
	const uint64_t begun = status.recreated_version > 0 ? status.recreated_version : 1;
	const struct first_erased deleted = {
		.stream = stream, .version = 1, .below = begun, .is_deleted = true};
	const struct first_erased current = {.stream = stream, .version = begun};

	if (rc == 0 && begun > 1)
		rc = check_snapshots_from(plan, store, deleted, is_whole, error);
	if (rc == 0 && status.first_version > begun)
		rc = check_snapshots_from(plan, store, current, is_whole, error);
	return rc;
}

/* ---- one event ---- */

static int add_event(struct erasure_plan *plan, struct store *store, const struct record *record,
		     struct error *error)
{
	struct first_erased event = {
		.stream = record->stream, .version = record->version, .position = record->position};
	const uint64_t *first = map_get(&plan->streams, record->stream);
	bool follows_collected = false;

	/* A retry only counts: its erasure is stored, whatever has become of the events. */
	if ((plan->fields & ERASE_MASK) != 0 &&
	    !mask_trial_add(&plan->trial, record, plan->fields, error) && plan->stored.size == 0) {
		plan->misfit = record->position;
		return -EINVAL;
	}
	if ((plan->fields & ERASE_MASK) != 0)
		mask_trial_compare(&plan->trial, record, store_is_erased(store, record->position));
	buffer_append(&plan->positions, &record->position, sizeof record->position);
	*map_put(&plan->types, record->type, 0) = record->position;
	int rc = tag_trial_add(&plan->tags, store, record, plan->fields, plan->replacement,
			       &plan->trial, error);

	if (rc != 0 || (first != NULL && *first <= record->version))
		return rc;
	*map_put(&plan->streams, record->stream, 0) = record->version;
	/* If a query matches the oldest event that a stream still has, assume that it matched the collected ones too. */
	if (plan->by == ERASE_BY_QUERY)
		rc = is_collected(plan, store, record->stream, record->version - 1,
				  &follows_collected, error);
	if (follows_collected)
		event = (struct first_erased){.stream = record->stream, .version = 1};
	return rc == 0 ? add_snapshots(plan, store, &event, error) : rc;
}

static bool is_full(const struct erasure_plan *plan)
{
	return erasure_plan_count(plan) >= ERASURE_POSITIONS_MAX ||
	       plan->snapshot_bytes >= ERASURE_SNAPSHOT_BYTES_MAX;
}

/* ---- events that are named one by one ---- */

/* `id` receives the bytes that the returned place points to. */
static struct record_place place_of(const struct erasure_plan *plan, struct span raw,
				    uint8_t id[UUID_BYTES])
{
	MP_UNPACK(value, raw);
	uint64_t number = 0;
	bool read = plan->by == ERASE_BY_IDS ? arguments_read_id(raw, id) : mp_u64(value, &number);

	ASSERT(read); /* the arguments were checked */
	return (struct record_place){.position = plan->by == ERASE_BY_POSITIONS ? number : 0,
				     .id = plan->by == ERASE_BY_IDS ? id : NULL,
				     .stream = plan->by == ERASE_BY_VERSIONS ? plan->stream
									     : (struct span){0},
				     .version = number};
}

/* Add an event that was collected, or an unknown id that may have belonged to one. */
static int add_collected(struct erasure_plan *plan, struct store *store,
			 const struct record_place *place, struct error *error)
{
	const struct first_erased event = {.stream = place->stream, .version = place->version};

	plan->lacks_streams = plan->by != ERASE_BY_VERSIONS;
	if (plan->by == ERASE_BY_IDS)
		add_term(plan, 0, SCOPE_ID, span_of(place->id, UUID_BYTES), 0);
	else if (plan->by == ERASE_BY_POSITIONS)
		add_term(plan, 0, SCOPE_POSITION, (struct span){0}, place->position);
	else
		add_term(plan, 0, SCOPE_VERSION, place->stream, place->version);
	return plan->by == ERASE_BY_VERSIONS ? add_snapshots(plan, store, &event, error) : 0;
}

static int add_wanted(struct erasure_plan *plan, struct store *store, struct span raw,
		      struct error *error)
{
	uint8_t id[UUID_BYTES];
	const struct record_place place = place_of(plan, raw, id);
	struct record record;

	buffer_clear(&plan->record);
	int rc = store_read_kept(store, &place, &plan->record, error);

	if (rc != 0 && rc != -ENOENT && rc != -EIDRM)
		return rc;
	if (rc == 0 && record_parse(buffer_span(&plan->record), &record) != 0)
		return error_set(error, -EBADMSG, "a stored event is corrupt and cannot be parsed");
	if (rc == 0 && system_is_erasable_stream(record.stream))
		return ++*map_put(&plan->named, span_of(&record.position, sizeof(uint64_t)), 0) > 1
			       ? 0
			       : add_event(plan, store, &record, error);
	if (plan->erasure.position != 0) { /* collected since the stored erasure */
		buffer_append(&plan->positions, &place.position, sizeof place.position);
		return 0;
	}
	buffer_append_span(&plan->missing, raw);
	plan->missing_count++;
	bool may_be_collected = rc == -EIDRM || (rc == -ENOENT && plan->by == ERASE_BY_IDS);

	return may_be_collected && (plan->by == ERASE_BY_VERSIONS ? may_lack_events(plan)
								  : plan->may_have_collected)
		       ? add_collected(plan, store, &place, error)
		       : 0;
}

static int step_wanted(struct erasure_plan *plan, struct store *store, bool *again,
		       struct error *error)
{
	size_t bytes = 0;
	int rc = 0;

	for (uint32_t i = 0;
	     rc == 0 && i < STEP_EVENTS && bytes < STEP_BYTES && plan->left.size > 0; i++) {
		uint64_t values;
		struct span raw = span_of(plan->left.data, mp_measure(plan->left, &values));

		plan->left = span_of(raw.data + raw.size, plan->left.size - raw.size);
		rc = add_wanted(plan, store, raw, error);
		bytes += plan->record.size;
	}
	*again = plan->left.size > 0;
	return rc;
}

/* ---- metadata documents ---- */

/* Sorts positions, and keeps each of the lowest ERASURE_POSITIONS_MAX once. */
static void sort(struct buffer *buffer)
{
	uint64_t *positions = (uint64_t *)(void *)buffer->data;
	size_t count = buffer->size / sizeof positions[0], kept = 1;

	if (count == 0)
		return;
	qsort(positions, count, sizeof positions[0], compare_u64);
	for (size_t i = 1; i < count && kept < ERASURE_POSITIONS_MAX; i++)
		if (positions[i] != positions[kept - 1])
			positions[kept++] = positions[i];
	buffer->size = kept * sizeof positions[0];
}

static int find_documents(void *arg, struct store *store, struct span stream, bool is_whole,
			  struct error *error)
{
	struct erasure_plan *plan = arg;
	struct read_range range = {.limit = STEP_EVENTS, .bytes_max = STEP_BYTES};
	struct stream_status status;
	struct buffer name = {0};
	struct page page = {0};
	int rc = 0;

	ASSERT(is_whole);
	system_stream_name(SYSTEM_METADATA_PREFIX, stream, &name);
	for (; rc == 0 && !page.end; range.from = page.next) {
		struct span record;

		buffer_clear(&page.records);
		rc = store_read_stream(store, buffer_span(&name), &range, &page, &status, error);
		struct mp_reader reader = mp_reader_of(buffer_span(&page.records));

		while (rc == 0 && mp_read_raw(&reader, &record)) {
			uint64_t position = record_position(record.data);

			if (position >= plan->from && position <= plan->until)
				buffer_append(&plan->documents, &position, sizeof position);
		}
		if (plan->documents.size > 2 * sizeof(uint64_t) * ERASURE_POSITIONS_MAX)
			sort(&plan->documents);
	}
	buffer_close(&name);
	buffer_close(&page.records);
	return rc;
}

/* Adds the documents before a position, so that a full plan covers everything before plan->from. */
static int add_documents(struct erasure_plan *plan, struct store *store, uint64_t before,
			 struct error *error)
{
	const uint64_t *positions = (const uint64_t *)(const void *)plan->documents.data;
	size_t count = plan->documents.size / sizeof positions[0];
	struct record record;
	int rc = 0;

	while (rc == 0 && !is_full(plan) && plan->documents_added < count &&
	       positions[plan->documents_added] < before) {
		const struct record_place place = {.position = positions[plan->documents_added++]};

		buffer_clear(&plan->record);
		rc = store_read_kept(store, &place, &plan->record, error);
		if (rc == 0 && record_parse(buffer_span(&plan->record), &record) != 0)
			return error_set(error, -EBADMSG,
					 "a stored record is corrupt and cannot be parsed");
		if (rc == 0)
			rc = add_event(plan, store, &record, error);
		plan->from = place.position + 1;
	}
	return rc;
}

/* ---- events that match a query ---- */

static int add_page(struct erasure_plan *plan, struct store *store, struct page *page,
		    struct error *error)
{
	struct span left = buffer_span(&page->records);
	struct record record;
	int rc = 0;

	for (uint32_t i = 0; rc == 0 && i < page->count && !is_full(plan); i++) {
		if (record_parse(left, &record) != 0)
			return error_set(error, -EBADMSG,
					 "a stored event is corrupt and cannot be parsed");
		left = span_of(left.data + record.bytes.size, left.size - record.bytes.size);
		if (record.position > plan->until) {
			page->end = true;
			break;
		}
		rc = add_documents(plan, store, record.position, error);
		if (rc != 0 || is_full(plan))
			break;
		rc = add_event(plan, store, &record, error);
		plan->from = record.position + 1;
	}
	return rc;
}

static int step_query(struct erasure_plan *plan, struct store *store, bool *again,
		      struct error *error)
{
	struct read_range range = {.from = plan->from,
				   .limit = STEP_EVENTS,
				   .bytes_max = STEP_BYTES,
				   .with_hidden = true};
	struct page page = {0};

	buffer_init(&page.records);
	int rc = store_read_query(store, &plan->query, &range, &page, error);

	if (rc == 0)
		rc = add_page(plan, store, &page, error);
	if (rc == 0)
		rc = add_documents(plan, store, page.end ? UINT64_MAX : page.next, error);
	buffer_close(&page.records);
	if (rc != 0)
		return rc;
	plan->more = is_full(plan) && plan->from <= plan->until;
	if (!is_full(plan) && !page.end)
		plan->from = page.next;
	*again = !is_full(plan) && !page.end && plan->from <= plan->until;
	return 0;
}

/* ---- the scope of a query ---- */

bool erasure_item_covers_stream(const struct query *query, const struct query_item *item,
				struct span stream)
{
	const struct record any_event = {.stream = stream};

	return item->count[QUERY_TYPES] == 0 && query_item_matches(query, item, &any_event);
}

/*
 * Inspect a stream that the item names. Sets *has_gaps if the stream may have lost events. If `until` precedes all events that
 * it still has, none of them has led to its snapshots, so add those here.
 */
static int check_named_stream(struct erasure_plan *plan, struct store *store,
			      const struct query_item *item, struct span stream, bool *has_gaps,
			      struct error *error)
{
	const struct first_erased event = {.stream = stream, .version = 1};
	struct stream_status status = {0};
	bool collected = false;
	int rc = store_stream_status(store, stream, &status, error);

	*has_gaps = *has_gaps || (status.version > 0 && status.count < status.version);
	if (rc == 0 && plan->scope.from == 1 && !plan->more &&
	    map_get(&plan->streams, stream) == NULL &&
	    erasure_item_covers_stream(&plan->query, item, stream))
		rc = is_collected(plan, store, stream, 1, &collected, error);
	return collected ? add_snapshots(plan, store, &event, error) : rc;
}

static int add_query_item(struct erasure_plan *plan, struct store *store, uint32_t number,
			  struct error *error)
{
	static const enum scope_kind kinds[QUERY_PARTS] = {[QUERY_TYPES] = SCOPE_TYPE,
							   [QUERY_TAGS] = SCOPE_TAG,
							   [QUERY_CATEGORIES] = SCOPE_CATEGORY,
							   [QUERY_STREAMS] = SCOPE_STREAM};
	const struct query *query = &plan->query;
	const struct query_item *item = query_item(query, number);
	bool has_gaps = item->count[QUERY_STREAMS] == 0;
	int rc = 0;

	for (uint32_t i = 0; rc == 0 && i < item->count[QUERY_STREAMS]; i++)
		rc = check_named_stream(plan, store, item,
					query_item_names(query, item, QUERY_STREAMS)[i], &has_gaps,
					error);
	if (rc != 0 || !has_gaps)
		return rc;
	for (enum query_part part = 0; part < QUERY_PARTS; part++)
		for (uint32_t i = 0; i < item->count[part]; i++)
			add_term(plan, number, kinds[part], query_item_names(query, item, part)[i],
				 0);
	if (item->prefix.size > 0)
		add_term(plan, number, SCOPE_PREFIX, item->prefix, item->prefix.size);
	return 0;
}

static int add_query_scope(struct erasure_plan *plan, struct store *store, struct error *error)
{
	/* Check again, because the first collection may have run during the search. */
	int rc = erasure_plan_check_collected(plan, store, error);

	if (plan->more)
		plan->scope.until = plan->from - 1;
	if (!plan->may_have_collected || plan->scope.from > plan->scope.until)
		return rc;
	for (uint32_t i = 0; rc == 0 && i < query_item_count(&plan->query); i++)
		rc = add_query_item(plan, store, i, error);
	return rc;
}

/* ---- the first step and the last ---- */

/* As snapshot_bytes counts them. */
static size_t snapshot_bytes_of(const struct erasure_record *erasure)
{
	struct span streams = erasure->snapshots;
	struct span stream;
	uint64_t version;
	size_t bytes = 0;

	while (erasure_next_snapshots(&streams, &stream, &version))
		bytes += stream.size;
	return bytes;
}

/* Compares what is still known of a stored erasure with the request. Its events may have lost the tags that selected them. */
static bool may_be_same(struct erasure_plan *plan, struct store *store,
			const struct erasure_record *erasure)
{
	struct span positions = erasure->packed;
	struct record_place first = {0};
	struct record event;
	struct error ignored;

	if (((erasure->fields ^ plan->fields) & ~(unsigned)ERASE_COPIES) != 0 ||
	    !span_equal(erasure_given(erasure->fields, erasure->replacement), plan->replacement))
		return false;
	buffer_clear(&plan->record);
	if (!erasure_next_position(&positions, &first.position) ||
	    store_read_kept(store, &first, &plan->record, &ignored) != 0 ||
	    record_parse(buffer_span(&plan->record), &event) != 0 || event.stream.data[0] == '$')
		return true;
	positions = plan->wanted;
	for (uint64_t position;
	     plan->by == ERASE_BY_POSITIONS && erasure_next_position(&positions, &position);)
		if (position == first.position)
			return true;
	return plan->by == ERASE_BY_IDS ||
	       (plan->by == ERASE_BY_VERSIONS && span_equal(plan->stream, event.stream)) ||
	       (plan->by == ERASE_BY_QUERY && erasure_scan_selects(&plan->query, event.stream));
}

/* The request was sent before, and its answer was lost: what was erased then is looked at, and no more. */
static int find_stored(struct erasure_plan *plan, struct store *store, struct error *error)
{
	struct erasure_record erasure;
	int rc = store_read_id(store, plan->id, &plan->stored, error);

	if (rc == -ENOENT || rc == -EIDRM)
		return 0;
	if (rc != 0)
		return rc;
	if (record_parse(buffer_span(&plan->stored), &plan->erasure) != 0)
		return error_set(error, -EBADMSG,
				 "a stored record is corrupt and cannot be parsed");
	if (erasure_parse(&plan->erasure, &erasure) != 0) {
		/* The machine will say that the id is taken. */
		buffer_clear(&plan->stored);
		plan->erasure = (struct record){0};
		return 0;
	}
	if (!may_be_same(plan, store, &erasure))
		return error_set(
			error, -EEXIST,
			"this id belongs to another erasure; give each request its own id");
	if (plan->by == ERASE_BY_QUERY)
		plan->more = erasure.count >= ERASURE_POSITIONS_MAX ||
			     snapshot_bytes_of(&erasure) >= ERASURE_SNAPSHOT_BYTES_MAX;
	struct erasure_scope scope;

	if (plan->by == ERASE_BY_IDS || plan->by == ERASE_BY_POSITIONS)
		plan->lacks_streams =
			erasure_scope_parse(erasure.scope, &scope) && scope.terms.size > 0;
	plan->by = ERASE_BY_POSITIONS;
	plan->wanted = erasure.packed;
	plan->snapshot_count = erasure.snapshot_count;
	return 0;
}

static int begin(struct erasure_plan *plan, struct store *store, struct error *error)
{
	int rc = plan->is_resumed ? 0 : find_stored(plan, store, error);
	uint64_t head = store_head(store);
	struct store_identity identity = {0};

	if (plan->until == 0 || plan->until > head)
		plan->until = head;
	plan->left = plan->wanted;
	plan->stage = plan->is_resumed ? PLAN_SNAPSHOTS : PLAN_DOCUMENTS;
	if (!plan->is_resumed && plan->by == ERASE_BY_QUERY && (plan->fields & ERASE_DATA) != 0)
		plan->scan = (struct erasure_scan){.query = &plan->query,
						   .prefix = SYSTEM_METADATA_PREFIX,
						   .whole_streams = true};
	plan->scope = (struct erasure_scope){
		.with_snapshots = !plan->keeps_snapshots, .from = plan->from, .until = plan->until};
	if (rc == 0)
		rc = store_get_identity(store, &identity, error);
	memcpy(plan->scope.salt, identity.cluster_id, SCOPE_SALT_BYTES);
	plan->node = identity.node_id;
	if (!plan->is_resumed)
		plan->first_node = plan->node;
	return rc == 0 ? erasure_plan_check_collected(plan, store, error) : rc;
}

static int step_documents(struct erasure_plan *plan, struct store *store, struct error *error)
{
	int rc = erasure_scan_is_done(&plan->scan)
			 ? 0
			 : erasure_scan_step(&plan->scan, store, find_documents, plan, error);

	if (erasure_scan_is_done(&plan->scan)) {
		sort(&plan->documents);
		plan->stage = PLAN_EVENTS;
	}
	return rc;
}

static int step_events(struct erasure_plan *plan, struct store *store, struct error *error)
{
	bool again = false;
	int rc = plan->by == ERASE_BY_QUERY ? step_query(plan, store, &again, error)
					    : step_wanted(plan, store, &again, error);

	if (rc != 0 || again)
		return rc;
	if (plan->by == ERASE_BY_QUERY)
		rc = add_query_scope(plan, store, error);
	sort(&plan->positions);
	if (plan->erasure.position != 0 && plan->positions.size > 0) {
		const uint64_t *positions = (const uint64_t *)(const void *)plan->positions.data;

		plan->from = positions[erasure_plan_count(plan) - 1] + 1;
	}
	if (plan->lacks_streams)
		query_add_item(&plan->query); /* it selects all streams */
	buffer_close(&plan->scan.after);
	plan->scan = (struct erasure_scan){.query = &plan->query, .prefix = SYSTEM_SNAPSHOT_PREFIX};
	bool scans = may_lack_events(plan) && !plan->keeps_snapshots &&
		     (plan->scope.from == 1 || !plan->more) && !erasure_scan_is_done(&plan->scan);

	plan->stage = scans ? PLAN_SNAPSHOTS : PLAN_MADE;
	return rc;
}

static int step_snapshots(struct erasure_plan *plan, struct store *store, struct error *error)
{
	int rc = erasure_scan_step(&plan->scan, store, check_snapshots, plan, error);
	bool is_done = erasure_scan_is_done(&plan->scan);
	bool is_at_limit = plan->scan.listed >= SCANNED_STREAMS_MAX &&
			   (plan->is_resumed || plan->unverified.count > 0);
	bool ends_page = is_at_limit || plan->unverified_bytes >= UNVERIFIED_PAGE_BYTES;

	if (ends_page && !is_done && !plan->more && plan->cursor.size == 0)
		erasure_plan_write_cursor(plan);
	/* An erasure searches beyond a full page, because it may still find snapshots to erase. */
	if (is_done || (plan->is_resumed ? ends_page : is_at_limit))
		plan->stage = PLAN_MADE;
	return rc;
}

int erasure_plan_step(struct erasure_plan *plan, struct store *store, bool *again,
		      struct error *error)
{
	int rc = plan->stage == PLAN_BEGIN ? begin(plan, store, error) : 0;

	if (rc == 0 && plan->stage == PLAN_DOCUMENTS)
		rc = step_documents(plan, store, error);
	if (rc == 0 && plan->stage == PLAN_EVENTS)
		rc = step_events(plan, store, error);
	if (rc == 0 && plan->stage == PLAN_SNAPSHOTS)
		rc = step_snapshots(plan, store, error);
	*again = rc == 0 && plan->stage != PLAN_MADE;
	return rc;
}
