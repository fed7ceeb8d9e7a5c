/*
 * Leases on the entries of a group's table: dealing events to workers, acknowledgments, failures and expiry. A lease ends, and
 * its pointer becomes invalid, as soon as it holds nothing. No I/O; time is passed in.
 *
 * When a worker dies, all its events fail together, although at most one of them is to blame. An event becomes a suspect if that
 * happens to it again, or if its next failure would park it. A member gets one suspect at a time, and an expiry parks only a
 * suspect or an event that was alone with its member. An event that kills its workers therefore takes no other with it.
 */
#ifndef NODE_GROUP_LEASE_H
#define NODE_GROUP_LEASE_H

#include "node/group/table.h"
#include "storage/format/reasons.h"

struct group_lease *group_lease_find(const struct group_table *table, struct span name);

/* ---- dealing ---- */

/* A worker's request for events. */
struct group_demand {
	TAILQ_ENTRY(group_demand) in_queue;
	struct span lease_name, member;
	uint32_t limit;
	uint64_t bytes_max;
	/* Set by group_leases_deal. */
	struct group_lease *lease;
	uint64_t bytes;
	bool is_full;
};

TAILQ_HEAD(group_demands, group_demand);

struct group_deal {
	int64_t now_ms;
	int64_t horizon_ns; /* later events are not due */
	bool (*is_deleted)(void *arg, uint64_t position);
	void *arg;
};

/* An event that this node received as a hole is not marked as deleted. */
static inline bool group_entry_is_deleted(const struct group_entry *entry,
					  const struct group_deal *deal)
{
	return entry->bytes == 0 || deal->is_deleted(deal->arg, entry->position);
}

/*
 * Deals the due events of the ready keys, oldest first, to the demands in turn. The demands that receive a lease end up as a prefix
 * of the queue, and the caller must remove them. No lease may have a demand's name yet. A key whose next event is deleted becomes
 * UNREVIEWED.
 */
void group_leases_deal(struct group_table *table, struct group_demands *demands,
		       const struct group_deal *deal);

struct group_delivery {
	uint64_t position;
	uint32_t attempt; /* from 1 */
	uint32_t key;     /* equal for events of the same key */
};
/* Fills lease->held deliveries, in position order. */
void group_lease_list(const struct group_lease *lease, struct group_delivery *deliveries);

/* ---- acknowledging ---- */

struct group_failure {
	uint64_t position;
	struct span reason;
	bool has_retry_ms, parks, is_expiry;
	uint64_t retry_ms;
};

struct group_ack {
	struct span lease_name;
	const uint64_t *positions; /* ascending, without duplicates */
	uint32_t position_count;
	const struct group_failure *failures;
	uint32_t failure_count;
	bool renews, releases;
	bool keeps; /* release all keys but those of `kept` */
	const uint64_t *kept;
	uint32_t kept_count;
};

enum group_ack_problem {
	GROUP_ACK_VALID,
	GROUP_ACK_OUT_OF_ORDER, /* an earlier event of a key in `positions` is not acknowledged */
	GROUP_FAILURE_OUT_OF_ORDER /* the same for a key in `failures` */
};

/* Returns whether the lease holds this position and no undecided append has locked it. */
bool group_lease_holds(const struct group_table *table, struct span lease_name, uint64_t position);
/* Checks the order of the positions that the lease holds, and sets *position to one that is out of order. Changes no state. */
enum group_ack_problem group_ack_check(struct group_table *table, const struct group_ack *ack,
				       uint64_t *position);

struct group_ack_counts {
	uint32_t acked, failed;
	uint32_t held; /* what the lease still holds */
};
/* Requires a valid ack. Ignores the positions that the lease does not hold. */
struct group_ack_counts group_ack_apply(struct group_table *table, const struct group_ack *ack,
					int64_t now_ms);

/* ---- acknowledging with an append ---- */

/* Requires a valid ack whose positions the lease holds. Locked entries stay in their lease, which cannot expire. */
void group_entries_lock(struct group_table *table, const uint64_t *positions, uint32_t count);
/*
 * Unlocks the entries. If the append was stored they are done, and its receipt tells the journal. Otherwise they stay leased,
 * unless the lease was released meanwhile.
 */
void group_entries_unlock(struct group_table *table, const uint64_t *positions, uint32_t count,
			  bool is_stored);

/* ---- time ---- */

/* Expires leases and ends the waits for retries. Returns the number of events that have failed by expiry. */
uint32_t group_leases_advance(struct group_table *table, int64_t now_ms);
/* Returns when group_leases_advance has work next, or INT64_MAX. */
int64_t group_leases_next_due_ms(const struct group_table *table);
/* Restarts the timers of all leases. */
void group_leases_restart(struct group_table *table, int64_t now_ms);

/* ---- for table.c and journal.c ---- */

/* The caller must add an entry to the new lease. */
struct group_lease *group_lease_new(struct group_table *table, struct span name, struct span member,
				    uint64_t number, int64_t now_ms);
/* Requires an unqueued key whose entries before this one are all in the lease. */
void group_lease_add(struct group_table *table, struct group_lease *lease,
		     struct group_entry *entry);
void group_lease_end_if_empty(struct group_table *table,
			      struct group_lease *lease); /* accepts NULL */

#endif
