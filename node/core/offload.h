/*
 * Runs the decoding of large requests on libuv's thread pool. It can take longer than the election timeout, and the loop
 * must send heartbeats meanwhile. A node runs one job at a time, in order, which bounds their memory and leaves the rest of
 * the pool to Raft. Call these functions on the loop thread.
 */
#ifndef NODE_CORE_OFFLOAD_H
#define NODE_CORE_OFFLOAD_H

#include <uv.h>

struct node;

/* Embed it in the job's data, zeroed except for the callbacks. */
struct offload {
	void (*run)(struct offload *job);  /* on another thread; uses only the job's data */
	void (*done)(struct offload *job); /* on the loop thread; may restart or free the job */
	void (*destroy)(struct offload *job);
	struct node *node; /* NULL unless the job is waiting or running */
	struct offload *next;
	uv_work_t work;
};

/* done() is called in a later iteration of the loop. */
void offload_start(struct node *node, struct offload *job);
/* Calls destroy() now, or when run() has returned. done() is no longer called. */
void offload_free(struct offload *job);

#endif
