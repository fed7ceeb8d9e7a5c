/*
 * Compares this node's log with the other members' logs: the running hashes at this node's head, and the heads at its Raft index.
 *
 * If this node has many extra records, the others pass that index unseen and do not reach that head. Their logs are then "short",
 * and their hashes at the lowest of their heads show whether they agree with each other.
 *
 *   COMPARING ── a majority differs ──► NOTIFYING ── all members responded, or the next round began ──► exit
 */
#include "node/cluster/divergence.h"

#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "node/cluster/member_monitor.h"
#include "node/core/core.h"
#include "node/core/data_dir.h"
#include "node/request/methods.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>
#include <uv.h>

/* A mark is kept for this many rounds while a member has not reached it, so that lagging members are compared too. */
#define MARK_ROUNDS_MAX 5u
/* Until this round, a member with fewer records may still reach the mark. */
#define SHORT_ROUNDS_MIN 2u
#define HASH_TEXT_BYTES  17
#define EVIDENCE_BYTES   128

/* This node's state at one moment. */
struct mark {
	uint64_t position, hash;
	uint64_t applied_index, applied_position; /* index 0: not known */
};

struct compared {
	struct divergence *divergence;
	uint64_t id; /* 0: the slot is free */
	struct peer_call hello, digest, notice;
	uint32_t calls_in_flight;
	bool is_spare; /* it receives no entries, so there is nothing to compare */
	/* The member's client address leads to that member of this cluster, and not to some other node. */
	bool is_identified;
	struct mark asked; /* the mark that the request in flight is about */
	bool agrees;       /* with the current mark, completely */
	bool has_failed;   /* its last `digest` returned an error */
	bool is_short;     /* it was beyond the mark's Raft index, but had fewer records */
	/* How the member differs from the current mark, or "". Members with the same text agree with each other. */
	char evidence[EVIDENCE_BYTES];
	/* The latest conclusive result. Only agreement at differs_index or later clears it. */
	bool differs;
	uint64_t differs_index;
};

struct divergence {
	struct node *node;
	uv_timer_t timer;
	struct mark mark;
	uint32_t mark_rounds;
	uint64_t short_head; /* the lowest head of the short members */
	struct compared members[LIMIT_MEMBERS];
	bool is_notifying;
	uint32_t notices_in_flight;
	struct error verdict; /* set while notifying */
};

static struct compared *find_member(struct divergence *divergence, uint64_t id)
{
	for (uint32_t slot = 0; slot < LIMIT_MEMBERS; slot++)
		if (divergence->members[slot].id == id)
			return &divergence->members[slot];
	return NULL;
}

static bool marks_are_equal(const struct mark *a, const struct mark *b)
{
	return a->position == b->position && a->applied_index == b->applied_index;
}

static void set_differs(struct compared *member, uint64_t index, const char *evidence)
{
	if (!member->differs)
		log_error("divergence",
			  "a member's log differs from this node's log. The node whose log differs "
			  "from the majority will exit and must be replaced. If neither node "
			  "exits, start all voting nodes so that their logs can be compared",
			  "peer=%" PRIu64 " reason=\"%s\"", member->id, evidence);
	member->differs = true;
	member->differs_index = index;
	member->agrees = false;
}

/* ---- stopping ---- */

static void on_notice_done(struct peer_call *call, enum peer_result result, struct span error,
			   struct span value)
{
	struct compared *member = CONTAINER_OF(call, struct compared, notice);
	struct divergence *divergence = member->divergence;

	(void)result, (void)error, (void)value;
	if (--divergence->notices_in_flight == 0)
		node_fail(divergence->node, &divergence->verdict);
}

/* This node exits before the others have compared, so it tells them: their metrics must raise the alert. */
static void notify_members(struct divergence *divergence)
{
	struct node *node = divergence->node;
	struct buffer params;

	buffer_init(&params);
	mp_write_map(&params, 2);
	mp_put_u64(&params, "id", node->settings.node_id);
	mp_put_u64(&params, "index", divergence->mark.applied_index);
	for (uint32_t slot = 0; slot < LIMIT_MEMBERS; slot++) {
		struct compared *member = &divergence->members[slot];

		if (!member_monitor_report(node->member_monitor, member->id)->is_current)
			continue;
		divergence->notices_in_flight++;
		member->notice.done = on_notice_done;
		member_monitor_call(node->member_monitor, member->id, &member->notice, "$diverged",
				    buffer_span(&params));
	}
	buffer_close(&params);
}

static void stop_node(struct divergence *divergence, const char *evidence)
{
	struct node *node = divergence->node;
	struct error error;

	error_set(&divergence->verdict, -EBADMSG, DATA_DIR_DIVERGED_FORMAT, evidence);
	if (data_dir_mark_diverged(node->settings.data_dir, evidence, &error) != 0)
		log_error("divergence",
			  "this node's log has diverged from the cluster, but the divergence could "
			  "not be recorded on disk; do not restart this node",
			  "reason=\"%s\"", error.message);
	divergence->is_notifying = true;
	notify_members(divergence);
	if (divergence->notices_in_flight == 0)
		node_fail(node, &divergence->verdict);
}

