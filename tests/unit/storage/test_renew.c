/*
 * Files of tables that are made anew while they are written and read (tables/kv.h): what is in them is at each moment what a
 * store in memory has that is written alike, also after a process has ended anywhere in between. Nothing that was deleted is
 * left in them.
 */
#include "tests/unit/storage/feed.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#define KEYS        400
#define VALUE_BYTES 9000
#define MARKER      "Anna Schmidt, 1 Main Street"

/* ---- in place of the C library's ---- */

static atomic_bool disk_is_slow;
static atomic_uint reads_tried, slow_syncs, syncs_that_blocked_reads;
static uint64_t steps_left; /* of this process, which then ends; 0: it goes on */

static void take_step(void)
{
	if (steps_left > 0 && --steps_left == 0)
		_exit(0);
}

/* Waits until a read has been tried from start to finish. Gives up after a minute. */
static void wait_for_a_read(void)
{
	unsigned before = atomic_load(&reads_tried);

	for (int waited_ms = 0; waited_ms < 60000 && atomic_load(&reads_tried) < before + 2;
	     waited_ms++)
		usleep(1000);
	atomic_fetch_add(atomic_load(&reads_tried) < before + 2 ? &syncs_that_blocked_reads
								: &slow_syncs,
			 1);
}

int fsync(int file)
{
	take_step();
	if (atomic_load(&disk_is_slow))
		wait_for_a_read();
	return (int)syscall(SYS_fsync, file);
}

int fdatasync(int file)
{
	take_step();
	return (int)syscall(SYS_fdatasync, file);
}

int link(const char *from, const char *to)
{
	take_step();
	return (int)syscall(SYS_linkat, AT_FDCWD, from, AT_FDCWD, to, 0);
}

int rename(const char *from, const char *to)
{
	take_step();
	return (int)syscall(SYS_renameat2, AT_FDCWD, from, AT_FDCWD, to, 0);
}

int unlink(const char *path)
{
	take_step();
	return (int)syscall(SYS_unlinkat, AT_FDCWD, path, 0);
}

int rmdir(const char *path)
{
	take_step();
	return (int)syscall(SYS_unlinkat, AT_FDCWD, path, AT_REMOVEDIR);
}

int ftruncate(int file, off_t size)
{
	take_step();
	return (int)syscall(SYS_ftruncate, file, size);
}

/* ---- two stores that are written alike ---- */

static const enum kv_table used[] = {KV_META, KV_BLOCK, KV_STREAM, KV_TAG_RECORD};

static struct span key_of(uint64_t number, uint8_t bytes[40])
{
	memset(bytes, 'k', 40);
	bytes_set_be64(bytes, number * 7919);
	return span_of(bytes, 8 + number % 32);
}

/* The same change of both. */
static void change(struct kv_txn *txns[2], uint64_t *seed)
{
	static uint8_t value[VALUE_BYTES];
	enum kv_table table = used[unit_random(seed) % COUNT_OF(used)];
	uint64_t number = 1 + unit_random(seed) % KEYS, how = unit_random(seed) % 8;
	size_t size = how == 0 ? unit_random(seed) % VALUE_BYTES : unit_random(seed) % 300;
	struct error error;
	uint8_t bytes[40];
	struct span key = key_of(number, bytes);

	memset(value, (int)(number + how), size);
	for (int i = 0; i < 2; i++) {
		int rc = how < 5 ? kv_put(txns[i], table, key, span_of(value, size), false, &error)
				 : kv_delete(txns[i], table, key, &error);

		assert_true(rc == 0 || (how >= 5 && rc == -ENOENT));
	}
}

static void write_some(struct kv *stores[2], uint64_t *seed)
{
	bool keep = unit_random(seed) % 5 != 0;
	uint64_t count = unit_random(seed) % 40;
	struct kv_txn *txns[2];
	struct error error;

	for (int i = 0; i < 2; i++)
		assert_ok(kv_begin(stores[i], KV_WRITE, &txns[i], &error));
	while (count-- > 0)
		change(txns, seed);
	for (int i = 0; i < 2; i++) {
		if (keep)
			assert_ok(kv_commit(txns[i], &error));
		else
			kv_abort(txns[i]);
	}
}

