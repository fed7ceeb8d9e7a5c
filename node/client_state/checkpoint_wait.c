#include "node/client_state/checkpoint_wait.h"

#include "base/assert.h"
#include "base/container_of.h"
#include "base/format/import_checkpoint.h"
#include "base/hash_table.h"
#include "base/log.h"
#include "base/memory.h"
#include "node/client_state/checkpoint.h"
#include "node/core/core.h"
#include "node/read/read_job.h"
#include "storage/format/system_record.h"

#include <inttypes.h>
#include <stdio.h>

/* A running consumer is told how far the log has gone long before its checkpoint is this far behind. */
#define GAP_RECORDS  (8 * LIMIT_CHECKPOINT_POSITIONS)
#define PAGE_RECORDS 64u
#define PAGE_BYTES   (64 * KIB)

struct wait {
	struct consumer *consumer;
	struct request *request; /* one reference */
	uint64_t position;
	uint64_t
		first_look; /* an earlier look may have read a checkpoint from before the request */
	TAILQ_ENTRY(wait) in_consumer;
};

/* What a worker finds out about a consumer. */
struct look {
	uint64_t number;
	uint64_t wanted; /* the highest position that is awaited */
	struct checkpoint_found found;
	uint64_t reached; /* the consumer has no work left up to this position */
	bool is_at_head;  /* only the end of the log keeps `reached` from being higher */
	int status;
	struct error error;
};

/* It exists while it has waits, or a look is running. */
struct consumer {
	struct hash_table_link link;
	struct checkpoint_waits *waits;
	struct span name;                  /* after the struct */
	TAILQ_HEAD(wait_list, wait) queue; /* by position */
	struct checkpoint_found known;     /* from the last look */
	uint64_t wake_at;                  /* look again at this head; UINT64_MAX: never */
	bool is_looking, is_stale;
	struct look look;
	struct activity *client; /* whose lane the look uses; one reference while it runs */
	struct work work;
	struct node_post post;
	LIST_ENTRY(consumer) in_all;
};

struct checkpoint_waits {
	struct node *node;
	struct hash_table by_name;
	LIST_HEAD(, consumer) all;
	uint64_t wake_at; /* no consumer has a lower one */
	uint64_t looks;
};

/* ---- the look, on a worker ---- */

/*
 * Returns false at the first record that is work, even if it is logically deleted, and at the end of the log.
 *
 * A hole may have held work. Garbage collection keeps the last record of each stream, so such a hole is followed by more work.
 * A hole is therefore passed only if there is no work up to the head. Otherwise, a running consumer is told to move past it.
 */
static bool pass_records(struct look *look, const struct page *page)
{
	struct span left = buffer_span(&page->records);
	struct record record;

	while (left.size > 0) {
		int rc = record_parse(left, &record);

		ASSERT(rc == 0); /* the store has verified its checksum */
		if (checkpoint_is_work(record.bytes.data)) {
			/* Only a new checkpoint can get a wait past this record, or past a hole before it. */
			return false;
		}
		if (record.position == look->reached + 1)
			look->reached = record.position;
		left = span_of(left.data + record.bytes.size, left.size - record.bytes.size);
	}
	if (page->end && page->head > look->reached)
		look->reached = page->head;
	look->is_at_head = page->end;
	return !page->end;
}

/* Only a consumer that claims its checkpoint is known to count in this log. Others may store a position in another system. */
static bool follows_log(struct span name, const struct checkpoint_found *found)
{
	return found->stored && found->epoch > 0 && !span_extends(name, IMPORT_CHECKPOINT_PREFIX);
}

static void run_look(struct work *work)
{
	struct consumer *consumer = CONTAINER_OF(work, struct consumer, work);
	struct node *node = consumer->waits->node;
	struct look *look = &consumer->look;
	struct page page = {0};
	uint64_t records = 0;

	look->status = checkpoint_find(node->store, consumer->name, &look->found, &look->error);
	look->reached = look->found.position;
	page.next = look->reached + 1;
	while (look->status == 0 && follows_log(consumer->name, &look->found) &&
	       look->reached < look->wanted && records < GAP_RECORDS) {
		const struct read_range range = {.from = page.next,
						 .limit = PAGE_RECORDS,
						 .bytes_max = PAGE_BYTES,
						 .with_hidden = true};

		buffer_clear(&page.records);
		page = (struct page){.records = page.records};
		look->status = store_read_all(node->store, &range, true, &page, &look->error);
		records += page.count + 1;
		if (look->status != 0 || !pass_records(look, &page))
			break;
	}
	/* A store that catches up can lack records that it will have. */
	if (records > 0 && store_complete_from(node->store) > look->found.head) {
		look->reached = look->found.position;
		look->is_at_head = true;
	}
	buffer_close(&page.records);
	node_post(node, &consumer->post);
}