static bool majority_has(struct divergence *divergence, const char *evidence)
{
	const struct replica_status *status = node_replica_status(divergence->node);
	uint32_t voters = 0, votes = 0;

	for (uint32_t i = 0; i < status->member_count; i++) {
		const struct compared *member = find_member(divergence, status->members[i].id);

		if (status->members[i].role != MEMBER_VOTER)
			continue;
		voters++;
		if (member != NULL && strcmp(member->evidence, evidence) == 0)
			votes++;
	}
	return votes > voters / 2;
}

/* ---- responses ---- */

static bool is_own_cluster(const struct node *node, struct span cluster_id)
{
	char text[CLUSTER_ID_TEXT_BYTES];
	struct store_identity identity;
	struct error error;

	if (store_get_identity(node->store, &identity, &error) != 0)
		return false;
	cluster_id_format(identity.cluster_id, text);
	return span_equal_string(cluster_id, text);
}

static void on_hello(struct peer_call *call, enum peer_result result, struct span error,
		     struct span value)
{
	struct compared *member = CONTAINER_OF(call, struct compared, hello);
	MP_UNPACK(hello, value);
	struct span cluster;
	uint64_t id;

	member->calls_in_flight--;
	member->is_identified = result == PEER_ANSWERED && error.size == 0 &&
				mp_u64(mp_get(hello, "node_id"), &id) && id == member->id &&
				mp_str(mp_get(hello, "cluster_id"), &cluster) &&
				is_own_cluster(member->divergence->node, cluster);
}

static void compare(struct compared *member, const msgpack_object *digest)
{
	struct divergence *divergence = member->divergence;
	const struct mark *mark = &member->asked;
	uint64_t position, index, applied_position;
	char own_hash[HASH_TEXT_BYTES];
	struct span hash;

	if (!mp_u64(mp_get(digest, "position"), &position) ||
	    !mp_str(mp_get(digest, "hash"), &hash) || hash.size != HASH_TEXT_BYTES - 1)
		return;
	snprintf(own_hash, sizeof own_hash, "%016" PRIx64, mark->hash);
	/* A node that is catching up does not report its applied index. */
	bool has_index = mp_u64(mp_get(digest, "applied_index"), &index) &&
			 mp_u64(mp_get(digest, "applied_position"), &applied_position);

	if (member->is_short) {
		snprintf(member->evidence, EVIDENCE_BYTES,
			 "the peer has fewer records at Raft index %" PRIu64
			 "; its hash at position %" PRIu64 " is %.16s",
			 mark->applied_index, position, (const char *)hash.data);
	} else if (position == mark->position && !span_equal_string(hash, own_hash)) {
		snprintf(member->evidence, EVIDENCE_BYTES,
			 "the running hash at position %" PRIu64
			 " is %s on this node and %.16s on the peer",
			 position, own_hash, (const char *)hash.data);
	} else if (has_index && index > 0 && index == mark->applied_index &&
		   applied_position != mark->applied_position) {
		snprintf(member->evidence, EVIDENCE_BYTES,
			 "the head at Raft index %" PRIu64 " is %" PRIu64
			 " on this node and %" PRIu64 " on the peer",
			 index, mark->applied_position, applied_position);
	} else if (position == mark->position && (!has_index || index >= mark->applied_index)) {
		member->agrees = true;
		member->differs = member->differs && mark->applied_index < member->differs_index;
	} else if (has_index && mark->applied_index > 0 && index > mark->applied_index &&
		   applied_position < mark->applied_position &&
		   divergence->mark_rounds >= SHORT_ROUNDS_MIN) {
		member->is_short = true;
		divergence->short_head = MIN(divergence->short_head, applied_position);
	}
}

static void on_digest(struct peer_call *call, enum peer_result result, struct span error,
		      struct span value)
{
	struct compared *member = CONTAINER_OF(call, struct compared, digest);
	struct divergence *divergence = member->divergence;
	MP_UNPACK(digest, value);

	member->calls_in_flight--;
	member->has_failed = result == PEER_ANSWERED && error.size > 0;
	/* An error proves nothing: the member may have removed the records around that position. */
	if (result != PEER_ANSWERED || error.size > 0 || !member->is_identified ||
	    divergence->is_notifying || !marks_are_equal(&member->asked, &divergence->mark))
		return;
	compare(member, digest);
	if (member->evidence[0] == '\0')
		return;
	set_differs(member, member->asked.applied_index, member->evidence);
	if (majority_has(divergence, member->evidence))
		stop_node(divergence, member->evidence);
}

/* ---- rounds ---- */

