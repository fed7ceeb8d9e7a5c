#include "storage/tables/erasures.h"

#include "base/assert.h"
#include "base/compare.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "base/thread.h"
#include "storage/format/reasons.h"
#include "storage/tags/tag_copies.h"

#include <stdlib.h>

struct pending_place {
	struct hash_table_link link; /* in erasures->by_position */
	const struct erasure *erasure;
	struct erased_place place;
};

struct erasure {
	struct erasure *next; /* a later one */
	uint64_t version;     /* the number of the erasure */
	uint64_t record;      /* the position of its record */
	struct parsed_erasure parsed;
	uint8_t *replacement; /* `parsed` and `mask` point into it */
	struct mask mask;
	int64_t done_ms; /* 0: not yet */
	size_t count;
	struct pending_place places[];
};

/* Never changes, and stays until the store is closed. */
struct rule_set {
	struct rule_set *next;
	struct buffer text;
	struct tag_rules rules;
};

/* ---- the index of places; the lock is held ---- */

static const struct pending_place *place_from(struct hash_table_link *link, uint64_t position)
{
	for (; link != NULL; link = hash_table_next(link)) {
		const struct pending_place *pending =
			CONTAINER_OF(link, struct pending_place, link);

		if (pending->place.position == position)
			return pending;
	}
	return NULL;
}

/* Returns one of the places at this position, or NULL. next_place() returns the others, in any order. */
static const struct pending_place *first_place(const struct erasures *erasures, uint64_t position)
{
	return place_from(
		hash_table_first(&erasures->by_position, hash_table_hash_number(position)),
		position);
}

static const struct pending_place *next_place(const struct pending_place *pending)
{
	return place_from(hash_table_next(&pending->link), pending->place.position);
}

static void add_place(struct erasures *erasures, struct erasure *erasure, struct erased_place place)
{
	struct pending_place *pending = &erasure->places[erasure->count++];

	*pending = (struct pending_place){.erasure = erasure, .place = place};
	hash_table_put(&erasures->by_position, &pending->link,
		       hash_table_hash_number(place.position));
	hidden_set(&erasures->pending, place.position);
}

static void forget_first(struct erasures *erasures)
{
	struct erasure *erasure = erasures->first;

	for (size_t i = 0; i < erasure->count; i++) {
		uint64_t position = erasure->places[i].place.position;

		hash_table_remove(&erasures->by_position, &erasure->places[i].link);
		if (first_place(erasures, position) == NULL)
			hidden_clear(&erasures->pending, position);
	}
	erasures->first = erasure->next;
	mask_close(&erasure->mask);
	memory_free(erasure->replacement);
	memory_free(erasure);
}

/* ---- adding ---- */

void erasures_init(struct erasures *erasures, const struct hidden *deleted)
{
	*erasures = (struct erasures){.deleted = deleted};
	hash_table_init(&erasures->by_position);
	thread_lock_init(&erasures->lock);
}

void erasures_close(struct erasures *erasures)
{
	while (erasures->first != NULL)
		forget_first(erasures);
	for (struct rule_set *set = erasures->rule_sets, *next; set != NULL; set = next) {
		next = set->next;
		buffer_close(&set->text);
		tag_rules_close(&set->rules);
		memory_free(set);
	}
	hash_table_close(&erasures->by_position);
	memory_free(erasures->batch.positions);
	hidden_close(&erasures->pending);
	hidden_close(&erasures->untagged);
	hidden_close(&erasures->retagged);
	hidden_close(&erasures->erased);
	hidden_close(&erasures->masked);
	hidden_close(&erasures->dataless);
	hidden_close(&erasures->lacking);
	pthread_rwlock_destroy(&erasures->lock);
}

/* Returns the erasure's parsed tag rules, or NULL if it has no valid ones. */
static const struct tag_rules *add_rules(struct erasures *erasures,
					 const struct erasure_record *record)
{
	struct span exempt;
	const struct span text = erasure_rules(record->fields, record->replacement, &exempt);
	struct rule_set *set = erasures->rule_sets;
	struct error ignored;

	if (text.size == 0)
		return NULL;
	while (set != NULL && !span_equal(buffer_span(&set->text), text))
		set = set->next;
	if (set != NULL)
		return &set->rules;
	set = memory_zeroed(1, sizeof *set);
	if (tag_rules_parse(&set->rules, text, &ignored) != 0) {
		tag_rules_close(&set->rules);
		memory_free(set);
		return NULL;
	}
	buffer_append_span(&set->text, text);
	set->next = erasures->rule_sets;
	erasures->rule_sets = set;
	return &set->rules;
}

