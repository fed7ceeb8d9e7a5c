/*
 * Messages on their way to the network. Answers that say too much are corrected (CLAMP, JUMP, VOTE), answers
 * to a request of another term are dropped (SERIAL, CLAMP), and the bytes on their way to a peer are bounded
 * (FLOW): after RAFT_NOCONNECTION libraft comes again at the next heartbeat. A peer that has not answered yet
 * gets only the beginning of what it lacks.
 *
 * When no entry is about to carry the news of a commit, the guard sends a message of its own (guard_tell_commit).
 *
 * A follower answers such a message only if it has something to say that the leader was not told a moment ago: each answer
 * wakes the leader.
 *
 * When an answer is dropped, or the network refuses it, the guard accepts it from libraft and ends it later as
 * canceled. After an error at once libraft 0.15 would free the entries of the request a second time, or give up.
 */
#include "raft/guard/guard_inside.h"

struct send {
	struct raft_io_send request;
	struct raft_io_send *outer;
	raft_io_send_cb done;
	struct guard *guard;
	/* The peer keeps its place in the table as long as a message to it is on its way. */
	struct guard_peer *peer;
	size_t bytes;
};

/* What an entry costs beside its payload. */
#define ENTRY_OVERHEAD_BYTES 16
/* Entries for a follower that has not answered yet; the first entry always goes, however large it is. */
#define PROBE_BYTES    (64 * 1024)
#define PROGRESS_PROBE 0 /* PROGRESS__PROBE of libraft, which its public headers lack */

/* ---- answers ---- */

/* A success tells the leader that this node has stored every entry up to the index in it. */
static bool clamp_success(struct guard *guard, struct raft_append_entries_result *result)
{
	raft_index limit = UINT64_MAX;

	if (guard->completing != NULL) {
		if (guard->completing->term != guard->raft->current_term)
			return false;
		limit = guard->completing->acknowledged;
	} else if (guard->answering != NULL && guard->answering->type == RAFT_IO_APPEND_ENTRIES) {
		limit = guard->answering->append_entries.prev_log_index +
			guard->answering->append_entries.n_entries;
	}
	/* Committed entries are the same in every log, so a success may always cover them. */
	if (limit < guard->raft->commit_index)
		limit = guard->raft->commit_index;
	/* libraft acknowledges a snapshot when its log has the entries, though they may not be on disk yet. */
	if (limit > guard->raft->last_stored)
		limit = guard->raft->last_stored;
	if (result->last_log_index > limit) {
		result->last_log_index = limit;
		guard->counters.clamped++;
	}
	return true;
}

/* The index at which the leader tries next: before the whole term that does not match. */
static void jump_back(struct guard *guard, struct raft_append_entries_result *result)
{
	const struct raft *raft = guard->raft;
	const struct raft_message *message = guard->answering;

	if (message == NULL || message->type != RAFT_IO_APPEND_ENTRIES ||
	    message->append_entries.term != raft->current_term)
		return;
	raft_index index = message->append_entries.prev_log_index;
	const struct raft_entry *entry = guard_entry(raft, index);

	if (entry == NULL)
		return;
	raft_term conflicting = entry->term;

	while (entry != NULL && entry->term == conflicting && index > raft->commit_index)
		entry = guard_entry(raft, --index);
	if (result->last_log_index > index) {
		result->last_log_index = index;
		guard->counters.jumped++;
	}
}

/* The leader that sent this snapshot leads no more, so nobody waits for the answer. */
static bool is_late_install(const struct guard *guard)
{
	return guard->put_done && (guard->raft->state != RAFT_FOLLOWER ||
				   guard->put_term != guard->raft->current_term);
}

static bool correct_result(struct guard *guard, struct raft_message *message)
{
	struct raft_append_entries_result *result = &message->append_entries_result;

	if (guard_has(guard, GUARD_SERIAL) && (is_late_install(guard) || message->server_id == 0))
		return false;
	if (result->rejected == 0 && guard_has(guard, GUARD_CLAMP))
		return clamp_success(guard, result);
	if (result->rejected != 0 && guard_has(guard, GUARD_JUMP))
		jump_back(guard, result);
	return true;
}