/* ---- consumers ---- */

static void look_again(struct consumer *consumer)
{
	consumer->wake_at = UINT64_MAX;
	consumer->is_stale = consumer->is_looking;
	if (consumer->is_looking)
		return;
	consumer->is_looking = true;
	consumer->look = (struct look){.number = ++consumer->waits->looks,
				       .wanted = TAILQ_LAST(&consumer->queue, wait_list)->position};
	consumer->client =
		activity_hold(TAILQ_LAST(&consumer->queue, wait_list)->request->activity);
	workers_submit(consumer->waits->node->workers, &consumer->client->lanes[LANE_READS],
		       &consumer->work);
}

static void free_if_unused(struct consumer *consumer)
{
	struct checkpoint_waits *waits = consumer->waits;

	if (consumer->is_looking || !TAILQ_EMPTY(&consumer->queue))
		return;
	hash_table_remove(&waits->by_name, &consumer->link);
	LIST_REMOVE(consumer, in_all);
	waits->node->awaited_by.checkpoints = !LIST_EMPTY(&waits->all);
	memory_free(consumer);
}

/* Frees the wait, and returns the reference to its request. */
static struct request *take(struct wait *wait)
{
	struct request *request = wait->request;

	TAILQ_REMOVE(&wait->consumer->queue, wait, in_consumer);
	request->ended = NULL;
	request->handler = NULL;
	memory_free(wait);
	return request;
}

static void respond(struct request *request, const struct look *look)
{
	struct buffer result = {0};

	mp_write_map(&result, 3);
	mp_put_u64(&result, "position", look->found.position);
	mp_put_u64(&result, "epoch", look->found.epoch);
	mp_put_u64(&result, "head", look->found.head);
	if (look->status != 0)
		request_answer_error(request, STATUS_INTERNAL, "%s", look->error.message);
	else
		request_answer_result(request, buffer_span(&result));
	request_release(request);
	buffer_close(&result);
}

/* Returns the first wait that the look decides. A response can end other requests, so the search starts again each time. */
static struct wait *find_decided(const struct consumer *consumer)
{
	const struct look *look = &consumer->look;
	struct wait *wait;

	TAILQ_FOREACH (wait, &consumer->queue, in_consumer) {
		if (look->status == 0 && (!look->found.stored || wait->position > look->reached))
			return NULL;
		if (wait->first_look <= look->number)
			return wait;
	}
	return NULL;
}

/* Arranges a look for when the log reaches the first awaited position, and is complete. */
static void await_head(struct consumer *consumer)
{
	struct checkpoint_waits *waits = consumer->waits;
	uint64_t position = TAILQ_FIRST(&consumer->queue)->position;
	uint64_t complete = store_complete_from(waits->node->store);

	consumer->wake_at = position > complete ? position : complete;
	if (consumer->wake_at <= store_head(waits->node->store))
		look_again(consumer);
	else if (consumer->wake_at < waits->wake_at)
		waits->wake_at = consumer->wake_at;
}

static void on_looked(struct node_post *post)
{
	struct consumer *consumer = CONTAINER_OF(post, struct consumer, post);
	const struct look *look = &consumer->look;
	struct node *node = consumer->waits->node;
	struct wait *wait;

	if (look->status != 0)
		log_error("checkpoint", "cannot read a consumer's checkpoint from the store",
			  "reason=\"%s\"", look->error.message);
	activity_release(consumer->client);
	consumer->known = look->found;
	while ((wait = find_decided(consumer)) != NULL)
		respond(take(wait), look);
	consumer->is_looking = false;
	if (TAILQ_EMPTY(&consumer->queue))
		free_if_unused(consumer);
	else if (consumer->is_stale)
		look_again(consumer);
	else if (look->found.stored && look->is_at_head)
		await_head(consumer);
	else if (look->found.stored)
		node->hurry_consumer(node->notifier, look->found.position);
}

static struct consumer *find_consumer(const struct checkpoint_waits *waits, struct span name)
{
	for (struct hash_table_link *link =
		     hash_table_first(&waits->by_name, hash_table_hash(name));
	     link != NULL; link = hash_table_next(link))
		if (span_equal(CONTAINER_OF(link, struct consumer, link)->name, name))
			return CONTAINER_OF(link, struct consumer, link);
	return NULL;
}

static struct consumer *add_consumer(struct checkpoint_waits *waits, struct span name)
{
	struct consumer *consumer = memory_zeroed(1, sizeof *consumer + name.size);

