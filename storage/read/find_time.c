#include "storage/read/find_time.h"

#include "base/bytes.h"
#include "storage/read/page.h"
#include "storage/tables/block_reader.h"

#include <errno.h>

static bool is_before(const struct tail_record *record, int64_t created)
{
	return record_created(record->bytes) < created;
}

/* The first record of a generation that is not before `created`; 0: there is none. */
static uint64_t find_time_in(const struct tail_generation *generation, int64_t created)
{
	uint32_t low = 0, high = generation->count;

	while (low < high) {
		uint32_t middle = low + (high - low) / 2;

		if (is_before(&generation->records[middle], created))
			low = middle + 1;
		else
			high = middle;
	}
	return low < generation->count ? tail_position(generation, low) : 0;
}

/* The first position of the tail that is not before `created`. */
static uint64_t find_time_in_tail(const struct tail *tail, uint64_t head, int64_t created)
{
	uint64_t position = tail->frozen != NULL ? find_time_in(tail->frozen, created) : 0;

	if (position == 0)
		position = find_time_in(tail->active, created);
	return position != 0 ? position : head + 1;
}

/* The oldest record of the tail; NULL: it has none. */
static const struct tail_record *first_of_tail(const struct tail *tail)
{
	if (tail->frozen != NULL && tail->frozen->count > 0)
		return &tail->frozen->records[0];
	return tail->active->count > 0 ? &tail->active->records[0] : NULL;
}

/* Find the last listed position before `created`; the search goes on from there. 1: none is listed. */
static int find_listed_time(struct kv_txn *txn, int64_t created, uint64_t *position,
			    struct error *error)
{
	struct kv_cursor *cursor;
	struct tables_key key;
	struct kv_pair pair;
	int rc = kv_cursor_open(txn, KV_TIME, &cursor, error);

	if (rc != 0)
		return rc;
	tables_time_key(created, 0, &key);
	*position = 1;
	rc = kv_cursor_seek(cursor, KV_AT_MOST, tables_key_span(&key), &pair, error);
	if (rc == 0 && pair.key.size == 16)
		*position = bytes_be64(pair.key.data + 8);
	kv_cursor_close(cursor);
	return rc == -ENOENT ? 0 : rc;
}

static int find_time_in_tables(struct kv_txn *txn, int64_t created, uint64_t last,
			       uint64_t *position, struct error *error)
{
	struct block_reader blocks;
	struct span record;
	uint64_t hash, at;
	int rc = find_listed_time(txn, created, &at, error);

	if (rc == 0)
		rc = block_reader_open(&blocks, txn, error);
	if (rc != 0)
		return rc;
	while (at <= last) {
		rc = block_reader_get(&blocks, at, &record, &hash, error);
		if (rc == -ENODATA) {
			at = blocks.hole.last + 1;
			rc = 0;
			continue;
		}
		if (rc != 0 || record_created(record.data) >= created)
			break;
		at++;
	}
	block_reader_close(&blocks);
	if (rc == -ENOENT)
		rc = tables_damage(txn->kv, error, "position %llu in the 'block' table",
				   (unsigned long long)at);
	*position = at;
	return rc;
}

int find_time(struct contents *contents, int64_t created, uint64_t *position, struct error *error)
{
	struct kv_txn *txn;
	bool again = true;
	uint64_t last = 0, found = 0;
	int rc = 0;

	pthread_rwlock_rdlock(&contents->tail.lock);
	while (rc == 0 && again) {
		const struct tail_record *first = first_of_tail(&contents->tail);

		last = tail_first_position(&contents->tail) - 1;
		if (first != NULL && is_before(first, created)) {
			*position = find_time_in_tail(&contents->tail, contents->head.position,
						      created);
			pthread_rwlock_unlock(&contents->tail.lock);
			return 0;
		}
		rc = contents_begin_read(contents, &txn, &again, error);
	}
	pthread_rwlock_unlock(&contents->tail.lock);
	if (rc != 0)
		return rc;
	rc = find_time_in_tables(txn, created, last, &found, error);
	kv_abort(txn);
	if (rc == 0)
		*position = found;
	return rc;
}
