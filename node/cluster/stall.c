#include "node/cluster/stall.h"

#include "base/lag_watch.h"
#include "base/log.h"
#include "base/memory.h"
#include "node/cluster/member_monitor.h"
#include "node/cluster/stall_cause.h"
#include "node/core/core.h"
#include "node/subscribe/notify.h"

#include <inttypes.h>
#include <sys/param.h>

#define WARN_AGAIN_MS 60000

struct stall_watch {
	struct node *node;
	enum stall stall, logged;
	bool is_cut_off;
	struct lag_watch head, commit, apply;
	struct stall_cause cause;
	uint64_t since_logged_ms, copying_ms, unfit_ms;
};

static const struct {
	const char *name, *message;
} stalls[] = {
	[STALL_NONE] = {"", "this node is making progress"},
	[STALL_NO_LEADER] = {"no_leader", "this node has no contact with a leader: it may be cut "
					  "off from the cluster"},
	[STALL_BEHIND] = {"behind", "this node is stalled: it does not keep up with the other "
				    "members; check its disk and its network"},
	[STALL_WRITES] = {"writes", "this node is stalled: writes do not complete; check the "
				    "voters' disks and the network between them"},
};

const char *stall_name(enum stall stall)
{
	return stalls[stall].name;
}

const char *stall_message(enum stall stall)
{
	return stalls[stall].message;
}

enum stall stall_parse(struct span name)
{
	for (size_t i = 0; i < sizeof stalls / sizeof stalls[0]; i++)
		if (span_equal_string(name, stalls[i].name))
			return (enum stall)i;
	return STALL_NONE;
}

/* ---- the other members' heads ---- */

/* Returns the highest head that counts; see stall_furthest_head(). */
static uint64_t head_limit(struct node *node, uint64_t own)
{
	const struct replica_status *status = node_replica_status(node);
	uint64_t highest = own, second = own, ahead_id = 0;
	uint32_t voters = 0, witnesses = 0;
	bool has_leader = false;

	for (uint32_t i = 0; i < status->member_count; i++) {
		const struct member *member = &status->members[i];
		uint64_t head = MAX(member->told ? member->head : 0,
				    member_monitor_report(node->member_monitor, member->id)->head);

		second = MAX(second, MIN(head, highest));
		if (head > highest) {
			highest = head;
			ahead_id = member->id;
		}
	}
	for (uint32_t i = 0; i < status->member_count; i++) {
		const struct member *member = &status->members[i];
		bool is_witness =
			member->id != ahead_id &&
			(member->id == node->settings.node_id ||
			 member_monitor_report(node->member_monitor, member->id)->is_current);

		voters += member->role == MEMBER_VOTER;
		witnesses += member->role == MEMBER_VOTER && is_witness;
		has_leader = has_leader || (is_witness && member->id == status->leader_id);
	}
	return has_leader && witnesses > voters / 2 ? second : highest;
}

uint64_t stall_furthest_head(const struct node *node, uint64_t own)
{
	struct stall_watch *watch = node->stall_watch;
	const uint64_t furthest = replica_furthest_head(node_replica_status(watch->node), own);
	const uint64_t limit = head_limit(watch->node, own);

	return MIN(furthest, limit);
}

/* ---- the verdict ---- */

static uint64_t limit_ms(const struct stall_watch *watch)
{
	return replica_stall_ms(watch->node->settings.election_timeout_ms);
}

/*
 * Returns the position that this node should have. A copy of the store can take hours, so it only has to advance. So does a standby,
 * whose readers would otherwise move onto the link that it needs to catch up.
 */
static uint64_t expected_head(struct node *node, const struct replica_status *status, uint64_t head,
			      bool is_standby)
{
	uint64_t furthest = head;

	for (uint32_t i = 0; i < status->member_count; i++) {
		const struct member *member = &status->members[i];
		const struct member_report *report =
			member_monitor_report(node->member_monitor, member->id);

		if (member->reached && member->told && member->head > furthest)
			furthest = member->head;
		/* A leader's news waits behind its entries, but a ping has its own connection. */
		if (report->is_current && report->head > furthest)
			furthest = report->head;
	}
	const uint64_t limit = head_limit(node, head);

	furthest = MIN(furthest, limit);
	if (status->state == REPLICA_PULLING ||
	    ((status->joining || is_standby) && furthest > head))
		return head + 1;
	return furthest;
}

static enum stall judge(struct stall_watch *watch, uint64_t elapsed_ms)
{
	struct node *node = watch->node;
	const struct replica_status *status = node_replica_status(node);
	const struct member *self = replica_find_member(status, node->settings.node_id);
	bool is_idle = status->removed || (self != NULL && self->role == MEMBER_SPARE);
	bool is_standby = self != NULL && self->role == MEMBER_STANDBY;
	uint64_t head = store_head(node->store), limit = limit_ms(watch);

	watch->is_cut_off &= status->leader_id == 0;
	if (is_idle || watch->is_cut_off) {
		watch->commit = watch->apply = (struct lag_watch){0};
		return is_idle ? STALL_NONE : STALL_NO_LEADER;
	}
	/* A backlog arrives in messages of many megabytes. A standby that waits only for the rest of one is advancing. */
	if (is_standby && status->awaited_index > status->last_index &&
	    status->unsynced_entries == 0 && !status->disk_full &&
	    status->applied_index >= status->applying_index)
		watch->head = (struct lag_watch){0};
	lag_watch_step(&watch->head, head, expected_head(node, status, head, is_standby),
		       elapsed_ms, limit);
	lag_watch_step(&watch->commit, status->commit_index, status->awaited_index, elapsed_ms,
		       limit);
	/* A full tail rejects writes, so it counts like one that waits. */
	lag_watch_step(&watch->apply, status->applied_index,
		       status->applying_index + store_is_exhausted(node->store), elapsed_ms, limit);
	if (watch->head.is_late)
		return STALL_BEHIND;
	return status->state == REPLICA_RUNNING && (watch->commit.is_late || watch->apply.is_late)
		       ? STALL_WRITES
		       : STALL_NONE;
}

