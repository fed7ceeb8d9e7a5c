/*
 * Raft's rules and those of its members, looked at after each event of a node (README.md has the list). The
 * logs of all nodes are compared entry by entry as they grow, so that each look costs only what is new.
 *
 * What a node has on disk is read from its simulated disk, not asked of it. Where a disk is lost or damaged, the
 * record beside its log says how far it had come: no rule of Raft can bring back what a disk loses.
 */
#include "tests/sim/sim.h"

#include <string.h>

/* An entry that some node has had in its log. In a term there is one at an index, behind one and the same other. */
struct sim_logged {
	raft_term term, term_before; /* 0: what is before is not in the log any more */
	uint64_t hash;
	struct sim_logged *next;
};

static raft_term term_at(const struct raft *raft, raft_index index)
{
	const struct raft_entry *entry = guard_entry(raft, index);

	if (entry != NULL)
		return entry->term;
	return index == raft->log.snapshot.last_index ? raft->log.snapshot.last_term : 0;
}

/* ---- logs ---- */

static void check_matching(struct sim_node *node, raft_index index, const struct raft_entry *entry)
{
	struct sim_logged **list = &node->sim->logged[index], *logged = *list;
	raft_term before = term_at(node->raft, index - 1);
	uint64_t hash = sim_hash(entry->buf.base, entry->buf.len) + entry->type;

	while (logged != NULL && logged->term != entry->term)
		logged = logged->next;
	if (logged == NULL) {
		logged = memory_alloc(sizeof *logged);
		*logged = (struct sim_logged){entry->term, before, hash, *list};
		*list = logged;
	}
	if (logged->term_before == 0)
		logged->term_before = before;
	if (logged->hash != hash || (before != 0 && logged->term_before != before))
		sim_violation(
			node->sim,
			"node %u has another entry of term %llu at index %llu, or another one "
			"before it, than others had",
			node->number, entry->term, index);
}

/* What is new since the last look; all of it when the log was truncated. */
static void look_at_log(struct sim_node *node)
{
	const struct raft *raft = node->raft;
	struct sim_look *look = &node->look;
	raft_index last = raft_last_index(node->raft);
	bool is_same = look->last <= last && (look->last <= raft->log.offset ||
					      term_at(raft, look->last) == look->last_term);

	if (!is_same && look->led_term == raft->current_term)
		sim_violation(node->sim, "node %u leads, and has truncated its log at index %llu",
			      node->number, look->last);
	if (!is_same)
		look->last = look->members = 0;
	if (look->last < raft->log.offset)
		look->last = raft->log.offset;
	while (look->last < last && look->last + 1 < SIM_INDEXES) {
		const struct raft_entry *entry = guard_entry(raft, ++look->last);

		check_matching(node, look->last, entry);
		if (entry->type == RAFT_CHANGE)
			look->members = look->last;
	}
	look->last_term = term_at(raft, look->last);
}

/* ---- members ---- */

/* The newest change of members that the log has, or that it had before a snapshot took its place. */
static uint64_t members_of_log(struct sim_node *node)
{
	struct sim_look *look = &node->look;
	const struct raft_entry *entry = guard_entry(node->raft, look->members);
	raft_index index = node->raft->log.offset;

	if (entry != NULL)
		return sim_hash(entry->buf.base, entry->buf.len);
	if (index < node->raft->log.snapshot.last_index)
		index = node->raft->log.snapshot.last_index;
	if (index != look->compacted) {
		look->compacted = index;
		while (index > 0 && node->sim->truth[index].type != RAFT_CHANGE)
			index--;
		look->compacted_members = index;
	}
	return node->sim->truth[look->compacted_members].hash;
}

static void check_members(struct sim_node *node)
{
	const struct raft *raft = node->raft;
	struct raft_buffer members;

	if (raft->configuration_uncommitted_index != 0 &&
	    raft->configuration_uncommitted_index <= raft->last_applied)
		sim_violation(node->sim,
			      "node %u waits for a change of members that it has applied",
			      node->number);
	if (raft->configuration.n == 0 && node->look.last == 0)
		return;
	int status = raft_configuration_encode(&raft->configuration, &members);

	ASSERT(status == 0);
	if (sim_hash(members.base, members.len) != members_of_log(node))
		sim_violation(node->sim, "node %u has other members than its log says",
			      node->number);
	raft_free(members.base);
}

/* ---- disks ---- */

/* Whether a node has this entry on disk, by itself or in a snapshot. */
static bool has_stored(const struct sim_node *node, raft_index index, raft_term term)
{
	const struct sim_disk *disk = &node->disk;

	if (disk->snapshot.index >= index)
		return true;
	if (index >= disk->start && index < disk->start + disk->count)
		return disk->entries[index - disk->start].term == term;
	return (node->lost || node->damaged) && disk->noted.synced_index >= index;
}

