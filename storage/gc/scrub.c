/*
 * Scrubbing: after an erasure, the database is copied to a new file (tables/kv.h), because free and partly used pages still have
 * the erased data. The node asks for a scrub once its Raft log is clean, so one number says that both are done.
 *
 * The copy begins after the sweep (sweep.c). The flush thread makes it in steps between flushes, and tries again later if the
 * disk has no room for it.
 */
#include "base/clock.h"
#include "base/log.h"
#include "storage/gc/gc.h"
#include "storage/store/store_inside.h"

#include <errno.h>
#include <sys/param.h>

#define STEP_BYTES                                                                                 \
	(1 * MIB) /* as a flush writes ahead: more in one sync would hold up the raft log */
/* The pause after a failed copy is RETRY_PART times as long as the attempt, including its waits, within these limits. */
#define RETRY_PART   10
#define RETRY_MS     (10 * 60 * 1000)
#define RETRY_MS_MAX (24 * 3600 * 1000)

void store_ask_scrub(struct store *store, uint64_t erasure)
{
	if (erasure > atomic_load(&store->scrub_wanted))
		atomic_store(&store->scrub_wanted, erasure);
}

static uint64_t last_scrubbed(struct store *store)
{
	pthread_rwlock_rdlock(&store->contents.tail.lock);
	uint64_t scrubbed = store->durable.scrubbed;

	pthread_rwlock_unlock(&store->contents.tail.lock);
	return scrubbed;
}

bool store_is_to_scrub(struct store *store)
{
	return atomic_load(&store->scrub_wanted) > last_scrubbed(store);
}

bool store_wants_scrub(struct store *store)
{
	return atomic_load(&store->swept) > last_scrubbed(store) &&
	       clock_monotonic_ms() >= atomic_load(&store->scrub_due_ms);
}

static int put_state(struct kv_txn *txn, void *arg, struct error *error)
{
	return tables_put_state(txn, arg, error);
}

static void try_later(struct store *store)
{
	int64_t now_ms = clock_monotonic_ms();
	int64_t rest_ms = (now_ms - store->scrub_begun_ms) * RETRY_PART;

	atomic_store(&store->scrub_due_ms, now_ms + MIN(MAX(rest_ms, RETRY_MS), RETRY_MS_MAX));
}

static int note_scrubbed(struct store *store, struct error *error)
{
	struct tables_state state = store->durable;

	state.scrubbed = store->scrubbing;
	int rc = kv_write(store->contents.kv, put_state, &state, error);

	if (rc != 0)
		return rc;
	pthread_mutex_lock(&store->apply_lock);
	pthread_rwlock_wrlock(&store->contents.tail.lock);
	store->durable = state;
	store->scrub_ms = clock_monotonic_ms() - store->scrub_begun_ms;
	pthread_rwlock_unlock(&store->contents.tail.lock);
	store_note_tags_scrubbed(store);
	pthread_mutex_unlock(&store->apply_lock);
	return 0;
}

/* Later erasures wait for the next copy, since this one may have been begun before them. */
static int renew(struct store *store, uint64_t room, struct error *error)
{
	enum kv_renewal_state state = KV_RENEWAL_DONE;
	struct kv *kv = store->contents.kv;
	int rc = 0;

	if (kv->renewal == NULL) {
		store->scrubbing = atomic_load(&store->swept);
		store->scrub_begun_ms = clock_monotonic_ms();
	}
	if (kv_can_renew(kv))
		rc = kv_renew(kv, STEP_BYTES, room, &state, error);
	if (rc == -ESTALE) {
		log_warn("store",
			 "temporarily unable to scrub erased data from the disk; will retry later",
			 "reason=\"%s\"", error->message);
		try_later(store);
		return 0;
	}
	return rc == 0 && state == KV_RENEWAL_DONE ? note_scrubbed(store, error) : rc;
}

int store_scrub(struct store *store, uint64_t room, bool *again, struct error *error)
{
	int rc = 0;

	pthread_mutex_lock(&store->flush_lock);
	/* A flush that failed is repeated first, as before a trim. */
	if (store->contents.tail.frozen == NULL)
		rc = renew(store, room, error);
	pthread_mutex_unlock(&store->flush_lock);
	*again = rc == 0 && store_wants_scrub(store);
	if (rc != 0)
		error_prefix(error, "scrub");
	return rc;
}
