/*
 * Raft's own promises, held against the logs of all nodes after every event of every one of them. This file stands
 * between each guard and its raft_io (rules.mk: --wrap), and notes what the disk of each node was told to hold and said
 * to have stored. So the moment at which a rule is broken ends the run, not what may come of it much later.
 *
 *   an entry counts as committed    a majority of the voters has it on disk, by the members that the log names there
 *   somebody else counts it, too    it is the same entry
 *   a node begins to lead           it has all that was committed in earlier terms; nobody else leads this term
 *   at any time                     the members that a node uses are those of the newest change in its log
 *   a node votes                    for one candidate in a term, whatever happened to the node in between
 *   a node starts                   its log has all that was said to be stored
 *   a log counts as repaired        it has every committed entry that it had stored before a bit flipped
 *   a node is told to be removed    a change that is agreed upon did it
 */
#include "raft/format/configuration.h"
#include "raft/guard/guard.h"
#include "raft/members/founding.h"
#include "raft/peer/wire.h"
#include "tests/sim/whole/whole.h"

#include <stdlib.h>
#include <string.h>

#define ENTRIES_MAX 65536u
#define TERMS_MAX   4096u
#define CHANGES_MAX 64u
#define MEMBERS_MAX (2 * WHOLE_NODES_MAX)

/* Sets of members, a bit for each (member_of). */
struct members {
	unsigned voters, standbys, spares;
};

struct change {
	raft_index index;
	struct members members;
};

struct writing {
	struct raft_io_append *request;
	raft_io_append_cb done;
	raft_index last;
	struct writing *next;
};

/* The log of one node; it outlives the process, as its disk does. */
struct log {
	raft_index snapshot, submitted, stored; /* last indexes */
	raft_term *terms;                       /* by index */
	struct change changes[CHANGES_MAX];     /* ascending; the first may be a snapshot's */
	unsigned changes_count;
	raft_id votes[TERMS_MAX]; /* by term */
	/* The last entry that was stored before a bit flipped. The node may have acknowledged it. */
	raft_index rotten_stored;
	raft_term *rotten_terms;

	/* Of the run under way. */
	struct raft *raft;
	struct guard *guard;
	bool awaits_repair;
	struct raft_io inner; /* its functions */
	void (*changed)(void *arg);
	struct writing *writing;
	raft_io_snapshot_put_cb put_done;
	struct change put; /* what a snapshot that replaces the log says */
	raft_index put_index;
	bool installs;
	raft_index seen_commit;
	raft_term seen_leading;
};

static struct log logs[MEMBERS_MAX + 1]; /* by member */

/* What is agreed upon. */
static struct {
	raft_index last;
	raft_term term[ENTRIES_MAX];    /* of the entry */
	raft_term counted[ENTRIES_MAX]; /* in which it was counted first */
	raft_id leader[TERMS_MAX];
	struct change members;  /* the newest */
	unsigned ever, removed; /* members; those that a later change lacks */
} agreed;

/* A node that has joined again under a random ID is another member on the same host. */
static unsigned member_of(unsigned host, uint64_t id)
{
	return id == host ? host : WHOLE_NODES_MAX + host;
}

static unsigned member_at(const char *endpoint, uint64_t id)
{
	return member_of((unsigned)strtoul(endpoint + strlen("10.0.0."), NULL, 10), id);
}

static unsigned member_on(const struct whole_node *node)
{
	return member_of(node->process->number, node->id);
}

static struct log *own_log(void)
{
	return &logs[member_on(&whole.nodes[os_current()->number - 1])];
}

/* ---- members ---- */

static struct members members_of(const struct raft_configuration *configuration)
{
	struct members members = {0};

	for (unsigned i = 0; i < configuration->n; i++) {
		const struct raft_server *server = &configuration->servers[i];
		unsigned *set = server->role == RAFT_VOTER     ? &members.voters
				: server->role == RAFT_STANDBY ? &members.standbys
							       : &members.spares;

		*set |= 1u << member_at(server->address, server->id);
	}
	return members;
}

static bool are_equal(const struct members *a, const struct members *b)
{
	return a->voters == b->voters && a->standbys == b->standbys && a->spares == b->spares;
}

static void put_change(struct log *log, raft_index index,
		       const struct raft_configuration *configuration)
{
	ASSERT(log->changes_count < CHANGES_MAX);
	log->changes[log->changes_count++] =
		(struct change){.index = index, .members = members_of(configuration)};
}

