/*
 * Sees to it that what was erased leaves the files of this node, too: `scrubbed` in erasure_status.
 *
 *   out of the tables ─► the raft log is cut behind it, in new files ─► the tables are made anew ─► scrubbed
 *
 * It looks once a second. All erasures that are out of the tables when it begins are scrubbed together. The next ones wait
 * for as long as scrubber_rest_ms says, so that a program that goes on erasing does not have all files written all the
 * time. Loop thread.
 */
#ifndef NODE_LIFECYCLE_SCRUBBER_H
#define NODE_LIFECYCLE_SCRUBBER_H

#include <stdint.h>

#define SCRUBBER_REST_PART   10                /* so many times as long as the tables took … */
#define SCRUBBER_REST_MS     INT64_C(60000)    /* … at least this, … */
#define SCRUBBER_REST_MS_MAX INT64_C(86400000) /* … and at most a day */

struct node;
struct scrubber;

/* How long after a scrub the next one begins at the earliest. `copied_ms`: for so long the tables were made anew. */
static inline int64_t scrubber_rest_ms(int64_t copied_ms)
{
	return copied_ms > SCRUBBER_REST_MS_MAX / SCRUBBER_REST_PART ? SCRUBBER_REST_MS_MAX
	       : copied_ms > SCRUBBER_REST_MS / SCRUBBER_REST_PART ? copied_ms * SCRUBBER_REST_PART
								   : SCRUBBER_REST_MS;
}

struct scrubber *scrubber_new(struct node *node);
/* The memory goes when the loop has closed its timer. */
void scrubber_free(struct scrubber *scrubber);

#endif
