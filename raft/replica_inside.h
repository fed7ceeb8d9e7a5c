/*
 * The struct of a replica, for the files that make it up; no other file includes this.
 *
 *   replica_append.c  the way of an append, and the turn of the loop
 *   replica.c         the table of states, reviews, and the other public doors
 *   replica_start.c   the data directory: whose it is; opening, forming, starting raft
 *   replica_raft.c    terms, snapshots, pulls, connections
 *   replica_stop.c    stopping, step by step
 *   witness.c         raft while a pull finds nothing
 *   slow_leader.c     replaces a leader whose link has collapsed
 *   moved.c           a start at another address than the log has
 */
#ifndef RAFT_REPLICA_INSIDE_H
#define RAFT_REPLICA_INSIDE_H

#include "raft/commit/barrier.h"
#include "raft/commit/propose.h"
#include "raft/disk_watch.h"
#include "raft/engine/instance.h"
#include "raft/members/founding.h"
#include "raft/members/members.h"
#include "raft/replica.h"
#include "raft/slow_leader.h"

#define REPLICA_PATH_BYTES 4096
#define REPLICA_STEP_MS    20  /* between reviews while something waits to come to rest */
#define REPLICA_KEEP_MS    250 /* between reviews otherwise, and between news to all members */
#define REPLICA_MEASURES   16  /* reviews while the log grows to the length that is kept */
/* What an entry counts for beside its body, because it takes a block on disk. */
#define REPLICA_ENTRY_BYTES 1024
#define REPLICA_MISSING_MS  5000 /* between lines in the log that name missing initial members */
#define REPLICA_SELF_MS 5000 /* between questions to its own address, while a node has no leader */
#define REPLICA_RIVAL_MS                                                                           \
	5000 /* after the last handshake of a rival cluster, until requests are served again */
#define REPLICA_YOUNG_MS 30000 /* after forming a cluster, while any member of a rival counts */
#define REPLICA_ASK_MS   200   /* between questions to a member that has not answered yet */
/* Until a pull that gets nothing makes a witness; doubles each time. */
#define WITNESS_AFTER_MS        1500
#define WITNESS_AFTER_MAX_MS    24000
#define WITNESS_ELECTION_FACTOR 2 /* of the election timeout: see witness.c */

enum stop_phase {
	STOP_NOT,
	STOP_DRAINING,     /* proposals in flight end */
	STOP_HANDING_OVER, /* another voter takes over */
	STOP_CLOSING_RAFT,
	STOP_APPLYING, /* what was committed is applied */
	STOP_CLOSING,  /* sockets, timers */
	STOP_DONE,
};

struct witness {
	uv_mutex_t lock; /* guards `runs` and `forbidden` */
	uv_cond_t ended;
	bool runs;              /* raft is open, or being closed, on a store that is not complete */
	bool forbidden;         /* raft must stay closed, because the pull is about to end */
	uint64_t head;          /* the head of the store when records came last … */
	int64_t since_ms;       /* … and when that was */
	int64_t after_ms;       /* how long nothing may come */
	int64_t leads_since_ms; /* since when it leads with nothing left to commit */
	/* The length of the log when it had caught up with its first leader; 0: it has not. */
	uint64_t log_bytes;
};

/*
 * What the next turn of the loop has to do. A turn comes right before the loop waits, and another one right after it. These
 * ask for work, always on the loop thread:
 *
 *   WORK_SEND         the transport, when it has gathered the first message since it was flushed
 *   WORK_APPLY        replica_apply: a committed command, or a marker that has to pass behind those before it
 *   WORK_TAKE         apply_flush, when it has applied something itself; the apply thread through `wake`
 *   WORK_PROPOSE      replica_propose; libraft when it is done with an entry, so that there is room for another one;
 *                     a review that finds this node ready to propose
 *   WORK_TELL_COMMIT  each event of libraft while this node leads; the timer `news`
 *   WORK_REVIEW       replica_wake; an event of libraft that changes state, term, leader or members; the first marker of a
 *                     term that is applied; a marker that is committed while others wait for the next one; a log that
 *                     has grown; the timer `step`, four times a second
 *
 * A review (replica_review) does all that is rare: forming, pulling, the beginning and the end of a term, changes of members,
 * points to read at, connections, the length of the log, stopping. While one of these waits for something to come to rest,
 * the replica is `restless`: each turn makes a review, and the timer asks for one every 20 ms. So a change that no part
 * tells of is noticed at the next step of the timer at the latest.
 */