static void put_entry(struct log *log, const struct raft_entry *entry)
{
	struct raft_configuration configuration;
	struct error error;

	ASSERT(log->submitted + 1 < ENTRIES_MAX);
	log->terms[++log->submitted] = entry->term;
	if (entry->type != RAFT_CHANGE)
		return;
	int status = configuration_decode(span_of(entry->buf.base, entry->buf.len), &configuration,
					  &error);

	ASSERT(status == 0);
	put_change(log, log->submitted, &configuration);
	raft_configuration_close(&configuration);
}

/* The log is cut behind this index. */
static void cut(struct log *log, raft_index last)
{
	log->submitted = last;
	if (log->stored > last)
		log->stored = last;
	for (struct writing *writing = log->writing; writing != NULL; writing = writing->next)
		if (writing->last > last)
			writing->last = last;
	while (log->changes_count > 0 && log->changes[log->changes_count - 1].index > last)
		log->changes_count--;
}

/* The newest change up to this index. */
static const struct change *change_at(const struct log *log, raft_index index)
{
	unsigned i = log->changes_count;

	ASSERT(i > 0);
	while (i > 1 && log->changes[i - 1].index > index)
		i--;
	return &log->changes[i - 1];
}

/* ---- the rules ---- */

/* A disk that is lost counts with what it had: its node has said so, and its vote is gone with it. */
static bool has(const struct log *log, raft_index index, raft_term term)
{
	return log->snapshot >= index || (log->stored >= index && log->terms[index] == term) ||
	       (log->rotten_stored >= index && log->rotten_terms[index] == term);
}

static bool is_stored_by_majority(const struct change *change, raft_index index, raft_term term)
{
	int voters = __builtin_popcount(change->members.voters), stored = 0;

	for (unsigned node = 1; node <= MEMBERS_MAX; node++)
		stored += (change->members.voters >> node & 1) && has(&logs[node], index, term);
	return stored > voters / 2;
}

static void agree_on_members(const struct change *change)
{
	const struct members *members = &change->members;
	unsigned all = members->voters | members->standbys | members->spares;

	agreed.members = *change;
	agreed.ever |= all;
	agreed.removed = agreed.ever & ~all;
}

/* A change behind the entry may be what the leader counts by: its majority and that before it overlap. */
static void check_committed(const struct log *log, raft_index index)
{
	const struct change *change = change_at(log, index);
	const struct change *next = change + 1;
	raft_term term = log->terms[index];

	if (index <= agreed.last) {
		if (agreed.term[index] != term)
			os_violation("index %llu of term %llu counts as committed on node %llu, "
				     "where term %llu is agreed upon",
				     index, term, log->raft->id, agreed.term[index]);
		return;
	}
	/* The first entry is that of the first members: each of them begins with it. */
	if (index > 1 && !is_stored_by_majority(change, index, term) &&
	    !(next < log->changes + log->changes_count && is_stored_by_majority(next, index, term)))
		os_violation("index %llu of term %llu counts as committed on node %llu, and no "
			     "majority has it on disk",
			     index, term, log->raft->id);
	agreed.last = index;
	agreed.term[index] = term;
	agreed.counted[index] = log->raft->current_term;
	if (change->index == index)
		agree_on_members(change);
}

static void check_leader(struct log *log)
{
	const struct raft *raft = log->raft;
	raft_term term = raft->current_term;
	raft_index index = agreed.last;

	if (raft->state != RAFT_LEADER || log->seen_leading == term || term >= TERMS_MAX)
		return;
	log->seen_leading = term;
	if (agreed.leader[term] != 0 && agreed.leader[term] != raft->id)
		os_violation("nodes %llu and %llu both lead in term %llu", agreed.leader[term],
			     raft->id, term);
	agreed.leader[term] = raft->id;
	while (index > 0 && agreed.counted[index] >= term)
		index--;
	if (index > log->snapshot &&
	    (index > log->submitted || log->terms[index] != agreed.term[index]))
		os_violation("node %llu leads in term %llu without index %llu, which was committed "
			     "before",
			     raft->id, term, index);
}

/* libraft uses what a follower is told of once it is written. */
static void check_members(const struct log *log)
{
	struct members members = members_of(&log->raft->configuration);
	unsigned i = log->changes_count;

	while (i > 0 && !are_equal(&members, &log->changes[i - 1].members)) {
		if (log->changes[i - 1].index <= log->stored || log->raft->state == RAFT_LEADER) {
			os_violation("node %llu has other members than its log names at index %llu",
				     log->raft->id, log->changes[i - 1].index);
			return;
		}
		i--;
	}
}

static void check_new_commits(struct log *log)
{
	if (log->seen_commit < log->snapshot)
		log->seen_commit = log->snapshot;
	while (log->seen_commit < log->raft->commit_index)
		check_committed(log, ++log->seen_commit);
}

