/*
 * Limits what one iteration of the event loop sends to subscribers, so that they cannot delay Raft's heartbeats or other clients.
 *
 * Once an iteration has sent FAN_OUT_FEED_BYTES, each account may still receive FAN_OUT_LIGHT_BYTES in all. A live subscription
 * that wants more is deferred (subscribe.h). Pages stop earlier, which leaves some of the budget to live subscriptions, and wait
 * here for a later iteration. Accounts take turns at starting pages. Loop thread.
 */
#ifndef NODE_FAN_OUT_H
#define NODE_FAN_OUT_H

#include "node/subscribe/history_page.h"

#define FAN_OUT_FEED_BYTES  (8 * MIB)
#define FAN_OUT_PAGE_BYTES  (3 * MIB)
#define FAN_OUT_LIGHT_BYTES (16 * KIB)

/* `deliver` takes a page whose turn has come. `resume` runs in the iteration after a call of fan_out_charge(). */
struct fan_out *fan_out_new(struct notifier *notifier, void (*deliver)(struct history_page *page),
			    void (*resume)(struct notifier *notifier));
/* Frees the waiting pages. All subscriptions must have ended. */
void fan_out_free(struct fan_out *fan_out);

/* Returns how many bytes a feed may still send to the subscription in this iteration; SIZE_MAX: a batch of any size. */
size_t fan_out_allowance(const struct subscription *subscription);
void fan_out_charge(const struct subscription *subscription, size_t bytes);
/* Takes a page that has been read, and delivers it now or in a later iteration. */
void fan_out_add_page(struct fan_out *fan_out, struct history_page *page);

/* The queue of subscriptions that wait for a page. Removing a subscription moves its account to the end. */
void fan_out_enqueue(struct subscription *subscription);
void fan_out_dequeue(struct subscription *subscription);
struct subscription *fan_out_first(const struct fan_out *fan_out); /* NULL: the queue is empty */

#endif
