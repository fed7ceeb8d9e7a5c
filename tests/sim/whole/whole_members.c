/*
 * An operator: hands the lead over, takes the vote of a member for a while, and replaces members by new nodes under new
 * ids, the leader too, as docs/operations/membership.md says, while clients go on. A member may be replaced because its
 * disk is lost, or because the operator likes to; the new node comes before the old one goes, or behind it. One thing
 * at a time. What has an unknown outcome is asked for again: the answer is what the operator goes by.
 */
#include "tests/sim/whole/whole_call.h"

#include <stdio.h>
#include <string.h>

#define REST_MS    100
#define RETIRED_NS (20 * OS_SECOND) /* an old node that was asked to stop has stopped */

enum task_kind { TASK_REMOVE, TASK_ADD, TASK_ASSIGN };

struct task {
	enum task_kind kind;
	unsigned node;
	const char *role; /* NULL: as a voter at once */
};

static struct {
	unsigned old, new; /* numbers of nodes; 0: none is being replaced */
	bool lost;         /* the old one, or a bit of what it had */
	struct task tasks[4];
	unsigned tasks_count, tasks_done;
	bool transfer;        /* the lead is to be handed over */
	unsigned replaced[2]; /* at will; for a lost disk */
	unsigned doubted;     /* a bit for each node that an unconfirmed request may still demote */
} operator;

/* ---- what is wanted ---- */

static void put_task(enum task_kind kind, unsigned node, const char *role)
{
	ASSERT(operator.tasks_count < sizeof operator.tasks / sizeof operator.tasks[0]);
	operator.tasks[operator.tasks_count++] =
		(struct task){.kind = kind, .node = node, .role = role};
}

/* Each member votes: who is without one node more still has a majority. One of those that a client knows from the
 * beginning stays. */
static bool may_replace(const struct whole_node *node, bool lost)
{
	return whole_members_settled() && whole_raft_voters() == whole.options.nodes &&
	       operator.replaced[lost] < (whole.options.nodes - 1) / 2 &&
	       whole.nodes_count < WHOLE_NODES_MAX && whole_node_in_use(node) &&
	       node->process->starts > 0;
}

bool whole_members_replace(struct whole_node *node, bool lost)
{
	bool add_first = os_chance(500);

	if (!may_replace(node, lost) || whole_join_needs(node) || (lost && !whole_rot_is_over()))
		return false;
	operator.old = node->process->number;
	operator.lost = lost;
	operator.new = whole_node_make();
	operator.replaced[lost]++;
	operator.tasks_count = operator.tasks_done = 0;
	if (!add_first)
		put_task(TASK_REMOVE, operator.old, NULL);
	put_task(TASK_ADD, operator.new, os_chance(500) ? "spare" : NULL);
	put_task(TASK_ASSIGN, operator.new, "voter");
	if (add_first)
		put_task(TASK_REMOVE, operator.old, NULL);
	os_trace("node %u is to replace node %u%s", operator.new, operator.old,
		 lost ? ", whose disk fails" : "");
	whole_node_start(&whole.nodes[operator.new - 1]);
	return true;
}

bool whole_members_transfer(void)
{
	bool idle = !operator.transfer;

	operator.transfer = true;
	return idle;
}

bool whole_members_demote(const struct whole_node *node)
{
	if (!whole_members_settled() || !whole_node_in_use(node) ||
	    whole_raft_voters() != whole.options.nodes)
		return false;
	operator.tasks_count = operator.tasks_done = 0;
	put_task(TASK_ASSIGN, node->process->number, os_chance(700) ? "standby" : "spare");
	put_task(TASK_ASSIGN, node->process->number, "voter");
	return true;
}

bool whole_members_settled(void)
{
	return operator.tasks_done == operator.tasks_count && whole_join_is_over();
}

bool whole_members_lack_a_disk(void)
{
	return (operator.old != 0 && operator.lost) || !whole_join_is_over();
}

/* ---- one step after the other ---- */

static enum annal_code add(struct annal_client *client, const struct task *task)
{
	char peer[ANNAL_ADDRESS_BYTES], own[ANNAL_ADDRESS_BYTES];

	snprintf(peer, sizeof peer, "10.0.0.%u:%u", task->node, WHOLE_PEER_PORT);
	snprintf(own, sizeof own, "10.0.0.%u:%u", task->node, WHOLE_CLIENT_PORT);
	return annal_cluster_add(client, task->node, peer, own, task->role);
}

/* What an earlier attempt did is an answer, too: a removed node is no member, an added one is one already. */
static bool is_done(struct annal_client *client, const struct task *task, enum annal_code code)
{
	if (code == ANNAL_OK)
		return true;
	if (task->kind == TASK_REMOVE)
		return code == ANNAL_NOT_FOUND;
	return task->kind == TASK_ADD && code == ANNAL_INVALID_ARGUMENT &&
	       strstr(annal_client_error(client)->message, "a member already") != NULL;
}

static bool is_promotion(const struct task *task)
{
	return task->kind == TASK_ASSIGN && strcmp(task->role, "voter") == 0;
}

static void check_done(const struct task *task)
{
	const struct whole_node *node = &whole.nodes[task->node - 1];
	bool removed = whole_raft_was_removed(node);

	if (removed != (task->kind == TASK_REMOVE) || !whole_raft_was_member(node))
		os_violation("the operator is told that node %u was %s, and nobody has agreed upon "
			     "that",
			     task->node,
			     task->kind == TASK_REMOVE ? "removed"
			     : task->kind == TASK_ADD  ? "added"
						       : "given a role");
}

