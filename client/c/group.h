/* What the files of consumer groups share. */
#ifndef CLIENT_GROUP_H
#define CLIENT_GROUP_H

#include "client/c/client.h"

/* ---- group.c ---- */

/*
 * Creates a blocking call to the leader, and encodes its request up to the first of `pairs` more parameters. Returns NULL with
 * the client's error set.
 */
struct call *group_call_new(struct annal_client *client, const char *method, const char *group,
			    uint32_t pairs, bool idempotent);

/* ---- group_fetch.c ---- */

struct group_batch {
	struct annal_group_batch public; /* must be first: the caller passes it back */
	struct annal_delivery *deliveries;
	struct decode_events events;
	struct buffer raw; /* the events point into it */
	char lease[ANNAL_ID_TEXT_BYTES];
};

/*
 * Fetches once, under a new lease name, into a batch that is zeroed or no longer needed. If the error has outcome_unknown, the
 * caller must release batch->lease. `timeout_ms` does not include the wait for events.
 */
enum annal_code group_batch_fetch(struct annal_client *client,
				  const struct annal_group_fetch *fetch, uint32_t timeout_ms,
				  struct group_batch *batch);
void group_batch_close(struct group_batch *batch);

/* The parameters of group_ack that only workers send. */
struct group_ack_extras {
	uint64_t keep;       /* 0: none */
	const char *stopped; /* NULL: none */
};
enum annal_code group_ack_with(struct annal_client *client, const struct annal_group_ack *ack,
			       struct group_ack_extras extras,
			       struct annal_group_ack_result *result);

/* ---- group_output.c ---- */

/* A handler's output, with derived IDs and metadata. It borrows everything else from the handler's append. */
struct group_output {
	struct annal_append append;
	bool has_own_ids; /* the handler has chosen at least one ID */
	struct annal_write *writes;
	struct annal_new_event *events;
	uint8_t (*ids)[ANNAL_ID_BYTES];
	struct buffer metadata;
};

/* `append` must have passed wire_append_problem(). */
void group_output_init(struct group_output *output, const struct annal_append *append,
		       const char *group, const struct annal_event *cause);
void group_output_close(struct group_output *output);

#endif
