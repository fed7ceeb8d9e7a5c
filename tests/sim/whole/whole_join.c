/*
 * Auto-join: an initial member loses its disk, and replaces itself under a random ID without an operator. This file also checks
 * that nodes bootstrap only if all of them are empty at once, and that no new node is ready before it has joined.
 */
#include "node/cluster/auto_join.h"
#include "node/http/health.h"
#include "tests/sim/whole/whole.h"

#include <stdio.h>

#define STAGE_NS (600 * OS_MS)

static void wipe(struct whole_node *node)
{
	os_process_power_cut(node->process);
	whole_node_gone(node);
	whole_node_wipe(node);
}

/* The first node has gone before the last one starts. Meanwhile it could have been restored from a backup. */
void whole_join_start_in_stages(void)
{
	struct whole_node *first = &whole.nodes[0], *last = &whole.nodes[whole.nodes_count - 1];

	for (struct whole_node *node = first; node < last; node++)
		whole_node_start(node);
	os_run_until(os.now + STAGE_NS);
	wipe(first);
	whole_node_start(last);
	os_run_until(os.now + STAGE_NS);
	for (struct whole_node *node = first + 1; node <= last; node++)
		if (whole_node_serves(node) && node->node->status.state != REPLICA_FORMING)
			os_violation("%s has bootstrapped, although the initial members were never "
				     "empty at the same time",
				     node->process->name);
	whole_node_start(first);
}

bool whole_join_uses_auto_join(const struct whole_node *node)
{
	return whole.outcome->planned[WHOLE_FAULT_REJOIN] > 0 &&
	       node->process->number <= whole.options.nodes;
}

/* A node finds the cluster only through another initial member. */
static unsigned count_initial_members(void)
{
	unsigned count = 0;

	for (unsigned i = 0; i < whole.options.nodes; i++)
		count += whole_node_in_use(&whole.nodes[i]);
	return count;
}

bool whole_join_needs(const struct whole_node *node)
{
	return whole_join_uses_auto_join(node) && whole.outcome->struck[WHOLE_FAULT_REJOIN] == 0 &&
	       count_initial_members() <= 2;
}

/* A member that missed the bootstrap has no data yet, so another lost disk could leave a minority. */
static bool have_all_logs(void)
{
	for (unsigned i = 0; i < whole.options.nodes; i++)
		if (whole_node_in_use(&whole.nodes[i]) && !whole_raft_logs_itself(&whole.nodes[i]))
			return false;
	return true;
}

void whole_join_lose_disk(struct whole_node *node)
{
	if (!whole_join_uses_auto_join(node) || node->id != node->process->number ||
	    node->excused || count_initial_members() < 2 || !whole_members_settled() ||
	    !whole_rot_is_over() || whole_raft_voters() != whole.options.nodes || !have_all_logs())
		return;
	os_trace("%s loses its disk, and is to join again", node->process->name);
	wipe(node);
	node->rejoins = true;
	node->head_to_join = model.head;
	node->erased = node->scrubbed = 0;
	whole.outcome->struck[WHOLE_FAULT_REJOIN]++;
	whole_node_start(node);
}

bool whole_join_is_over(void)
{
	for (unsigned i = 0; i < whole.nodes_count; i++)
		if (whole.nodes[i].rejoins)
			return false;
	return true;
}

/* A node whose log names it has joined. After a restart it replays that log, and may lag like any other member. */
void whole_join_start(struct whole_node *node)
{
	bool has_lost_id = node->rejoins && node->id == node->process->number;

	if (!has_lost_id && whole_raft_logs_itself(node))
		node->head_to_join = 0;
}

static bool is_ready(struct node *node)
{
	struct buffer text = {0};
	bool ready = health_write(&text, node, false);

	buffer_close(&text);
	return ready;
}

void whole_join_look(struct whole_node *node)
{
	char marker[64];

	if ((node->head_to_join == 0 && !node->rejoins) || !is_ready(node->node))
		return;
	if (store_head(node->node->store) < node->head_to_join)
		os_violation("%s is ready without the records from before it joined",
			     node->process->name);
	if (node->rejoins && !whole_raft_votes_again(node))
		os_violation("%s is ready before it is a voter again", node->process->name);
	node->head_to_join = 0;
	snprintf(marker, sizeof marker, "/annal/%u/joining", node->process->number);
	if (node->rejoins && os_disk_find(node->process->disk, marker) == NULL) {
		node->rejoins = false;
		whole_saw(WHOLE_SEEN_REJOINED);
	}
}

WHOLE_WRAP(auto_join_free);

/* A node that restarts by itself is about to be freed. */
void wrap_auto_join_free(struct auto_join *join)
{
	whole.nodes[os_current()->number - 1].serving = false;
	real_auto_join_free(join);
}
