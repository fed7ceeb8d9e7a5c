/*
 * Estimates what writes cost, and says whether the log has room for another one.
 *
 * A write's cost is the leader's time to apply it: its bytes at the apply thread's recent speed, plus what its account's conditions
 * have recently taken. The estimate is corrected when the write has been applied. Two limits use that unit:
 *
 *   - The writes in flight may cost one window: LIMIT_WRITE_WINDOW_MS, plus two commits so that a long link stays full.
 *   - If a flush or the followers set a pace, each write's cost is a debt that the pace repays. One large write can leave seconds of
 *     debt, so cheap writes may pass it, up to a reserve.
 *
 * Estimates influence only when a write is proposed, never its outcome. This module has no clock or I/O. Loop thread.
 */
#ifndef NODE_LEADER_WRITE_BUDGET_H
#define NODE_LEADER_WRITE_BUDGET_H

#include "base/limits.h"
#include "base/recent_cost.h"
#include "raft/replica.h"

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
	int64_t ns; /* its estimated cost */
	enum condition_kind kind;
	bool is_large, is_paced, uses_reserve;
	struct condition_costs *costs; /* NULL if it has no condition */
};

/* Starts zeroed. */
struct write_budget {
	struct apply_load load;
	bool may_be_cold, is_closed; /* the owner sets them */
	uint64_t now_ms;
	uint64_t bytes, large_bytes, condition_ns; /* in flight */
	uint64_t lookup_ns;            /* the least that their records are assumed to take */
	double latency_ms;             /* of the slower recent writes, from proposal to decision */
	struct recent_cost conditions; /* per byte of all writes */
	double speed;                  /* the pace, as cost per unit of time; 0: there is none */
	double debt_ns,
		reserve_ns; /* the cost beyond the pace, and the part of it that is from the reserve */
};

void write_budget_update(struct write_budget *budget, uint64_t now_ms,
			 const struct apply_load *load);
uint64_t write_budget_window_ns(const struct write_budget *budget);
/* Returns whether a write of about this size may be proposed now. If one may, so may any smaller one. */
bool write_budget_admits(const struct write_budget *budget, size_t bytes);

/* Begins the charge for a command item that is proposed at this head position. `admitted_bytes` is the size that write_budget_admits() saw. */
void write_budget_classify(const struct write_budget *budget, struct write_charge *charge,
			   struct span item, size_t admitted_bytes, uint64_t head);
/* Completes the charge. If it has a condition, the caller must have set its `costs`. */
void write_budget_charge(struct write_budget *budget, struct write_charge *charge);
/* Ends a charge, and returns the real cost. `condition_ns` is what the conditions took, or 0 if they were not evaluated. */
int64_t write_budget_settle(struct write_budget *budget, const struct write_charge *charge,
			    uint64_t condition_ns);

#endif
