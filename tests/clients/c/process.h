/* An exactly-once consumer: events in, events out. Any number of programs can run it, and one is active. */
#ifndef TESTS_CLIENTS_C_PROCESS_H
#define TESTS_CLIENTS_C_PROCESS_H

#include <annal.h>
#include <stdatomic.h>

/*
 * Handles one event, and returns false if that failed. It may set `output` to one event to append,
 * and `stream` to that event's stream. Both must stay valid until the next call.
 */
typedef bool process_handler(void *arg, const struct annal_event *event, bool erased,
			     const char **stream, struct annal_new_event *output);

struct process {
	const char *url, *name;
	struct annal_query query;
	uint32_t claim_ms;
	process_handler *handle;
	void *arg;
	atomic_bool stopping; /* any thread may set it; the current event is finished first */
	uint64_t failed_at;   /* set to the event's position if the handler fails */
};

/*
 * Runs the consumer until it is stopped, its handler fails, or an error occurs that no retry can
 * fix. Stores its progress in each case. Returns that error, or ANNAL_OK.
 */
enum annal_code process_run(struct process *process);

#endif
