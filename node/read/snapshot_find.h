/* Finds a stored snapshot, for snapshot_get, snapshot_delete and load. */
#ifndef NODE_SNAPSHOT_FIND_H
#define NODE_SNAPSHOT_FIND_H

#include "storage/format/system_record.h"
#include "storage/store/store.h"

#define SNAPSHOT_OLD_MAX 32U /* unusable snapshots that one step passes over */

/* The spans of the snapshot point into `record`. */
struct snapshot_found {
	uint64_t
		least; /* given: snapshots of earlier versions are passed over, see snapshot_pass_old */
	bool found;
	struct system_snapshot snapshot;
	int64_t created;
	uint64_t head;        /* as of the first step */
	uint64_t records;     /* the version of the stream of snapshots at that head */
	struct buffer record; /* the caller initialises and closes it */
};

/*
 * Looks for the snapshot of a stream that was stored last, among those with a version of at most max_version
 * (UINT64_MAX: any) that were not deleted. Each call is one bounded step: *from is 0 at first, and 0 again when the
 * answer is there; else call again with it. 0, or a negative errno with a message. Worker.
 */
int snapshot_find(struct store *store, struct span stream, uint64_t max_version, uint64_t *from,
		  struct snapshot_found *found, struct error *error);

/*
 * Returns whether the snapshot that was found has been deleted with its stream or made unusable by a truncation, whether an
 * undelete has made a skipped one usable, or whether an erasure has overlapped the search.
 * `status` is that of the stream, and was read after the search.
 */
bool snapshot_is_lost(struct store *store, const struct snapshot_found *found,
		      const struct stream_status *status);
/* Sets *outdated if a search at status->head might have another result, also because a newer snapshot was stored. */
int snapshot_check(struct store *store, struct span stream, const struct snapshot_found *found,
		   const struct stream_status *status, bool *outdated, struct error *error);
/*
 * Look for one on which something can be built. It may have been stored before an old one, by a program that was faster. Not
 * long before: where many old ones follow each other, there is none.
 */
void snapshot_pass_old(struct snapshot_found *found, const struct stream_status *status);

#endif
