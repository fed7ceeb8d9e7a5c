/* Counts for how long no leader is heard, tells the parts that must know, and compares the members' clocks. */
#include "node/cluster/leader_contact.h"

#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "node/cluster/member_monitor.h"
#include "node/cluster/stall.h"
#include "node/core/core.h"
#include "node/leader/route.h"

#include <stdio.h>
#include <stdlib.h>
#include <uv.h>

#define TICK_MS     500
#define CUT_OFF_MS  2000u /* without a leader; an election takes less */
#define WARN_MS     5000u
#define WARN_AGAIN  (60000u / TICK_MS)
#define NAMES_BYTES 256

struct leader_contact {
	struct node *node;
	uv_timer_t timer;
	/* Ticks without a leader are counted, not time: a process that was frozen has not listened. */
	uint32_t silent_ticks;
	uint32_t ticks;
	uint32_t next_clock_warning; /* tick */
	uint64_t leader_id;          /* the last one known */
};

static uint32_t cut_off_ticks(const struct node *node)
{
	uint64_t elections_ms = 4 * node->settings.election_timeout_ms;

	return (uint32_t)((elections_ms > CUT_OFF_MS ? elections_ms : CUT_OFF_MS) / TICK_MS);
}

/* A node that forms a cluster or pulls records is not looked at: it has other things to report. */
static bool lacks_leader(const struct replica_status *status)
{
	return status->state == REPLICA_RUNNING && status->leader_id == 0 && !status->removed;
}

/* The voters that this node has a connection to, or those to which it has none. */
static void list_voters(const struct node *node, const struct replica_status *status, bool reached,
			char text[NAMES_BYTES])
{
	size_t used = 0;

	snprintf(text, NAMES_BYTES, "none");
	for (uint32_t i = 0; i < status->member_count && used < NAMES_BYTES; i++) {
		const struct member *member = &status->members[i];

		if (member->role == MEMBER_VOTER && member->id != node->settings.node_id &&
		    member->reached == reached)
			used += (size_t)snprintf(text + used, NAMES_BYTES - used, "%s%llu",
						 used > 0 ? "," : "",
						 (unsigned long long)member->id);
	}
}

static void warn_of_silence(const struct leader_contact *contact,
			    const struct replica_status *status)
{
	char reached[NAMES_BYTES], missing[NAMES_BYTES];
	uint32_t first = WARN_MS / TICK_MS;

	if (contact->silent_ticks < first || (contact->silent_ticks - first) % WARN_AGAIN != 0)
		return;
	list_voters(contact->node, status, true, reached);
	list_voters(contact->node, status, false, missing);
	log_warn("contact",
		 "no contact with a leader: appends will fail and reads may be stale; check that a "
		 "majority of the voting nodes are running and can reach each other",
		 "seconds=%u voters_reached=%s voters_not_reached=%s",
		 contact->silent_ticks * TICK_MS / 1000, reached, missing);
	if (status->awaits_repair)
		log_warn("contact",
			 "this node discarded a write that it may have acknowledged, and withholds "
			 "its vote until all voters are reachable; if a voter will not return, "
			 "run `annald accept-loss DIR` to see what can be lost and to continue",
			 "dir=%s", contact->node->settings.data_dir);
}

/* ---- clocks ---- */

static void compare_clocks(struct leader_contact *contact, const struct replica_status *status)
{
	const struct cluster_clock *clock = &contact->node->clock;
	int64_t ahead_ns = cluster_clock_log_ahead_ns(clock, clock->log_ns);

	if (contact->ticks < contact->next_clock_warning)
		return;
	if (ahead_ns > 0 && cluster_clock_now(clock).is_confirmed) {
		contact->next_clock_warning = contact->ticks + WARN_AGAIN;
		log_warn(
			"contact",
			"the log's last timestamp is in the future, so a clock was ahead or is now "
			"behind. Until that time, new events get this timestamp, and their timers "
			"and "
			"age limits are late",
			"ahead_s=%lld", (long long)(ahead_ns / 1000000000));
	}
	for (uint32_t i = 0; i < status->member_count; i++) {
		uint64_t id = status->members[i].id;
		const struct member_report *report =
			member_monitor_report(contact->node->member_monitor, id);

		if (!report->is_current ||
		    llabs(report->clock_offset_ns) <= CLUSTER_CLOCK_TOLERANCE_NS)
			continue;
		contact->next_clock_warning = contact->ticks + WARN_AGAIN;
		log_warn("contact",
			 "the clocks of two nodes differ; synchronize them, for example with NTP. "
			 "Event timestamps follow the median of the voters' clocks",
			 "peer=%llu ahead_ms=%lld", (unsigned long long)id,
			 (long long)(report->clock_offset_ns / 1000000));
	}
}

static void tick(uv_timer_t *timer)
{
	struct leader_contact *contact = CONTAINER_OF(timer, struct leader_contact, timer);
	struct node *node = contact->node;
	const struct replica_status *status = node_replica_status(node);

	if (node->stopping || node->replica == NULL)
		return;
	contact->ticks++;
	contact->silent_ticks = lacks_leader(status) ? contact->silent_ticks + 1 : 0;
	bool was_leaderless = node->leaderless;

	node->leaderless = contact->silent_ticks >= WARN_MS / TICK_MS;
	if (node->leaderless && !was_leaderless)
		router_changed(node->router);
	stall_watch_tick(node->stall_watch, TICK_MS, contact->silent_ticks >= cut_off_ticks(node));
	warn_of_silence(contact, status);
	compare_clocks(contact, status);
}

struct leader_contact *leader_contact_new(struct node *node)
{
	struct leader_contact *contact = memory_zeroed(1, sizeof *contact);

	uv_timer_init(node->loop, &contact->timer);
	contact->node = node;
	uv_timer_start(&contact->timer, tick, TICK_MS, TICK_MS);
	return contact;
}

static void count_leader(struct leader_contact *contact, uint64_t leader_id)
{
	if (leader_id == 0 || leader_id == contact->leader_id)
		return;
	contact->node->counters->leader_changes++;
	contact->leader_id = leader_id;
}

void leader_contact_changed(struct leader_contact *contact)
{
	count_leader(contact, node_replica_status(contact->node)->leader_id);
	if (lacks_leader(node_replica_status(contact->node)))
		return;
	/* A leader between two ticks counts, too. */
	contact->silent_ticks = 0;
	contact->node->leaderless = false;
}

void leader_contact_free(struct leader_contact *contact)
{
	if (contact == NULL)
		return;
	node_free_with_timer(contact, &contact->timer);
}