/* If a candidate that lags did not learn the higher term, no election would ever succeed. */
static void correct_vote(struct guard *guard, struct raft_request_vote_result *result)
{
	if (result->pre_vote == raft_tribool_true && !result->vote_granted &&
	    result->term < guard->raft->current_term && guard_has(guard, GUARD_VOTE)) {
		result->term = guard->raft->current_term;
		guard->counters.votes_raised++;
	}
}

/* The same success was sent to this leader, less than half a heartbeat ago. Heartbeats themselves are answered. */
static bool was_told(const struct guard *guard, const struct raft_message *message)
{
	const struct raft_append_entries_result *result = &message->append_entries_result;
	const struct raft_message *asked = guard->answering;
	const struct guard_success *last = &guard->success;

	return asked != NULL && asked->type == RAFT_IO_APPEND_ENTRIES &&
	       asked->append_entries.n_entries == 0 && result->rejected == 0 &&
	       last->leader == message->server_id && last->term == result->term &&
	       last->index == result->last_log_index &&
	       guard->inner->time(guard->inner) - last->sent_ms <
		       guard->raft->heartbeat_timeout / 2;
}

static void note_success(struct guard *guard, const struct raft_message *message)
{
	const struct raft_append_entries_result *result = &message->append_entries_result;

	if (message->type == RAFT_IO_APPEND_ENTRIES_RESULT && result->rejected == 0)
		guard->success =
			(struct guard_success){.leader = message->server_id,
					       .term = result->term,
					       .index = result->last_log_index,
					       .sent_ms = guard->inner->time(guard->inner)};
}

/* libraft hears of the end after this event. */
static int end_unsent(struct guard *guard, struct raft_io_send *request, raft_io_send_cb done)
{
	struct guard_dropped *dropped = memory_zeroed(1, sizeof *dropped);

	dropped->request = request;
	dropped->done = done;
	dropped->next = guard->dropped;
	guard->dropped = dropped;
	return 0;
}

static int drop_answer(struct guard *guard, struct raft_io_send *request, raft_io_send_cb done)
{
	guard->counters.dropped++;
	return end_unsent(guard, request, done);
}

void guard_end_dropped(struct guard *guard)
{
	while (guard->dropped != NULL) {
		struct guard_dropped *dropped = guard->dropped;

		guard->dropped = dropped->next;
		if (dropped->done != NULL && !guard->failed)
			dropped->done(dropped->request, RAFT_CANCELED);
		memory_free(dropped);
	}
}

/* ---- messages of the guard's own ---- */

static void on_told(struct raft_io_send *request, int status)
{
	(void)status;
	memory_free(request);
}

bool guard_tell(struct guard *guard, const struct raft_message *message)
{
	struct raft_io_send *request = memory_zeroed(1, sizeof *request);

	if (guard->inner->send(guard->inner, request, message, on_told) == 0)
		return true;
	memory_free(request);
	return false;
}

/*
 * A leader that has sent its snapshot sends nothing else until it hears of a success, or its timeout is over. A
 * node that had closed raft to pull records never gave that answer: the leader would see only rejections of its
 * heartbeats, and when the timeout is over, the log behind the snapshot can be gone, again and again. So this
 * node reports a success up to what is committed here: the leader has that in its log, so it is always true.
 */
static void tell_committed(struct guard *guard, const struct raft_message *rejection)
{
	const struct raft *raft = guard->raft;
	const struct raft_message *asked = guard->answering;

	if (!guard_has(guard, GUARD_JUMP) || asked == NULL ||
	    asked->type != RAFT_IO_APPEND_ENTRIES || asked->append_entries.n_entries > 0 ||
	    asked->append_entries.term != raft->current_term || raft->commit_index == 0 ||
	    asked->append_entries.prev_log_index <= raft_last_index(guard->raft))
		return;
	struct raft_message message = *rejection;

	message.append_entries_result.rejected = 0;
	message.append_entries_result.last_log_index =
		raft->commit_index < raft->last_stored ? raft->commit_index : raft->last_stored;
	guard->counters.committed_told += guard_tell(guard, &message);
}

static int send_answer(struct guard *guard, struct raft_io_send *request,
		       const struct raft_message *message, raft_io_send_cb done)
{
	struct raft_message corrected = *message;

	if (message->type == RAFT_IO_REQUEST_VOTE_RESULT)
		correct_vote(guard, &corrected.request_vote_result);
	else if (!correct_result(guard, &corrected))
		return drop_answer(guard, request, done);
	if (message->type == RAFT_IO_APPEND_ENTRIES_RESULT &&
	    corrected.append_entries_result.rejected != 0)
		tell_committed(guard, &corrected);
	if (message->type == RAFT_IO_APPEND_ENTRIES_RESULT && was_told(guard, &corrected))
		return end_unsent(guard, request, done);
	int status = guard->inner->send(guard->inner, request, &corrected, done);

	if (status != 0)
		return drop_answer(guard, request, done);
	note_success(guard, &corrected);
	return 0;
}

