/*
 * Tells the leader whether an erasure has changed a stream since a read, so that it can reject a snapshot that was made from that read.
 * A snapshot that is proposed before the erasure is erased with it instead (late_snapshots.h).
 *
 * A node knows the streams of the recent erasures that it has proposed itself. Any other erasure counts for every stream. Loop thread.
 */
#ifndef NODE_WRITE_ERASED_STREAMS_H
#define NODE_WRITE_ERASED_STREAMS_H

#include "base/map.h"
#include "storage/store/store.h"

#include <sys/queue.h>

struct proposed_erasure {
	LIST_ENTRY(proposed_erasure) link;
	struct span streams; /* u64: the hash64 of each name; borrowed */
};

/* An erasure with several records, while it writes them. A later one would take a new snapshot without checking the stream's state. */
struct running_erasure {
	LIST_ENTRY(running_erasure) link;
	const struct map *streams; /* by name; borrowed. NULL: it is not listed */
};

/* Starts zeroed. */
struct erased_streams {
	LIST_HEAD(, running_erasure) running;
	LIST_HEAD(, proposed_erasure) proposed;
	uint64_t proposed_count;
	struct map latest;      /* the hash of a stream → the position of its last erasure */
	uint64_t last;          /* the number of the last erasure that is accounted for */
	uint64_t unknown_until; /* `latest` can lack the erasures up to this position */
};

/* These enclose the proposal of an erasure's record. `number` and `position` are 0 unless it is known to be stored. */
void erased_streams_begin(struct erased_streams *erased, struct store *store,
			  struct proposed_erasure *erasure);
void erased_streams_end(struct erased_streams *erased, struct proposed_erasure *erasure,
			uint64_t number, uint64_t position);

/*
 * Returns false if an erasure after `head` may have changed the stream. A result of true holds only if an item that is proposed now
 * finds ERASURE_STREAM at *version, because the log can have erasures of an earlier leader that are not applied yet.
 */
bool erased_streams_is_intact(struct erased_streams *erased, struct store *store,
			      struct span stream, uint64_t head, uint64_t *version);
void erased_streams_close(struct erased_streams *erased);

#endif
