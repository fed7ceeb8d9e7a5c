#include "storage/tables/id_filter.h"

#include "base/checksum.h"
#include "base/limits.h"
#include "base/memory.h"
#include "storage/tables/tables.h"

#include <errno.h>
#include <sys/mman.h>

#define LINE_WORDS  8u
#define LINE_BYTES  64u
#define LINE_IDS    32u /* a line is made for: 16 bits for each, of 1,000 lookups 2 are in vain */
#define LINES_FIRST UINT64_C(16384)
#define GROWTH_BITS 3u
#define AHEAD       16u /* ids whose lines are fetched at once */
#define BITS_EACH   6u
#define BIT_OF_LINE 9u /* bits that tell one of its 512 */
#define SPREAD      UINT64_C(0x9e3779b97f4a7c15)
#define HUGE_PAGE   (2 * MIB)

static_assert(LIMIT_ID_FILTER_BYTES == (1 + 8 + 64) * LINES_FIRST * LINE_BYTES,
	      "the parts take as much as is said");
static_assert(ID_FILTER_IDS == 64 * LINES_FIRST * LINE_IDS, "the size of the last part");

/* No secret is in the hash: who finds ids that share all bits makes them be looked up, and nothing else. */
static uint64_t hash_of(const uint8_t id[UUID_BYTES])
{
	return checksum64(id, UUID_BYTES);
}

/* The bits of a line that an id has, 9 for each. The low bits of the hash are the same for all ids of a line. */
static uint64_t bits_of(uint64_t hash)
{
	uint64_t spread = hash * SPREAD;

	return spread ^ spread >> 32;
}

static uint64_t lines_of(uint32_t part)
{
	return LINES_FIRST << GROWTH_BITS * part;
}

static atomic_uint_fast64_t *line_of(const struct id_filter *filter, uint32_t part, uint64_t hash)
{
	return &filter->parts[part][(hash & (lines_of(part) - 1)) * LINE_WORDS];
}

void id_filter_close(struct id_filter *filter)
{
	for (uint32_t part = 0; part < filter->count; part++)
		memory_free(filter->parts[part]);
	*filter = (struct id_filter){0};
}

/* ---- adding ---- */

static void open_part(struct id_filter *filter)
{
	size_t bytes = lines_of(filter->count) * LINE_BYTES;
	atomic_uint_fast64_t *part =
		memory_aligned(bytes < HUGE_PAGE ? LINE_BYTES : HUGE_PAGE, bytes);

	/* Each id is on another page. Where the kernel has no large ones, the way to it is longer. */
	if (bytes >= HUGE_PAGE)
		(void)madvise(part, bytes, MADV_HUGEPAGE);
	memset(part, 0, bytes);
	filter->parts[filter->count++] = part;
	filter->ids = 0;
}

static void set_bits(struct id_filter *filter, uint64_t hash)
{
	atomic_uint_fast64_t *line = line_of(filter, filter->count - 1, hash);
	uint64_t bits = bits_of(hash);

	for (unsigned i = 0; i < BITS_EACH; i++, bits >>= BIT_OF_LINE) {
		atomic_uint_fast64_t *word = &line[bits / 64 % LINE_WORDS];
		uint64_t before = atomic_load_explicit(word, memory_order_relaxed);

		/* Only this thread writes the word, so the update need not be atomic. */
		atomic_store_explicit(word, before | UINT64_C(1) << bits % 64,
				      memory_order_relaxed);
	}
}

static void add(struct id_filter *filter, uint64_t hash)
{
	if (filter->ids >= lines_of(filter->count - 1) * LINE_IDS &&
	    filter->count < ID_FILTER_PARTS)
		open_part(filter);
	set_bits(filter, hash);
	filter->ids++;
}

void id_filter_add(struct id_filter *filter, const struct placed_id *ids, size_t count)
{
	uint64_t hashes[AHEAD];

	for (size_t i = 0; filter->count > 0 && i < count + AHEAD; i++) {
		uint64_t *hash = &hashes[i % AHEAD];
		uint8_t id[UUID_BYTES];

		if (i >= AHEAD)
			add(filter, *hash);
		if (i >= count)
			continue;
		bytes_set_be64(id, ids[i].high);
		bytes_set_be64(id + 8, ids[i].low);
		*hash = hash_of(id);
		__builtin_prefetch(line_of(filter, filter->count - 1, *hash), 1);
	}
}

/* ---- slices ---- */

void id_filter_open_parts(struct id_filter *filter, uint32_t count)
{
	while (filter->count < count)
		open_part(filter);
}

void id_filter_encode_slice(const struct id_filter *filter, uint32_t slice, struct buffer *into)
{
	for (uint32_t part = 0; part < filter->count; part++)
		for (uint64_t line = slice; line < lines_of(part); line += ID_FILTER_SLICES)
			for (unsigned i = 0; i < LINE_WORDS; i++)
				buffer_append_le64(into, line_of(filter, part, line)[i]);
}

