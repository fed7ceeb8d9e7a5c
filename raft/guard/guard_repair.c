/*
 * Protocol-aware recovery of the log's last write (docs/internals/decisions/0006-absent-keys.md).
 *
 * After a power cut, a corrupt last write looks like a torn one. Both are discarded, but the corrupt write may have been
 * acknowledged. The hard state therefore records the furthest point at which the log can have ended. Until the log is repaired,
 * this node ignores candidates whose logs end before that point. It sends pre-votes, which tell the other voters where its
 * log ends, but it never starts an election.
 *
 * The log is repaired as soon as one of these holds:
 *
 *   - The stored log reaches the recorded point.
 *   - The stored log reaches the end of a leader's log.
 *   - Every other voter has reported where its log ends, and no log is ahead of this one. No intact copy of the write exists
 *     then, so waiting cannot help. This covers a single voter, and a write that every voter tore.
 *   - The operator accepts the loss, because a voter will not return.
 *
 * A node can also lose acknowledged entries without knowing it, if its disk is reverted to a snapshot. Every node therefore compares
 * each heartbeat with its log, so that an idle leader sends the missing entries again.
 *
 * Only existing Raft messages are used, so the other nodes can run any release.
 */
#include "raft/guard/guard_inside.h"

#include "base/log.h"
#include "raft/peer/wire.h"

static bool is_before(struct log_end a, struct log_end b)
{
	return a.term != b.term ? a.term < b.term : a.index < b.index;
}

static struct log_end stored_end(const struct guard *guard)
{
	const struct raft *raft = guard->raft;

	return (struct log_end){guard_term_at(raft, raft->last_stored), raft->last_stored};
}

bool guard_awaits_repair(const struct guard *guard)
{
	return guard->hard.discarded.index != 0;
}

static void end_repair(struct guard *guard)
{
	struct hardstate hard = guard->hard;

	hard.discarded = (struct log_end){0};
	guard_save(guard, &hard);
}

static void end_with_leader(struct guard *guard)
{
	log_info("raft", "a leader has repaired the raft log; this node votes normally again", "");
	end_repair(guard);
}

static void end_without_copy(struct guard *guard)
{
	log_warn("raft",
		 "no other voter has the discarded write, so this node continues without it; an "
		 "acknowledged write is lost only if every copy of it was corrupt",
		 "");
	end_repair(guard);
}

void guard_accept_loss(struct guard *guard)
{
	if (guard->over || !guard_awaits_repair(guard))
		return;
	log_warn("raft", "the operator has accepted the loss of the discarded write", "");
	end_repair(guard);
}

/* ---- reports of the other voters ---- */

/* Returns the member's place in the newest configuration, or NULL if it is no voter there. */
static struct guard_report *report_of(struct guard *guard, raft_id id)
{
	const struct raft_configuration *members = &guard->configuration[0];

	for (unsigned i = 0; i < members->n && i < LIMIT_MEMBERS; i++)
		if (members->servers[i].id == id && members->servers[i].role == RAFT_VOTER)
			return &guard->reports[i];
	return NULL;
}

static void note_report(struct guard *guard, raft_id id, struct log_end end)
{
	struct guard_report *report = report_of(guard, id);

	if (report != NULL)
		*report = (struct guard_report){.id = id, .end = end};
}

/* Finds the end of the most up-to-date log among the other voters. Returns false until all of them have reported. */
static bool find_furthest(struct guard *guard, struct log_end *furthest)
{
	const struct raft_configuration *members = &guard->configuration[0];

	*furthest = (struct log_end){0};
	for (unsigned i = 0; i < members->n; i++) {
		raft_id id = members->servers[i].id;
		const struct guard_report *report = report_of(guard, id);

		if (report == NULL || id == guard->raft->id)
			continue;
		if (report->id != id)
			return false;
		if (is_before(*furthest, report->end))
			*furthest = report->end;
	}
	return members->n > 0;
}