static void ask(struct compared *member, const struct member_report *report)
{
	struct divergence *divergence = member->divergence;
	struct member_monitor *monitor = divergence->node->member_monitor;
	uint64_t position = member->is_short ? divergence->short_head : divergence->mark.position;
	/* A member that has not reached the mark, or has collected it, is asked for its head, which may be at the same Raft index. */
	bool has_position = position > 0 &&
			    (member->is_short || (report->head >= position && !member->has_failed));
	struct buffer params;

	buffer_init(&params);
	mp_write_map(&params, has_position ? 1 : 0);
	if (has_position) {
		mp_put_u64(&params, "position", position);
	}
	member->asked = divergence->mark;
	member->is_identified = false;
	member->calls_in_flight = 2;
	member->hello.done = on_hello;
	member->digest.done = on_digest;
	member_monitor_call(monitor, member->id, &member->hello, "hello", MP_EMPTY_MAP);
	member_monitor_call(monitor, member->id, &member->digest, "digest", buffer_span(&params));
	buffer_close(&params);
}

static void follow_membership(struct divergence *divergence, const struct replica_status *status)
{
	for (uint32_t slot = 0; slot < LIMIT_MEMBERS; slot++) {
		struct compared *member = &divergence->members[slot];

		if (member->calls_in_flight == 0 && replica_find_member(status, member->id) == NULL)
			*member = (struct compared){.divergence = divergence};
	}
	for (uint32_t i = 0; i < status->member_count; i++) {
		uint64_t id = status->members[i].id;
		struct compared *member = find_member(divergence, id);

		if (member == NULL)
			member = find_member(divergence, 0);
		if (member == NULL || id == divergence->node->settings.node_id)
			continue;
		member->id = id;
		member->is_spare = status->members[i].role == MEMBER_SPARE;
	}
}

static bool is_undecided(const struct compared *member)
{
	const struct member_monitor *monitor = member->divergence->node->member_monitor;

	return member_monitor_report(monitor, member->id)->is_current && !member->is_spare &&
	       !member->agrees && member->evidence[0] == '\0';
}

static void move_mark(struct divergence *divergence)
{
	struct store_status store;
	bool is_waiting = false;

	for (uint32_t slot = 0; slot < LIMIT_MEMBERS; slot++)
		is_waiting = is_waiting || is_undecided(&divergence->members[slot]);
	if (is_waiting && divergence->mark.position > 0 &&
	    ++divergence->mark_rounds < MARK_ROUNDS_MAX)
		return;
	store_get_status(divergence->node->store, &store);
	/* During catch-up the head moves without the applied index. */
	const struct mark mark = {.position = store.head,
				  .hash = store.hash,
				  .applied_index = store.ingesting ? 0 : store.applied_index,
				  .applied_position = store.applied_position};

	divergence->mark_rounds = 0;
	if (marks_are_equal(&mark, &divergence->mark))
		return;
	divergence->mark = mark;
	divergence->short_head = mark.position;
	for (uint32_t slot = 0; slot < LIMIT_MEMBERS; slot++) {
		divergence->members[slot].agrees = false;
		divergence->members[slot].is_short = false;
		divergence->members[slot].evidence[0] = '\0';
	}
}

static void on_round(uv_timer_t *timer)
{
	struct divergence *divergence = CONTAINER_OF(timer, struct divergence, timer);
	struct node *node = divergence->node;

	if (divergence->is_notifying)
		node_fail(node, &divergence->verdict);
	if (node->stopping || node->replica == NULL)
		return;
	follow_membership(divergence, node_replica_status(node));
	move_mark(divergence);
	for (uint32_t slot = 0; slot < LIMIT_MEMBERS; slot++) {
		struct compared *member = &divergence->members[slot];

		if (is_undecided(member) && member->calls_in_flight == 0)
			ask(member, member_monitor_report(node->member_monitor, member->id));
	}
}

/* ---- public functions ---- */

void method_diverged(struct request *request)
{
	struct divergence *divergence = request->node->divergence;
	uint64_t id = 0, index = 0;

	if (request_arg_u64(request, "id", 1, UINT64_MAX, &id) &&
	    request_arg_u64(request, "index", 0, UINT64_MAX, &index)) {
		struct compared *member =
			divergence != NULL && id != 0 ? find_member(divergence, id) : NULL;

		if (member != NULL)
			set_differs(member, index,
				    "the member has diverged from the majority and is exiting");
		request_answer_result(request, MP_EMPTY_MAP);
	}
	request_release(request);
}

uint32_t divergence_member_count(const struct divergence *divergence)
{
	uint32_t count = 0;

	for (uint32_t slot = 0; divergence != NULL && slot < LIMIT_MEMBERS; slot++)
		count += divergence->members[slot].differs;
	return count;
}

struct divergence *divergence_new(struct node *node)
{
	struct divergence *divergence = memory_zeroed(1, sizeof *divergence);

	divergence->node = node;
	for (uint32_t slot = 0; slot < LIMIT_MEMBERS; slot++)
		divergence->members[slot].divergence = divergence;
	uv_timer_init(node->loop, &divergence->timer);
	/* Starts shortly after a round of pings, when the reports are freshest. */
	uv_timer_start(&divergence->timer, on_round, MEMBER_MONITOR_ROUND_MS * 3 / 4,
		       MEMBER_MONITOR_ROUND_MS);
	return divergence;
}

void divergence_free(struct divergence *divergence)
{
	node_free_with_timer(divergence, &divergence->timer);
}
