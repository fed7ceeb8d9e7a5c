/* Finds out why a node is slow, for the messages of stall.h, and warns if its process gets too little CPU time. Loop thread. */
#ifndef NODE_CLUSTER_STALL_CAUSE_H
#define NODE_CLUSTER_STALL_CAUSE_H

#include "node/net/account_report.h"

/* It starts zeroed. */
struct stall_cause {
	int64_t ticked_ms, warn_again_ms, sampled_ms;
	uint16_t late_ticks;          /* a bit for each recent tick */
	struct account_report before; /* from shortly before applying fell behind */
};

void stall_cause_close(struct stall_cause *cause);
/* Call it every `interval_ms`. */
void stall_cause_tick(struct stall_cause *cause, struct node *node, uint64_t interval_ms);
/* Returns a sentence about stalled writes, or NULL if the voters' disks and the network are the likely cause. */
const char *stall_cause_message(const struct stall_cause *cause, const struct node *node,
				bool is_only_apply_late);
/* Returns the account whose conditions have taken the most time since applying fell behind, or "". */
const char *stall_cause_account(const struct stall_cause *cause, const struct node *node);

#endif