/* ---- flow ---- */

static struct guard_peer *find_peer(struct guard *guard, raft_id id)
{
	struct guard_peer *idle = NULL;

	for (int i = 0; i < GUARD_PEERS; i++) {
		struct guard_peer *peer = &guard->peers[i];

		if (peer->id == id)
			return peer;
		if (peer->messages == 0 && (idle == NULL || (peer->id == 0 && idle->id != 0)))
			idle = peer;
	}
	ASSERT(idle != NULL);
	*idle = (struct guard_peer){.id = id};
	return idle;
}

static void on_sent(struct raft_io_send *request, int status)
{
	struct send *send = request->data;
	struct guard *guard = send->guard;
	struct guard_peer *peer = send->peer;
	struct raft_io_send *outer = send->outer;
	raft_io_send_cb done = send->done;

	ASSERT(peer->messages > 0 && peer->bytes >= send->bytes);
	peer->bytes -= send->bytes;
	peer->messages--;
	if (send->bytes >= PROBE_BYTES)
		peer->large_left_ms = guard->inner->time(guard->inner);
	if (status != 0)
		peer->large_index = 0;
	memory_free(send);
	if (done != NULL && !guard->failed)
		done(outer, status);
}

static size_t bytes_of(const struct raft_append_entries *append)
{
	size_t bytes = 0;

	for (unsigned i = 0; i < append->n_entries; i++)
		bytes += append->entries[i].buf.len + ENTRY_OVERHEAD_BYTES;
	return bytes;
}

static bool is_too_much(const struct guard *guard, const struct guard_peer *peer, size_t bytes)
{
	const struct guard_options *options = &guard->options;

	return (bytes > 0 && peer->bytes > 0 &&
		peer->bytes + bytes > options->peer_in_flight_bytes) ||
	       peer->messages >= options->peer_in_flight_messages;
}

/*
 * Returns whether a copy of the message's entries may still be on its way to the peer. The peer gets no heartbeats meanwhile, so
 * the wait ends well before its election timeout.
 */
static bool repeats_large_entry(const struct guard *guard, const struct guard_peer *peer,
				const struct raft_append_entries *append)
{
	raft_time since_ms = guard->inner->time(guard->inner) - peer->large_left_ms;

	return peer->large_term == append->term && append->prev_log_index < peer->large_index &&
	       (peer->bytes > 0 || since_ms < guard->raft->election_timeout / 2);
}

/*
 * As long as a follower has not answered, libraft 0.15 sends it the whole rest of the log anew with each heartbeat.
 * On a slow link these copies queue up, and everything later waits behind them. So the guard sends only the
 * beginning until the follower has answered; then libraft sends the rest, once. An entry that is larger than that
 * beginning is not repeated while its last copy may still be on its way.
 */
static void shorten_probe(const struct guard *guard, const struct guard_peer *peer,
			  struct raft_append_entries *append)
{
	const struct raft *raft = guard->raft;
	size_t bytes = 0;
	unsigned count = 0, i = 0;

	while (i < raft->configuration.n && raft->configuration.servers[i].id != peer->id)
		i++;
	if (raft->state != RAFT_LEADER || i == raft->configuration.n ||
	    raft->leader_state.progress[i].state != PROGRESS_PROBE)
		return;
	while (count < append->n_entries && bytes < PROBE_BYTES)
		bytes += append->entries[count++].buf.len + ENTRY_OVERHEAD_BYTES;
	if (count > 0 && append->entries[count - 1].buf.len >= PROBE_BYTES &&
	    repeats_large_entry(guard, peer, append))
		count--;
	append->n_entries = count;
}

/* A receiver takes no commit index beyond the end of the entries in the same message. */
static void note_told(struct guard *guard, struct guard_peer *peer,
		      const struct raft_append_entries *append)
{
	raft_index end = append->prev_log_index + append->n_entries;

	peer->told = append->leader_commit < end ? append->leader_commit : end;
	if (peer->told < guard->raft->commit_index)
		guard->all_told = 0;
}

