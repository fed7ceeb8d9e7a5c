/*
 * The replica of one node: libraft behind its guard, the peer transport, the proposing of batches, and
 * apply, which feeds the store. The one door between node/ and raft/.
 *
 *   replica_propose ─► propose (batch, seal) ─► libraft + guard ─► fsm ─► apply ─► store_apply
 *                                                                           │ decided() for each proposal
 *        done(), applied()  ◄──────────────── loop ◄────────────────────────┘
 *
 * States (replica.c has the table of allowed moves):
 *
 *   FORMING ──► RUNNING ◄──► PULLING         FORMING  a new node: agrees with the initial members on
 *      │           │            │                     the cluster id, or waits to be added (joining)
 *      └───────────┴─────┬──────┘            RUNNING  raft runs; the store has all that its snapshot speaks of
 *                        ▼                   PULLING  the log begins behind the end of the store: raft is closed
 *                     STOPPED                         (term and vote are kept) until the missing records are there
 *
 * Everything is on the loop thread; `decided` may be on the apply thread. Callbacks never run before the function that
 * caused them returns.
 */
#ifndef RAFT_REPLICA_H
#define RAFT_REPLICA_H

#include "base/address.h"
#include "raft/commit/proposal.h"
#include "raft/members/member.h"
#include "storage/flusher.h"
#include "storage/store/store.h"

#define MEMBERS_TEXT_BYTES 4096

struct uv_loop_s;
struct replica;

enum replica_role { REPLICA_FOLLOWER, REPLICA_CANDIDATE, REPLICA_LEADER, REPLICA_LEARNER };
const char *replica_role_name(enum replica_role role); /* "follower", … */

enum replica_state { REPLICA_FORMING, REPLICA_RUNNING, REPLICA_PULLING, REPLICA_STOPPED };

struct replica_status {
	enum replica_state state;
	enum replica_role role;
	bool removed; /* this node is no member any more, so no leader will send it anything */
	/* This node is FORMING, or is being added and has not yet applied the log up to its addition. */
	bool joining;
	bool awaits_addition; /* this node is new and no initial member, so only a command can add it */
	bool is_isolated;     /* it has data, but has met no other member since its start */
	bool awaits_repair; /* the log's last write was discarded (raft/guard/guard_repair.c) */
	bool ready; /* as a leader: everything of earlier terms is applied, so appends are decided at once */
	bool has_applied_term; /* an entry of the current leader was applied since Raft started here */
	bool disk_full;        /* below options.disk_free_bytes: only the reserve is left */
	bool pull_lacks_space; /* catch-up must wait for disk space */
	uint64_t disk_free_bytes,
		disk_size_bytes; /* of the file system of data_dir; 0: not known yet */
	uint64_t term;
	uint64_t leader_id;                      /* 0: none known */
	char leader_address[ADDRESS_TEXT_BYTES]; /* its client address, "" when none */
	uint64_t commit_index, applied_index, last_index, snapshot_index;
	uint64_t
		awaited_index; /* last_index, or one more while entries are arriving from the leader */
	uint64_t applying_index;   /* of the last committed command */
	uint64_t unsynced_entries; /* at the end of this node's log */
	uint32_t level;            /* base/format/feature_level.h */
	uint64_t log_bytes, queued_bytes, entries_in_flight;
	bool wants_cut; /* the log is longer than it should be, and can be cut when the next entry is applied */
	uint32_t member_count;
	struct member members[LIMIT_MEMBERS];
};

struct tls_identity;

