#include "node/http/health.h"

#include "base/json/write.h"
#include "node/cluster/stall.h"
#include "node/core/core.h"
#include <inttypes.h>
#include <stdio.h>

#define REASON_BYTES       256
#define ELECTIONS_OF_QUIET 3 /* election timeouts without a word: a member is taken to be away */

struct checks {
	struct buffer *into;
	bool all_ok;
	uint32_t count;
};

static void add(struct checks *checks, const char *name, bool ok, const char *reason)
{
	buffer_append_string(checks->into, checks->count++ > 0 ? ",{\"name\":\"" : "{\"name\":\"");
	buffer_append_string(checks->into, name);
	buffer_append_string(checks->into,
			     ok ? "\",\"ok\":true,\"reason\":" : "\",\"ok\":false,\"reason\":");
	json_write_string(checks->into, span_of_string(reason));
	buffer_append_string(checks->into, "}");
	checks->all_ok &= ok;
}

/* ---- to be asked at all ---- */

static void check_running(struct checks *checks, const struct node *node)
{
	add(checks, "running", !node->stopping,
	    node->stopping ? "this node is stopping; retry on another node"
			   : "this node is not stopping");
}

static void check_member(struct checks *checks, const struct node *node,
			 const struct replica_status *status)
{
	if (node_has_rival(node))
		add(checks, "member", false, REPLICA_RIVAL_MESSAGE);
	else if (status->removed)
		add(checks, "member", false, NODE_REMOVED_MESSAGE);
	else if (status->joining)
		add(checks, "member", false, NODE_FORMING_MESSAGE);
	else if (status->awaits_repair)
		add(checks, "member", false,
		    "this node discarded its last log write and is waiting for a leader to repair "
		    "it");
	else
		add(checks, "member", true, "this node is a member of its cluster");
}

static void check_leader(struct checks *checks, const struct node *node,
			 const struct replica_status *status)
{
	char reason[REASON_BYTES];
	/* A node that pulls records has closed raft: it is behind, and says that. */
	bool known = status->leader_id != 0 || status->state == REPLICA_PULLING;

	if (status->leader_id == node->settings.node_id)
		snprintf(reason, sizeof reason, "this node is the leader");
	else if (status->leader_id != 0)
		snprintf(reason, sizeof reason, "node %" PRIu64 " is the leader",
			 status->leader_id);
	else
		snprintf(reason, sizeof reason, "no leader is known%s",
			 known ? " while catching up" : "");
	add(checks, "leader", known, reason);
}

/* A node that is catching up has closed Raft, so it neither hears of the other members' positions nor votes. */
static bool knows_head(const struct node *node, const struct replica_status *status)
{
	bool known = status->leader_id == node->settings.node_id;

	for (uint32_t i = 0; i < status->member_count; i++)
		known |= status->members[i].told;
	return known && status->state == REPLICA_RUNNING;
}

static void check_applied(struct checks *checks, struct node *node,
			  const struct replica_status *status)
{
	char reason[REASON_BYTES];
	struct store_status store;

	store_get_status(node->store, &store);
	if (!knows_head(node, status)) {
		snprintf(reason, sizeof reason, "at position %" PRIu64 "%s", store.head,
			 status->state == REPLICA_PULLING
				 ? ": catching up from other members"
				 : "; no other member has reported its position");
		add(checks, "applied", false, reason);
		return;
	}
	/* The first entry sets the feature level, and is no record. */
	if (store.applied_index == 0) {
		add(checks, "applied", false, "waiting for the new cluster's first entry");
		return;
	}
	uint64_t furthest = stall_furthest_head(node, store.head);
	int64_t behind_ms = (cluster_clock_ns(&node->clock) - store.created) / 1000000;

	snprintf(reason, sizeof reason, "at position %" PRIu64 " of %" PRIu64, store.head,
		 furthest);
	add(checks, "applied",
	    furthest - store.head <= HEALTH_BEHIND_POSITIONS || behind_ms <= HEALTH_BEHIND_MS,
	    reason);
}

/* ---- to be written to ---- */

/* A follower needs the leader's client address to forward writes and, with a cluster key, to authorize any request. */
static void check_forwarding(struct checks *checks, const struct node *node,
			     const struct replica_status *status)
{
	char reason[REASON_BYTES];

	if (!stall_cannot_forward(node))
		return;
	snprintf(reason, sizeof reason,
		 "cannot reach the leader's client address %.120s; check its client-advertise "
		 "setting and any firewall",
		 status->leader_address);
	add(checks, "forwarding", false, reason);
}

static void check_quorum(struct checks *checks, const struct node *node,
			 const struct replica_status *status)
{
	int64_t quiet_ms = ELECTIONS_OF_QUIET * (int64_t)node->settings.election_timeout_ms;
	uint32_t voters = 0, heard = 0;
	char reason[REASON_BYTES];

	if (status->role != REPLICA_LEADER) {
		add(checks, "quorum", status->leader_id != 0,
		    status->leader_id != 0 ? "in contact with a leader that a majority elected"
					   : "no leader is known");
		return;
	}
	for (uint32_t i = 0; i < status->member_count; i++) {
		const struct member *member = &status->members[i];
		bool self = member->id == node->settings.node_id;

		if (member->role != MEMBER_VOTER)
			continue;
		voters++;
		heard += self || (member->known && member->last_contact_ms >= 0 &&
				  member->last_contact_ms <= quiet_ms);
	}
	snprintf(reason, sizeof reason, "%u of %u voters are responding", heard, voters);
	add(checks, "quorum", heard > voters / 2 && status->ready, reason);
}

static void check_disk(struct checks *checks, const struct node *node,
		       const struct replica_status *status)
{
	if (!status->disk_full && status->role == REPLICA_LEADER && node->has_disk_shortage) {
		add(checks, "disk", false,
		    "no majority of the voters has enough disk space, so appends are rejected");
		return;
	}
	add(checks, "disk", !status->disk_full,
	    status->disk_full ? "free space is below disk-free-bytes, or inodes are running out; "
				"this node rejects appends "
				"until space is freed"
			      : "there is enough disk space");
}

bool health_write(struct buffer *into, struct node *node, bool write)
{
	const struct replica_status *status = node_replica_status(node);
	enum stall stall = stall_of(node);
	struct buffer list;
	struct checks checks = {.into = &list, .all_ok = true};

	buffer_init(&list);
	check_running(&checks, node);
	if (store_is_corrupt(node->store))
		add(&checks, "store", false, "this node's store is corrupt; replace the node");
	check_member(&checks, node, status);
	check_leader(&checks, node, status);
	check_applied(&checks, node, status);
	/* While no node can write, this one still has every event, and readers would gain nothing elsewhere. */
	if (stall == STALL_BEHIND || (write && stall == STALL_WRITES))
		add(&checks, "progress", false, stall_explain(node, stall));
	if (write || node->access != NULL)
		check_forwarding(&checks, node, status);
	if (write) {
		check_quorum(&checks, node, status);
		check_disk(&checks, node, status);
	}
	buffer_append_string(into, checks.all_ok ? "{\"ready\":true,\"checks\":["
						 : "{\"ready\":false,\"checks\":[");
	buffer_append_span(into, buffer_span(&list));
	buffer_append_string(into, "]}\n");
	buffer_close(&list);
	return checks.all_ok;
}

bool health_has_started(struct node *node)
{
	static thread_local bool has_started;
	struct buffer checks = {0};

	has_started = has_started || health_write(&checks, node, false);
	buffer_close(&checks);
	return has_started;
}
