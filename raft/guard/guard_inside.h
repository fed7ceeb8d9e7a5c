/* What the files of the guard share. Nobody else includes it; guard.h is the contract. */
#ifndef RAFT_GUARD_INSIDE_H
#define RAFT_GUARD_INSIDE_H

#include "base/assert.h"
#include "base/limits.h"
#include "base/memory.h"
#include "raft/guard/guard.h"

#include <inttypes.h>
#include <stdlib.h>

/* An append of libraft: on its way to the disk, or done there and held back from libraft. */
struct guard_append {
	struct raft_io_append request; /* what the inner raft_io gets */
	struct guard *guard;
	struct raft_io_append *outer; /* the request of libraft */
	raft_io_append_cb done;
	uint64_t number;         /* in order of submission, from 1 */
	raft_term term;          /* of this node when the append was submitted */
	raft_index acknowledged; /* the most that its completion may acknowledge */
	raft_index stored;       /* how far the log reaches with it; less once that is truncated */
	bool leader;             /* submitted as leader */
	int status;
	struct guard_append *next;
};

struct guard_appends {
	struct guard_append *first;
	struct guard_append **last;
};

struct guard_held_result {
	struct raft_message message; /* server_address: owned */
	struct guard_held_result *next;
};

/* An answer of libraft that is not sent. libraft still waits for the end of its request. */
struct guard_dropped {
	struct raft_io_send *request;
	raft_io_send_cb done;
	struct guard_dropped *next;
};

/* The last success that this node has told a leader. */
struct guard_success {
	raft_id leader;
	raft_term term;
	raft_index index;
	raft_time sent_ms;
};

/* Where a voter has said that its log ends. */
struct guard_report {
	raft_id id;
	struct log_end end;
};

struct guard_peer {
	raft_id id;
	size_t bytes;      /* of entries that are with the network */
	unsigned messages; /* messages that are with the network */
	/* The commit index that the peer knows, or will know, from what it was sent. */
	raft_index told;
	/* The last large message: its term and last index, and when such a message last left this node. */
	raft_term large_term;
	raft_index large_index;
	raft_time large_left_ms;
};

/*
 * There is room for every member and for recent ones that are none any more; peers without messages in flight
 * make place.
 */
#define GUARD_PEERS 32
/* Results that are held back at once. More are dropped, as the network might do. */
#define GUARD_HELD_RESULTS 4096

struct guard {
	struct raft_io io; /* first: libraft's callbacks get a pointer to it */
	struct raft *raft;
	struct raft_io *inner;
	struct guard_options options;
	struct guard_counters counters;
	raft_io_tick_cb tick;
	raft_io_recv_cb receive;
	raft_io_close_cb closed;
	bool started, closing, failed;
	bool over; /* closing or failed: libraft is not called any more */
	struct error damage;

	/* What libraft is answering or completing while it calls send(). */
	const struct raft_message *answering;
	const struct guard_append *completing;

	/* Leadership. */
	raft_term leader_term;    /* the last one in which this node led */
	bool barrier_proposed;    /* in leader_term */
	bool barrier_stored;      /* on this node's disk, in leader_term */
	raft_index barrier_index; /* 0: none */
	struct guard_held_result *results_first;
	struct guard_held_result **results_last;
	unsigned results_count;

	/* The log. */
	struct guard_appends in_flight; /* in order of submission */
	struct guard_appends done;      /* in order of completion */
	bool pumping;
	uint64_t appends_submitted;
	unsigned follower_appends;
	bool has_truncated;
	uint64_t log_bytes;

	/* Snapshots. */
	bool putting, installing, put_done;
	raft_term put_term;

	/* The members as of the newest change in the log [0], and of the one before it [1]. */
	struct raft_configuration configuration[2];
	raft_index configuration_index[2]; /* 0: none is known */

	/* Elections. */
	bool gives_way;          /* to other candidates */
	raft_time ticked_ms;     /* 0: not yet */
	raft_time campaign_ms;   /* when the leader was forgotten */
	unsigned campaigns;      /* attempts since */
	uint64_t waiting_number; /* the oldest append on its way … */
	unsigned waiting_ticks;  /* … and for how many ticks it has been the oldest */

	struct hardstate hard;
	struct guard_report reports[LIMIT_MEMBERS]; /* in the order of configuration[0] */
	struct guard_peer peers[GUARD_PEERS];
	raft_index all_told; /* all members know that this is committed; 0: perhaps not */
	struct guard_dropped *dropped;
	struct guard_success success;
};

