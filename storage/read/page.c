/* Pages of results, and the transactions that they are read in. */
#include "storage/read/page.h"

#include "base/assert.h"
#include "base/format/seal.h"
#include "base/text.h"

#include <errno.h>
#include <sys/param.h>

struct filling filling_begin(struct contents *contents, const struct read_range *range,
			     struct page *page)
{
	ASSERT(range->limit >= 1);
	page->count = 0;
	page->next = 0;
	page->end = false;
	return (struct filling){.erasures = &contents->erasures,
				.range = range,
				.page = page,
				.as_of = range->as_of > 0 ? range->as_of : UINT64_MAX,
				.start = page->records.size};
}

static void filling_check(const struct filling *filling)
{
	const struct page *page = filling->page;

	ASSERT(page->records.size >= filling->start);
	ASSERT((page->count == 0) == (page->records.size == filling->start));
	ASSERT(filling->full || page->count < filling->range->limit);
}

static bool add(struct filling *filling, struct span record)
{
	struct page *page = filling->page;
	size_t used = page->records.size - filling->start;

	filling_check(filling);
	ASSERT(!filling->full);
	if (page->count > 0 &&
	    (used >= filling->range->bytes_max || record.size > filling->range->bytes_max - used)) {
		filling->full = true;
		return false;
	}
	buffer_append_span(&page->records, record);
	page->count++;
	filling->full = page->count >= filling->range->limit;
	return true;
}

/* Go on without a record that the range does not want. */
static bool skip(struct filling *filling, size_t searched)
{
	filling->skipped++;
	filling->searched += searched;
	filling->full =
		filling->skipped >= LIMIT_SCAN_RECORDS || filling->searched >= LIMIT_SCAN_BYTES;
	return true;
}

static bool has_text(struct span bytes, struct span text)
{
	struct record record;
	int rc = record_parse(bytes, &record);

	ASSERT(rc == 0);
	return text_is_in(text, record.data) || text_is_in(text, record.metadata);
}

static bool add_with_text(struct filling *filling, struct span record)
{
	struct span text = filling->range->text;

	return text.size == 0 || has_text(record, text) ? add(filling, record)
							: skip(filling, record.size);
}

static bool is_skipped(const struct filling *filling, struct span record)
{
	return filling->range->skip_erased &&
	       is_hidden(&filling->erasures->erased, record_position(record.data));
}

bool filling_add(struct filling *filling, struct span record)
{
	struct buffer emptied;

	if (is_skipped(filling, record))
		return skip(filling, 0);
	if (!erasures_may_change(filling->erasures, record.data))
		return add_with_text(filling, record);
	buffer_init(&emptied);
	bool erased = erasures_apply(filling->erasures, record, filling->as_of, &emptied);
	/* The erasure may have arrived since the first check. */
	bool added = is_skipped(filling, record)
			     ? skip(filling, 0)
			     : add_with_text(filling, erased ? buffer_span(&emptied) : record);

	buffer_close(&emptied);
	return added;
}

bool filling_add_raw(struct filling *filling, struct span bytes, uint64_t after)
{
	struct span record = seal_open(bytes);
	struct buffer emptied, sealed;

	if (hole_is_next(bytes) || !erasures_may_change(filling->erasures, record.data))
		return add(filling, bytes);
	buffer_init(&emptied);
	buffer_init(&sealed);
	bool erased = erasures_apply(filling->erasures, record, filling->as_of, &emptied);
	if (erased)
		seal_write_emptied(&sealed, buffer_span(&emptied), after, seal_date(bytes));
	bool added = add(filling, erased ? buffer_span(&sealed) : bytes);

	buffer_close(&emptied);
	buffer_close(&sealed);
	return added;
}

/* Returns whether every kind of read delivers this verified record as it is stored. */
static bool is_ordinary(const struct filling *filling, const struct hidden *hidden,
			uint64_t position, struct span record)
{
	return !is_hidden(hidden, position) && !record_is_system(record.data) &&
	       !erasures_may_change(filling->erasures, record.data) && !is_skipped(filling, record);
}

uint32_t filling_add_run(struct filling *filling, const struct block *block,
			 const struct hidden *hidden, uint64_t first, uint64_t last)
{
	const struct read_range *range = filling->range;
	struct page *page = filling->page;
	size_t used = page->records.size - filling->start;
	struct block_entry entry;
	struct span record;
	uint32_t taken = 0;
	uint64_t hash;

	ASSERT(!filling->full);
	last = MIN(last, page->head);
	if (range->backward || range->text.size > 0 || first > last || used >= range->bytes_max ||
	    !block_holds(block, first) || block_find(block, first, &entry) != 0)
		return 0;
	uint64_t most = MIN(last - first + 1, block->count - entry.index);
	/* Only filling_add grows the buffer, so that a short page does not get a large one. */
	size_t room = MIN(range->bytes_max - used, page->records.capacity - page->records.size);

	most = MIN(most, range->limit - page->count);
	for (; taken < most; taken++) {
		if (block_record(block, entry.index + taken, &record, &hash) != 0 ||
		    record.size > room || !is_ordinary(filling, hidden, first + taken, record))
			break;
		memcpy(page->records.data + page->records.size, record.data, record.size);
		page->records.size += record.size;
		room -= record.size;
	}
	page->count += taken;
	filling->full = page->count == range->limit;
	return taken;
}

void contents_lock_snapshot(struct contents *contents, struct hidden_snapshot *snapshot)
{
	pthread_rwlock_rdlock(&contents->sight);
	pthread_rwlock_rdlock(&contents->tail.lock);
	hidden_open_snapshot(&contents->hidden, snapshot, contents->head.position);
	pthread_rwlock_unlock(&contents->sight);
}

void contents_close_snapshot(struct contents *contents, struct hidden_snapshot *snapshot)
{
	hidden_close_snapshot(&contents->hidden, snapshot);
}

int contents_begin_read(struct contents *contents, struct kv_txn **txn, bool *again,
			struct error *error)
{
	int rc = kv_begin(contents->kv, KV_READ_TRY, txn, error);

	*again = rc == -EAGAIN;
	if (!*again)
		return rc;
	pthread_rwlock_unlock(&contents->tail.lock);
	rc = kv_begin(contents->kv, KV_READ, txn,
		      error); /* without the lock, wait until the map has grown */
	if (rc == 0)
		kv_abort(*txn);
	pthread_rwlock_rdlock(&contents->tail.lock);
	return rc;
}
