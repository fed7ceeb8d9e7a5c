#include "storage/tables/warm.h"

#include "base/log.h"
#include "base/workers.h"
#include "storage/tables/block_reader.h"

#include <semaphore.h>
#include <stdatomic.h>

#define THREADS       15u /* with the caller, enough for 16,000 reads per second at 1 ms each */
#define SPARE_THREADS 4u  /* that must remain for backups */
/* Each thread takes runs of consecutive keys, because sorted neighbors would wait for the same page. */
#define RUNS          64u
#define SAMPLE_KEYS   8u   /* between two checks for disk reads */
#define KEYS_PER_READ 128u /* threads pay if one of this many keys needs the disk */
#define COLD_KEYS_MAX 4096u

struct key {
	enum kv_table table;
	uint32_t size;
	size_t offset; /* in key_bytes */
};

struct round {
	const struct warm *warm;
	struct kv *kv;
	enum warm_order order;
	size_t count;
	atomic_size_t next;
	_Atomic uint64_t reads;
	sem_t done;
};

struct helper {
	struct work work; /* first */
	struct round *round;
};

void warm_close(struct warm *warm)
{
	if (warm->workers != NULL)
		workers_free(warm->workers);
	buffer_close(&warm->keys);
	buffer_close(&warm->key_bytes);
}

void warm_add(struct warm *warm, enum kv_table table, struct span key)
{
	const struct key added = {table, (uint32_t)key.size, warm->key_bytes.size};

	buffer_append(&warm->keys, &added, sizeof added);
	buffer_append_span(&warm->key_bytes, key);
}

void warm_add_name(struct warm *warm, enum tables_list list, struct span name)
{
	struct tables_key key;

	if (name.size == 0)
		return;
	tables_name_key(name, 0, &key);
	warm_add(warm, tables_of_names(list), tables_key_span(&key));
}

static void look_up(struct kv_txn *txn, enum kv_table table, struct span key)
{
	struct kv_around around;
	struct error ignored;
	struct hole hole;
	uint64_t position, hash;

	if (kv_find_around(txn, table, key, &around, &ignored) == 0 && table == KV_EVENT_ID &&
	    span_equal(around.after.key, key) &&
	    tables_id_decode(key, around.after.value, &position) == 0)
		(void)block_read_one(txn, position, NULL, &hash, &hole, &ignored);
}

/* Looks up the next `most` keys. Returns false if none were left. */
static bool take_run(struct round *round, size_t most)
{
	const struct key *keys = (const void *)round->warm->keys.data;
	size_t first = atomic_fetch_add(&round->next, most);
	struct kv_cursor *cursor = NULL;
	struct error ignored;
	struct kv_txn *txn;

	if (first >= round->count || kv_begin(round->kv, KV_READ_TRY, &txn, &ignored) != 0)
		return false;
	uint64_t before = round->kv->operations->disk_waits(round->kv);

	if (round->order == WARM_SCAN)
		(void)kv_cursor_open(txn, keys[first].table, &cursor, &ignored);
	for (size_t i = first; i < first + most && i < round->count; i++) {
		struct span key =
			span_of(round->warm->key_bytes.data + keys[i].offset, keys[i].size);
		struct kv_pair pair;

		if (cursor == NULL)
			look_up(txn, keys[i].table, key);
		else if (kv_cursor_seek(cursor, KV_AT_LEAST, key, &pair, &ignored) == 0)
			kv_cursor_will_read(cursor, pair.value);
	}
	if (cursor != NULL)
		kv_cursor_close(cursor);
	kv_abort(txn);
	round->reads += round->kv->operations->disk_waits(round->kv) - before;
	return true;
}

static void take_runs(struct round *round)
{
	size_t runs = round->order == WARM_SCAN ? THREADS + 1 : RUNS;

	while (take_run(round, (round->count + runs - 1) / runs))
		;
}

static void help(struct work *work)
{
	struct round *round = ((struct helper *)work)->round;

	take_runs(round);
	sem_post(&round->done);
}

/* The threads only add speed, so they must not take the last ones that the process may have. */
static void start_threads(struct warm *warm)
{
	struct workers *spare = workers_try_new(SPARE_THREADS, "annal-spare");

	if (spare != NULL) {
		warm->workers = workers_try_new(THREADS, "annal-warm");
		workers_free(spare);
	}
	warm->lacks_threads = warm->workers == NULL;
	if (warm->lacks_threads)
		log_warn("store",
			 "cannot start the read-ahead threads, so writes are slower while the "
			 "indexes are not cached; raise the limit on threads, and restart",
			 "threads=%u", THREADS);
}

static void look_up_in_parallel(struct warm *warm, struct round *round)
{
	size_t threads = round->count > THREADS ? THREADS : round->count - 1;
	struct helper helpers[THREADS];

	if (warm->workers == NULL && threads > 0 && !warm->lacks_threads)
		start_threads(warm);
	if (warm->lacks_threads)
		threads = 0;
	sem_init(&round->done, 0, 0);
	for (size_t i = 0; i < threads; i++) {
		helpers[i] = (struct helper){.work.run = help, .round = round};
		workers_submit_shared(warm->workers, &helpers[i].work);
	}
	take_runs(round);
	while (threads > 0)
		threads -= sem_wait(&round->done) == 0;
	sem_destroy(&round->done);
}

/* Looks up the collected keys and forgets them. A sample ends at its first disk read. */
static void run_round(struct warm *warm, struct kv *kv, enum warm_order order)
{
	struct round round = {.warm = warm,
			      .kv = kv,
			      .order = order,
			      .count = warm->keys.size / sizeof(struct key)};

	if (round.count == 0)
		return;
	if (warm->cold_keys == 0) {
		while (round.reads == 0 && take_run(&round, SAMPLE_KEYS))
			;
		warm->cold_keys = round.reads > 0 ? KEYS_PER_READ : 0;
	} else {
		look_up_in_parallel(warm, &round);
		uint64_t keys = warm->cold_keys + round.reads * KEYS_PER_READ;

		keys = keys > round.count ? keys - round.count : 0;
		warm->cold_keys = keys < COLD_KEYS_MAX ? (uint32_t)keys : COLD_KEYS_MAX;
	}
	buffer_clear(&warm->keys);
	buffer_clear(&warm->key_bytes);
}

void warm_run(struct warm *warm, struct kv *kv, enum warm_order order,
	      void (*collect)(struct warm *warm, const void *arg), const void *arg)
{
	bool is_sample = warm->cold_keys == 0;

	if (!warm_may_help(kv))
		return;
	collect(warm, arg);
	run_round(warm, kv, order);
	if (is_sample && warm->cold_keys > 0) {
		collect(warm, arg);
		run_round(warm, kv, order);
	}
}
