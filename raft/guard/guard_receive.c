/*
 * Messages on their way to libraft. The happy path: a message is delivered as it is. These are not; to the sender
 * it looks as if the network had lost or shortened them:
 *
 *   a vote or TimeoutNow while a snapshot is installed         dropped
 *   TimeoutNow while entries are being written                 dropped
 *   a second vote in a term, asked by the node that this one
 *   hands leadership to                                        dropped
 *   a vote that a discarded write makes unsafe                 dropped (guard_repair.c)
 *   InstallSnapshot during a put or a truncation               dropped
 *   entries that conflict with ours during a put or truncation stripped: a heartbeat remains
 *   entries while this node takes none                         stripped
 *   entries that were truncated while they are written or sent stripped
 *   entries below our snapshot                                 trimmed to begin behind it
 *   a vote asked of a member that has none                     answered as a voter does (guard_members.c)
 *   a commit index beyond the request                          lowered to the end of the request
 *   an AppendEntries result before our barrier is stored       kept until it is (guard_order.c)
 */
#include "raft/guard/guard_inside.h"
#include "raft/peer/wire.h"

#include <string.h>

static void drop(struct guard *guard, struct raft_message *message)
{
	guard->counters.dropped++;
	wire_release(message);
}

/* 0: the message does not change the receiver's term. */
static raft_term term_of(const struct raft_message *message)
{
	switch (message->type) {
	case RAFT_IO_APPEND_ENTRIES:
		return message->append_entries.term;
	case RAFT_IO_APPEND_ENTRIES_RESULT:
		return message->append_entries_result.term;
	case RAFT_IO_REQUEST_VOTE:
		return message->request_vote.pre_vote ? 0 : message->request_vote.term;
	case RAFT_IO_REQUEST_VOTE_RESULT:
		return message->request_vote_result.term;
	case RAFT_IO_INSTALL_SNAPSHOT:
		return message->install_snapshot.term;
	case RAFT_IO_TIMEOUT_NOW:
		return message->timeout_now.term;
	default:
		return 0;
	}
}

/*
 * While this node hands leadership over, libraft would give its successor a vote that another candidate has
 * already.
 */
static bool is_second_vote(const struct guard *guard, const struct raft_message *message)
{
	const struct raft *raft = guard->raft;
	const struct raft_request_vote *request = &message->request_vote;

	return !request->pre_vote && request->term == raft->current_term && raft->voted_for != 0 &&
	       raft->voted_for != request->candidate_id;
}

static bool must_drop(const struct guard *guard, const struct raft_message *message)
{
	switch (message->type) {
	case RAFT_IO_REQUEST_VOTE:
		return guard->installing ||
		       (guard->raft->transfer != NULL && is_second_vote(guard, message));
	case RAFT_IO_TIMEOUT_NOW:
		return guard->installing || guard->follower_appends > 0;
	case RAFT_IO_INSTALL_SNAPSHOT:
		return guard->putting;
	default:
		return false;
	}
}

/* ---- AppendEntries ---- */

/* The index of the first entry for which libraft would truncate its log; 0: there is none. */
static raft_index first_conflict(const struct guard *guard,
				 const struct raft_append_entries *append)
{
	const struct raft *raft = guard->raft;

	if (append->term < raft->current_term ||
	    (append->prev_log_index > 0 &&
	     guard_term_at(raft, append->prev_log_index) != append->prev_log_term))
		return 0;
	for (unsigned i = 0; i < append->n_entries; i++) {
		raft_index index = append->prev_log_index + 1 + i;
		raft_term term = guard_term_at(raft, index);

		if (term == 0)
			return 0;
		if (term != append->entries[i].term)
			return index;
	}
	return 0;
}

static void strip(struct guard *guard, struct raft_append_entries *append)
{
	guard->counters.stripped++;
	raft_free(append->entries[0].batch);
	raft_free(append->entries);
	append->entries = NULL;
	append->n_entries = 0;
}

static void trim(struct guard *guard, struct raft_append_entries *append)
{
	const struct raft_log *log = &guard->raft->log;

	if (append->term < guard->raft->current_term || log->snapshot.last_index == 0 ||
	    append->prev_log_index >= log->snapshot.last_index ||
	    guard_term_at(guard->raft, append->prev_log_index) != 0)
		return;
	raft_index skip = log->snapshot.last_index - append->prev_log_index;

	guard->counters.trimmed++;
	if (append->n_entries > 0 && skip >= append->n_entries) {
		strip(guard, append);
	} else if (append->n_entries > 0) {
		append->n_entries -= (unsigned)skip;
		memmove(append->entries, append->entries + skip,
			append->n_entries * sizeof *append->entries);
	}
	append->prev_log_index = log->snapshot.last_index;
	append->prev_log_term = log->snapshot.last_term;
}