enum stall stall_of(const struct node *node)
{
	struct stall_watch *watch = node->stall_watch;

	if (watch->stall != STALL_NONE && !node->stopping)
		watch->stall = judge(watch, 0);
	return watch->stall;
}

bool stall_cannot_forward(const struct node *node)
{
	const struct replica_status *status = node_replica_status(node->stall_watch->node);

	return status->leader_id != 0 && status->role != REPLICA_LEADER &&
	       member_monitor_report(node->member_monitor, status->leader_id)->is_unreachable;
}

enum stall stall_for_clients(const struct node *node)
{
	const struct stall_watch *watch = node->stall_watch;
	const struct replica_status *status = node_replica_status(watch->node);
	bool keeps_copying =
		status->state == REPLICA_PULLING && watch->copying_ms >= limit_ms(watch);
	enum stall stall = stall_of(node);

	if (stall == STALL_BEHIND || keeps_copying || store_is_corrupt(node->store))
		return STALL_BEHIND;
	return status->removed || stall_cannot_forward(node) ? STALL_NO_LEADER : stall;
}

enum stall stall_of_member(const struct node *node, uint64_t id)
{
	const struct member_report *report = member_monitor_report(node->member_monitor, id);

	if (id == node->settings.node_id)
		return stall_of(node);
	return report->is_current ? report->stall : STALL_NONE;
}

/* ---- its consequences ---- */

const char *stall_explain(const struct node *node, enum stall stall)
{
	const struct stall_watch *watch = node->stall_watch;
	const char *message = stall == STALL_WRITES ? stall_cause_message(&watch->cause, node,
									  !watch->commit.is_late)
						    : NULL;

	return message != NULL ? message : stall_message(stall);
}

/* leader_contact.c logs a missing leader, with the voters that it can reach. */
static void log_stall(struct stall_watch *watch, uint64_t elapsed_ms)
{
	const struct replica_status *status = node_replica_status(watch->node);

	watch->since_logged_ms += elapsed_ms;
	if (watch->stall == STALL_NO_LEADER ||
	    (watch->stall == watch->logged &&
	     (watch->stall == STALL_NONE || watch->since_logged_ms < WARN_AGAIN_MS)))
		return;
	watch->logged = watch->stall;
	watch->since_logged_ms = 0;
	if (watch->stall == STALL_NONE)
		log_info("stall", "this node is making progress again", "");
	else
		log_warn("stall", stall_explain(watch->node, watch->stall),
			 "stalled=%s head=%" PRIu64 " disk_full=%s unsynced_entries=%" PRIu64
			 " most_conditions=\"%s\"",
			 stall_name(watch->stall), store_head(watch->node->store),
			 status->disk_full ? "yes" : "no", status->unsynced_entries,
			 stall_cause_account(&watch->cause, watch->node));
}

static void on_transferred(void *arg, int status, const struct error *error)
{
	(void)arg, (void)status, (void)error; /* a leader that is still unfit tries again */
}

/* raft/ replaces a leader that cannot commit. The second wait gives the others time to report the same stall. */
static void give_way(struct stall_watch *watch, uint64_t elapsed_ms)
{
	struct node *node = watch->node;
	const struct replica_status *status = node_replica_status(node);

	watch->unfit_ms = status->ready && watch->apply.is_late ? watch->unfit_ms + elapsed_ms : 0;
	for (uint32_t i = 0; watch->unfit_ms >= limit_ms(watch) && i < status->member_count; i++) {
		const struct member *member = &status->members[i];
		const struct member_report *report =
			member_monitor_report(node->member_monitor, member->id);

		if (member->role != MEMBER_VOTER || !report->is_current || report->disk_full ||
		    report->is_corrupt || report->stall != STALL_NONE)
			continue;
		log_warn("stall", "this node's database does not keep up; transferring leadership",
			 "to=%" PRIu64, member->id);
		watch->unfit_ms = 0;
		replica_transfer(node->replica, member->id, on_transferred, NULL);
	}
}

void stall_watch_tick(struct stall_watch *watch, uint64_t elapsed_ms, bool is_cut_off)
{
	bool is_copying = node_replica_status(watch->node)->state == REPLICA_PULLING;
	const char *problem = NULL;

	stall_cause_tick(&watch->cause, watch->node, elapsed_ms);
	watch->is_cut_off = is_cut_off;
	watch->stall = judge(watch, elapsed_ms);
	watch->copying_ms = is_copying ? watch->copying_ms + elapsed_ms : 0;
	if (is_cut_off)
		problem = stall_message(STALL_NO_LEADER);
	else if (watch->stall == STALL_BEHIND)
		problem = stall_message(STALL_BEHIND);
	else if (watch->copying_ms >= limit_ms(watch))
		problem = "this node is catching up from other members";
	notifier_cut_off(watch->node->notifier, problem);
	log_stall(watch, elapsed_ms);
	give_way(watch, elapsed_ms);
}

struct stall_watch *stall_watch_new(struct node *node)
{
	struct stall_watch *watch = memory_zeroed(1, sizeof *watch);

	watch->node = node;
	return watch;
}

void stall_watch_free(struct stall_watch *watch)
{
	if (watch != NULL)
		stall_cause_close(&watch->cause);
	memory_free(watch);
}
