/*
 * Metrics that take I/O to measure: disk usage, the process's memory and open files, and consumer lag. A worker measures
 * them on demand. sampler_get returns the last result at once; sampler_await waits for a new one.
 *
 * A consumer's lag counts all events after its checkpoint, whether or not it subscribes to them. Loop thread.
 */
#ifndef NODE_METRICS_SAMPLER_H
#define NODE_METRICS_SAMPLER_H

#include "base/buffer.h"

#define SAMPLER_MS        10000
#define SAMPLER_CONSUMERS 1000u

struct node;
struct request;
struct sampler;

struct sample_consumer {
	uint32_t offset, size; /* of its name in sample.names */
	uint64_t positions;    /* from its checkpoint to the last event */
	int64_t lag_ns; /* the age of the first event after its checkpoint; 0 if there is none */
};

struct sample {
	bool known;            /* false: nobody has looked yet */
	bool has_failed;       /* a read of the disk has failed, so something is missing */
	int64_t unscrubbed_ns; /* the time of the oldest erasure that is not scrubbed, or 0 */
	int64_t begun_ms;      /* of this sample, by the monotonic clock */
	uint64_t table_bytes, log_bytes, reclaimable_bytes, id_bytes, stream_bytes, tag_bytes;
	uint64_t inodes, free_inodes;
	uint64_t memory_bytes, private_bytes, address_bytes, open_files; /* of this process */
	uint64_t memory_limit_bytes; /* of its machine or container, which can change; 0: unknown */
	struct buffer names, consumers; /* struct sample_consumer; only on the leader */
	uint32_t count, left_out;       /* the consumers with the most lag, and the others */
};

struct sampler *sampler_new(struct node *node);
/* The workers are joined, and what they posted has run. */
void sampler_free(struct sampler *sampler);
/* Returns the last result, and starts a new sample if that result is older than SAMPLER_MS. */
const struct sample *sampler_get(struct sampler *sampler);
/*
 * Calls respond() when a sample that starts after this call is complete, or at the request's deadline. Passes the caller's
 * reference on to respond(), or releases it if the request has ended otherwise. Concurrent requests share a sample.
 */
void sampler_await(struct sampler *sampler, struct request *request,
		   void (*respond)(struct request *request));

#endif
