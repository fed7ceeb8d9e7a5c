/* Proposes the records of a group's journal, and releases the responses that wait for them. */
#include "node/group/group.h"

#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "node/group/journal.h"
#include "node/write/pending_write.h"

/* A snapshot follows after this many records, or once they are larger than both this and the last snapshot. */
#define SNAPSHOT_RECORDS 1024u
#define SNAPSHOT_BYTES   (256 * KIB)
#define STOPPED_BYTES    (LIMIT_GROUP_REASON_BYTES + 3) /* the largest operation `stopped` */

/* ---- waiting for records ---- */

static bool has_unsaved_changes(const struct group *group)
{
	return group->journal.needs_snapshot || (group->table != NULL && group->table->must_save);
}

static void end_commits(struct group *group, uint64_t sequence, bool is_applied)
{
	struct group_commit *commit;

	while ((commit = STAILQ_FIRST(&group->commits)) != NULL && commit->sequence <= sequence) {
		STAILQ_REMOVE_HEAD(&group->commits, in_queue);
		commit->done(group, commit, is_applied);
	}
}

void group_await_commit(struct group *group, struct group_commit *commit)
{
	commit->sequence = group->journal.sequence + has_unsaved_changes(group);
	STAILQ_INSERT_TAIL(&group->commits, commit, in_queue);
	end_commits(group, group->journal.applied_sequence, true);
}

void group_fail_commits(struct group *group)
{
	end_commits(group, UINT64_MAX, false);
}

struct response {
	struct group_commit commit;
	struct request *request;
	struct buffer result;
	bool adds_position, needs_barrier;
};

static void on_response_due(struct group *group, struct group_commit *commit, bool is_applied)
{
	struct response *response = CONTAINER_OF(commit, struct response, commit);

	if (response->adds_position)
		mp_put_u64(&response->result, "log_position", group->journal.position);
	if (!is_applied)
		request_answer_unknown(response->request);
	else if (response->needs_barrier)
		groups_respond_if_leading(request_hold(response->request), &response->result,
					  false);
	else
		request_answer_result(response->request, buffer_span(&response->result));
	request_release(response->request);
	buffer_close(&response->result);
	memory_free(response);
}

void group_respond(struct group *group, struct request *request, struct buffer *result,
		   unsigned flags)
{
	struct response *response = memory_alloc(sizeof *response);

	*response = (struct response){.commit.done = on_response_due,
				      .request = request,
				      .result = *result,
				      .adds_position = (flags & GROUP_ADDS_POSITION) != 0,
				      .needs_barrier = (flags & GROUP_CONFIRMS_LEADER) != 0 &&
						       !has_unsaved_changes(group)};
	buffer_init(result);
	group_await_commit(group, &response->commit);
}

/* ---- records ---- */

struct saving {
	struct proposal proposal;
	struct group *group;
	struct buffer item;
	uint64_t sequence;
	uint64_t position; /* set when it is applied; 0: it was rejected */
};

static void on_decided(struct proposal *proposal, const struct outcome *outcome)
{
	CONTAINER_OF(proposal, struct saving, proposal)->position =
		outcome->code == STATUS_OK ? outcome->position : 0;
}

static void on_done(struct proposal *proposal, enum proposal_result result)
{
	struct saving *saving = CONTAINER_OF(proposal, struct saving, proposal);
	struct group *group = saving->group;

	/* No load starts while proposals are in flight, so a loaded group is still the one that proposed this record. */
	if (group->state == GROUP_LOADED && result == PROPOSAL_DECIDED && saving->position != 0) {
		group->journal.applied_sequence = saving->sequence;
		group->journal.position = saving->position;
		end_commits(group, saving->sequence, true);
	} else if (group->state == GROUP_LOADED) {
		group_unload(group);
	}
	group->proposals--;
	if (group->table == NULL)
		group_wake(group);
	buffer_close(&saving->item);
	memory_free(saving);
}

void group_add_record(struct buffer *item, struct span consumer,
		      const struct system_checkpoint *record, const uint64_t *if_sequence)
{
	struct record_fields fields;
	uint8_t id[UUID_BYTES];
	struct buffer text = {0};

	system_checkpoint_fields(consumer, record, id, &text, &fields);
	command_item_add_checkpoint(item, if_sequence, &fields);
	buffer_close(&text);
}