/* Returns whether a log with this end has every surviving entry that this node may have acknowledged. */
static bool is_sufficient(struct guard *guard, struct log_end end)
{
	struct log_end furthest;

	return !is_before(end, guard->hard.discarded) ||
	       (find_furthest(guard, &furthest) && !is_before(end, furthest));
}

/* ---- events ---- */

void guard_repair_loaded(struct guard *guard, raft_index last)
{
	const uint64_t *count = guard->options.discarded_entries;
	struct hardstate hard = guard->hard;
	struct log_end furthest;

	if (count != NULL && *count > 0) {
		/* A term is saved before any of its entries is written. */
		struct log_end end = {hard.term, last + *count};

		if (is_before(hard.discarded, end))
			hard.discarded = end;
		guard_save(guard, &hard);
	}
	if (!guard_awaits_repair(guard))
		return;
	log_warn("raft",
		 "the last write to the raft log was torn or corrupt, and is discarded; it may "
		 "have been acknowledged, so this node will not campaign, or vote for a shorter "
		 "log, until a leader repairs its log or all voters are reachable",
		 "last_index=%llu discarded_up_to=%" PRIu64, last, hard.discarded.index);
	/* libraft elects a sole voter before it handles any event. */
	if (find_furthest(guard, &furthest))
		end_without_copy(guard);
}

void guard_repair_step(struct guard *guard)
{
	if (!guard->installing && !is_before(stored_end(guard), guard->hard.discarded))
		end_with_leader(guard);
}

/*
 * A leader that still counts the lost entries as stored here takes a rejection of them for a stale message. A rejection of
 * the next index makes it probe this node's log again.
 */
static void request_probe(struct guard *guard, const struct raft_message *heartbeat)
{
	const struct raft_message rejection = {
		.type = RAFT_IO_APPEND_ENTRIES_RESULT,
		.server_id = heartbeat->server_id,
		.server_address = heartbeat->server_address,
		.append_entries_result = {.term = heartbeat->append_entries.term,
					  .rejected = heartbeat->append_entries.prev_log_index + 1,
					  .last_log_index = raft_last_index(guard->raft)},
	};

	guard_tell(guard, &rejection);
}

/* A leader sends a message without entries only from the end of its log. A message that is still arriving does not count. */
static bool is_heartbeat(const struct guard *guard, const struct raft_message *message)
{
	const struct raft_append_entries *append = &message->append_entries;

	return message->type == RAFT_IO_APPEND_ENTRIES && append->n_entries == 0 &&
	       append->leader_commit != WIRE_ENTRIES_OMITTED &&
	       append->term == guard->raft->current_term && !guard->installing;
}

void guard_repair_compare(struct guard *guard, const struct raft_message *message)
{
	const struct raft_append_entries *append = &message->append_entries;
	const struct raft *raft = guard->raft;

	if (!is_heartbeat(guard, message))
		return;
	if (guard_term_at(raft, append->prev_log_index) != append->prev_log_term) {
		/* An entry before the snapshot is not missing. */
		if (guard_awaits_repair(guard) || append->prev_log_index > raft->commit_index)
			request_probe(guard, message);
	} else if (guard_awaits_repair(guard) && append->prev_log_index <= raft->last_stored) {
		end_with_leader(guard);
	}
}

bool guard_repair_admits(struct guard *guard, const struct raft_message *message)
{
	struct log_end own = stored_end(guard), end = own;

	if (message->type == RAFT_IO_REQUEST_VOTE)
		end = (struct log_end){message->request_vote.last_log_term,
				       message->request_vote.last_log_index};
	else if (message->type != RAFT_IO_REQUEST_VOTE_RESULT ||
		 !message->request_vote_result.vote_granted)
		return message->type != RAFT_IO_TIMEOUT_NOW;
	/* The log of a voter that grants a pre-vote is not ahead of this one. */
	note_report(guard, message->server_id, end);
	if (!guard->installing && is_sufficient(guard, own)) {
		end_without_copy(guard);
		return true;
	}
	return message->type == RAFT_IO_REQUEST_VOTE && is_sufficient(guard, end);
}
