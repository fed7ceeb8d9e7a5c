/*
 * Finds the snapshots that no request can return any more, so that the leader can truncate their streams (`$snapshot-…`). Garbage
 * collection then removes them like truncated events. A snapshot is dead once snapshot_delete has covered it, or once the event
 * after it is truncated. Neither can be reversed, so an item needs no expectation.
 *
 * A truncation removes a prefix, so a dead snapshot stays while one that was stored before it is usable. The snapshots of a deleted
 * stream are hidden with it, and are left alone here.
 *
 * Once per hour, a pass visits every stream of snapshots, in steps of bounded size. It reads the records that are new since the
 * previous pass, and the oldest ones up to the first that is usable. One thread at a time.
 */
#ifndef STORAGE_GC_SNAPSHOT_EXPIRY_H
#define STORAGE_GC_SNAPSHOT_EXPIRY_H

#include "storage/gc/expiry.h"

struct snapshot_expiry;

/* All times are of the monotonic clock. The first pass is due ten minutes after `now_ms`. */
struct snapshot_expiry *snapshot_expiry_new(struct store *store, int64_t now_ms);
void snapshot_expiry_free(struct snapshot_expiry *expiry);
/* Starts over if the last step had items. Call it when those may not have been decided. */
void snapshot_expiry_forget(struct snapshot_expiry *expiry);
/* Takes a step if a pass is due, and appends items as expiry_look() does. Sets *more if the next step should follow at once. */
int snapshot_expiry_look(struct snapshot_expiry *expiry, int64_t now_ms, struct buffer *items,
			 struct buffer *places, bool *more, struct error *error);

#endif