bool id_filter_decode_slice(struct id_filter *filter, uint32_t slice, struct span bytes)
{
	size_t at = 0;

	for (uint32_t part = 0; part < ID_FILTER_PARTS && at < bytes.size; part++) {
		if (bytes.size - at < lines_of(part) / ID_FILTER_SLICES * LINE_BYTES)
			return false;
		id_filter_open_parts(filter, part + 1);
		for (uint64_t line = slice; line < lines_of(part); line += ID_FILTER_SLICES)
			for (unsigned i = 0; i < LINE_WORDS; i++, at += 8)
				atomic_init(&line_of(filter, part, line)[i],
					    bytes_le64(bytes.data + at));
	}
	return at > 0 && at == bytes.size;
}

void id_filter_restore(struct id_filter *filter, const uint8_t id[UUID_BYTES])
{
	set_bits(filter, hash_of(id));
}

/* ---- asking ---- */

static bool part_lacks(const atomic_uint_fast64_t *line, uint64_t bits)
{
	for (unsigned i = 0; i < BITS_EACH; i++, bits >>= BIT_OF_LINE)
		if ((atomic_load_explicit(&line[bits / 64 % LINE_WORDS], memory_order_relaxed) >>
			     bits % 64 &
		     1) == 0)
			return true;
	return false;
}

bool id_filter_lacks(const struct id_filter *filter, const uint8_t id[UUID_BYTES])
{
	if (filter->count == 0)
		return false;
	uint64_t hash = hash_of(id);

	for (uint32_t part = 0; part < filter->count; part++)
		if (!part_lacks(line_of(filter, part, hash), bits_of(hash)))
			return false;
	return true;
}

void id_filter_prefetch(const struct id_filter *filter, const uint8_t id[UUID_BYTES])
{
	if (filter->count == 0 || uuid_is_v7(id))
		return;
	uint64_t hash = hash_of(id);

	for (uint32_t part = 0; part < filter->count; part++)
		__builtin_prefetch(line_of(filter, part, hash));
}

/* ---- making ---- */

static void begin(struct id_filter_making *making, const struct waiting_ids *waiting)
{
	open_part(&making->filter);
	for (uint32_t i = 0; i < waiting->run_count; i++) {
		const struct waiting_run *run = &waiting->runs[i];

		id_filter_add(&making->filter, run->ids + run->next, run->count - run->next);
	}
}

/* Add rows of event_id, which must be in order and whole. */
static int add_rows(struct id_filter_making *making, struct kv_cursor *cursor, uint64_t rows,
		    struct error *error)
{
	struct placed_id ids[4 * AHEAD];
	struct kv_pair pair;
	uint64_t position;
	size_t count = 0;
	int rc = kv_cursor_seek(cursor, KV_AT_LEAST, span_of(making->next, UUID_BYTES), &pair,
				error);

	for (; rc == 0 && rows > 0; rows--) {
		if (tables_id_decode(pair.key, pair.value, &position) != 0 ||
		    memcmp(pair.key.data, making->next, UUID_BYTES) < 0)
			return -EBADMSG;
		if (!uuid_is_v7(pair.key.data))
			ids[count++] = placed_id_of(pair.key.data, position);
		if (count == sizeof ids / sizeof ids[0]) {
			id_filter_add(&making->filter, ids, count);
			count = 0;
		}
		memcpy(making->next, pair.key.data, UUID_BYTES);
		rc = kv_cursor_seek(cursor, KV_NEXT, span_of(NULL, 0), &pair, error);
	}
	id_filter_add(&making->filter, ids, count);
	if (rc == 0)
		memcpy(making->next, pair.key.data, UUID_BYTES);
	return rc;
}

static int go_on(struct id_filter_making *making, struct kv *kv, uint64_t rows, struct error *error)
{
	struct kv_cursor *cursor;
	struct kv_txn *txn;
	int rc = kv_begin(kv, KV_READ, &txn, error);

	if (rc != 0)
		return rc;
	rc = kv_cursor_open(txn, KV_EVENT_ID, &cursor, error);
	if (rc == 0) {
		rc = add_rows(making, cursor, rows, error);
		kv_cursor_close(cursor);
	}
	kv_abort(txn);
	return rc;
}

int id_filter_make(struct id_filter_making *making, const struct waiting_ids *waiting,
		   struct kv *kv, uint64_t rows, struct error *error)
{
	if (making->is_whole || making->is_given_up)
		return 0;
	if (making->filter.count == 0)
		begin(making, waiting);
	int rc = go_on(making, kv, rows, error);

	making->is_whole = rc == -ENOENT;
	making->is_given_up = rc == -EBADMSG;
	if (making->is_given_up)
		id_filter_close(&making->filter);
	return rc == -ENOENT || rc == -EBADMSG ? 0 : rc;
}
