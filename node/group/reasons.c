/*
 * A failure reason can quote its event, so it is erased with the event:
 *
 *   1. Responses omit it at once, as do all reads of the journal (storage/format/reasons.h). Later failures store none.
 *   2. The leader clears it from the table and writes a snapshot. Until then, new records of the journal can repeat it.
 *   3. Each node waits for that snapshot before it cleans its Raft log, and its scrub removes the superseded records.
 */
#include "node/group/group.h"

#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"

struct span group_visible_reason(const struct group *group, const struct group_key *key)
{
	struct span reason = group_key_reason(key);

	return group_reason_is_workers(reason) &&
			       store_is_erased(group->groups->node->store, key->first->position)
		       ? span_of_string("")
		       : reason;
}

void group_purge_reasons(struct group *group, uint64_t erasure)
{
	struct group_journal *journal = &group->journal;
	struct group_key *key;

	if (journal->purge_sequence == 0 && journal->erasure != erasure) {
		journal->erasure = erasure;
		TAILQ_FOREACH (key, &group->table->keys, in_table)
			if (group_reason_is_workers(group_key_reason(key)) &&
			    store_is_reason_erased(group->groups->node->store, key->first->position,
						   0))
				group_key_clear_reason(group->table, key);
		journal->purge_sequence = journal->has_reasons ? journal->sequence : 0;
		journal->has_reasons = false;
	}
	/* A snapshot supersedes only the records that have been applied. */
	if (journal->purge_sequence == 0 || journal->applied_sequence < journal->purge_sequence)
		return;
	journal->purge_sequence = 0;
	journal->needs_snapshot = true;
	group_wake(group);
}

struct reason_check {
	struct work work;
	struct node_post post;
	struct groups *groups;
	uint64_t erasure;
	bool has_reason;
	int rc;
	struct error error;
};

static int check_journal(void *arg, struct span stream)
{
	struct reason_check *check = arg;

	return check->has_reason ? 0
				 : group_has_erased_reason(check->groups->node->store, stream,
							   &check->has_reason, &check->error);
}

static void on_checked(struct node_post *post)
{
	struct reason_check *check = CONTAINER_OF(post, struct reason_check, post);
	struct groups *groups = check->groups;

	groups->is_checking_reasons = false;
	if (check->rc != 0)
		log_error("groups",
			  "cannot scrub erased data, because the state of a consumer group is "
			  "unreadable",
			  "reason=\"%s\"", check->error.message);
	else if (!check->has_reason)
		groups->clean_erasure = check->erasure;
	memory_free(check);
}

static void run_check(struct work *work)
{
	struct reason_check *check = CONTAINER_OF(work, struct reason_check, work);
	struct node *node = check->groups->node;

	check->rc = groups_visit_journals(node->store, check_journal, check, &check->error);
	check->post.run = on_checked;
	node_post(node, &check->post);
}

bool groups_allow_scrub(struct groups *groups, uint64_t erasure)
{
	if (groups->clean_erasure >= erasure)
		return true;
	if (groups->is_checking_reasons)
		return false;
	struct reason_check *check = memory_zeroed(1, sizeof *check);

	groups->is_checking_reasons = true;
	check->groups = groups;
	check->erasure = erasure;
	check->work.run = run_check;
	workers_submit_shared(groups->node->workers, &check->work);
	return false;
}