static void note_events(struct erasures *erasures, const struct erasure_record *record)
{
	struct span positions = record->packed;
	uint64_t position;

	while (erasure_next_position(&positions, &position)) {
		hidden_set(&erasures->erased, position);
		if (erasure_removes_derived_tags(record->fields))
			hidden_set(&erasures->retagged, position);
		if ((record->fields & ERASE_TAGS) != 0)
			hidden_set(&erasures->untagged, position);
		else if ((record->fields & ERASE_DATA) != 0)
			hidden_set(&erasures->dataless, position);
		else if ((record->fields & ERASE_MASK) != 0)
			hidden_set(&erasures->masked, position);
	}
}

static void parse_erasure(struct erasure *erasure, const struct erasure_record *asked,
			  const struct tag_rules *rules)
{
	struct parsed_erasure *parsed = &erasure->parsed;

	erasure->replacement = memory_copy(asked->replacement.data, asked->replacement.size);
	*parsed = (struct parsed_erasure){
		.fields = asked->fields,
		.replacement = span_of(erasure->replacement, asked->replacement.size),
		.mask = &erasure->mask,
		.rules = rules};
	(void)erasure_rules(parsed->fields, parsed->replacement, &parsed->exempt);
	if ((parsed->fields & ERASE_MASK) != 0)
		mask_init(&erasure->mask, erasure_given(parsed->fields, parsed->replacement));
}

static void add_pending(struct erasures *erasures, const struct record *record,
			const struct erasure_record *asked, const struct tag_rules *rules,
			struct span snapshots)
{
	const struct erased_place *more = (const void *)snapshots.data;
	size_t more_count = snapshots.size / sizeof *more;
	struct erasure *erasure = memory_zeroed(
		1, sizeof *erasure + (asked->count + more_count) * sizeof erasure->places[0]);
	struct span positions = asked->packed;
	uint64_t position;

	erasure->version = record->version;
	erasure->record = record->position;
	parse_erasure(erasure, asked, rules);
	while (erasure_next_position(&positions, &position))
		add_place(erasures, erasure, (struct erased_place){.position = position});
	for (size_t i = 0; i < more_count; i++)
		add_place(erasures, erasure, more[i]);
	if (erasures->first == NULL)
		erasures->first = erasure;
	else
		erasures->newest->next = erasure;
	erasures->newest = erasure;
	if (erasures->waiting == NULL)
		erasures->waiting = erasure;
}

void erasures_add(struct erasures *erasures, const struct record *record,
		  const struct erasure_record *erasure, struct span snapshots, bool is_done)
{
	const struct tag_rules *rules = add_rules(erasures, erasure);

	/* In this order, so that a thread that sees the number also sees the position. */
	atomic_store(&erasures->last_position, record->position);
	atomic_store(&erasures->last, record->version);
	pthread_rwlock_wrlock(&erasures->lock);
	if (!is_done)
		add_pending(erasures, record, erasure, rules, snapshots);
	/* Under the lock, so that a read that finds an event emptied also finds it flagged, and the other way around. */
	note_events(erasures, erasure);
	pthread_rwlock_unlock(&erasures->lock);
}

/* ---- reading ---- */

bool erasure_takes(const struct erased_place *place, struct span bytes)
{
	struct system_snapshot snapshot;
	struct record record;

	if (place->snapshot_from == 0)
		return true;
	int rc = record_parse(bytes, &record);

	ASSERT(rc == 0);
	/* A snapshot that was erased before is empty. */
	return record.data.size > 0 &&
	       (system_snapshot_parse(&record, &snapshot) != 0 ||
		(!snapshot.deleted && snapshot.version >= place->snapshot_from));
}

bool erasures_cover_reason(const struct erasures *erasures, uint64_t event, uint64_t stored)
{
	return is_hidden(&erasures->erased, event) ||
	       (stored < atomic_load(&erasures->last_position) &&
		(is_hidden(erasures->deleted, event) || is_hidden(&erasures->lacking, event)));
}

struct stored_reasons {
	const struct erasures *erasures;
	uint64_t position;
};