struct replica_options {
	struct uv_loop_s *loop;
	struct store *store;
	struct flusher *flusher;
	const char *data_dir;  /* owns data_dir/raft, data_dir/hardstate, data_dir/peers */
	const char *kept_file; /* a file in data_dir without which the replica fails; NULL: none */
	const char *cluster_name;
	uint64_t node_id;
	struct address peer_listen;
	struct tls_identity *identity; /* NULL: nodes do not encrypt. Must outlive the replica. */
	bool same_user_only;           /* see base/socket_owner.h */
	char peer_advertise[ADDRESS_TEXT_BYTES];
	char client_advertise[ADDRESS_TEXT_BYTES];
	/* "1=host:peer/host:client,2=…"; "" with one node: itself. */
	char initial_members[MEMBERS_TEXT_BYTES];
	uint16_t first_level; /* the highest feature level at which a new cluster may start */
	bool auto_join; /* a new node whose ID has lost its data keeps waiting instead of failing */
	bool joins_as_voter; /* this node is joining until it is a voter */
	uint64_t election_timeout_ms, heartbeat_ms;
	bool pack_log; /* as a leader, pack entries (storage/format/pack.h) */
	uint64_t log_retained_bytes, log_trailing_bytes, segment_bytes, disk_free_bytes;
	struct durations *
		log_writes; /* how long writes of the log take; outlives the replica. NULL: nobody counts */
	void *arg;
	/* Role, term, leader, readiness or members changed. */
	void (*changed)(void *arg);
	/*
	 * Supplies the time of the next commands. If it returns false, proposals wait for replica_retry_proposals().
	 */
	bool (*stamp)(void *arg, int64_t *time_ns);
	/* Records first…last have joined the tail (visible to reads since before this call). */
	void (*applied)(void *arg, uint64_t first_position, uint64_t last_position);
	/*
	 * The state is PULLING now: bring the store at least to this manifest with store_ingest_*, then call
	 * replica_resume(). This is called with a newer manifest only after that.
	 */
	void (*pull)(void *arg, const struct manifest *manifest);
	/*
	 * Optional. Sees each command of the log that the store lacks, before replica_start() returns. A negative result fails the
	 * start.
	 */
	int (*check_unapplied)(void *arg, struct span command, struct error *error);
	/* The node must stop now with this message, and write nothing more. */
	void (*fail)(void *arg, const struct error *error);
};

/*
 * Opens the raft directory, checks it against the hard state and the store, listens, and starts raft. Errors
 * are for the operator, and after one nothing has changed: -EADDRINUSE, -EBADMSG (damage), -EEXIST (the
 * directory is of another cluster or node), -EINVAL (initial members).
 */
int replica_start(struct replica **replica, const struct replica_options *options,
		  struct error *error);
void replica_get_status(struct replica *replica, struct replica_status *status);

/* Returns the member with this ID, or NULL. */
static inline const struct member *replica_find_member(const struct replica_status *status,
						       uint64_t id)
{
	for (uint32_t i = 0; i < status->member_count; i++)
		if (status->members[i].id == id)
			return &status->members[i];
	return NULL;
}

/* Returns the highest head that any member has reported, and at least `own`. */
static inline uint64_t replica_furthest_head(const struct replica_status *status, uint64_t own)
{
	for (uint32_t i = 0; i < status->member_count; i++)
		if (status->members[i].told && status->members[i].head > own)
			own = status->members[i].head;
	return own;
}

/* Returns false for a node that is cut off, which cannot know what it is missing. */
static inline bool replica_knows_lag(const struct replica_status *status)
{
	return !status->joining && (status->leader_id != 0 || status->state == REPLICA_PULLING);
}

/* Returns how long work may wait before a node counts as stalled. */
static inline uint64_t replica_stall_ms(uint64_t election_timeout_ms)
{
	return election_timeout_ms > 2000 ? 4 * election_timeout_ms : 8000;
}

bool replica_is_leader(const struct replica *replica); /* cheap */
#define REPLICA_RIVAL_MESSAGE                                                                      \
	"another running cluster with this name has a member at this node's address. If this "     \
	"node has lost its data, replace it under a new ID, with initial-members. Otherwise, "     \
	"remove that member from the other cluster, stop that cluster, or block its access to "    \
	"this peer port"
/*
 * Returns true while this node is a cluster of one at an address that belongs to another running cluster of its name. That cluster's
 * clients would reach a second history here, so the node must serve no request. Cheap.
 */
bool replica_has_rival(const struct replica *replica);
/* Returns true if this node began empty as a cluster of one, and has had a rival since its start. */
bool replica_had_rival(const struct replica *replica);
/* Returns replica_status.ready without collecting the whole status. */
bool replica_is_ready(const struct replica *replica);
/* The term that raft is in; 0: raft does not run. */
uint64_t replica_term(const struct replica *replica);

/*
 * done() is called exactly once for an accepted proposal, later. Proposals reach the log in the order of the
 * calls.
 */
