/* Looks at the raft log once a second, and asks for a marker when it is long and at rest. */
#include "node/catch_up/idle_log.h"

#include "base/assert.h"
#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "node/core/core.h"
#include "node/leader/read_point.h"

#include <inttypes.h>
#include <uv.h>

#define LOOK_MS      1000
#define LOOKS_LEADER 1u /* of a log at rest, before the leader asks */
#define LOOKS_OTHER  2u
#define LOOKS_MAX    64u
#define LOOKS_ASKING 5u /* a question may be out for so many looks */

struct idle_log {
	struct node *node;
	uv_timer_t timer;
	struct waiter waiter;
	bool asking;
	uint64_t last_index; /* of the log when it was looked at last */
	uint32_t looks;      /* since it came to rest, or since the last question */
	uint32_t patience;   /* doubles with each question that does not help */
};

static void on_marker(struct waiter *waiter, bool reached)
{
	struct idle_log *idle_log = CONTAINER_OF(waiter, struct idle_log, waiter);

	(void)reached; /* libraft does the rest by itself */
	idle_log->asking = false;
}

static void stop_asking(struct idle_log *idle_log)
{
	if (idle_log->asking)
		read_points_give_up(idle_log->node->read_points, &idle_log->waiter);
	idle_log->asking = false;
}

static void ask(struct idle_log *idle_log, const struct replica_status *status)
{
	const struct consistency linearizable = {.kind = CONSISTENCY_LINEARIZABLE};

	log_debug("log",
		  "the raft log is idle but large: requesting a no-op entry to trigger compaction",
		  "log_bytes=%" PRIu64 " last_index=%" PRIu64, status->log_bytes,
		  status->last_index);
	idle_log->looks = 0;
	idle_log->patience =
		2 * idle_log->patience < LOOKS_MAX ? 2 * idle_log->patience : LOOKS_MAX;
	idle_log->waiter = (struct waiter){.done = on_marker};
	idle_log->asking = true;
	bool holds = read_points_add(idle_log->node->read_points, &idle_log->waiter, linearizable);

	ASSERT(!holds);
}

static void look(uv_timer_t *timer)
{
	struct idle_log *idle_log = CONTAINER_OF(timer, struct idle_log, timer);
	const struct replica_status *status = node_replica_status(idle_log->node);
	bool at_rest = status->last_index == idle_log->last_index &&
		       status->commit_index == status->last_index;

	idle_log->last_index = status->last_index;
	if (!status->wants_cut)
		idle_log->patience = 0;
	if (!status->wants_cut || !at_rest || status->leader_id == 0 || idle_log->node->stopping) {
		idle_log->looks = 0;
		stop_asking(idle_log);
		return;
	}
	if (idle_log->patience == 0)
		idle_log->patience = status->role == REPLICA_LEADER ? LOOKS_LEADER : LOOKS_OTHER;
	idle_log->looks++;
	if (idle_log->asking && idle_log->looks >= LOOKS_ASKING)
		stop_asking(idle_log);
	if (!idle_log->asking && idle_log->looks >= idle_log->patience)
		ask(idle_log, status);
}

struct idle_log *idle_log_new(struct node *node)
{
	struct idle_log *idle_log = memory_zeroed(1, sizeof *idle_log);

	uv_timer_init(node->loop, &idle_log->timer);
	idle_log->node = node;
	uv_timer_start(&idle_log->timer, look, LOOK_MS, LOOK_MS);
	return idle_log;
}

void idle_log_free(struct idle_log *idle_log)
{
	stop_asking(idle_log);
	node_free_with_timer(idle_log, &idle_log->timer);
}
