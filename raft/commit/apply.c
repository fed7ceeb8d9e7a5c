#include "raft/commit/apply.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/memory.h"
#include "base/memory_limit.h"
#include "base/recent_cost.h"
#include "base/thread.h"

#include <errno.h>
#include <semaphore.h>
#include <stdatomic.h>

#define ROOM_POLL_MS 20
#define HERE_BYTES   4096 /* a dozen events */
/* A slice ends at this many commands, or once they have this many bytes uncompressed. */
#define SLICE_ITEMS 256u
#define SLICE_BYTES (32 * KIB)
/* Unless the whole database is cached, the next commands may need the disk although the last ones did not. */
#define UNCACHED_ASSUMED_NS 125.0 /* per byte, like the next two */
#define UNCACHED_NS_MIN     4.0
#define SAMPLE_NS_MAX 100000u /* one large deletion says nothing about the commands after it */
#define TRUSTED_BYTES (256.0 * KIB)
/* A node that has been busy this long, and has as much work left, asks for a pace at which its backlog settles at BACKLOG_MS. */
#define BUSY_MS    300
#define BACKLOG_MS 200.0
/* The pace outlasts the backlog, because the leader would otherwise send its whole queue at once. */
#define PACED_MS      2000
#define PACE_PART_MIN 0.85 /* of the node's speed */
#define PACE_PART_MAX 3.0

struct apply {
	struct store *store;
	struct flusher *flusher;
	pthread_t thread;
	struct mailbox todo, done;
	sem_t filled;
	atomic_bool stopping;
	struct mail *put, **put_last; /* loop: put since the last apply_flush */
	struct mail *applied;         /* loop: applied by the loop, not taken yet */
	uint64_t handed_over;         /* loop: items that the thread has, or has applied */
	uint64_t put_index;           /* loop */
	uint64_t backlog_bytes;       /* loop */
	/* Loop: the thread's time per uncompressed byte without conditions, and per byte of the backlog with them. */
	struct recent_cost plain_cost, backlog_cost;
	int64_t paced_until_ms; /* loop */
	int64_t busy_since_ms;  /* loop: when the thread last had nothing */
	int status;             /* the first error of the store; of the thread that applies */
	struct error error;
};

static void on_filled(void *arg)
{
	struct apply *apply = arg;

	sem_post(&apply->filled);
}

/* False: the store would have had to wait for its tables, and this caller may not wait. */
static bool apply_one(struct apply *apply, struct apply_item *item, size_t size, bool may_wait)
{
	if (apply->status < 0) {
		memory_free(item->body);
		item->status = apply->status;
		item->error = apply->error;
	} else if (item->index > 0) {
		item->status = (may_wait ? store_apply : store_try_apply)(
			apply->store, item->index, item->body, size, &item->sink, &item->result,
			&item->error);
		if (!may_wait && item->status == -EAGAIN)
			return false;
		apply->status = item->status;
		apply->error = item->error;
		flusher_notice(apply->flusher);
	}
	item->body = NULL;
	item->head = store_head(apply->store);
	return true;
}

/* A replay or a backlog could grow the tail until its flush does not fit into a small node's memory. */
static void await_room(struct apply *apply)
{
	struct store_status status;

	while (memory_budgets.is_small && store_is_exhausted(apply->store)) {
		store_get_status(apply->store, &status);
		if (flusher_wait(apply->flusher, status.applied_index, ROOM_POLL_MS) != -ETIMEDOUT)
			return;
	}
}

/* Applies the first few items. Returns the rest. */
static struct mail *apply_slice(struct apply *apply, struct mail *first)
{
	struct store_command commands[SLICE_ITEMS];
	struct mail *rest = first, *last = first;
	uint32_t count = 0;
	size_t bytes = 0;

	await_room(apply);
	int64_t begun_ns = clock_monotonic_ns();

	for (; rest != NULL && count < SLICE_ITEMS && bytes < SLICE_BYTES; rest = rest->next) {
		struct apply_item *item = (struct apply_item *)rest;
		struct store_command *command = &commands[count++];

		*command = (struct store_command){item->index, item->body, item->size};
		store_unpack_command(command);
		item->body = command->body;
		bytes += command->size;
		last = rest;
	}
	last->next = NULL;
	store_warm_commands(apply->store, commands, count);
	count = 0;
	for (struct mail *mail = first; mail != NULL; mail = mail->next)
		apply_one(apply, (struct apply_item *)mail, commands[count++].size, true);
	((struct apply_item *)last)->slice_ns = (uint64_t)(clock_monotonic_ns() - begun_ns);
	((struct apply_item *)last)->slice_bytes = bytes;
	mailbox_put_all(&apply->done, first);
	return rest;
}

static void apply_all(struct apply *apply)
{
	for (struct mail *rest = mailbox_take_all(&apply->todo); rest != NULL;)
		rest = apply_slice(apply, rest);
}

static void *apply_run(void *arg)
{
	struct apply *apply = arg;

	while (!atomic_load(&apply->stopping)) {
		while (sem_wait(&apply->filled) < 0)
			ASSERT(errno == EINTR);
		apply_all(apply);
	}
	return NULL;
}

struct apply *apply_new(struct store *store, struct flusher *flusher, void (*wake)(void *arg),
			void *arg)
{
	struct apply *apply = memory_zeroed(1, sizeof *apply);
	struct store_status status;

	store_get_status(store, &status);
	apply->store = store;
	apply->flusher = flusher;
	apply->put_index = status.applied_index;
	apply->put_last = &apply->put;
	mailbox_init(&apply->todo, on_filled, apply);
	mailbox_init(&apply->done, wake, arg);
	sem_init(&apply->filled, 0, 0);
	thread_start(&apply->thread, apply_run, apply);
	pthread_setname_np(apply->thread, "apply");
	return apply;
}