enum replica_work {
	WORK_SEND = 1 << 0,
	WORK_APPLY = 1 << 1,
	WORK_TAKE = 1 << 2,
	WORK_PROPOSE = 1 << 3,
	WORK_TELL_COMMIT = 1 << 4,
	WORK_REVIEW = 1 << 5,
	/* Work that may lead to more work in the same turn. */
	WORK_ROUND = WORK_APPLY | WORK_TAKE | WORK_PROPOSE | WORK_REVIEW,
};

/* What is compared after each event of libraft. */
struct raft_facts {
	int state;
	uint32_t members;
	uint64_t term, leader_id, configuration_index;
	bool agreed; /* the configuration is committed: a node that was removed may be told so only then */
};

/* What is compared to know whether to call `changed`. */
struct replica_facts {
	struct raft_facts raft;
	enum replica_state state;
	bool ready, removed, joining;
};

struct replica {
	struct replica_options options;
	char data_dir[REPLICA_PATH_BYTES];
	char cluster_name[HANDSHAKE_NAME_BYTES];
	enum replica_state state;
	struct founding founding;
	struct peers peers;
	struct transport *transport;
	struct apply *apply;
	struct instance *instance; /* NULL: raft does not run */
	struct propose propose;
	struct barrier barrier;
	struct members members;
	struct disk_watch disk;
	bool disk_shortage; /* see replica_set_disk_shortage() */
	struct witness witness;
	struct slow_leader slow_leader;
	int lock; /* the lock on the data directory; -1: none */

	uv_prepare_t prepare; /* calls a turn before the loop waits … */
	uv_check_t check;     /* … and after it */
	uv_async_t wake;      /* sent by the apply thread, and to get a turn soon */
	/* Runs after the end of a leader, until this node stands for election. */
	uv_timer_t campaign;
	uv_timer_t news; /* runs while the news of a commit waits for the next entry */
	uv_timer_t step; /* asks for reviews */
	uv_work_t save;  /* writes the peers file on a thread of libuv's pool */
	struct buffer save_bytes;
	int save_status;
	struct error save_error;
	bool saving, save_wanted;
	int64_t kept_ms;    /* when replica_keep_connected did its work last */
	int64_t missing_ms; /* when missing initial members were logged last */
	int64_t self_ms;    /* when this node last asked its own address, or had a leader */
	bool has_met_peer;  /* since the start */
	int64_t formed_ms; /* when this process formed or joined the cluster; 0: an earlier one did */
	int64_t rival_ms; /* when replica_has_rival() ends; 0: never began */
	int64_t asked_ms; /* when a member that has not answered yet was asked last */

	uint64_t leading_term;  /* the term in which this node leads; 0: none */
	uint64_t proposed_term; /* the term in which this node has proposed a marker */
	uint64_t applied_term;  /* the newest term of which a marker was applied */
	uint64_t
		marker_index; /* of a leader's first marker; earlier ones do not count as applied */
	uint32_t raised_level; /* the level to which this leader raises the cluster; 0: to none */
	int work;              /* of enum replica_work */
	bool in_turn;
	bool expects_more;         /* many appends were committed at once: the next ones are near */
	bool news_due;             /* none have come in time */
	bool restless;             /* each turn reviews */
	bool open;                 /* queued proposals may go to libraft; set by each review */
	uint64_t unmeasured_bytes; /* by which the log has grown since the last review */
	bool founding_wanted; /* forming can end: every initial member is found, or the cluster to join is known */
	bool pull_wanted;          /* the store does not cover `manifest` */
	bool raft_closed, drained; /* both: the pull may begin */
	bool resume_wanted;
	bool removed; /* peers say that this node is no member any more */
	bool joining; /* see replica_status */
	uint64_t
		joined_index; /* the store must apply this command to end the join; 0: not known yet */
	bool moves_itself;    /* this node is alone, and will change its address in the log */
	bool starting;        /* replica_start runs, and returns errors itself */
	bool abandoned;       /* replica_start has failed, so no callback is called any more */
	bool failed;
	struct error start_error;
	struct manifest manifest;
	struct raft_facts raft_facts; /* as of the last event */
	struct replica_facts told;    /* as of the last call of `changed` */
	struct replica_status last;   /* tells the members while raft does not run */

