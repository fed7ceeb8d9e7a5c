/*
 * Lets events go that are past their age (docs/guides/deletion-and-retention.md). The node that leads does:
 *
 *   each 10 s ─► look (worker: storage/gc/expiry.h) ─► items ─► some are proposed at once ─► decided ─┐
 *                  ▲                                                ▲                             │
 *                  │                                                └──── some are left ◄─────────┤
 *                  └───────────────────────── there was more ◄────────────────────────────────────┘
 *
 * All other appends wait while those that were proposed at once are applied, so these are few events.
 *
 * Garbage collection goes by the log's time, so after five minutes without a write, a look can also propose a `$clock` record.
 *
 * Its clock says what is old, so it does nothing while another member says that it goes ahead (contact.h). Loop thread.
 */
#ifndef NODE_LIFECYCLE_EXPIRER_H
#define NODE_LIFECYCLE_EXPIRER_H

struct expirer;
struct node;

struct expirer *expirer_new(struct node *node);
/* After the workers have ended. The libuv handle closes later. */
void expirer_free(struct expirer *expirer);

#endif