static void check_alike(struct kv *stores[2])
{
	struct kv_txn *txns[2];
	struct error error;

	for (int i = 0; i < 2; i++)
		assert_ok(kv_begin(stores[i], KV_READ, &txns[i], &error));
	for (int table = 0; table < KV_TABLE_COUNT; table++) {
		struct kv_cursor *cursors[2];
		struct kv_pair pairs[2];
		enum kv_seek how = KV_FIRST;
		int rcs[2];

		for (int i = 0; i < 2; i++)
			assert_ok(
				kv_cursor_open(txns[i], (enum kv_table)table, &cursors[i], &error));
		do {
			for (int i = 0; i < 2; i++)
				rcs[i] = kv_cursor_seek(cursors[i], how, span_of(NULL, 0),
							&pairs[i], &error);
			assert_int_equal(rcs[0], rcs[1]);
			how = KV_NEXT;
			if (rcs[0] == 0)
				assert_true(span_equal(pairs[0].key, pairs[1].key) &&
					    span_equal(pairs[0].value, pairs[1].value));
		} while (rcs[0] == 0);
		for (int i = 0; i < 2; i++)
			kv_cursor_close(cursors[i]);
	}
	for (int i = 0; i < 2; i++)
		kv_abort(txns[i]);
}

/* Returns whether it ended with this step. */
static bool renew(struct kv *kv, uint64_t bytes)
{
	enum kv_renewal_state state;
	struct error error;

	assert_ok(kv_renew(kv, bytes, 0, &state, &error));
	return state == KV_RENEWAL_DONE;
}

struct reading {
	struct kv *kv;
	atomic_bool stop;
};

/* Whoever reads meanwhile finds what it has found before, as long as its transaction lasts. */
static void *read_on(void *arg)
{
	struct reading *reading = arg;
	struct error error;

	while (!atomic_load(&reading->stop)) {
		uint64_t counts[2] = {0};
		struct kv_cursor *cursor;
		struct kv_pair pair;
		struct kv_txn *txn;

		assert_ok(kv_begin(reading->kv, KV_READ, &txn, &error));
		for (int i = 0; i < 2; i++) {
			assert_ok(kv_cursor_open(txn, KV_BLOCK, &cursor, &error));
			for (int rc = kv_cursor_seek(cursor, KV_FIRST, span_of(NULL, 0), &pair,
						     &error);
			     rc == 0;
			     rc = kv_cursor_seek(cursor, KV_NEXT, span_of(NULL, 0), &pair, &error))
				counts[i] += 1 + pair.value.size;
			kv_cursor_close(cursor);
			usleep(500); /* the writer goes on while this transaction is open */
		}
		assert_int_equal(counts[0], counts[1]);
		kv_abort(txn);
	}
	return NULL;
}

static void writing_and_reading_go_on(void **state)
{
	struct feed_place places[2];
	struct kv *stores[2];
	pthread_t thread;

	(void)state;
	for (int i = 0; i < 2; i++) {
		feed_place_init(&places[i], i == 0);
		stores[i] = feed_kv(&places[i]);
	}
	struct reading reading = {.kv = stores[1]};

	assert_int_equal(pthread_create(&thread, NULL, read_on, &reading), 0);
	for (uint64_t seed = 1, renewals = 0; renewals < 4;) {
		write_some(stores, &seed);
		if (unit_random(&seed) % 3 == 0)
			renewals += renew(stores[1], 1 + unit_random(&seed) % 100000);
		if (unit_random(&seed) % 50 == 0)
			check_alike(stores);
		if (unit_random(&seed) % 100 == 0 && stores[1]->renewal != NULL)
			kv_renewal_give_up(stores[1]);
	}
	check_alike(stores);
	atomic_store(&reading.stop, true);
	assert_int_equal(pthread_join(thread, NULL), 0);
	for (int i = 0; i < 2; i++)
		kv_close(stores[i]);
	stores[1] = feed_kv(&places[1]);
	stores[0] = feed_kv(&places[0]);
	check_alike(stores);
	while (!renew(stores[1], 1 * MIB)) { /* what was given up leaves nothing behind */
	}
	for (int i = 0; i < 2; i++) {
		kv_close(stores[i]);
		feed_place_close(&places[i]);
	}
}

/* ---- a slow disk ---- */

static void *renew_slowly(void *arg)
{
	while (!renew(arg, 10 * MIB)) {
	}
	atomic_store(&disk_is_slow, false);
	return NULL;
}