void apply_resync(struct apply *apply)
{
	struct store_status status;

	store_get_status(apply->store, &status);
	apply->put_index = status.applied_index;
}

void apply_put(struct apply *apply, struct apply_item *item)
{
	if (item->index > apply->put_index)
		apply->put_index = item->index;
	apply->backlog_bytes += item->size;
	item->mail.next = NULL;
	*apply->put_last = &item->mail;
	apply->put_last = &item->mail.next;
}

/* Only what belongs to the loop. */
static void apply_check(const struct apply *apply)
{
	ASSERT((apply->put == NULL) == (apply->put_last == &apply->put));
	ASSERT(*apply->put_last == NULL);
}

/*
 * The loop may apply only when nothing is left that came before: neither with the thread, nor applied and not
 * taken yet. Then the backlog is exactly what was put.
 */
static bool may_apply_here(const struct apply *apply)
{
	return apply->handed_over == 0 && apply->applied == NULL &&
	       apply->backlog_bytes <= HERE_BYTES;
}

bool apply_flush(struct apply *apply)
{
	struct mail *first = apply->put, **applied = &apply->applied;
	bool here = may_apply_here(apply), some = false;

	apply_check(apply);
	while (here && first != NULL) {
		struct apply_item *item = (struct apply_item *)first;

		if (!apply_one(apply, item, item->size, false))
			break;
		*applied = first;
		applied = &first->next;
		first = first->next;
		*applied = NULL;
		some = true;
	}
	if (first != NULL && apply->handed_over == 0)
		apply->busy_since_ms = clock_monotonic_ms();
	for (struct mail *mail = first; mail != NULL; mail = mail->next)
		apply->handed_over++;
	mailbox_put_all(&apply->todo, first);
	apply->put = NULL;
	apply->put_last = &apply->put;
	return some;
}

static void add_from_thread(struct apply *apply, struct mail **last)
{
	uint64_t ns = 0, condition_ns = 0, bytes = 0, plain_bytes = 0;
	uint64_t now_ms = (uint64_t)clock_monotonic_ms();

	*last = mailbox_take_all(&apply->done);
	for (struct mail *mail = *last; mail != NULL; mail = mail->next) {
		const struct apply_item *item = (struct apply_item *)mail;

		apply->handed_over--;
		ns += item->slice_ns;
		condition_ns += item->result.condition_ns;
		bytes += item->size;
		plain_bytes += item->slice_bytes;
	}
	ns -= condition_ns;
	if (ns > plain_bytes * SAMPLE_NS_MAX)
		ns = plain_bytes * SAMPLE_NS_MAX;
	recent_cost_add(&apply->plain_cost, now_ms, ns, plain_bytes);
	recent_cost_add(&apply->backlog_cost, now_ms, ns + condition_ns, bytes);
}

struct apply_item *apply_take(struct apply *apply)
{
	struct mail *first = apply->applied, **last = &first;

	apply_check(apply);
	apply->applied = NULL;
	while (*last != NULL)
		last = &(*last)->next;
	/* What the thread was given came after what the loop has applied, so it goes behind it. */
	if (apply->handed_over > 0)
		add_from_thread(apply, last);
	for (struct mail *mail = first; mail != NULL; mail = mail->next) {
		struct apply_item *item = (struct apply_item *)mail;

		ASSERT(apply->backlog_bytes >= item->size);
		apply->backlog_bytes -= item->size;
	}
	return (struct apply_item *)first;
}

uint64_t apply_backlog_bytes(const struct apply *apply)
{
	return apply->backlog_bytes;
}

void apply_get_load(struct apply *apply, struct apply_load *load)
{
	int64_t now_ms = clock_monotonic_ms();
	bool is_cached = store_is_cached(apply->store);
	double backlog_ms =
		(double)apply->backlog_bytes / 1e6 *
		recent_cost_expect(&apply->backlog_cost, (uint64_t)now_ms, 0, TRUSTED_BYTES);

	load->byte_ns = recent_cost_expect(&apply->plain_cost, (uint64_t)now_ms,
					   is_cached ? 0 : UNCACHED_ASSUMED_NS, TRUSTED_BYTES);
	if (!is_cached && load->byte_ns < UNCACHED_NS_MIN)
		load->byte_ns = UNCACHED_NS_MIN;
	load->pace = 0;
	if (now_ms < apply->paced_until_ms
		    ? backlog_ms > BACKLOG_MS / 2
		    : apply->handed_over > 0 && now_ms - apply->busy_since_ms >= BUSY_MS &&
			      backlog_ms >= BUSY_MS)
		apply->paced_until_ms = now_ms + PACED_MS;
	if (now_ms >= apply->paced_until_ms)
		return;
	double part =
		backlog_ms * PACE_PART_MAX > BACKLOG_MS ? BACKLOG_MS / backlog_ms : PACE_PART_MAX;

	load->pace = 1 + (uint64_t)(apply->plain_cost.amount * 1e9 / apply->backlog_cost.ns *
				    (part > PACE_PART_MIN ? part : PACE_PART_MIN));
}

uint64_t apply_put_index(const struct apply *apply)
{
	return apply->put_index;
}

void apply_free(struct apply *apply)
{
	struct apply_item *item, *next;

	atomic_store(&apply->stopping, true);
	sem_post(&apply->filled);
	pthread_join(apply->thread, NULL);
	apply_flush(apply);
	apply_all(apply);
	while ((item = apply_take(apply)) != NULL)
		for (; item != NULL; item = next) {
			next = (struct apply_item *)item->mail.next;
			memory_free(item);
		}
	mailbox_close(&apply->todo);
	mailbox_close(&apply->done);
	sem_destroy(&apply->filled);
	memory_free(apply);
}