static void check_repaired(struct log *log)
{
	bool was_waiting = log->awaits_repair;

	log->awaits_repair = guard_awaits_repair(log->guard);
	if (!was_waiting || log->awaits_repair)
		return;
	raft_index lacked = log->stored + 1;

	if (lacked <= log->rotten_stored && lacked <= agreed.last &&
	    log->rotten_terms[lacked] == agreed.term[lacked])
		os_violation(
			"node %llu ends the repair of its log without the committed index %llu",
			log->raft->id, lacked);
}

static void on_changed(void *arg)
{
	struct log *log = own_log();

	check_members(log);
	check_leader(log);
	check_repaired(log);
	check_new_commits(log);
	log->changed(arg);
}

/* ---- between the guard and its raft_io ---- */

static void check_loaded(const struct log *before, const struct log *now)
{
	const struct whole_node *node = &whole.nodes[os_current()->number - 1];
	raft_index index = before->stored;

	if (node->damaged || node->rotten || node->was_reverted || index <= now->snapshot)
		return;
	if (index > now->submitted || now->terms[index] != before->terms[index])
		os_violation("node %u starts without index %llu, which was said to be stored",
			     os_current()->number, index);
}

static int on_load(struct raft_io *io, raft_term *term, raft_id *vote,
		   struct raft_snapshot **snapshot, raft_index *start, struct raft_entry *entries[],
		   size_t *count)
{
	struct log *log = own_log(), before = *log;
	int status = log->inner.load(io, term, vote, snapshot, start, entries, count);

	if (status != 0)
		return status;
	log->terms = memory_zeroed(ENTRIES_MAX, sizeof *log->terms);
	log->snapshot = log->submitted = log->changes_count = 0;
	if (*snapshot != NULL) {
		log->snapshot = (*snapshot)->index;
		put_change(log, (*snapshot)->configuration_index, &(*snapshot)->configuration);
	}
	if (*count > 0)
		log->submitted = *start - 1;
	for (size_t i = 0; i < *count; i++)
		put_entry(log, &(*entries)[i]);
	if (log->submitted < log->snapshot)
		log->submitted = log->snapshot;
	log->stored = log->submitted;
	if (before.terms != NULL)
		check_loaded(&before, log);
	if (whole.nodes[os_current()->number - 1].rotten && before.stored > log->stored) {
		log->rotten_stored = before.stored;
		log->rotten_terms = before.terms;
		before.terms = before.rotten_terms;
	}
	memory_free(before.terms);
	return 0;
}

static void on_written(struct raft_io_append *request, int status)
{
	struct log *log = own_log();
	struct writing **at = &log->writing;

	while ((*at)->request != request)
		at = &(*at)->next;
	struct writing *writing = *at;
	raft_io_append_cb done = writing->done;

	if (status == 0 && log->stored < writing->last)
		log->stored = writing->last;
	*at = writing->next;
	memory_free(writing);
	done(request, status);
}

static int on_append(struct raft_io *io, struct raft_io_append *request,
		     const struct raft_entry entries[], unsigned count, raft_io_append_cb done)
{
	struct log *log = own_log();
	struct writing *writing = memory_zeroed(1, sizeof *writing);

	for (unsigned i = 0; i < count; i++) {
		put_entry(log, &entries[i]);
		whole_check_logged(&whole.nodes[os_current()->number - 1],
				   span_of(entries[i].buf.base, entries[i].buf.len));
	}
	*writing = (struct writing){
		.request = request, .done = done, .last = log->submitted, .next = log->writing};
	log->writing = writing;
	return log->inner.append(io, request, entries, count, on_written);
}

static int on_truncate(struct raft_io *io, raft_index index)
{
	cut(own_log(), index - 1);
	return own_log()->inner.truncate(io, index);
}

static void on_put(struct raft_io_snapshot_put *request, int status)
{
	struct log *log = own_log();

	if (status == 0 && log->installs) {
		log->snapshot = log->submitted = log->stored = log->put_index;
		log->changes[0] = log->put;
		log->changes_count = 1;
	}
	log->put_done(request, status);
}

/* Nothing stays behind one that replaces the log. */
static int on_put_snapshot(struct raft_io *io, unsigned trailing,
			   struct raft_io_snapshot_put *request,
			   const struct raft_snapshot *snapshot, raft_io_snapshot_put_cb done)
{
	struct log *log = own_log();

	log->installs = trailing == 0;
	log->put_done = done;
	log->put_index = snapshot->index;
	log->put = (struct change){.index = snapshot->configuration_index,
				   .members = members_of(&snapshot->configuration)};
	if (log->installs) {
		/* A node counts its first entry as committed when it starts, and this may be its first event. */
		check_new_commits(log);
		cut(log, 0);
	}
	return log->inner.snapshot_put(io, trailing, request, snapshot, on_put);
}