/* The loop of a node reads so. */
static void who_only_tries_waits_for_no_disk(void **state)
{
	struct feed_place place;
	pthread_t thread;
	struct error error;
	struct kv_txn *txn;

	(void)state;
	feed_place_init(&place, false);
	struct kv *kv = feed_kv(&place);

	atomic_store(&disk_is_slow, true);
	assert_int_equal(pthread_create(&thread, NULL, renew_slowly, kv), 0);
	while (atomic_load(&disk_is_slow)) {
		if (kv_begin(kv, KV_READ_TRY, &txn, &error) == 0)
			kv_abort(txn);
		atomic_fetch_add(&reads_tried, 1);
		usleep(1000);
	}
	assert_int_equal(pthread_join(thread, NULL), 0);
	assert_true(atomic_load(&slow_syncs) > 0);
	assert_int_equal(atomic_load(&syncs_that_blocked_reads), 0);
	kv_close(kv);
	feed_place_close(&place);
}

/* ---- kill -9 ---- */

static void write_number(struct kv *kv, uint64_t number)
{
	struct error error;
	struct kv_txn *txn;
	uint8_t value[8];

	bytes_set_be64(value, number);
	assert_ok(kv_begin(kv, KV_WRITE, &txn, &error));
	assert_ok(kv_put(txn, KV_BLOCK, span_of(value, 8), span_of(value, 8), false, &error));
	assert_ok(kv_commit(txn, &error));
}

/* Writes numbers and makes the files anew, until a step with a file ends it. *committed: the last number. */
static void live(struct feed_place *place, uint64_t seed, volatile uint64_t *committed)
{
	steps_left = 1 + unit_random(&seed) % 120;
	struct kv *kv = feed_kv(place);

	for (;;) {
		write_number(kv, *committed + 1);
		++*committed;
		(void)renew(kv, 1 + unit_random(&seed) % 50000);
	}
}

/* The last number. There is each one before it, and nothing else. */
static uint64_t check_numbers(struct kv *kv)
{
	struct kv_cursor *cursor;
	struct kv_pair pair;
	struct kv_txn *txn;
	struct error error;
	uint64_t last = 0;

	assert_ok(kv_begin(kv, KV_READ, &txn, &error));
	assert_ok(kv_cursor_open(txn, KV_BLOCK, &cursor, &error));
	for (int rc = kv_cursor_seek(cursor, KV_FIRST, span_of(NULL, 0), &pair, &error); rc == 0;
	     rc = kv_cursor_seek(cursor, KV_NEXT, span_of(NULL, 0), &pair, &error))
		assert_int_equal(bytes_be64(pair.key.data), ++last);
	kv_cursor_close(cursor);
	kv_abort(txn);
	return last;
}

/* Before each step with a file: some runs end within a commit, which then counts or not. */
static void what_was_committed_survives_a_kill(void **state)
{
	volatile uint64_t *committed =
		mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	struct feed_place place;
	struct kv *kv;

	(void)state;
	assert_true(committed != MAP_FAILED);
	feed_place_init(&place, false);
	for (uint64_t run = 1; run <= unit_rounds(300); run++) {
		int status;

		fflush(NULL);
		pid_t process = fork();

		assert_true(process >= 0);
		if (process == 0)
			live(&place, run, committed);
		assert_int_equal(waitpid(process, &status, 0), process);
		assert_true(WIFEXITED(status) && WEXITSTATUS(status) == 0);
		kv = feed_kv(&place);
		uint64_t last = check_numbers(kv);

		assert_true(last == *committed || last == *committed + 1);
		*committed = last;
		kv_close(kv);
	}
	kv = feed_kv(&place);
	while (!renew(kv, 1 * MIB)) {
	}
	assert_int_equal(check_numbers(kv), *committed);
	kv_close(kv);
	feed_place_close(&place);
	munmap((void *)(uintptr_t)committed, 4096);
}

/* ---- what is left ---- */

static bool file_has(const char *folder, const char *text)
{
	static char bytes[32 * MIB];
	char path[96];

	snprintf(path, sizeof path, "%s/data.mdb", folder);
	FILE *file = fopen(path, "r");

	assert_non_null(file);
	size_t size = fread(bytes, 1, sizeof bytes, file);
	fclose(file);
	assert_true(size < sizeof bytes);
	return memmem(bytes, size, text, strlen(text)) != NULL;
}

