#include "node/lifecycle/expirer.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "node/cluster/member_monitor.h"
#include "node/core/core.h"
#include "storage/gc/snapshot_expiry.h"

#include <uv.h>

#define TICK_MS        10000
#define CLOCK_RETRY_MS 100
#define IDLE_LOOKS 30u /* without a write, after which the log's time is advanced if necessary */
#define EVENTS_AT_ONCE 4096u /* that go by proposals which are one entry of the log */

struct expiring {
	struct proposal proposal; /* first */
	struct expirer *expirer;
};

struct expirer {
	struct node *node;
	struct expiry *expiry;
	struct snapshot_expiry *snapshots;
	uv_timer_t timer;
	uint64_t term;       /* in which this node has begun to look */
	uint64_t head;       /* at the last look */
	uint32_t idle_looks; /* since the head has changed */
	/* A look, on a worker, and what becomes of it. */
	struct work work;
	struct node_post post;
	bool busy; /* a look, or proposals, are under way */
	bool more;
	int64_t now_ns; /* the cluster's time when the look began */
	int status;
	struct error error;
	struct buffer items, places; /* struct expiry_item */
	size_t next;                 /* the place of the next item */
	struct expiring expiring[EXPIRY_STREAMS];
	uint32_t proposed; /* of these; done() is still to come */
	bool failed;       /* one of them, or it was not taken */
};

static bool may_expire(const struct expirer *expirer)
{
	const struct replica_status *status = node_replica_status(expirer->node);

	return status->role == REPLICA_LEADER && status->ready && !expirer->node->stopping;
}

/* ---- proposing ---- */

static void propose_some(struct expirer *expirer);
static void look(struct expirer *expirer);
static void on_tick(uv_timer_t *timer);

static void on_decided(struct proposal *proposal, const struct outcome *outcome)
{
	/* A stream that was deleted meanwhile, or a retention that has changed: the next look sees it. */
	(void)proposal, (void)outcome;
}

/* Those that were proposed at once are done. */
static void go_on(struct expirer *expirer)
{
	if (!expirer->failed) {
		propose_some(expirer);
		return;
	}
	expiry_forget(expirer->expiry);
	snapshot_expiry_forget(expirer->snapshots);
	expirer->busy = false;
}

static void on_done(struct proposal *proposal, enum proposal_result result)
{
	struct expirer *expirer = ((struct expiring *)proposal)->expirer;

	expirer->failed = expirer->failed || result != PROPOSAL_DECIDED;
	if (--expirer->proposed == 0)
		go_on(expirer);
}

static bool propose(struct expirer *expirer, const struct expiry_item *place)
{
	struct expiring *expiring = &expirer->expiring[expirer->proposed];

	*expiring = (struct expiring){
		.proposal = {.item = span_of(expirer->items.data + place->offset, place->size),
			     .uses_reserve = true,
			     .decided = on_decided,
			     .done = on_done},
		.expirer = expirer};
	return replica_propose(expirer->node->replica, &expiring->proposal) == PROPOSE_ACCEPTED;
}

static void propose_some(struct expirer *expirer)
{
	const struct expiry_item *places = (const void *)expirer->places.data;
	size_t count = expirer->places.size / sizeof *places;
	uint64_t events = 0;

	if (expirer->next == count) {
		expirer->busy = false;
		if (expirer->more && may_expire(expirer))
			look(expirer);
		return;
	}
	expirer->failed = !may_expire(expirer);
	while (!expirer->failed && expirer->next < count && events < EVENTS_AT_ONCE &&
	       expirer->proposed < EXPIRY_STREAMS) {
		const struct expiry_item *place = &places[expirer->next++];

		events += place->events;
		expirer->failed = !propose(expirer, place);
		expirer->proposed += !expirer->failed;
	}
	if (expirer->proposed == 0)
		go_on(expirer);
}

/* ---- looking ---- */

static void run(struct work *work)
{
	struct expirer *expirer = CONTAINER_OF(work, struct expirer, work);

	expirer->status =
		expiry_look(expirer->expiry, expirer->now_ns, clock_monotonic_ms(), &expirer->items,
			    &expirer->places, &expirer->more, &expirer->error);
	if (expirer->status == 0 && !expirer->more &&
	    snapshot_expiry_look(expirer->snapshots, clock_monotonic_ms(), &expirer->items,
				 &expirer->places, &expirer->more, &expirer->error) != 0)
		log_error("expirer", "cannot scan for snapshots that are no longer usable",
			  "reason=\"%s\"", expirer->error.message);
	node_post(expirer->node, &expirer->post);
}

static void on_looked(struct node_post *post)
{
	struct expirer *expirer = CONTAINER_OF(post, struct expirer, post);

	if (expirer->status == 0) {
		propose_some(expirer);
		return;
	}
	log_error("expirer", "cannot scan for expired events to apply retention policies",
		  "reason=\"%s\"", expirer->error.message);
	expirer->busy = false;
}

static void look(struct expirer *expirer)
{
	/* A wrong time would delete events that have not expired, so wait for the other clocks as a write does. */
	if (!member_monitor_stamp(expirer->node->member_monitor, &expirer->now_ns)) {
		uv_timer_start(&expirer->timer, on_tick, CLOCK_RETRY_MS, TICK_MS);
		return;
	}
	expiry_set_disputes(expirer->expiry, &expirer->node->clock.disputes);
	expirer->busy = true;
	expirer->next = 0;
	buffer_clear(&expirer->items);
	buffer_clear(&expirer->places);
	uint64_t head = store_head(expirer->node->store);

	expirer->idle_looks = head == expirer->head ? expirer->idle_looks + 1 : 0;
	expirer->head = head;
	if (expirer->idle_looks >= IDLE_LOOKS)
		expiry_advance_clock(expirer->expiry, expirer->now_ns, &expirer->items,
				     &expirer->places);
	workers_submit_shared(expirer->node->workers, &expirer->work);
}

static void on_tick(uv_timer_t *timer)
{
	struct expirer *expirer = CONTAINER_OF(timer, struct expirer, timer);

	if (expirer->busy || expirer->node->replica == NULL || !may_expire(expirer))
		return;
	uint64_t term = node_replica_status(expirer->node)->term;

	if (term != expirer->term)
		expiry_forget(expirer->expiry);
	expirer->term = term;
	look(expirer);
}

struct expirer *expirer_new(struct node *node)
{
	struct expirer *expirer = memory_zeroed(1, sizeof *expirer);

	expirer->node = node;
	expirer->expiry = expiry_new(node->store, node->settings.audit_days * 86400);
	expirer->snapshots = snapshot_expiry_new(node->store, clock_monotonic_ms());
	expirer->work.run = run;
	expirer->post.run = on_looked;
	uv_timer_init(node->loop, &expirer->timer);
	uv_timer_start(&expirer->timer, on_tick, TICK_MS, TICK_MS);
	return expirer;
}

void expirer_free(struct expirer *expirer)
{
	if (expirer == NULL)
		return;
	expiry_free(expirer->expiry);
	snapshot_expiry_free(expirer->snapshots);
	buffer_close(&expirer->items);
	buffer_close(&expirer->places);
	node_free_with_timer(expirer, &expirer->timer);
}