static bool do_task(struct annal_client *client, const struct task *task)
{
	static const char *const names[] = {"remove", "add", "assign"};
	static const enum whole_seen seen[] = {WHOLE_SEEN_REMOVED, WHOLE_SEEN_ADDED,
					       WHOLE_SEEN_ASSIGNED};
	uint64_t id = whole.nodes[task->node - 1].id;
	enum annal_code code = task->kind == TASK_REMOVE ? annal_cluster_remove(client, id)
			       : task->kind == TASK_ADD
				       ? add(client, task)
				       : annal_cluster_assign(client, id, task->role);
	bool done = is_done(client, task, code);

	os_trace("operator: %s node %u %s: %s", names[task->kind], task->node,
		 task->role == NULL ? "" : task->role,
		 code == ANNAL_OK ? "done" : annal_client_error(client)->message);
	if (!done && task->kind == TASK_ASSIGN && !is_promotion(task) &&
	    annal_client_error(client)->outcome_unknown)
		operator.doubted |= 1u << task->node;
	if (!done)
		return false;
	check_done(task);
	whole_saw(seen[task->kind]);
	return true;
}

/*
 * A demotion with an unknown outcome may take effect after the promotion that followed it, because the network can hold a
 * request for any time. The operator then promotes the node again. No other member may lose its vote.
 */
static void restore_votes(void)
{
	for (unsigned node = 1; node <= whole.nodes_count && whole_members_settled(); node++) {
		if (!whole_raft_lacks_vote(&whole.nodes[node - 1]))
			continue;
		if ((operator.doubted >> node & 1) == 0)
			os_violation(
				"node %u has lost its vote, although no request for that is open",
				node);
		operator.tasks_count = operator.tasks_done = 0;
		put_task(TASK_ASSIGN, node, "voter");
	}
}

/* The node that was removed is stopped, and its data thrown away. */
static void retire(struct whole_node *node)
{
	node->retired = true;
	if (node->process->paused)
		node->process->paused = false;
	uint64_t until = os.now + RETIRED_NS;

	while (node->process->runs && os.now < until && !os.violated) {
		if (whole_node_serves(node)) /* or it is starting */
			whole_node_stop(node);
		os_sleep(REST_MS * OS_MS);
	}
	if (node->process->runs)
		os_violation("%s was removed and asked to stop, and still runs",
			     node->process->name);
}

static void conclude(void)
{
	if (operator.old == 0) {
		whole.outcome->struck[WHOLE_FAULT_ROLE]++;
		return;
	}
	struct whole_node *old = &whole.nodes[operator.old - 1];

	os_trace("node %u is replaced by node %u", operator.old, operator.new);
	whole.outcome->struck[operator.lost ? WHOLE_FAULT_LOST : WHOLE_FAULT_REPLACE]++;
	if (!old->retired)
		retire(old);
	operator.old = 0;
}

static void hand_over(struct annal_client *client)
{
	enum annal_code code = annal_cluster_transfer(client, 0);

	os_trace("operator: hand over: %s",
		 code == ANNAL_OK ? "done" : annal_client_error(client)->message);
	if (code == ANNAL_OK)
		whole.outcome->struck[WHOLE_FAULT_TRANSFER]++;
}

/* ---- calls that leave the members as they are ---- */

/* A backup also holds up garbage collection on its node. */
void client_operate(struct whole_client *client)
{
	char text[ANNAL_ADDRESS_BYTES];
	struct annal_backup backup;
	struct call call;

	if (os_chance(150)) {
		/* The simulated database has no file to copy, so this covers only the request and its audit entry. */
		call_init(&call, client, "compact");
	} else if (os_chance(500)) {
		snprintf(text, sizeof text, "/annal/backup-%" PRIu64, os.now);
		/* Under load, a backup rarely finishes within the timeout of other calls. */
		struct annal_client *handle = client_handle(client);
		const uint32_t timeout_ms = (uint32_t)WHOLE_PICK(1000, 10000, 10000);
		const uint64_t began = os.now;

		(void)annal_backup(handle, text, timeout_ms, &backup);
		whole_check_time("backup", began, timeout_ms);
		return;
	} else {
		unsigned node = whole_pick_node();

		call_init(&call, client, "cluster_move");
		call_add_number(&call, "id", whole.nodes[node - 1].id);
		snprintf(text, sizeof text, "10.0.0.%u:%u", node, WHOLE_PEER_PORT);
		call_add_text(&call, "peer_address", text);
		snprintf(text, sizeof text, "10.0.0.%u:%u", node, WHOLE_CLIENT_PORT);
		call_add_text(&call, "client_address", text);
	}
	/* Faults make these fail in many ways; the checks of Raft and of the nodes cover their effects. */
	(void)call_write(&call);
}

/* ---- the program ---- */

static void *run(void *arg)
{
	struct annal_client *client = whole_connect(0, "leader");

	(void)arg;
	while (!os.violated && !(whole.ending && whole_members_settled())) {
		struct annal_cluster_status status;

		os_sleep(os_between(REST_MS / 2, 3 * REST_MS) * OS_MS);
		if (operator.transfer) {
			operator.transfer = false;
			hand_over(client);
		}
		restore_votes();
		if (operator.tasks_done == operator.tasks_count ||
		    annal_cluster_status(client, &status) != ANNAL_OK)
			continue;
		if (!do_task(client, &operator.tasks[operator.tasks_done]))
			continue;
		if (operator.tasks_done + 1 == operator.tasks_count)
			conclude();
		else if (operator.old == 0 && os_chance(300))
			/* A member that has missed the demotion may ask the node for its vote meanwhile. */
			os_sleep(os_between(0, 3 * whole.limits.election_ms) * OS_MS);
		operator.tasks_done++;
	}
	annal_client_free(client);
	whole.appending--;
	os_process_exit(0);
}

void whole_members_start(void)
{
	memset(&operator, 0, sizeof operator);
	whole.appending++;
	os_process_start(whole.operator, run, NULL);
}