static void put_marked(struct kv_txn *txn, uint64_t number, bool keep)
{
	struct error error;
	char key[64], value[3000];

	snprintf(key, sizeof key, "%llu " MARKER, (unsigned long long)number);
	memset(value, 'v', sizeof value);
	memcpy(value, MARKER, sizeof MARKER);
	if (keep)
		assert_ok(kv_put(txn, number % 2 == 0 ? KV_TAG : KV_BLOCK, span_of_string(key),
				 span_of(value, 100 + number * 37 % 2900), false, &error));
	else
		assert_ok(kv_delete(txn, number % 2 == 0 ? KV_TAG : KV_BLOCK, span_of_string(key),
				    &error));
}

static void nothing_that_was_deleted_is_left(void **state)
{
	struct feed_place places[2];
	struct kv *stores[2];
	struct kv_txn *txn;
	struct error error;
	uint64_t seed = 9;

	(void)state;
	for (int i = 0; i < 2; i++) {
		feed_place_init(&places[i], i == 0);
		stores[i] = feed_kv(&places[i]);
	}
	for (int keep = 1; keep >= 0; keep--) {
		for (uint64_t number = 0; number < 500; number += 50) {
			assert_ok(kv_begin(stores[1], KV_WRITE, &txn, &error));
			for (uint64_t i = number; i < number + 50; i++)
				put_marked(txn, i, keep == 1);
			assert_ok(kv_commit(txn, &error));
			write_some(stores, &seed);
		}
	}
	assert_true(file_has(places[1].path, MARKER));
	while (!renew(stores[1], 50000))
		write_some(stores, &seed);
	assert_false(file_has(places[1].path, MARKER));
	check_alike(stores);
	for (int i = 0; i < 2; i++) {
		kv_close(stores[i]);
		feed_place_close(&places[i]); /* there is no other file in the folder */
	}
}

static void without_room_all_stays_as_it_was(void **state)
{
	struct feed_place place;
	enum kv_renewal_state at;
	struct error error;

	(void)state;
	feed_place_init(&place, false);
	struct kv *kv = feed_kv(&place);

	assert_int_equal(kv_renew(kv, 1000, UINT64_C(1) << 60, &at, &error), -ESTALE);
	assert_non_null(strstr(error.message, "not enough disk space"));
	assert_null(kv->renewal);
	kv_close(kv);
	feed_place_close(&place);
}

/* Others fill the disk: what was copied so far must not make it worse. */
static void a_copy_that_finds_no_room_is_removed_at_once(void **state)
{
	struct feed_place places[2];
	enum kv_renewal_state at = KV_RENEWAL_COPIES;
	struct kv *stores[2];
	struct error error;
	uint64_t seed = 5;
	char path[96];
	int rc = 0;

	(void)state;
	for (int i = 0; i < 2; i++) {
		feed_place_init(&places[i], i == 0);
		stores[i] = feed_kv(&places[i]);
	}
	for (int i = 0; i < 20; i++)
		write_some(stores, &seed);
	for (int i = 0; i < 10; i++)
		assert_false(renew(stores[1], 1000));
	snprintf(path, sizeof path, "%s/compact", places[1].path);
	assert_int_equal(access(path, F_OK), 0);
	for (; rc == 0; write_some(stores, &seed)) {
		rc = kv_renew(stores[1], 10000, UINT64_C(1) << 60, &at, &error);
		assert_int_equal(at, KV_RENEWAL_COPIES);
	}
	assert_int_equal(rc, -ESTALE);
	assert_non_null(strstr(error.message, "not enough disk space"));
	assert_null(stores[1]->renewal);
	assert_int_equal(access(path, F_OK), -1);
	check_alike(stores);
	for (int i = 0; i < 2; i++) {
		kv_close(stores[i]);
		feed_place_close(&places[i]);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(writing_and_reading_go_on),
		cmocka_unit_test(nothing_that_was_deleted_is_left),
		cmocka_unit_test(without_room_all_stays_as_it_was),
		cmocka_unit_test(a_copy_that_finds_no_room_is_removed_at_once),
		cmocka_unit_test(who_only_tries_waits_for_no_disk),
		cmocka_unit_test(what_was_committed_survives_a_kill),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
