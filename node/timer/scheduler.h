/*
 * Fires timers on the leader (docs/internals/timers.md). It keeps no timer in memory, only a cursor (storage/timers.h).
 *
 *   each second, and soon after a write ─► search (worker) ─► propose the firings ─► decided ─► the cursor advances
 *                                             ▲                                                       │
 *                                             └──────────────────── more is due ◄─────────────────────┘
 *
 * A firing expects its timer's version, so it is safe to repeat, and loses against a cancellation. If a step fails, because the
 * leadership has ended or the disk is full, the cursor stays, and the step is repeated. Only one step is in flight, so other
 * writes wait for at most one batch of firings. Loop thread.
 */
#ifndef NODE_TIMER_SCHEDULER_H
#define NODE_TIMER_SCHEDULER_H

#include "base/span.h"

struct node;
struct scheduler;

struct scheduler *scheduler_new(struct node *node);
/* Call it after the workers have ended. The libuv handle closes later. */
void scheduler_free(struct scheduler *scheduler);
/* Call it when records have been applied, and when this node's role may have changed. */
void scheduler_wake(struct scheduler *scheduler);

/* Returns for how long this leader has not caught up with the due timers, or 0. */
uint64_t scheduler_late_ms(const struct scheduler *scheduler);
/* Calls visit() with each category in which this leader has fired a timer during the last day. */
void scheduler_visit_fired(const struct scheduler *scheduler,
			   void (*visit)(void *arg, struct span category), void *arg);

#endif