/*
 * libraft 0.15 counts the writes and messages that refer to an entry by its index and term. An entry that was
 * truncated may not come back before these have ended: its memory would be freed twice.
 */
static bool is_referred_to(const struct raft_log *log, raft_index index, raft_term term)
{
	ASSERT(log->refs_size > 0); /* the caller has seen a truncation */
	const struct raft_entry_ref *slot = &log->refs[(index - 1) % log->refs_size];

	while (slot != NULL && slot->count > 0 && (slot->index != index || slot->term != term))
		slot = slot->next;
	return slot != NULL && slot->count > 0;
}

static bool comes_back(const struct guard *guard, const struct raft_append_entries *append)
{
	const struct raft *raft = guard->raft;

	for (unsigned i = 0; guard->has_truncated && i < append->n_entries; i++) {
		raft_index index = append->prev_log_index + 1 + i;
		raft_term term = append->entries[i].term;

		if (guard_term_at(raft, index) != term && is_referred_to(&raft->log, index, term))
			return true;
	}
	return false;
}

static bool takes_entries(const struct guard *guard)
{
	return guard->options.accepts_entries == NULL ||
	       guard->options.accepts_entries(guard->options.arg);
}

static void prepare_append(struct guard *guard, struct raft_append_entries *append)
{
	if (guard_has(guard, GUARD_SERIAL))
		trim(guard, append);
	if (append->n_entries > 0 && (!takes_entries(guard) || comes_back(guard, append)))
		strip(guard, append);
	raft_index conflict = first_conflict(guard, append);

	if (conflict > 0 && guard_has(guard, GUARD_SERIAL) && guard->putting) {
		strip(guard, append);
		conflict = 0;
	}
	if (conflict > guard->raft->commit_index)
		guard_members_take_back(guard, conflict);
	/* Entries beyond the request may be of another leader's log, so they do not count as committed. */
	raft_index end = append->prev_log_index + append->n_entries;

	if (guard_has(guard, GUARD_CLAMP) && append->leader_commit > end)
		append->leader_commit = end;
}

/* ---- votes ---- */

/* libraft reads the role only to refuse a vote, and changes no configuration while it answers. */
static void receive_as_voter(struct guard *guard, struct raft_message *message)
{
	bool lends = guard_has(guard, GUARD_MEMBERS);
	struct raft_server *self = lends ? guard_members_non_voter(guard) : NULL;
	int role = self != NULL ? self->role : RAFT_VOTER;

	if (self != NULL)
		self->role = RAFT_VOTER;
	guard->receive(&guard->io, message);
	if (self == NULL)
		return;
	ASSERT(self->id == guard->raft->id);
	self->role = role;
	guard->counters.votes_lent++;
}

/* ---- the door ---- */

void guard_receive(struct raft_io *inner, struct raft_message *message)
{
	struct guard *guard = inner->data;

	if (guard->over) {
		drop(guard, message);
		return;
	}
	/* Appends that are held back wait for a quorum in a term that is over now. */
	if (term_of(message) > guard->raft->current_term)
		guard_release_appends(guard);
	if (guard->failed) {
		drop(guard, message);
		return;
	}
	if (guard_has(guard, GUARD_SERIAL) && must_drop(guard, message)) {
		drop(guard, message);
		return;
	}
	guard_repair_compare(guard, message);
	if (guard_awaits_repair(guard) && !guard_repair_admits(guard, message)) {
		drop(guard, message);
		return;
	}
	if (message->type == RAFT_IO_REQUEST_VOTE)
		guard_elect_vote_asked(guard);
	if (message->type == RAFT_IO_APPEND_ENTRIES)
		prepare_append(guard, &message->append_entries);
	if (guard->failed) {
		drop(guard, message);
		return;
	}
	if (message->type == RAFT_IO_APPEND_ENTRIES_RESULT && guard_hold_result(guard, message))
		return;
	/* libraft changes the message that it is given, so a copy stays for the answer. */
	struct raft_message answering = *message;

	guard->answering = &answering;
	if (message->type == RAFT_IO_REQUEST_VOTE)
		receive_as_voter(guard, message);
	else
		guard->receive(&guard->io, message);
	guard->answering = NULL;
	guard_after_event(guard);
}