/* guard.c */
bool guard_has(const struct guard *guard, enum guard_row row);
/* Whether libraft counts the members that the newest change in the log names, and that change is applied. */
bool guard_members_are_in_force(const struct guard *guard);
void guard_fail(struct guard *guard, const struct error *error);
/* Returns the status. If it is an error, libraft finds the message of the inner raft_io. */
int guard_inner_status(struct guard *guard, int status);
/* With FAILSTOP an error ends the node, and libraft hears of success. */
int guard_fail_stop(struct guard *guard, int status, const char *what);
void guard_after_event(struct guard *guard);
/* Returns the term of the entry at this index, or 0 if libraft's log does not know it. */
raft_term guard_term_at(const struct raft *raft, raft_index index);

/* guard_order.c */
void guard_appends_init(struct guard_appends *appends);
void guard_appends_put(struct guard_appends *appends, struct guard_append *append);
/* The queue must not be empty. */
struct guard_append *guard_appends_take(struct guard_appends *appends);
void guard_appends_remove(struct guard_appends *appends, struct guard_append *append);
int guard_truncate(struct raft_io *io, raft_index index);
int guard_snapshot_put(struct raft_io *io, unsigned trailing, struct raft_io_snapshot_put *request,
		       const struct raft_snapshot *snapshot, raft_io_snapshot_put_cb done);
/* Give completed appends to libraft, and held results once the barrier is stored. */
void guard_pump(struct guard *guard);
/* Give all completed appends to libraft, whatever they wait for: before this node steps down. */
void guard_release_appends(struct guard *guard);
void guard_end_appends(struct guard *guard); /* once the inner raft_io is closed */
void guard_drop_results(struct guard *guard);
/* Keep an AppendEntries result until the barrier is stored. False: deliver it now. */
bool guard_hold_result(struct guard *guard, const struct raft_message *message);

/* guard_append.c */
int guard_append(struct raft_io *io, struct raft_io_append *request,
		 const struct raft_entry entries[], unsigned count, raft_io_append_cb done);
/* The log is on disk up to here. */
void guard_note_synced(struct guard *guard, raft_index index);

/* guard_elect.c */
void guard_elect_vote_asked(struct guard *guard); /* call it before libraft sees the request */
void guard_elect_tick(struct guard *guard);       /* call it before libraft's tick */

/* guard_receive.c */
void guard_receive(struct raft_io *inner, struct raft_message *message);

/* guard_repair.c */
/* Records a write that the load has discarded after index `last`. Durable on return. */
void guard_repair_loaded(struct guard *guard, raft_index last);
/* Makes the leader probe this node's log if its heartbeat shows that the log lacks entries. */
void guard_repair_compare(struct guard *guard, const struct raft_message *message);
/* Call these two only while guard_awaits_repair(). The second returns whether libraft may see the message. */
void guard_repair_step(struct guard *guard);
bool guard_repair_admits(struct guard *guard, const struct raft_message *message);

/* guard_send.c */
int guard_send(struct raft_io *io, struct raft_io_send *request, const struct raft_message *message,
	       raft_io_send_cb done);
/* Tell libraft of the answers that were dropped. */
void guard_end_dropped(struct guard *guard);
/* Send a message of the guard's own. Nothing waits for it, so it may be lost. False: it was not even sent. */
bool guard_tell(struct guard *guard, const struct raft_message *message);

/* guard_state.c */
/* Saves the hard state durably, or fails the guard. */
void guard_save(struct guard *guard, const struct hardstate *hard);
int guard_load(struct raft_io *io, raft_term *term, raft_id *vote, struct raft_snapshot **snapshot,
	       raft_index *start, struct raft_entry *entries[], size_t *count);
int guard_bootstrap(struct raft_io *io, const struct raft_configuration *configuration);
int guard_set_term(struct raft_io *io, raft_term term);
int guard_set_vote(struct raft_io *io, raft_id vote);
/* The log is about to be truncated behind `last`. Durable on return. */
void guard_forget_synced(struct guard *guard, raft_index last);

/* Call this before the log is replaced by this snapshot. Durable on return. */
void guard_record_install(struct guard *guard, const struct raft_snapshot *snapshot);

/* guard_members.c */
/* The log has these entries from now on. -EBADMSG: a change of members in them cannot be read. */
int guard_members_logged(struct guard *guard, raft_index start, const struct raft_entry entries[],
			 size_t count, struct error *error);
/* The log begins behind this snapshot from now on. */
void guard_members_restored(struct guard *guard, const struct raft_snapshot *snapshot);
/* Make libraft count the members that the log names. Do not call this while libraft changes them itself. */
void guard_members_keep(struct guard *guard);
/* Entries from `index` on are about to be truncated. */
void guard_members_take_back(struct guard *guard, raft_index index);
/* Whether a member is to lose its vote by a change that is not agreed upon yet. */
bool guard_members_loses_vote(const struct guard *guard, raft_id id);
/* This node as its own log knows it, when it is a member without a vote; else NULL. */
struct raft_server *guard_members_non_voter(struct guard *guard);
void guard_members_close(struct guard *guard);

#endif
