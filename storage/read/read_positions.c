/* Reads a list of positions with one transaction and one block reader, so that neighbors share a lookup and a decoded frame. */
#include "base/assert.h"
#include "base/format/seal.h"
#include "storage/read/page.h"
#include "storage/tables/block_reader.h"

#include <errno.h>

struct reading_positions {
	struct contents *contents;
	struct filling filling;
	const uint64_t *next, *end;
};

static int refuse_removed(const struct reading_positions *reading, struct error *error)
{
	return error_set(error, -EIDRM,
			 "the record at position %llu was removed by garbage collection",
			 (unsigned long long)*reading->next);
}

/* Garbage collection empties the last event of a deleted stream instead of removing it. That is no longer the event. */
static int take(struct reading_positions *reading, struct span sealed, struct error *error)
{
	struct contents *contents = reading->contents;

	if (seal_is_emptied(seal_size(sealed)) && is_hidden(&contents->hidden, *reading->next) &&
	    !is_hidden(&contents->erasures.erased, *reading->next))
		return refuse_removed(reading, error);
	bool fits = filling_add(&reading->filling, seal_open(sealed));

	ASSERT(fits);
	reading->next++;
	return 0;
}

/* Takes the positions before `first_of_tail`. */
static int take_from_tables(struct reading_positions *reading, struct kv_txn *txn,
			    uint64_t first_of_tail, struct error *error)
{
	struct block_reader blocks;
	struct span record;
	uint64_t hash;
	int rc = block_reader_open(&blocks, txn, error);

	if (rc != 0)
		return rc;
	while (rc == 0 && reading->next < reading->end && *reading->next < first_of_tail) {
		rc = block_reader_get(&blocks, *reading->next, &record, &hash, error);
		if (rc == 0)
			rc = take(reading, blocks.sealed, error);
	}
	block_reader_close(&blocks);
	if (rc == -ENOENT)
		return tables_damage(txn->kv, error, "position %llu in the 'block' table",
				     (unsigned long long)*reading->next);
	return rc == -ENODATA ? refuse_removed(reading, error) : rc;
}

/* Takes one record from the tail, or all that precede the tail. The tail's lock is held on entry and on return. */
static int take_next(struct reading_positions *reading, bool at_once, struct error *error)
{
	struct contents *contents = reading->contents;
	uint64_t position = *reading->next, first_of_tail = tail_first_position(&contents->tail);
	struct kv_txn *txn;
	bool again;

	if (position == 0 || position > contents->head.position)
		return error_set(error, -ENOENT, "record not found at position %llu",
				 (unsigned long long)position);
	if (position >= first_of_tail) {
		const struct tail_record *record = tail_find(&contents->tail, position);

		if (record == NULL)
			return refuse_removed(reading, error);
		return take(reading, tail_sealed(record), error);
	}
	int rc = at_once ? -EAGAIN : contents_begin_read(contents, &txn, &again, error);

	if (rc != 0 || again)
		return rc;
	pthread_rwlock_unlock(&contents->tail.lock);
	rc = take_from_tables(reading, txn, first_of_tail, error);
	kv_abort(txn);
	pthread_rwlock_rdlock(&contents->tail.lock);
	return rc;
}

int store_read_positions(struct store *store, const uint64_t *positions, uint32_t count,
			 bool at_once, struct buffer *into, struct error *error)
{
	const struct read_range unlimited = {.limit = UINT32_MAX, .bytes_max = SIZE_MAX};
	struct contents *contents = contents_of(store);
	struct page page = {.records = *into};
	struct reading_positions reading = {.contents = contents,
					    .filling = filling_begin(contents, &unlimited, &page),
					    .next = positions,
					    .end = positions + count};
	int rc = 0;

	if (!at_once)
		pthread_rwlock_rdlock(&contents->tail.lock);
	else if (pthread_rwlock_tryrdlock(&contents->tail.lock) != 0)
		return -EAGAIN;
	while (rc == 0 && reading.next < reading.end)
		rc = take_next(&reading, at_once, error);
	pthread_rwlock_unlock(&contents->tail.lock);
	*into = page.records;
	return rc;
}