static int send_bounded(struct guard *guard, struct raft_io_send *request,
			const struct raft_message *message, raft_io_send_cb done)
{
	struct guard_peer *peer = find_peer(guard, message->server_id);
	struct raft_message bounded = *message;

	shorten_probe(guard, peer, &bounded.append_entries);
	size_t bytes = bytes_of(&bounded.append_entries);
	/* A follower would take an empty message for the end of the log (guard_repair.c). */
	bool is_emptied = bytes == 0 && message->append_entries.n_entries > 0;

	if (is_emptied || is_too_much(guard, peer, bytes)) {
		guard->counters.flow_refused++;
		return RAFT_NOCONNECTION;
	}
	struct send *send = memory_zeroed(1, sizeof *send);

	send->request.data = send;
	send->outer = request;
	send->done = done;
	send->guard = guard;
	send->peer = peer;
	send->bytes = bytes;
	peer->bytes += bytes;
	peer->messages++;
	int status = guard->inner->send(guard->inner, &send->request, &bounded, on_sent);

	if (status != 0) {
		peer->bytes -= bytes;
		peer->messages--;
		memory_free(send);
		return guard_inner_status(guard, status);
	}
	note_told(guard, peer, &bounded.append_entries);
	if (bytes >= PROBE_BYTES) {
		peer->large_term = bounded.append_entries.term;
		peer->large_index =
			bounded.append_entries.prev_log_index + bounded.append_entries.n_entries;
	}
	return 0;
}

int guard_send(struct raft_io *io, struct raft_io_send *request, const struct raft_message *message,
	       raft_io_send_cb done)
{
	struct guard *guard = io->impl;

	if (guard->failed)
		return message->type == RAFT_IO_APPEND_ENTRIES ? RAFT_NOCONNECTION : 0;
	if (message->type == RAFT_IO_APPEND_ENTRIES && !guard_members_are_in_force(guard) &&
	    guard_members_loses_vote(guard, message->server_id))
		return RAFT_NOCONNECTION;
	if (message->type == RAFT_IO_APPEND_ENTRIES && guard_has(guard, GUARD_FLOW))
		return send_bounded(guard, request, message, done);
	if (message->type == RAFT_IO_APPEND_ENTRIES_RESULT ||
	    message->type == RAFT_IO_REQUEST_VOTE_RESULT)
		return send_answer(guard, request, message, done);
	return guard_inner_status(guard, guard->inner->send(guard->inner, request, message, done));
}

/* ---- news of a commit ---- */

/* False: the network does not take the message now. */
static bool tell_commit(struct guard *guard, const struct raft_server *server, raft_term term)
{
	const struct raft *raft = guard->raft;
	struct raft_message message = {
		.type = RAFT_IO_APPEND_ENTRIES,
		.server_id = server->id,
		.server_address = server->address,
		.append_entries = {.term = raft->current_term,
				   .prev_log_index = raft->commit_index,
				   .prev_log_term = term,
				   .leader_commit = raft->commit_index},
	};

	if (send_bounded(guard, NULL, &message, NULL) != 0)
		return false;
	guard->counters.commits_told++;
	return true;
}

void guard_tell_commit(struct guard *guard)
{
	const struct raft *raft = guard->raft;
	const struct raft_configuration *configuration = &raft->configuration;
	bool all = true;

	/* Entries on their way are soon committed, too, and one message tells of both commits then. */
	if (raft->state != RAFT_LEADER || !guard->barrier_stored ||
	    raft->commit_index == guard->all_told ||
	    raft->commit_index < raft_last_index(guard->raft) || guard->over)
		return;
	const struct raft_entry *entry = guard_entry(raft, raft->commit_index);

	/* Without FLOW nobody notes what each peer was sent. */
	if (entry == NULL || !guard_has(guard, GUARD_FLOW))
		return;
	for (unsigned i = 0; i < configuration->n; i++) {
		const struct raft_server *server = &configuration->servers[i];

		if (server->id == raft->id ||
		    find_peer(guard, server->id)->told >= raft->commit_index)
			continue;
		all = raft->leader_state.progress[i].match_index >= raft->commit_index &&
		      tell_commit(guard, server, entry->term) && all;
	}
	if (all)
		guard->all_told = raft->commit_index;
}
