/*
 * Holds back writes that cannot be proposed at once. Most need a worker, so that neither the event loop nor apply does that work:
 *
 *   - A write that may hide or restore very many events has their positions found first (store_prepare_deletion). Besides
 *     deletions, that is the append that applies a category's count limit to a long stream (overlong.h).
 *   - A condition on a tag that a mask may have removed from very many events has those found first (store_prepare_condition).
 *   - A possible retry of an erased event has its ID looked up (erased_ids.h), if the event is compressed.
 *   - The retry of a large write waits while the original is being replicated (large_writes.h).
 *   - A snapshot waits for an earlier deletion of its stream's snapshots, which would otherwise remove it.
 *
 *   waiting ─► make() ─► working ─► proposed
 *      ▲          │ depends on a working write
 *      └──────────┘
 *
 * Each connection has a line of such writes. Its later writes wait for them in order, except that they overtake a deletion that
 * cannot affect them. Other connections do not wait. A write is rejected if the leader changes while it is held, because later
 * ones may have been forwarded by then. Loop thread.
 */
#ifndef NODE_WRITE_WRITE_LINE_H
#define NODE_WRITE_WRITE_LINE_H

#include "node/write/erased_streams.h"
#include "node/write/overlong.h"
#include "node/write/pending_write.h"

struct write_lines;

struct write_lines *write_lines_new(struct node *node);
/* The workers must have ended. */
void write_lines_free(struct write_lines *lines);
struct erased_ids *write_lines_erased_ids(struct node *node);
struct erased_streams *write_lines_erased_streams(struct node *node);
struct overlong *write_lines_overlong(struct node *node);

/* Takes a new write whose kind has make() or subject(), and starts it, now or later. */
void write_line_enter(struct pending_write *write);
/* Lets the writes go on that have waited for the subject of this one. */
void write_line_leave(struct pending_write *write);

#endif