	enum stop_phase stop;
	int64_t stop_deadline_ms;
	bool handing_over;
	uint32_t open_parts; /* parts that are not closed yet, in STOP_CLOSING */
	void (*stopped)(void *arg);
	void *stopped_arg;
};

void replica_move(struct replica *replica, enum replica_state to);
/* Tell the node that it must stop. Only the first call does. */
void replica_fail(struct replica *replica, const struct error *error);
void replica_wake(struct replica *replica); /* ask for a review, soon */
/* Whether the replica is ready, and no change of members or of the lead needs the log to be quiet. */
bool replica_may_propose(const struct replica *replica);
/*
 * A standby never starts an election, so libraft keeps its leader forever. Returns true if this node is a standby that has not
 * heard from the leader for this many election timeouts.
 */
#define STANDBY_SILENT_TIMEOUTS 6u
bool replica_standby_lost_leader(const struct replica *replica);
/* Returns replica_status.awaited_index. Raft must be running. */
uint64_t replica_awaited_index(struct replica *replica);
void replica_review(struct replica *replica);
void replica_open_handles(struct replica *replica);

/* replica_append.c */
/* What is true of every replica whenever one of its public doors is entered. */
void replica_check(const struct replica *replica);
/* Start the turns of the loop, and the apply thread. */
void replica_begin_turns(struct replica *replica);
/* Moves as many queued proposals into the log as it can take now. A transfer would reject them. */
void replica_propose_queued(struct replica *replica);
/* Put a command or a marker behind what is to be applied. Takes the item. */
void replica_apply(struct replica *replica, struct apply_item *item);
/* Propose a payload; batch NULL: a term marker. 0, or the status of libraft: then the payload is still the caller's. */
int replica_submit(void *arg, struct batch *batch, uint8_t *payload, size_t body_bytes);
/* Called by libraft, the guard and the transport. */
void replica_on_command(void *arg, uint64_t index, uint64_t term, struct span body);
void replica_on_receive(void *arg, struct raft_message *message);
void replica_on_raft_event(void *arg);
void replica_on_sending(void *arg);
const char *replica_on_endpoint_of(void *arg, uint64_t peer);

/* replica_start.c */
int replica_open_instance(struct replica *replica, bool bootstrap, struct error *error);
void replica_step_form(struct replica *replica);
void replica_step_join(struct replica *replica);
/* Ends the wait for a repair if the operator has created data_dir/accept-loss. */
void replica_step_repair(struct replica *replica);
void replica_save_peers(struct replica *replica); /* off the loop */

/* replica_raft.c */
void replica_fill_instance_options(struct replica *replica, struct instance_options *options);
void replica_fill_transport_options(struct replica *replica, struct transport_options *options);
/* Tell `founding` what the log says of the members. */
void replica_look_at_configuration(struct replica *replica);
void replica_review_peers(struct replica *replica); /* call it after the members have changed */
void replica_keep_connected(struct replica *replica);
void replica_step_reach(struct replica *replica);
void replica_step_lead(struct replica *replica);
void replica_step_barrier(struct replica *replica);
/* The level of commands that are proposed now. */
uint32_t replica_level(const struct replica *replica);
void replica_step_pull(struct replica *replica);
bool replica_pull_lacks_reserve(const struct replica *replica);

/* witness.c */
void witness_init(struct witness *witness);
void witness_close(struct witness *witness);
void witness_pull_begins(struct replica *replica);
void witness_step(struct replica *replica); /* in PULLING */
bool witness_runs(const struct replica *replica);
bool witness_accepts_entries(struct replica *replica);
void witness_restored(struct replica *replica, const struct manifest *manifest);
void witness_raft_closed(struct replica *replica); /* replica_stop.c has closed raft */
/* On any thread but the loop: wait until raft is closed. It then stays closed until the next pull. */
int witness_end_wait(struct replica *replica, struct error *error);

/* moved.c */
void replica_compare_address(struct replica *replica); /* at a start */
void replica_step_move(struct replica *replica);

/* impostor.c */
void replica_ask_itself(struct replica *replica);
void replica_step_ask_itself(struct replica *replica);
void replica_meet_itself(struct replica *replica, const struct handshake *welcome,
			 const char *endpoint);
/* Call when a hello has had the effect FOUNDING_RIVAL. */
void replica_meet_rival(struct replica *replica, const struct handshake *hello);

/* replica_stop.c */
void replica_step_stop(struct replica *replica);
/* Replica_start has failed: stop and free the replica without a caller. */
void replica_abandon(struct replica *replica);

#endif
