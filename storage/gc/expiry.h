/*
 * Which events are past their max_age (format/retention_record.h), for the node that leads: it proposes to truncate their
 * streams, and the log decides, as for every truncation.
 *
 *   stream with an age     its first event that can be seen is the oldest
 *   category with an age   its list is in the order of time: what is old comes first. Streams with an age of their own are
 *                          passed over
 *
 * So nothing is gone through but what is due. Each setting has a time before which nothing of it can be: that of its oldest
 * event and the age, or some seconds after the last look; up to a minute where thousands of streams were truncated.
 *
 *   settings ─► due? ─► oldest event ─► younger? ─► next look when it is old enough
 *                                       older? ───► truncate its stream behind the last event that is old, in one item
 *
 * Timers never expire: a pending one must fire, and the IDs of the others keep a replay from setting them again.
 *
 * A changed policy or an undelete makes only its own stream or category due.
 *
 * An item holds only if the settings that it was made for are still the last ones. One thread at a time.
 */
#ifndef STORAGE_GC_EXPIRY_H
#define STORAGE_GC_EXPIRY_H

#include "storage/format/clock_record.h"
#include "storage/store/store.h"

#define EXPIRY_STREAMS 64u /* of one look */

struct expiry;

struct expiry_item {
	size_t offset, size; /* of a command item (format/command.h) in the buffer */
	uint64_t events;     /* that go */
};

/* `audit_age_s`: of the entries of `$audit`; 0: they stay. */
struct expiry *expiry_new(struct store *store, uint64_t audit_age_s);
void expiry_free(struct expiry *expiry);
/* Another node may have proposed something in the meantime, or not all items have been decided: everything is looked at anew. */
void expiry_forget(struct expiry *expiry);
/* Sets the periods whose events may be younger than their timestamps, for the next looks. */
void expiry_set_disputes(struct expiry *expiry, const struct clock_disputes *disputes);
/*
 * Looks for what is old at `now` (ns since 1970); `now_ms` is of the monotonic clock. Appends items, and where each is (struct
 * expiry_item). *more: a part is left for the next look.
 */
int expiry_look(struct expiry *expiry, int64_t now, int64_t now_ms, struct buffer *items,
		struct buffer *places, bool *more, struct error *error);
/*
 * For a store that receives no writes: appends an item that advances the log's time, if garbage collection is waiting for a time
 * before `now`.
 */
void expiry_advance_clock(struct expiry *expiry, int64_t now, struct buffer *items,
			  struct buffer *places);

#endif