static bool is_reason_covered(void *arg, uint64_t event)
{
	const struct stored_reasons *stored = arg;

	return erasures_cover_reason(stored->erasures, event, stored->position);
}

static int compare_numbers(const void *a, const void *b)
{
	const struct erasure *left = *(const struct erasure *const *)a;
	const struct erasure *right = *(const struct erasure *const *)b;

	return (left->version > right->version) - (left->version < right->version);
}

/*
 * Applies an event's erasures one after another, because a mask depends on the earlier ones. `common` has the fields that
 * every step erases, unless one has tag rules, which must see those fields as they were. The lock is held.
 */
static void apply_in_order(const struct erasures *erasures, struct record event, uint64_t head,
			   unsigned common, struct buffer *into)
{
	struct buffer found = {0};
	struct buffer steps[2] = {0};
	size_t count = 0;

	for (const struct pending_place *at = first_place(erasures, event.position); at != NULL;
	     at = next_place(at), count++)
		buffer_append(&found, (const void *)&at->erasure, sizeof(struct erasure *));
	const struct erasure *const *sorted = (const void *)found.data;

	if (count > 1)
		qsort(found.data, count, sizeof(struct erasure *), compare_numbers);
	for (size_t i = 0; i < count; i++)
		common = sorted[i]->parsed.rules == NULL ? common : 0;
	for (size_t i = 0; i < count && sorted[i]->record <= head; i++) {
		struct buffer *next = &steps[i % 2];
		struct parsed_erasure step = sorted[i]->parsed;

		step.fields |= common;
		buffer_clear(next);
		tag_copies_erase_parsed(&event, &step, next);
		int rc = record_parse(buffer_span(next), &event);

		ASSERT(rc == 0);
	}
	buffer_append_span(into, event.bytes);
	buffer_close(&steps[0]);
	buffer_close(&steps[1]);
	buffer_close(&found);
}

bool erasures_apply(struct erasures *erasures, struct span bytes, uint64_t head,
		    struct buffer *into)
{
	const struct erasure *replacing = NULL; /* the last one that erases the data */
	struct span replacement = {0};
	struct record record;
	unsigned fields = 0;

	if (!erasures_may_change(erasures, bytes.data))
		return false;
	int rc = record_parse(bytes, &record);

	ASSERT(rc == 0);
	if (system_is_checkpoint_stream(record.stream))
		return reasons_erase(&record, is_reason_covered,
				     &(struct stored_reasons){erasures, record.position}, into);
	pthread_rwlock_rdlock(&erasures->lock);
	for (const struct pending_place *at = first_place(erasures, record.position); at != NULL;
	     at = next_place(at)) {
		if (at->erasure->record > head || !erasure_takes(&at->place, bytes))
			continue;
		fields |= at->erasure->parsed.fields;
		if ((at->erasure->parsed.fields & ERASE_DATA) != 0 &&
		    (replacing == NULL || replacing->version < at->erasure->version))
			replacing = at->erasure;
	}
	if (replacing != NULL)
		replacement = replacing->parsed.replacement;
	if (fields != 0 && !erasure_only_marks(fields) &&
	    record.stream.data[0] == '$') /* a snapshot or metadata */
		erasure_empty(&record, ERASE_ALL, span_of(NULL, 0), into);
	else if ((fields & ERASE_MASK) !=
		 0) /* as below, erased metadata takes no room from new data */
		apply_in_order(erasures, record, head, fields & ERASE_METADATA, into);
	else if (fields != 0)
		tag_copies_erase(&record, fields, replacement, into);
	pthread_rwlock_unlock(&erasures->lock);
	return fields != 0;
}

bool erasures_must_rewrite(struct erasures *erasures, struct span record, uint64_t head)
{
	bool must = false;

	pthread_rwlock_rdlock(&erasures->lock);
	for (const struct pending_place *at = first_place(erasures, record_position(record.data));
	     at != NULL && !must; at = next_place(at))
		must = at->erasure->done_ms == 0 && at->erasure->record <= head &&
		       erasure_takes(&at->place, record);
	pthread_rwlock_unlock(&erasures->lock);
	return must;
}

