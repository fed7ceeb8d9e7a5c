/*
 * Writes the audit (node/access/audit.h) into the stream `$audit`, by way of the leader:
 *
 *   entries ──► a request `$audit` of a session without a socket ──► as an append goes
 *      ▲                                                                    │
 *      └────── no leader, no answer in time: again, with the same ids ◄─────┘
 *
 * What a leader has not taken within a tick is kept on disk (audit_spool.h), as is anything left when the node stops.
 * Provisional entries are saved at once, because their requests wait for that. Loop thread.
 */
#ifndef NODE_ACCOUNTS_AUDIT_WRITER_H
#define NODE_ACCOUNTS_AUDIT_WRITER_H

struct audit_writer;
struct node;

/* node->access is there. */
struct audit_writer *audit_writer_new(struct node *node);
/* Hands over what waits, since the node stops. NULL is allowed, here and below. */
void audit_writer_flush(struct audit_writer *writer);
/* The libuv handle closes later. */
void audit_writer_free(struct audit_writer *writer);

#endif
