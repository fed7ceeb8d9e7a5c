/*
 * The guard makes libraft 0.15.0 safe from outside. It is a `struct raft_io` around another one
 * (raft/engine/io.h, or that of the simulator): raft_init() gets guard_io(), and the guard calls the inner one.
 * Each row below is one defence; README.md in this folder tells what each is against. All rows are on in
 * every build of annald. Tests switch them off one by one to show why they are there.
 *
 * Loop thread only. The inner raft_io must stay where it is from guard_new to the end of raft_close.
 */
#ifndef RAFT_GUARD_H
#define RAFT_GUARD_H

#include "base/error.h"

#include <raft.h>
#include <stdint.h>

enum guard_row {
	GUARD_CLAMP = 1 << 0,   /* a success acknowledges no more than what was asked */
	GUARD_BARRIER = 1 << 1, /* an entry of its own term first in each leader's term */
	GUARD_HOLD = 1 << 2,    /* results wait until that entry is stored here */
	GUARD_COMMIT = 1 << 3,  /* own appends complete when a quorum matches them */
	GUARD_SERIAL = 1 << 4,  /* nothing else happens while a snapshot is installed or put */
	/* Rejections say where to go on: conflicting term, what is committed. */
	GUARD_JUMP = 1 << 5,
	GUARD_VOTE = 1 << 6,     /* a refused pre-vote carries the higher term */
	GUARD_FLOW = 1 << 7,     /* bounded bytes in flight to each peer */
	GUARD_FAILSTOP = 1 << 8, /* an append that failed stops the node */
	GUARD_PAYLOAD = 1 << 9,  /* payloads are checked when they are loaded */
	GUARD_MEMORY = 1 << 10,  /* the log that is loaded is compared with what was recorded */
	/* The members are those of the newest change in the log; a member that is no voter yet by its own log votes. */
	GUARD_MEMBERS = 1 << 11,
	GUARD_ELECT = 1 << 12, /* a leader that is gone is not followed; a stall is not its end */
	GUARD_ALL = (1 << 13) - 1,
};

/* The term and index of a log's last entry. Elections compare logs by these, the term first. */
struct log_end {
	uint64_t term, index;
};

/*
 * What a node must not forget, beside its log. raft/guard/hardstate.c keeps it in a file, and the simulator in
 * memory. Every function returns 0 or a negative errno.
 */
struct hardstate {
	uint64_t term;
	uint64_t vote;         /* node id, 0: none */
	uint64_t synced_index; /* the log reached at least this far */
	/*
	 * The highest applied index in a manifest of a snapshot that was installed. A store that was filled
	 * from a peer may be ahead of the log up to here.
	 */
	uint64_t pulled_index;
	/* The furthest point that a discarded write can have reached; zeros once the log is repaired (guard_repair.c). */
	struct log_end discarded;
};

struct hardstate_keeper {
	void *impl;
	/* Durable on return. The guard calls it before libraft changes term or vote, and before a truncation. */
	int (*save)(void *impl, const struct hardstate *state, struct error *error);
	/* The synced index has grown. Cheap, and not durable at once: a power cut may take it back. */
	void (*note)(void *impl, const struct hardstate *state);
};

struct guard_options {
	unsigned rows;               /* GUARD_ALL */
	size_t peer_in_flight_bytes; /* LIMIT_PEER_IN_FLIGHT_BYTES */
	unsigned peer_in_flight_messages;
	struct hardstate_keeper keeper;
	struct hardstate loaded; /* what the keeper found at start; all 0 for a new node */
	/* The store has applied this index, so the log (its snapshot or its entries) must reach it. */
	uint64_t store_applied_index;
	/* Where the inner raft_io's load() leaves wal_loaded.discarded. May be NULL. */
	const uint64_t *discarded_entries;
	void *arg;
	/* Called inside the callback of libraft that made this node leader, after the barrier is proposed. */
	void (*became_leader)(void *arg, uint64_t term);
	/* Called after every event of libraft, so it must be cheap: state, term or leader may have changed. */
	void (*changed)(void *arg);
	/* The node must stop now. Called once; the guard does not call libraft after it. */
	void (*fail)(void *arg, const struct error *error);
	/*
	 * False: this node cannot take more entries now. They are removed from the message, and the leader
	 * sends them again.
	 */
	bool (*accepts_entries)(void *arg);
};

struct guard;

struct guard *guard_new(struct raft *raft, struct raft_io *inner,
			const struct guard_options *options);
struct raft_io *guard_io(struct guard *guard); /* what raft_init gets */
void guard_free(struct guard *guard);          /* after raft_close has called back */
/* After raft_start has failed: why the guard refused what was loaded, uncut; "": it did not. */
const struct error *guard_damage(const struct guard *guard);

/* Returns whether this node has discarded a write that it may have acknowledged, and therefore restricts its votes. */
bool guard_awaits_repair(const struct guard *guard);
/* Lifts that restriction durably, at the risk of losing the write. */
void guard_accept_loss(struct guard *guard);

/* Whether libraft may take a snapshot now. If not, fsm->snapshot answers RAFT_BUSY. */
bool guard_snapshot_allowed(const struct guard *guard);
/* Whether membership may change and leadership may be handed over now. */
bool guard_is_quiet(const struct guard *guard);
/* Bytes of the entries that libraft keeps in memory. */
uint64_t guard_log_bytes(const struct guard *guard);
/* Returns how many entries are waiting for this node's disk. */
uint64_t guard_unsynced_entries(const struct guard *guard);
/* The entry at an index of libraft's log in memory, or NULL. */
const struct raft_entry *guard_entry(const struct raft *raft, raft_index index);

/*
 * ---- the process of a peer has ended ----
 *
 * The transport says so when the connections of a peer have broken and the peer takes no new one. If that peer was
 * the leader, this node forgets it. Call guard_campaign after the ms that are returned; -1: never.
 */
int guard_peer_gone(struct guard *guard, raft_id peer);
/*
 * Begin an election, unless there is a leader by now. Returns the ms until it is to be called again; -1:
 * never.
 */
int guard_campaign(struct guard *guard);
/*
 * True: this node should not lead while another one can, and stands for election an election timeout later than it
 * would. It votes as ever, and leads if nobody else can.
 */
void guard_give_way(struct guard *guard, bool gives_way);
/* As a follower, sends a member a pre-vote request only to get a response, which libraft ignores. */
void guard_ask_pre_vote(struct guard *guard, raft_id member);

/*
 * Call this at the end of a turn of the loop, after its proposals. If this node leads, and no entry is on its
 * way that would carry the commit index, each member that has stored what is committed is told so now: by an
 * AppendEntries without entries, which libraft itself would send only with the next heartbeat.
 */
void guard_tell_commit(struct guard *guard);

struct guard_counters {
	uint64_t clamped, dropped, barriers, held_results, held_appends, trimmed, jumped,
		votes_raised, flow_refused, stripped, leaders_gone, resigned, commits_told,
		votes_lent, committed_told;
};
void guard_get_counters(const struct guard *guard, struct guard_counters *counters);

#endif
