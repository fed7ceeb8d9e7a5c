/* The reasons for which a planned erasure is rejected before it changes anything (docs/reference/erasure.md). */
#ifndef NODE_LIFECYCLE_ERASURE_CHECK_H
#define NODE_LIFECYCLE_ERASURE_CHECK_H

#include "node/lifecycle/erasure_job.h"

/*
 * Returns NULL if the erasure may proceed. Otherwise, returns the first parameter that it needs, and writes a zero-terminated message
 * that names all of them, and quotes no contents of an event. A retry whose first record is stored has passed the checks before.
 */
const char *erasure_check(const struct erasure_job *job, struct buffer *message);

#endif
