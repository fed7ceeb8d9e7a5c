/*
 * Appends on their way to the disk and back. The inner raft_io writes in one piece what comes while it is busy.
 *
 *   guard_append ──► in_flight ──► done (guard_order.c)
 */
#include "raft/guard/guard_inside.h"

void guard_note_synced(struct guard *guard, raft_index index)
{
	const struct hardstate_keeper *keeper = &guard->options.keeper;

	if (index <= guard->hard.synced_index)
		return;
	guard->hard.synced_index = index;
	if (keeper->note != NULL)
		keeper->note(keeper->impl, &guard->hard);
}

static void fail_append(struct guard *guard, int status)
{
	struct error error;

	error_set(&error, -1, "a write to the raft log failed: %s",
		  guard->inner->errmsg[0] != '\0' ? guard->inner->errmsg : raft_strerror(status));
	guard_fail(guard, &error);
}

static void end_append(struct guard *guard, struct guard_append *append, int status)
{
	if (!append->leader)
		guard->follower_appends--;
	append->status = status;
	if (guard->failed) {
		memory_free(append);
		return;
	}
	if (status == 0)
		guard_note_synced(guard, append->stored);
	guard_appends_put(&guard->done, append);
}

static void on_written(struct raft_io_append *request, int status)
{
	struct guard_append *append = request->data;
	struct guard *guard = append->guard;

	/* A failure counts during a close too, because a node that catches up reopens its log. */
	if (status != 0 && status != RAFT_CANCELED && guard_has(guard, GUARD_FAILSTOP))
		fail_append(guard, status);
	if (!guard->failed && status != 0)
		guard_inner_status(guard, status);
	guard_appends_remove(&guard->in_flight, append);
	end_append(guard, append, status);
	if (!guard->over)
		guard_after_event(guard);
}

/*
 * libraft answers with the last index of its log, whatever the request held. The answer must end where the
 * request does.
 */
static raft_index end_of_request(const struct guard *guard)
{
	const struct raft_message *message = guard->answering;

	if (guard->raft->state == RAFT_LEADER || message == NULL ||
	    message->type != RAFT_IO_APPEND_ENTRIES)
		return raft_last_index(guard->raft);
	return message->append_entries.prev_log_index + message->append_entries.n_entries;
}

static struct guard_append *new_append(struct guard *guard, struct raft_io_append *request,
				       raft_io_append_cb done)
{
	struct guard_append *append = memory_zeroed(1, sizeof *append);

	append->request.data = append;
	append->guard = guard;
	append->outer = request;
	append->done = done;
	append->number = ++guard->appends_submitted;
	append->term = guard->raft->current_term;
	append->leader = guard->raft->state == RAFT_LEADER;
	append->acknowledged = end_of_request(guard);
	append->stored = raft_last_index(guard->raft);
	return append;
}

/* libraft has put these entries at the end of its log already. */
static void note_members(struct guard *guard, const struct raft_entry entries[], unsigned count)
{
	raft_index start = raft_last_index(guard->raft) + 1 - count;
	struct error error;

	if (guard_members_logged(guard, start, entries, count, &error) < 0)
		guard_fail(guard, &error);
}

int guard_append(struct raft_io *io, struct raft_io_append *request,
		 const struct raft_entry entries[], unsigned count, raft_io_append_cb done)
{
	struct guard *guard = io->impl;
	uint64_t bytes = 0;
	bool names_members = false;

	for (unsigned i = 0; i < count; i++) {
		bytes += entries[i].buf.len;
		names_members |= entries[i].type == RAFT_CHANGE;
	}
	if (names_members && !guard->failed)
		note_members(guard, entries, count);
	if (guard->failed)
		return 0;
	struct guard_append *append = new_append(guard, request, done);

	guard->log_bytes += bytes;
	if (!append->leader)
		guard->follower_appends++;
	guard_appends_put(&guard->in_flight, append);
	int status =
		guard->inner->append(guard->inner, &append->request, entries, count, on_written);

	if (status == 0)
		return 0;
	if (guard_has(guard, GUARD_FAILSTOP))
		fail_append(guard, status);
	guard_appends_remove(&guard->in_flight, append);
	end_append(guard, append, guard_inner_status(guard, status));
	return 0;
}
