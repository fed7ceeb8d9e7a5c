/* Finds a stored snapshot, for snapshot_get, snapshot_delete and load. */
#ifndef NODE_SNAPSHOT_FIND_H
#define NODE_SNAPSHOT_FIND_H

#include "storage/format/system_record.h"
#include "storage/store/store.h"

/* The spans of the snapshot point into `record`. */
struct snapshot_found {
	uint64_t
		least; /* given: snapshots of earlier versions are passed over, see snapshot_pass_old */
	bool found;
	struct system_snapshot snapshot;
	int64_t created;
	uint64_t head;        /* as of the last step */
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
 * To be asked after the stream was looked at, since it may have been deleted or truncated after the snapshot was found.
 * False: the snapshot was deleted with the stream, or erased.
 */
bool snapshot_is_there(struct store *store, const struct snapshot_found *found);
/* True: events that follow it were truncated, so nothing can be built on it. `status`: of the stream. */
bool snapshot_is_old(const struct snapshot_found *found, const struct stream_status *status);
/*
 * Look for one on which something can be built. It may have been stored before an old one, by a program that was faster. Not
 * long before: where many old ones follow each other, there is none.
 */
void snapshot_pass_old(struct snapshot_found *found, const struct stream_status *status);

#endif
