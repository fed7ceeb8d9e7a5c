/*
 * Metrics that take I/O to measure: disk usage, the process's memory and open files, and consumer lag. A worker measures
 * them on demand. survey_get returns the last result at once; survey_await waits for a new one.
 *
 * A consumer's lag counts all events after its checkpoint, whether or not it subscribes to them. Loop thread.
 */
#ifndef NODE_SURVEY_H
#define NODE_SURVEY_H

#include "base/buffer.h"

#define SURVEY_MS        10000
#define SURVEY_CONSUMERS 1000u

struct node;
struct request;
struct survey;

struct survey_consumer {
	uint32_t offset, size; /* of its name in survey_found.names */
	uint64_t positions;    /* from its checkpoint to the last event */
	int64_t lag_ns; /* the age of the first event after its checkpoint; 0 if there is none */
};

struct survey_found {
	bool known;       /* false: nobody has looked yet */
	int64_t begun_ms; /* of this survey, by the monotonic clock */
	uint64_t table_bytes, log_bytes, reclaimable_bytes, id_bytes;
	uint64_t memory_bytes, address_bytes, open_files; /* of this process */
	struct buffer names, consumers; /* struct survey_consumer; only on the leader */
	uint32_t count, left_out;       /* consumers; more are not looked at */
};

struct survey *survey_new(struct node *node);
/* The workers are joined, and what they posted has run. */
void survey_free(struct survey *survey);
/* Returns the last result, and starts a new survey if that result is older than SURVEY_MS. */
const struct survey_found *survey_get(struct survey *survey);
/*
 * Calls respond() when a survey that starts after this call is complete, or at the request's deadline. Passes the caller's
 * reference on to respond(), or releases it if the request has ended otherwise. Concurrent requests share a survey.
 */
void survey_await(struct survey *survey, struct request *request,
		  void (*respond)(struct request *request));

#endif
