#include "storage/compaction.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "storage/store/store_inside.h"
#include "storage/tables/old_files.h"

#include <errno.h>
#include <inttypes.h>

#define STEP_BYTES (1 * MIB) /* a larger sync would delay the Raft log */
#define POLL_MS    100       /* while a flush, a backup or a read holds up garbage collection */

/* Only the flush thread changes this, on a copy that it publishes after each step. */
struct run {
	struct compaction_status status;
	enum compaction_state outcome; /* the state that follows CLEANING */
	uint64_t position; /* garbage up to here is collected first; 0: not chosen yet */
	bool is_collected;
	int64_t due_ms;
};

struct order {
	bool start, cancel;
	uint64_t index, room;
};

struct compaction {
	struct store *store;
	pthread_mutex_t lock; /* guards the fields below */
	struct order order;
	struct run run;
};

static bool is_before_replacement(enum compaction_state state)
{
	return state == COMPACTION_COLLECTING || state == COMPACTION_COPYING;
}

/* ---- steps ---- */

static void begin_cleaning(const struct kv *kv, struct run *run, enum compaction_state outcome)
{
	run->outcome = outcome;
	run->status.state = COMPACTION_CLEANING;
	run->status.done_bytes = 0;
	run->status.total_bytes = old_files_unused_bytes(kv->name);
}

/* Sets *done once nothing that could be collected at the start is left in the database. */
static int collect_garbage(struct store *store, struct run *run, uint64_t index, bool *done,
			   struct error *error)
{
	struct erasures *erasures = &store->contents.erasures;
	struct store_status status;
	bool again = false;
	int rc = 0;

	store_get_status(store, &status);
	*done = status.ingesting || store_level(store) < LEVEL_ENDS;
	if (*done)
		return 0;
	if (status.durable_index >= index) {
		if (run->position == 0)
			run->position = status.durable_position;
		if (atomic_load(&erasures->collect_wanted) < run->position)
			atomic_store(&erasures->collect_wanted, run->position);
		rc = store_gc(store, &again, error);
		*done = atomic_load(&erasures->collected) >= run->position;
	}
	if (!again && !*done)
		run->due_ms = clock_monotonic_ms() + POLL_MS;
	return rc;
}

static int collect(struct store *store, struct run *run, uint64_t index, struct error *error)
{
	struct kv *kv = store->contents.kv;
	struct store_status status;
	int rc = run->is_collected ? 0
				   : collect_garbage(store, run, index, &run->is_collected, error);

	if (rc != 0 || !run->is_collected)
		return rc;
	/* Under load the packer may never run out of work, so it need not go beyond the position of the request. */
	store_get_status(store, &status);
	if (store_wants_pack(store) && status.packed < run->position)
		return store_pack(store, error);
	uint64_t file_bytes = old_files_database_bytes(kv->name), free_bytes = kv_free_bytes(kv);

	run->status.state = COMPACTION_COPYING;
	run->status.before_bytes = file_bytes;
	run->status.total_bytes = file_bytes > free_bytes ? file_bytes - free_bytes : 0;
	return 0;
}

static int copy(struct kv *kv, struct run *run, uint64_t room, struct error *error)
{
	enum kv_renewal_state state;
	int rc = kv_renew(kv, STEP_BYTES, room, &state, error);

	if (rc == -ESTALE) {
		run->status.error = *error;
		begin_cleaning(kv, run, COMPACTION_FAILED);
		return 0;
	}
	if (rc != 0)
		return rc;
	if (state == KV_RENEWAL_COPIES) {
		run->status.done_bytes = old_files_unused_bytes(kv->name);
		if (run->status.total_bytes < run->status.done_bytes)
			run->status.total_bytes = run->status.done_bytes;
		return 0;
	}
	kv_renewal_give_up(kv); /* only the old file is left, which clean() removes */
	run->status.after_bytes = old_files_database_bytes(kv->name);
	begin_cleaning(kv, run, COMPACTION_DONE);
	return 0;
}

static void log_outcome(const struct compaction_status *status)
{
	if (status->state == COMPACTION_DONE)
		log_info("store", "compacted the database",
			 "before_bytes=%" PRIu64 " after_bytes=%" PRIu64, status->before_bytes,
			 status->after_bytes);
	else if (status->state == COMPACTION_FAILED)
		log_warn("store", "cannot compact the database", "reason=\"%s\"",
			 status->error.message);
	else
		log_info("store", "removed the files of an unfinished compaction or scrub", "");
}

