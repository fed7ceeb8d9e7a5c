#include "storage/tables/erasures.h"

#include "base/assert.h"
#include "base/memory.h"
#include "base/mp.h"
#include "base/thread.h"
#include "storage/format/system_record.h"

#include <stdlib.h>

void erasures_init(struct erasures *erasures)
{
	*erasures = (struct erasures){.first = NULL};
	thread_lock_init(&erasures->lock);
}

static void free_one(struct erasure *erasure)
{
	memory_free(erasure->replacement);
	memory_free(erasure->places);
	memory_free(erasure);
}

void erasures_close(struct erasures *erasures)
{
	while (erasures->first != NULL) {
		struct erasure *next = erasures->first->next;

		free_one(erasures->first);
		erasures->first = next;
	}
	hidden_close(&erasures->pending);
	hidden_close(&erasures->untagged);
	hidden_close(&erasures->erased);
	pthread_rwlock_destroy(&erasures->lock);
}

static int compare_places(const void *left, const void *right)
{
	const struct erased_place *a = left, *b = right;

	return (a->position > b->position) - (a->position < b->position);
}

static void read_places(struct erasure *erasure, const struct erasure_record *record,
			struct span snapshots)
{
	struct span positions = record->packed;
	size_t more = snapshots.size / sizeof(struct erased_place);

	erasure->places = memory_zeroed(record->count + more + 1, sizeof(struct erased_place));
	while (erasure_next_position(&positions, &erasure->places[erasure->count].position))
		erasure->count++;
	if (more == 0)
		return;
	memcpy(&erasure->places[erasure->count], snapshots.data, snapshots.size);
	erasure->count += (uint32_t)more;
	qsort(erasure->places, erasure->count, sizeof(struct erased_place), compare_places);
}

static void note_events(struct erasures *erasures, const struct erasure_record *record)
{
	struct span positions = record->packed;
	uint64_t position;

	while (erasure_next_position(&positions, &position)) {
		hidden_set(&erasures->erased, position);
		if ((record->fields & ERASE_TAGS) != 0)
			hidden_set(&erasures->untagged, position);
	}
}

/* The lock is held for writing. */
static void mark(struct erasures *erasures, const struct erasure *erasure)
{
	for (uint32_t i = 0; i < erasure->count; i++)
		hidden_set(&erasures->pending, erasure->places[i].position);
}

void erasures_add(struct erasures *erasures, const struct record *record,
		  const struct erasure_record *asked, struct span snapshots, bool is_done)
{
	struct erasure *erasure = memory_zeroed(1, sizeof *erasure), **end = &erasures->first;

	atomic_store(&erasures->last, record->version);
	atomic_store(&erasures->last_position, record->position);
	erasure->version = record->version;
	erasure->record = record->position;
	erasure->fields = asked->fields;
	erasure->replacement = memory_copy(asked->replacement.data, asked->replacement.size);
	erasure->replacement_bytes = asked->replacement.size;
	read_places(erasure, asked, snapshots);
	if (is_done) {
		note_events(erasures, asked);
		free_one(erasure);
		return;
	}
	pthread_rwlock_wrlock(&erasures->lock);
	while (*end != NULL)
		end = &(*end)->next;
	*end = erasure;
	mark(erasures, erasure);
	/* Under the lock, so that a read that finds an event emptied also finds it flagged, and the other way around. */
	note_events(erasures, asked);
	pthread_rwlock_unlock(&erasures->lock);
}

static const struct erased_place *find(const struct erasure *erasure, uint64_t position)
{
	uint32_t low = 0, high = erasure->count;

	while (low < high) {
		uint32_t middle = low + (high - low) / 2;

		if (erasure->places[middle].position < position)
			low = middle + 1;
		else
			high = middle;
	}
	return low < erasure->count && erasure->places[low].position == position
		       ? &erasure->places[low]
		       : NULL;
}

bool erasure_takes(const struct erased_place *place, struct span bytes)
{
	struct system_snapshot snapshot;
	struct record record;

	if (place->snapshot_from == 0)
		return true;
	int rc = record_parse(bytes, &record);

	ASSERT(rc == 0);
	/* One that was erased before is empty. */
	return record.data.size > 0 &&
	       (system_snapshot_parse(&record, &snapshot) != 0 ||
		(!snapshot.deleted && snapshot.version >= place->snapshot_from));
}

bool erasures_apply(struct erasures *erasures, struct span bytes, uint64_t head,
		    struct buffer *into)
{
	struct span replacement = {0};
	struct record record;
	unsigned fields = 0;

	if (!erasures_has(erasures, record_position(bytes.data)))
		return false;
	int rc = record_parse(bytes, &record);
	ASSERT(rc == 0);
	pthread_rwlock_rdlock(&erasures->lock);
	for (const struct erasure *at = erasures->first; at != NULL; at = at->next) {
		const struct erased_place *place =
			at->record <= head ? find(at, record.position) : NULL;

		if (place == NULL || !erasure_takes(place, bytes))
			continue;
		fields |= at->fields;
		if ((at->fields & ERASE_DATA) != 0)
			replacement = span_of(at->replacement, at->replacement_bytes);
	}
	if (fields != 0 && record.stream.data[0] == '$') /* a snapshot or metadata */
		erasure_empty(&record, ERASE_ALL, span_of(NULL, 0), into);
	else if (fields != 0)
		erasure_empty(&record, fields, replacement, into);
	pthread_rwlock_unlock(&erasures->lock);
	return fields != 0;
}

bool erasures_untagged_by(struct erasures *erasures, uint64_t position, uint64_t head)
{
	if (!is_hidden(&erasures->untagged, position))
		return false;
	if (!erasures_has(erasures, position))
		return true;
	pthread_rwlock_rdlock(&erasures->lock);
	const struct erasure *first = erasures->first;

	while (first != NULL &&
	       ((first->fields & ERASE_TAGS) == 0 || find(first, position) == NULL))
		first = first->next;
	bool untagged = first == NULL || first->record <= head;

	pthread_rwlock_unlock(&erasures->lock);
	return untagged;
}

/* ---- out of the tables ---- */

struct erasure *erasures_next(struct erasures *erasures)
{
	pthread_rwlock_rdlock(&erasures->lock);
	struct erasure *next = erasures->first;

	while (next != NULL && next->done_ms != 0)
		next = next->next;
	pthread_rwlock_unlock(&erasures->lock);
	return next;
}

/* Forget the first ones, when no read can see the tables as they were before. The lock is held for writing. */
static void forget(struct erasures *erasures, int64_t now_ms)
{
	bool forgets = false;

	while (erasures->first != NULL && erasures->first->done_ms != 0 &&
	       erasures->first->done_ms + ERASURES_REST_MS < now_ms) {
		struct erasure *first = erasures->first;

		for (uint32_t i = 0; i < first->count; i++)
			hidden_clear(&erasures->pending, first->places[i].position);
		erasures->first = first->next;
		free_one(first);
		forgets = true;
	}
	for (const struct erasure *at = erasures->first; forgets && at != NULL; at = at->next)
		mark(erasures, at); /* some positions are in several */
}

void erasures_done(struct erasures *erasures, struct erasure *erasure, uint32_t at, int64_t now_ms)
{
	pthread_rwlock_wrlock(&erasures->lock);
	ASSERT(at >= erasure->at && at <= erasure->count);
	erasure->at = at;
	if (at == erasure->count) {
		erasure->done_ms = now_ms;
		atomic_store(&erasures->emptied, erasure->version);
	}
	forget(erasures, now_ms);
	pthread_rwlock_unlock(&erasures->lock);
}