bool erasures_untagged_by(struct erasures *erasures, uint64_t position, uint64_t head)
{
	uint64_t earliest = UINT64_MAX; /* of the erasures that remove its tags */

	if (!is_hidden(&erasures->untagged, position))
		return false;
	if (!is_hidden(&erasures->pending, position))
		return true;
	pthread_rwlock_rdlock(&erasures->lock);
	for (const struct pending_place *at = first_place(erasures, position); at != NULL;
	     at = next_place(at))
		if ((at->erasure->parsed.fields & ERASE_TAGS) != 0 &&
		    at->erasure->record < earliest)
			earliest = at->erasure->record;
	pthread_rwlock_unlock(&erasures->lock);
	return earliest == UINT64_MAX || earliest <= head;
}

bool erasures_may_mask_tag(const struct erasures *erasures, struct span tag)
{
	for (const struct rule_set *set = erasures->rule_sets; set != NULL; set = set->next)
		if (tag_copies_may_derive(&set->rules, tag))
			return true;
	return false;
}

static bool has_tag(struct span record, struct span tag)
{
	struct record event;
	const int rc = record_parse(record, &event);

	ASSERT(rc == 0);
	for (uint32_t i = 0; i < event.tag_count; i++)
		if (span_equal(event.tags[i], tag))
			return true;
	return false;
}

bool erasures_leave_tag(struct erasures *erasures, struct span record, struct span tag,
			uint64_t head)
{
	struct buffer erased = {0};
	/* No erasure adds a tag, so a record that is rewritten already needs no further work. */
	const bool stays =
		has_tag(record, tag) && (!erasures_apply(erasures, record, head, &erased) ||
					 has_tag(buffer_span(&erased), tag));

	buffer_close(&erased);
	return stays;
}

bool erasures_have_taken_tags(const struct erasures *erasures)
{
	return hidden_count(&erasures->untagged) + hidden_count(&erasures->retagged) > 0;
}

bool erasures_is_masked(const struct erasures *erasures, uint64_t position)
{
	return is_hidden(&erasures->masked, position) &&
	       !is_hidden(&erasures->dataless, position) &&
	       !is_hidden(&erasures->untagged, position);
}

/* ---- batches ---- */

uint64_t erasures_next_position(struct erasures *erasures)
{
	pthread_rwlock_rdlock(&erasures->lock);
	uint64_t position = erasures->waiting != NULL ? erasures->waiting->record : UINT64_MAX;

	pthread_rwlock_unlock(&erasures->lock);
	return position;
}

const struct erasure_batch *erasures_batch(struct erasures *erasures, uint64_t head)
{
	struct erasure_batch *batch = &erasures->batch;
	struct buffer all = {0};

	if (batch->positions != NULL)
		return batch;
	if (erasures_next_position(erasures) > head)
		return NULL;
	pthread_rwlock_rdlock(&erasures->lock);
	for (const struct erasure *at = erasures->waiting;
	     at != NULL && at->record <= head &&
	     all.size < ERASURES_BATCH_POSITIONS * sizeof(uint64_t);
	     at = at->next) {
		batch->version = at->version;
		for (size_t i = 0; i < at->count; i++)
			buffer_append(&all, &at->places[i].place.position, sizeof(uint64_t));
	}
	pthread_rwlock_unlock(&erasures->lock);
	const uint64_t *positions = (const void *)all.data;
	size_t count = all.size / sizeof *positions;

	if (count > 1)
		qsort(all.data, count, sizeof *positions, compare_u64);
	batch->positions = memory_zeroed(count + 1, sizeof *positions);
	for (size_t i = 0; i < count; i++)
		if (i == 0 || positions[i] != positions[i - 1])
			batch->positions[batch->count++] = positions[i];
	buffer_close(&all);
	return batch;
}

void erasures_done(struct erasures *erasures, uint32_t at, int64_t now_ms)
{
	struct erasure_batch *batch = &erasures->batch;

	ASSERT(batch->positions != NULL && at >= batch->at && at <= batch->count);
	batch->at = at;
	if (at < batch->count)
		return;
	pthread_rwlock_wrlock(&erasures->lock);
	for (; erasures->waiting != NULL && erasures->waiting->version <= batch->version;
	     erasures->waiting = erasures->waiting->next)
		erasures->waiting->done_ms = now_ms;
	atomic_store(&erasures->emptied, batch->version);
	while (erasures->first != erasures->waiting &&
	       erasures->first->done_ms + ERASURES_REST_MS < now_ms)
		forget_first(erasures);
	pthread_rwlock_unlock(&erasures->lock);
	memory_free(batch->positions);
	*batch = (struct erasure_batch){0};
}