static void clean(struct store *store, struct run *run)
{
	struct compaction_status *status = &run->status;
	struct kv *kv = store->contents.kv;
	struct error error;
	bool more = false;

	if (kv->operations->renewing->clean(kv, STEP_BYTES, &more, &error) != 0) {
		more = false;
		if (run->outcome != COMPACTION_FAILED)
			status->error = error;
		run->outcome = COMPACTION_FAILED;
	}
	uint64_t left = old_files_unused_bytes(kv->name);

	status->done_bytes = status->total_bytes > left ? status->total_bytes - left : 0;
	if (more)
		return;
	status->state = run->outcome;
	log_outcome(status);
	/* A scrub that was postponed for lack of space may fit now. */
	atomic_store(&store->scrub_due_ms, 0);
}

/* Takes a step that uses the database's files, which excludes flushes on other threads. */
static int step_on_files(struct store *store, struct run *run, const struct order *order,
			 struct error *error)
{
	struct kv *kv = store->contents.kv;
	int rc = 0;

	pthread_mutex_lock(&store->flush_lock);
	if (run->status.state == COMPACTION_CLEANING) {
		clean(store, run);
	} else if (order->cancel) {
		if (kv->renewal != NULL)
			kv_renewal_give_up(kv);
		begin_cleaning(kv, run, COMPACTION_CANCELED);
	} else if (store->contents.tail.frozen == NULL) { /* a failed flush is repeated first */
		rc = copy(kv, run, order->room, error);
	}
	pthread_mutex_unlock(&store->flush_lock);
	return rc;
}

int compaction_step(struct compaction *compaction, struct error *error)
{
	pthread_mutex_lock(&compaction->lock);
	struct order order = compaction->order;

	if (order.start)
		compaction->run = (struct run){.status.state = COMPACTION_COLLECTING};
	compaction->order.start = false;
	struct run run = compaction->run;
	pthread_mutex_unlock(&compaction->lock);

	int rc = run.status.state == COMPACTION_COLLECTING && !order.cancel
			 ? collect(compaction->store, &run, order.index, error)
			 : step_on_files(compaction->store, &run, &order, error);

	pthread_mutex_lock(&compaction->lock);
	compaction->run = run;
	pthread_mutex_unlock(&compaction->lock);
	if (rc != 0)
		error_prefix(error, "compaction");
	return rc;
}

/* ---- requests and status ---- */

struct compaction *compaction_new(struct store *store)
{
	struct compaction *compaction = memory_zeroed(1, sizeof *compaction);
	const struct kv *kv = store->contents.kv;

	compaction->store = store;
	pthread_mutex_init(&compaction->lock, NULL);
	if (kv_can_renew(kv) && old_files_unused_bytes(kv->name) > 0)
		begin_cleaning(kv, &compaction->run, COMPACTION_IDLE);
	return compaction;
}

void compaction_free(struct compaction *compaction)
{
	pthread_mutex_destroy(&compaction->lock);
	memory_free(compaction);
}

void compaction_request(struct compaction *compaction, uint64_t index, uint64_t room)
{
	const struct run *run = &compaction->run;

	pthread_mutex_lock(&compaction->lock);
	bool is_running =
		is_before_replacement(run->status.state) ||
		(run->status.state == COMPACTION_CLEANING && run->outcome == COMPACTION_DONE);

	if (!kv_can_renew(compaction->store->contents.kv))
		compaction->run.status.state = COMPACTION_DONE; /* it keeps no free pages */
	else if (!is_running)
		compaction->order = (struct order){.start = true, .index = index, .room = room};
	compaction->order.cancel = false;
	pthread_mutex_unlock(&compaction->lock);
}

void compaction_cancel(struct compaction *compaction)
{
	pthread_mutex_lock(&compaction->lock);
	compaction->order.cancel = true;
	pthread_mutex_unlock(&compaction->lock);
}

void compaction_get_status(struct compaction *compaction, struct compaction_status *status)
{
	pthread_mutex_lock(&compaction->lock);
	*status = compaction->run.status;
	if (compaction->order.start)
		*status = (struct compaction_status){.state = COMPACTION_WAITING};
	pthread_mutex_unlock(&compaction->lock);
}

static enum compaction_state state_of(struct compaction *compaction)
{
	pthread_mutex_lock(&compaction->lock);
	enum compaction_state state =
		compaction->order.start ? COMPACTION_WAITING : compaction->run.status.state;
	pthread_mutex_unlock(&compaction->lock);
	return state;
}

bool compaction_is_active(struct compaction *compaction)
{
	enum compaction_state state = state_of(compaction);

	return state >= COMPACTION_WAITING && state <= COMPACTION_CLEANING;
}

bool compaction_wants_step(struct compaction *compaction)
{
	return compaction_is_active(compaction) && clock_monotonic_ms() >= compaction->run.due_ms;
}

bool compaction_is_copying(struct compaction *compaction)
{
	return state_of(compaction) == COMPACTION_COPYING;
}