void sim_rules_committed(struct sim_node *node, raft_index index, const struct raft_entry *entry)
{
	const struct raft_configuration *members = &node->raft->configuration;
	struct sim *sim = node->sim;
	unsigned voters = 0, stored = 0;

	for (unsigned i = 0; i < members->n; i++) {
		const struct raft_server *server = &members->servers[i];

		if (server->role != RAFT_VOTER)
			continue;
		voters++;
		stored += has_stored(&sim->nodes[server->id], index, entry->term);
	}
	/* The first entry is that of the bootstrap, which each node writes by itself. */
	if (index > 1 && stored <= voters / 2)
		sim_violation(sim,
			      "node %u counts index %llu as committed, which %u of %u voters have "
			      "on disk",
			      node->number, index, stored, voters);
	sim->truth[index].counted = node->raft->current_term;
	if (index > sim->committed_index)
		sim->committed_index = index;
	for (unsigned i = 1; i <= sim->node_count; i++) {
		const struct sim_node *other = &sim->nodes[i];

		if (sim_node_leads(other) && other->raft->current_term > node->raft->current_term)
			sim_rules_elected(other);
	}
}

/* ---- leaders ---- */

void sim_rules_elected(const struct sim_node *node)
{
	struct sim *sim = node->sim;
	const struct raft *raft = node->raft;
	raft_index index = sim->committed_index;

	/* Its votes may reach it when another one leads already, of a later term. */
	while (index > 0 && sim->truth[index].counted >= raft->current_term)
		index--;
	if (index > raft->log.snapshot.last_index && term_at(raft, index) != sim->truth[index].term)
		sim_violation(sim, "node %u leads in term %llu without the committed index %llu",
			      node->number, raft->current_term, index);
	if (node->disk.saved.term != raft->current_term || node->disk.saved.vote != node->number)
		sim_violation(sim, "node %u leads in term %llu by a vote that is not on its disk",
			      node->number, raft->current_term);
}

/* Entries of earlier terms are committed by one of its own (Raft, figure 8). */
static void check_own_term(struct sim_node *node)
{
	const struct raft *raft = node->raft;
	struct sim_look *look = &node->look;
	bool leads = raft->state == RAFT_LEADER;

	if (leads && look->led_term == raft->current_term && raft->commit_index > look->commit &&
	    term_at(raft, raft->commit_index) != raft->current_term)
		sim_violation(node->sim,
			      "node %u commits index %llu of term %llu as leader of term %llu",
			      node->number, raft->commit_index, term_at(raft, raft->commit_index),
			      raft->current_term);
	if (raft->commit_index < look->commit || raft->last_applied > raft->commit_index)
		sim_violation(node->sim,
			      "node %u goes back with what is committed, or applies more than that",
			      node->number);
	look->commit = raft->commit_index;
	look->led_term = leads ? raft->current_term : 0;
}

void sim_rules_look(struct sim_node *node)
{
	look_at_log(node);
	check_own_term(node);
	check_members(node);
}

/* ---- what is told ---- */

void sim_rules_truncates(struct sim_node *node, raft_index index)
{
	if (index <= node->raft->commit_index)
		sim_violation(node->sim, "node %u truncates its log at the committed index %llu",
			      node->number, index);
}

static void check_vote(struct sim_node *node, raft_term term, raft_id candidate)
{
	const struct hardstate *saved = &node->disk.saved;

	if (saved->term != term || saved->vote != candidate)
		sim_violation(node->sim,
			      "node %u tells its vote for %llu in term %llu before it is on disk",
			      node->number, candidate, term);
}

void sim_rules_told(struct sim_node *node, const struct raft_message *message)
{
	const struct raft_append_entries_result *result = &message->append_entries_result;
	raft_index last = result->last_log_index;

	if (message->type == RAFT_IO_REQUEST_VOTE && !message->request_vote.pre_vote)
		check_vote(node, message->request_vote.term, node->number);
	if (message->type == RAFT_IO_REQUEST_VOTE_RESULT &&
	    message->request_vote_result.vote_granted &&
	    message->request_vote_result.pre_vote != raft_tribool_true)
		check_vote(node, message->request_vote_result.term, message->server_id);
	if (message->type == RAFT_IO_APPEND_ENTRIES_RESULT && result->rejected == 0 && last > 0 &&
	    !has_stored(node, last, term_at(node->raft, last)))
		sim_violation(node->sim,
			      "node %u tells that it has stored index %llu, which is not on disk",
			      node->number, last);
}