enum propose_refusal replica_propose(struct replica *replica, struct proposal *proposal);
/* Returns how fast this node commits, applies and flushes. Cheap. */
void replica_get_load(struct replica *replica, struct apply_load *load);
/* Tries again to propose what has waited for options.stamp. */
void replica_retry_proposals(struct replica *replica);
/* Returns what replica_propose would return now for an item of this size. */
enum propose_refusal replica_refusal(struct replica *replica, size_t item_bytes, bool uses_reserve);

/*
 * Says whether the cluster lacks a majority of voters with disk space. While it does, the leader accepts only proposals that
 * may use the reserve, and a follower below its floor stores entries until its reserve is exhausted.
 */
void replica_set_disk_shortage(struct replica *replica, bool has_shortage);

/* In PULLING: the store has all that the manifest speaks of. */
void replica_resume(struct replica *replica);
/*
 * In PULLING, on any thread: the store is about to reach this index, which is beyond the manifest. The log
 * will end before it for a while, so that is recorded durably in the hard state.
 */
int replica_note_pulled(struct replica *replica, uint64_t index, struct error *error);

/*
 * A point to read at. Calls `ready(arg, position)` once everything that was acknowledged before this call is
 * applied here; on the leader one barrier serves all callers that wait. Position 0: the store is empty.
 * REPLICA_NOT_LEADER: this node does not lead, or does not any more. A stopped replica says so before it returns.
 */
void replica_read_barrier(struct replica *replica, void (*ready)(void *arg, uint64_t position),
			  void *arg);
/*
 * Calls `ready` once the entries that are committed now are applied here, without writing to the log. Returns false, and does
 * not call it, if they are applied already. Only on a leader that is not stopping.
 */
bool replica_await_applied(struct replica *replica, void (*ready)(void *arg, uint64_t position),
			   void *arg);

/*
 * As a leader: from now on commands name this level, which all members must be able to read. False: not now,
 * because this node does not lead, members are changing, or the level is no higher.
 */
bool replica_raise_level(struct replica *replica, uint32_t level);

/* Replaces options.disk_free_bytes. It applies from the next check of the disk, within a second. */
void replica_set_disk_floor(struct replica *replica, uint64_t bytes);

/*
 * Take all that the raft log has now off the disk of this node, without waiting for the log to become long. Call it again
 * until it returns true: then it is gone. A pull begins it anew.
 */
bool replica_clean_log(struct replica *replica);

/*
 * ---- membership: one change at a time; done(arg, 0 or -errno, message) ----
 *
 * -EPERM: this node is not the leader. -EBUSY: another change is under way. -EINVAL, -ENOENT (no such
 * member), -EEXIST (id or address taken): the request. -EAGAIN: leadership was handed over or lost
 * before anything was changed: ask the new leader. -EINPROGRESS: leadership was lost after the change, or
 * a step of it, was proposed: it may still happen; look at the members before it is asked for again.
 * -EHOSTUNREACH: the node to be added does not answer, or is another one; nothing was changed.
 * -ETIMEDOUT: the log did not come to rest, or the member did not catch up; the
 * message says what was done and what was not.
 */

void replica_member_add(struct replica *replica, uint64_t id, const char *peer_address,
			const char *client_address, enum member_role role, member_done done,
			void *arg);
/* The member has moved to another address, and answers there. */
void replica_member_move(struct replica *replica, uint64_t id, const char *peer_address,
			 const char *client_address, member_done done, void *arg);
void replica_member_assign(struct replica *replica, uint64_t id, enum member_role role,
			   member_done done, void *arg);
void replica_member_remove(struct replica *replica, uint64_t id, member_done done, void *arg);
/*
 * Hands the lead over, for id 0 to the voter that has most of the log. No appends are proposed until the log
 * is quiet and the next leader has taken over.
 */
void replica_transfer(struct replica *replica, uint64_t id, member_done done, void *arg);

/*
 * Stops the replica: waits up to `grace_ms` for proposals in flight, hands over the lead, closes raft, and
 * applies what was committed. Then it calls stopped(arg), and replica_free may be called.
 */
void replica_stop(struct replica *replica, uint64_t grace_ms, void (*stopped)(void *arg),
		  void *arg);
void replica_free(struct replica *replica);

#endif