static int on_send(struct raft_io *io, struct raft_io_send *request,
		   const struct raft_message *message, raft_io_send_cb done)
{
	const struct raft_request_vote_result *result = &message->request_vote_result;
	struct log *log = own_log();

	if (message->type == RAFT_IO_REQUEST_VOTE_RESULT && result->vote_granted &&
	    result->pre_vote == raft_tribool_false && result->term < TERMS_MAX) {
		raft_id *vote = &log->votes[result->term];

		if (*vote != 0 && *vote != message->server_id)
			os_violation("node %u votes for node %llu and for node %llu in term %llu",
				     os_current()->number, *vote, message->server_id, result->term);
		*vote = message->server_id;
	}
	return log->inner.send(io, request, message, done);
}

static void on_close(struct raft_io *io, raft_io_close_cb closed)
{
	own_log()->raft = NULL;
	own_log()->inner.close(io, closed);
}

struct guard *__real_guard_new(struct raft *raft, struct raft_io *inner,
			       const struct guard_options *options);
struct guard *__wrap_guard_new(struct raft *raft, struct raft_io *inner,
			       const struct guard_options *options);

struct guard *__wrap_guard_new(struct raft *raft, struct raft_io *inner,
			       const struct guard_options *options)
{
	const struct whole_node *node = &whole.nodes[os_current()->number - 1];

	/* These logs are no member's. */
	if (node->is_alone || node->clone_of != 0)
		return __real_guard_new(raft, inner, options);
	struct guard_options watched = *options;
	struct log *log = own_log();

	log->raft = raft;
	log->inner = *inner;
	log->changed = options->changed;
	log->writing = NULL;
	log->seen_commit = log->seen_leading = 0;
	watched.changed = on_changed;
	inner->load = on_load;
	inner->append = on_append;
	inner->truncate = on_truncate;
	inner->snapshot_put = on_put_snapshot;
	inner->send = on_send;
	inner->close = on_close;
	log->awaits_repair = false;
	log->guard = __real_guard_new(raft, inner, &watched);
	return log->guard;
}

/* ---- removed ---- */

unsigned __real_founding_judge(struct founding *form, const struct handshake *hello,
			       struct handshake *welcome);
unsigned __wrap_founding_judge(struct founding *form, const struct handshake *hello,
			       struct handshake *welcome);

unsigned __wrap_founding_judge(struct founding *form, const struct handshake *hello,
			       struct handshake *welcome)
{
	unsigned effects = __real_founding_judge(form, hello, welcome);

	if (welcome->verdict == HANDSHAKE_REMOVED) {
		whole_saw(WHOLE_SEEN_TOLD_REMOVED);
		if (!(agreed.removed >> member_at(hello->endpoint, hello->from) & 1))
			os_violation("node %" PRIu64 " tells node %" PRIu64
				     " that it was removed, and nobody has agreed upon that",
				     form->node_id, hello->from);
	}
	return effects;
}

void whole_raft_trace(void)
{
	for (unsigned node = 1; node <= whole.nodes_count; node++) {
		const struct log *log = &logs[member_on(&whole.nodes[node - 1])];
		const struct raft *raft = log->raft;

		if (raft == NULL || !os.processes[node].runs)
			continue;
		const struct members members = members_of(&raft->configuration);

		os_trace("node %u: raft state %d, term %llu, log up to %llu, stored %llu, "
			 "committed %llu, voters %x, others %x",
			 node, raft->state, raft->current_term, log->submitted, log->stored,
			 raft->commit_index, members.voters, members.standbys | members.spares);
	}
}

bool whole_raft_was_removed(const struct whole_node *node)
{
	return agreed.removed >> member_on(node) & 1;
}

bool whole_raft_was_member(const struct whole_node *node)
{
	return agreed.ever >> member_on(node) & 1;
}

bool whole_raft_votes_again(const struct whole_node *node)
{
	return node->id != node->process->number &&
	       (agreed.members.members.voters >> member_on(node) & 1);
}

bool whole_raft_lacks_vote(const struct whole_node *node)
{
	const struct members *members = &agreed.members.members;

	return (members->standbys | members->spares) >> member_on(node) & 1;
}

bool whole_raft_logs_itself(const struct whole_node *node)
{
	const struct log *log = &logs[member_on(node)];

	if (log->changes_count == 0)
		return false;
	const struct members *members = &change_at(log, log->submitted)->members;

	return (members->voters | members->standbys | members->spares) >> member_on(node) & 1;
}

unsigned whole_raft_voters(void)
{
	return (unsigned)__builtin_popcount(agreed.members.members.voters);
}
