/* Counts the voters that have disk space, and acts on the result. */
#include "node/cluster/disk_pressure.h"

#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "node/cluster/member_monitor.h"
#include "node/core/core.h"

#include <inttypes.h>
#include <uv.h>

#define TICK_MS       250
#define CONNECT_TICKS 12 /* for the other voters to connect after Raft has started */

struct disk_pressure {
	struct node *node;
	uv_timer_t timer;
	bool is_transferring, knows_corruption;
	uint32_t raft_ticks;     /* since Raft started, up to CONNECT_TICKS */
	uint64_t last_successor; /* tried in the previous transfer */
};

struct voters {
	uint32_t all, full;
	uint32_t available; /* reachable, and not known to be full */
	uint32_t with_room; /* other voters that have just reported room */
	uint64_t successor; /* one of those whose store is intact; 0: none */
};

static struct voters count_voters(const struct disk_pressure *pressure,
				  const struct replica_status *status)
{
	const struct node *node = pressure->node;
	struct voters voters = {0};

	for (uint32_t i = 0; i < status->member_count; i++) {
		const struct member *member = &status->members[i];
		const struct member_report *report =
			member_monitor_report(node->member_monitor, member->id);
		bool is_self = member->id == node->settings.node_id;
		bool is_full = is_self ? status->disk_full : report->disk_full;

		if (member->role != MEMBER_VOTER)
			continue;
		voters.all++;
		if (!is_self && !member->reached)
			continue;
		voters.full += is_full;
		voters.available += !is_full;
		if (is_full || !report->is_current)
			continue;
		voters.with_room++;
		if (!report->is_corrupt &&
		    (voters.successor == 0 || voters.successor == pressure->last_successor))
			voters.successor = member->id;
	}
	return voters;
}

/* Just after a start, and while Raft is closed for a catch-up, a missing connection says nothing about a voter. */
static bool knows_who_is_reachable(struct disk_pressure *pressure,
				   const struct replica_status *status)
{
	if (status->last_index == 0)
		pressure->raft_ticks = 0;
	else if (pressure->raft_ticks < CONNECT_TICKS)
		pressure->raft_ticks++;
	return pressure->raft_ticks == CONNECT_TICKS || status->role == REPLICA_LEADER;
}

static void update_shortage(struct disk_pressure *pressure, const struct replica_status *status,
			    const struct voters *voters)
{
	bool is_mostly_full = voters->all - voters->full <= voters->all / 2;
	bool is_known = knows_who_is_reachable(pressure, status) || is_mostly_full ||
			pressure->node->has_disk_shortage;
	bool has_shortage = is_known && voters->full > 0 && voters->available <= voters->all / 2;

	if (has_shortage == pressure->node->has_disk_shortage)
		return;
	pressure->node->has_disk_shortage = has_shortage;
	replica_set_disk_shortage(pressure->node->replica, has_shortage);
	if (has_shortage && is_mostly_full)
		log_error("disk",
			  "appends are rejected because a majority of the voting nodes no longer "
			  "have enough disk space; free up space or add nodes",
			  "");
	else if (has_shortage)
		log_error("disk",
			  "this node cannot reach a majority of voting nodes that have enough disk "
			  "space; start the missing nodes or free up space",
			  "full=%u unreachable=%u", voters->full,
			  voters->all - voters->full - voters->available);
	else
		log_info("disk", "a majority of the voting nodes have enough disk space again", "");
}

static void on_transferred(void *arg, int status, const struct error *error)
{
	struct disk_pressure *pressure = arg;

	(void)status, (void)error; /* after a failure, the next tick tries another voter */
	pressure->is_transferring = false;
}

static void hand_over(struct disk_pressure *pressure, uint64_t successor)
{
	log_warn("disk",
		 pressure->knows_corruption
			 ? "this node's store is corrupt; transferring leadership to an intact node"
			 : "this node is low on disk space; transferring leadership to a node that "
			   "has "
			   "enough disk space",
		 "to=%" PRIu64, successor);
	pressure->is_transferring = true;
	pressure->last_successor = successor;
	replica_transfer(pressure->node->replica, successor, on_transferred, pressure);
}

static void on_tick(uv_timer_t *timer)
{
	struct disk_pressure *pressure = CONTAINER_OF(timer, struct disk_pressure, timer);
	struct node *node = pressure->node;

	if (node->stopping || node->replica == NULL)
		return;
	const struct replica_status *status = node_replica_status(node);
	const struct voters voters = count_voters(pressure, status);

	update_shortage(pressure, status, &voters);
	if (!pressure->knows_corruption && store_is_corrupt(node->store)) {
		pressure->knows_corruption = true;
		node_record_corruption(node);
		log_error("disk",
			  "this node's store is corrupt, so the node is not ready; replace it with "
			  "a new one that has an empty data directory",
			  "");
	}
	bool is_unfit = pressure->knows_corruption ||
			(status->disk_full && voters.with_room > voters.all / 2);

	if (is_unfit && status->role == REPLICA_LEADER && status->ready &&
	    !pressure->is_transferring && voters.successor != 0)
		hand_over(pressure, voters.successor);
}

struct disk_pressure *disk_pressure_new(struct node *node)
{
	struct disk_pressure *pressure = memory_zeroed(1, sizeof *pressure);

	pressure->node = node;
	uv_timer_init(node->loop, &pressure->timer);
	uv_timer_start(&pressure->timer, on_tick, TICK_MS, TICK_MS);
	return pressure;
}

void disk_pressure_free(struct disk_pressure *pressure)
{
	node_free_with_timer(pressure, &pressure->timer);
}
