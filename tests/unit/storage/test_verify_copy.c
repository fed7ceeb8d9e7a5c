/* A copy of a database is either rejected, or intact according to LMDB and verify_store. Scans request their leaves in advance. */
#include "tests/unit/storage/verified.h"

#include "base/checksum.h"
#include "tests/unit/storage/lmdb_page.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>

#define GENERATIONS 5

static struct buffer generations[GENERATIONS]; /* the file after consecutive flushes */
static struct feed_place original, copy;
static struct buffer requests; /* struct span */
static struct error error;

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */
int madvise(void *address, size_t size, int advice)
{
	const struct span request = span_of(address, size);

	if (advice == MADV_WILLNEED)
		buffer_append(&requests, &request, sizeof request);
	return 0;
}

/* Makes the process appear to read from a disk all the time. */
int getrusage(__rusage_who_t who, struct rusage *usage)
{
	static long reads;

	*usage = (struct rusage){.ru_majflt = who == RUSAGE_SELF ? reads += 1000 : 0};
	return 0;
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

static const char *path_of(const struct feed_place *place)
{
	static char path[96];

	snprintf(path, sizeof path, "%s/data.mdb", place->path);
	return path;
}

static void append_events(struct store *store, uint64_t count, uint64_t streams)
{
	for (uint64_t index = store->applied_index + 1; count > 0; index++, count--) {
		const uint64_t hash = checksum64(&index, sizeof index);
		char name[32];

		snprintf(name, sizeof name, "Order-%u", (unsigned)(hash % 2 * (hash % streams)));
		struct feed_append append = feed_single(name, index);

		append.events[0].tags[append.events[0].tag_count++] = span_of_string(name);
		assert_ok(feed_apply(store, index, &append, NULL, &error));
	}
	assert_ok(store_flush(store, &error));
}

static int set_up(void **state)
{
	(void)state;
	feed_place_init(&original, false);
	feed_place_init(&copy, false);
	struct store *store = feed_store(&original);

	for (int i = 0; i < GENERATIONS; i++) {
		append_events(store, i == 0 || i == GENERATIONS - 1 ? 700 : 1, 400);
		const int file = open(path_of(&original), O_RDONLY | O_CLOEXEC);

		ASSERT(file >= 0);
		generations[i].size =
			(size_t)read(file, buffer_reserve(&generations[i], 8 * MIB), 8 * MIB);
		close(file);
	}
	store_close(store);
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	feed_place_close(&original);
	feed_place_close(&copy);
	return 0;
}

static void overwrite(size_t offset, const uint8_t *bytes, size_t size)
{
	const int file = open(path_of(&copy), O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

	ASSERT(file >= 0);
	assert_int_equal(pwrite(file, bytes, size, (off_t)offset), size);
	close(file);
}

static void reset_copy(const struct buffer *file)
{
	unlink(path_of(&copy));
	overwrite(0, file->data, file->size);
}

static bool is_rejected(void)
{
	struct copy_summary summary;
	const int rc = verify_copy(path_of(&copy), &(struct verify_options){0}, &summary, &error);

	if (rc == 0)
		assert_true(check_whole(&copy)->records >= 700);
	else
		assert_int_equal(rc, -EBADMSG);
	return rc != 0;
}

static void flipped_bits_are_rejected_or_harmless(void **state)
{
	const struct buffer *file = &generations[1];
	const size_t page_bytes = lmdb_page_bytes();
	unsigned rejected = 0;

	(void)state;
	reset_copy(file);
	assert_false(is_rejected());
	for (uint64_t round = 0; round < 1500; round++) {
		const uint64_t hash = checksum64(&round, sizeof round);
		/* A page's structure is at its two ends. */
		const size_t places[] = {(hash >> 32) % 24, (hash >> 32) % 160,
					 page_bytes - 1 - (hash >> 32) % 64,
					 (hash >> 32) % page_bytes};
		const size_t at = hash % (file->size / page_bytes) * page_bytes + places[round % 4];
		const uint8_t flipped = file->data[at] ^ (uint8_t)(1u << (hash >> 61));

		overwrite(at, &flipped, 1);
		rejected += is_rejected();
		overwrite(at, file->data + at, 1);
	}
	assert_true(rejected > 300);
}

static void torn_and_truncated_files_are_rejected_or_harmless(void **state)
{
	const struct buffer *file = &generations[0];
	unsigned rejected = 0;

	(void)state;
	for (size_t at = 0; at < file->size; at += lmdb_page_bytes()) {
		for (int later = 1; later < GENERATIONS; later++) {
			reset_copy(file);
			overwrite(at, generations[later].data + at, lmdb_page_bytes());
			rejected += is_rejected();
			overwrite(at, generations[later].data + at, generations[later].size - at);
			rejected += is_rejected();
		}
		reset_copy(&(struct buffer){.data = file->data, .size = at});
		assert_true(is_rejected());
	}
	assert_true(rejected > 10);
}

/* The structure and every checksum are valid here, so only the comparison of the tables can find the fault. */
static void a_table_of_a_later_transaction_is_rejected(void **state)
{
	struct kv *later = feed_kv(&original);
	struct kv_txn *from, *to;

	(void)state;
	assert_ok(kv_begin(later, KV_READ, &from, &error));
	for (enum kv_table table = 0; table < KV_TABLE_COUNT; table++) {
		struct kv_scan scan;

		reset_copy(&generations[0]);
		struct kv *kv = feed_kv(&copy);

		assert_ok(kv_begin(kv, KV_WRITE, &to, &error));
		for (int rc = kv_scan_open(&scan, from, table, span_of(NULL, 0), &error); rc == 0;
		     rc = kv_scan_next(&scan))
			assert_ok(kv_put(to, table, scan.pair.key, scan.pair.value, false, &error));
		assert_ok(kv_scan_close(&scan, 0));
		assert_ok(kv_commit(to, &error));
		kv_close(kv);
		if (!is_rejected())
			fail_msg("a later table %s was accepted", kv_table_name(table));
	}
	kv_abort(from);
	kv_close(later);
}

static bool was_requested(const uint8_t *address)
{
	const struct span *request = (const struct span *)(const void *)requests.data;

	for (size_t i = 0; i < requests.size / sizeof *request; i++)
		if ((uintptr_t)address - (uintptr_t)request[i].data < request[i].size)
			return true;
	return false;
}

static void a_scan_requests_scattered_leaves_in_advance(void **state)
{
	struct buffer leaves = {0};
	struct kv_scan scan;
	struct kv_txn *txn;

	(void)state;
	unlink(path_of(&copy));
	struct store *store = feed_store(&copy);

	for (int flush = 0; flush < 16; flush++)
		append_events(store, flush < 8 ? lmdb_page_bytes() : 60, 1000000);
	store_close(store);
	struct kv *kv = feed_kv(&copy);

	assert_ok(kv_begin(kv, KV_READ, &txn, &error));
	/* The first pass lists the leaves, and the second checks that the eighth leaf ahead has been requested. */
	for (int pass = 0; pass < 2; pass++) {
		const uint8_t *const *listed = (const void *)leaves.data;
		size_t count = 0, page = 0;

		buffer_clear(&requests);
		for (int rc = kv_scan_open(&scan, txn, KV_STREAM, span_of(NULL, 0), &error);
		     rc == 0; rc = kv_scan_next(&scan)) {
			if (page == (uintptr_t)scan.pair.key.data / lmdb_page_bytes())
				continue;
			page = (uintptr_t)scan.pair.key.data / lmdb_page_bytes();
			if (pass == 0)
				buffer_append(&leaves, &scan.pair.key.data, sizeof *listed);
			else if (count > 32 && count + 8 < leaves.size / sizeof *listed)
				assert_true(was_requested(listed[count + 8]));
			count++;
		}
		assert_ok(kv_scan_close(&scan, 0));
		assert_true(count > 200);
	}
	kv_abort(txn);
	kv_close(kv);
	buffer_close(&leaves);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(flipped_bits_are_rejected_or_harmless),
		cmocka_unit_test(torn_and_truncated_files_are_rejected_or_harmless),
		cmocka_unit_test(a_table_of_a_later_transaction_is_rejected),
		cmocka_unit_test(a_scan_requests_scattered_leaves_in_advance),
	};

	return cmocka_run_group_tests(tests, set_up, tear_down);
}