static void write_passes(struct group *group, struct buffer *snapshot)
{
	bool has_passes = group->table != NULL && group->table->pass_count > 0;
	size_t size = snapshot->size;

	if (!has_passes)
		return;
	group_journal_write_passes(group->table, snapshot);
	if (snapshot->size <= LIMIT_GROUP_RECORD_BYTES - STOPPED_BYTES)
		return;
	/* This takes billions of events, and a table that is near all its limits both before and after the widening. */
	snapshot->size = size;
	log_error("groups",
		  "a widened consumer group is too large to store completely, so a new leader "
		  "could repeat or miss events; retry or skip its parked events",
		  "group=\"%.*s\"", (int)group->name.size, (const char *)group->name.data);
}

static void write_changes(struct group *group, struct buffer *into)
{
	struct group_journal *journal = &group->journal;

	if (group->table != NULL) {
		group_update_cursor(group);
		journal->saved_cursor = group->table->cursor;
		journal->has_reasons |= group->table->reason_bytes > 0;
	}
	if (!journal->needs_snapshot && journal->records < SNAPSHOT_RECORDS &&
	    (journal->bytes <= SNAPSHOT_BYTES || journal->bytes <= journal->snapshot_bytes)) {
		group_journal_write_delta(group->table, into);
		journal->records++;
		journal->bytes += into->size;
		if (into->size <= LIMIT_GROUP_RECORD_BYTES - STOPPED_BYTES)
			return;
		buffer_clear(into); /* a snapshot always fits */
	}
	group_journal_write_snapshot(group->table, into);
	write_passes(group, into);
	/* Receipts after this position are not in the table yet, even if the apply thread has stored them. */
	journal->keep = journal->position + 1;
	journal->needs_snapshot = false;
	journal->records = journal->bytes = 0;
	journal->snapshot_bytes = into->size;
}

bool group_save(struct group *group)
{
	struct replica *replica = group->groups->node->replica;
	struct group_journal *journal = &group->journal;
	struct buffer changes = {0};

	/* A deletion waits for the records in flight, so that its `keep` releases them all. */
	if (!has_unsaved_changes(group) || (group->table == NULL && group->proposals > 0))
		return true;
	if (replica_refusal(replica, LIMIT_GROUP_RECORD_BYTES, true) != PROPOSE_ACCEPTED)
		return false;
	struct saving *saving = memory_zeroed(1, sizeof *saving);
	size_t offset = command_item_begin(&saving->item);

	write_changes(group, &changes);
	group_journal_write_stopped(group->table, &changes);
	const struct system_checkpoint record = {.position = journal->sequence + 1,
						 .epoch = journal->epoch,
						 .keep = journal->keep,
						 .group = buffer_span(&changes)};

	group_add_record(&saving->item, group->consumer, &record,
			 journal->is_abandoned ? NULL : &journal->sequence);
	journal->is_abandoned = false;
	command_item_end(&saving->item, offset);
	buffer_close(&changes);
	saving->group = group;
	saving->sequence = ++journal->sequence;
	saving->proposal = (struct proposal){.item = buffer_span(&saving->item),
					     .uses_reserve = true,
					     .decided = on_decided,
					     .done = on_done};
	group->proposals++;
	enum propose_refusal refusal = replica_propose(replica, &saving->proposal);

	/* The store's tail can fill up between the two checks, because another thread applies commands. */
	if (refusal != PROPOSE_ACCEPTED)
		on_done(&saving->proposal, PROPOSAL_NOT_PROPOSED);
	return refusal == PROPOSE_ACCEPTED;
}

bool group_refuses_change(struct request *request, bool uses_reserve)
{
	enum propose_refusal refusal =
		replica_refusal(request->node->replica, LIMIT_GROUP_RECORD_BYTES, uses_reserve);

	if (refusal != PROPOSE_ACCEPTED)
		write_answer_refusal(request, refusal);
	return refusal != PROPOSE_ACCEPTED;
}
