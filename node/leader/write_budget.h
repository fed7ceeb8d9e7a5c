/*
 * Estimates the time that the proposed writes will take to apply, and says whether the log has room for another one.
 *
 * A write costs its bytes at the apply thread's recent speed, plus what its account's conditions have recently taken. The writes
 * in flight may cost one window: WRITE_WINDOW_MS, plus two commits so that a long link stays full. If a flush or the followers set
 * a pace, the writes must keep that as well. Estimates influence only when a write is proposed, never its outcome.
 *
 * This module has no clock or I/O. Loop thread.
 */
#ifndef NODE_LEADER_WRITE_BUDGET_H
#define NODE_LEADER_WRITE_BUDGET_H

#include "base/recent_cost.h"
#include "raft/replica.h"

#define WRITE_WINDOW_MS 50u

enum condition_kind { CONDITION_LOOKS_UP, CONDITION_MAY_SCAN, CONDITION_NONE };

/* What one account's conditions cost. It starts zeroed. */
struct condition_costs {
	struct recent_cost of[CONDITION_NONE];
	uint32_t scans;      /* in flight */
	uint64_t scanned_ms; /* when the last one ended */
};

/* What a write in flight has taken from the budget. */
struct write_charge {
	uint64_t bytes, condition_ns, lookup_ns, proposed_ms;
	enum condition_kind kind;
	bool is_small;
};

/* Starts zeroed. */
struct write_budget {
	struct apply_load load;
	bool may_be_cold; /* the owner sets it */
	uint64_t now_ms;
	uint64_t bytes, condition_ns; /* in flight */
	uint64_t large_bytes;         /* the part of `bytes` that is not in small writes */
	uint64_t lookup_ns;           /* the least that their records are assumed to take */
	double latency_ms;            /* of the slower recent writes, from proposal to decision */
	double debt_bytes;            /* written ahead of the pace */
	double small_debt_bytes;      /* the part of it that small writes have added meanwhile */
	double medium_debt_bytes;     /* the same for medium ones */
};

void write_budget_update(struct write_budget *budget, uint64_t now_ms,
			 const struct apply_load *load);
uint64_t write_budget_window_ns(const struct write_budget *budget);
/* Returns the time that this many bytes use up. */
uint64_t write_budget_bytes_ns(const struct write_budget *budget, uint64_t bytes);
/* Returns whether a write of about this size may be proposed now. If one may, so may any smaller one. */
bool write_budget_admits(const struct write_budget *budget, size_t bytes);

/* Charges a command item that is proposed at this head position. `admitted_bytes` is the size that write_budget_admits() saw. */
struct write_charge write_budget_charge(struct write_budget *budget, struct condition_costs *costs,
					struct span item, size_t admitted_bytes, uint64_t head);
/* Ends a charge. `condition_ns` is what the conditions really took, or 0 if they were not evaluated. */
void write_budget_settle(struct write_budget *budget, struct condition_costs *costs,
			 const struct write_charge *charge, uint64_t condition_ns);

#endif
