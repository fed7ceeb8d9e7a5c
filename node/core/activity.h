/*
 * What one account uses on this node, and its place in the queues where accounts take turns. A connection that has not
 * authenticated has a record of its own, so that connections take turns in a cluster without authentication.
 *
 * Records are reference-counted. An account's record stays until the node stops. When a connection's record is freed, its
 * counters are added to `departed`, so that the total of all anonymous clients never decreases. Loop thread, unless noted.
 */
#ifndef NODE_ACTIVITY_H
#define NODE_ACTIVITY_H

#include "base/hash_table.h"
#include "base/limits.h"
#include "base/list.h"
#include "base/workers.h"

#define LIMIT_SMALL_OUTPUT_BYTES (LIMIT_PRESSED_OUT_BYTES / 2)

struct activity_counters {
	uint64_t requests, request_bytes, response_bytes; /* of clients that are connected here */
	uint64_t read_ns;                                 /* on the read threads */
	uint64_t conditions;                              /* conditional appends */
	uint64_t condition_ns;                            /* spent on evaluating them */
};

/* An account has a lane for each kind of work, so that its slow reads delay neither its writes nor its consumer groups. */
enum activity_lane { LANE_READS, LANE_WRITES, LANE_GROUPS, LANE_COUNT };

struct activity {
	struct activity_counters used;
	uint32_t writes_waiting; /* for their turn to enter the log */
	uint32_t references;
	uint64_t output_bytes;              /* of buffers that have not been sent completely */
	struct work_lane lanes[LANE_COUNT]; /* any thread, through base/workers.h */
	/* These belong to node/read/read_queue.c. */
	uint64_t read_bytes; /* reserved for running reads */
	TAILQ_HEAD(, session_reads) readers;
	TAILQ_ENTRY(activity) in_readers;
	/* These belong to node/subscribe/. */
	TAILQ_HEAD(, subscription) replays;
	TAILQ_ENTRY(activity) in_replays;
	uint64_t fan_out_iteration, fan_out_bytes;
	LIST_HEAD(, session) sessions; /* belongs to node/net/session.c */
	struct activities *activities;
	LIST_ENTRY(activity) in_all;
	struct hash_table_link by_name;
	uint64_t
		number; /* accounts are numbered from 1 in the order of their first use; 0: anonymous */
	char who[];     /* "anna", "token billing"; empty for an anonymous connection */
};

/* All records of a node. It starts zeroed. */
struct activities {
	LIST_HEAD(, activity) all;
	struct hash_table accounts;
	struct activity_counters departed;
	uint64_t connections; /* so far; it numbers them */
	uint64_t output_bytes;
	uint64_t flushes_queued,
		flushes_done; /* of connections with output, which are served in order */
	bool is_room_awaited; /* some output waits because of the ceiling */
};

/* Returns a new record for an anonymous connection, with one reference. */
struct activity *activity_new_anonymous(struct activities *activities);
/* Returns the account's record, which is created on first use. The caller gets no reference. */
struct activity *activity_of_account(struct activities *activities, struct span who);
/* Releases the records of all accounts. Those that are still referenced are freed later. */
void activities_release_accounts(struct activities *activities);

static inline struct activity *activity_hold(struct activity *activity)
{
	activity->references++;
	return activity;
}

/* Replaces *counted, one holder's part of the account's output, with `bytes`. */
static inline void activity_count_output(struct activity *activity, size_t *counted, size_t bytes)
{
	activity->output_bytes = activity->output_bytes - *counted + bytes;
	activity->activities->output_bytes = activity->activities->output_bytes - *counted + bytes;
	*counted = bytes;
}

/* Returns whether the ceiling allows more than small output for this account. */
bool activity_has_room(const struct activity *activity);
/* Returns whether the account's clients that read nothing must be disconnected, because other output waits for memory. */
bool activity_must_yield(const struct activity *activity);
void activity_release(struct activity *activity);
void activity_counters_add(struct activity_counters *sum, const struct activity_counters *more);

#endif