	memcpy(consumer + 1, name.data, name.size);
	consumer->waits = waits;
	consumer->name = span_of(consumer + 1, name.size);
	consumer->work.run = run_look;
	consumer->post.run = on_looked;
	TAILQ_INIT(&consumer->queue);
	hash_table_put(&waits->by_name, &consumer->link, hash_table_hash(name));
	LIST_INSERT_HEAD(&waits->all, consumer, in_all);
	waits->node->awaited_by.checkpoints = true;
	return consumer;
}

/* ---- new records ---- */

static void visit(void *arg, struct span record)
{
	struct checkpoint_waits *waits = arg;
	struct span stream = record_stream(record.data);
	struct consumer *consumer;

	if (!system_is_checkpoint_stream(stream))
		return;
	consumer = find_consumer(waits, system_name(stream, SYSTEM_CHECKPOINT_PREFIX));
	if (consumer != NULL)
		look_again(consumer);
}

void checkpoint_waits_applied(struct checkpoint_waits *waits, uint64_t first, uint64_t last)
{
	bool has_missed =
		store_visit_whole_tail(waits->node->store, first, last, visit, waits) != 0;
	struct consumer *consumer;

	if (!has_missed && last < waits->wake_at)
		return;
	waits->wake_at = UINT64_MAX;
	LIST_FOREACH (consumer, &waits->all, in_all)
		if (has_missed || consumer->wake_at <= last)
			look_again(consumer);
		else if (consumer->wake_at < waits->wake_at)
			waits->wake_at = consumer->wake_at;
}

/* ---- requests ---- */

/* Explains a timeout, which is the consumer's doing or the caller's, not the node's. */
static void on_ended(struct request *request)
{
	struct wait *wait = request->handler;
	struct consumer *consumer = wait->consumer;
	const struct checkpoint_found *known = &consumer->known;
	char state[96] = "it has no checkpoint; check its name, and that it is running",
	     message[256];

	if (known->stored)
		snprintf(state, sizeof state,
			 "its checkpoint is at %" PRIu64 ", and the log ends at %" PRIu64,
			 known->position, store_head(request->node->store));
	snprintf(message, sizeof message,
		 "the consumer did not reach position %" PRIu64 " in time: %s", wait->position,
		 state);
	bool explains = !request->answered && request->session != NULL && known->head > 0;

	(void)take(wait);
	free_if_unused(consumer);
	if (explains) {
		request->node->counters->timeouts++;
		request_answer_error_about(request, STATUS_TIMEOUT, message, "outcome",
					   span_of_string("none"));
	}
	request_release(request);
}

void method_checkpoint_wait(struct request *request)
{
	struct checkpoint_waits *waits = request->node->checkpoint_waits;
	struct span name;
	uint64_t position = 0;

	if (read_points_refuse_outside(request) || !checkpoint_get_consumer(request, &name) ||
	    !request_arg_u64(request, "position", 0, UINT64_MAX, &position) ||
	    !request_arg_required(request, "position",
				  "the position that the consumer must reach")) {
		request_release(request);
		return;
	}
	struct consumer *consumer = find_consumer(waits, name);
	struct wait *wait = memory_alloc(sizeof *wait), *before;

	if (consumer == NULL)
		consumer = add_consumer(waits, name);
	*wait = (struct wait){.consumer = consumer,
			      .request = request,
			      .position = position,
			      .first_look = waits->looks + 1};
	TAILQ_FOREACH_REVERSE(before, &consumer->queue, wait_list, in_consumer)
	if (before->position <= position)
		break;
	if (before != NULL)
		TAILQ_INSERT_AFTER(&consumer->queue, before, wait, in_consumer);
	else
		TAILQ_INSERT_HEAD(&consumer->queue, wait, in_consumer);
	request->handler = wait;
	request->ended = on_ended;
	look_again(consumer);
}

/* ---- lifecycle ---- */

struct checkpoint_waits *checkpoint_waits_new(struct node *node)
{
	struct checkpoint_waits *waits = memory_zeroed(1, sizeof *waits);

	waits->node = node;
	waits->wake_at = UINT64_MAX;
	hash_table_init(&waits->by_name);
	return waits;
}

uint64_t checkpoint_waits_looks(const struct checkpoint_waits *waits)
{
	return waits != NULL ? waits->looks : 0;
}

void checkpoint_waits_free(struct checkpoint_waits *waits)
{
	ASSERT(LIST_EMPTY(&waits->all));
	hash_table_close(&waits->by_name);
	memory_free(waits);
}
