/* Reads of system streams that are named PREFIX + NAME, and whose last record holds the current value. On a worker. */
#ifndef NODE_SYSTEM_READ_H
#define NODE_SYSTEM_READ_H

#include "node/read/read_job.h"

/* Reads the last record into a zeroed page, whose records the caller closes. page->count is 0 if there is no record. */
int system_read_last(struct store *store, const char *prefix, struct span name, struct page *page,
		     struct stream_status *status, struct error *error);

struct system_list {
	const char *prefix;
	const char *key;        /* of the array in the result */
	size_t entry_bytes_max; /* without the name */
	/* Appends the map that describes `name`, or nothing if its value is deleted. */
	int (*write_entry)(struct read_job *job, struct store *store, struct span name,
			   struct buffer *into);
};

/* Runs a job that lists job->names: writes the result {KEY, next, end, head}, within job->range.bytes_max. */
int system_read_list(struct read_job *job, struct store *store, const struct system_list *list);

#endif
