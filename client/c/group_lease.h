/*
 * A worker's current lease, and the acknowledgments that the cluster has not confirmed yet.
 *
 * A handler can block for any amount of time, so a second thread, the keeper, renews the lease and sends the acknowledgments
 * with its own client. The worker holds the lock except while its handler runs, and the keeper holds it during each request.
 * Their requests therefore never overlap, and acknowledgments reach the leader in order. The keeper connects only when it has
 * something to send, and reports no errors: the worker meets the same ones after the handler has returned.
 *
 * If a handler is still running when its batch is overdue, the keeper returns all other keys to the group.
 */
#ifndef CLIENT_GROUP_LEASE_H
#define CLIENT_GROUP_LEASE_H

#include "client/c/group.h"

#include <pthread.h>

#define GROUP_BATCH_MS_MAX 3000 /* then idle workers get the rest of the batch */

struct group_lease {
	const char *group, *name;
	uint32_t lease_ms;
	uint64_t held; /* as far as the worker knows; 0: the lease has ended */
	int64_t renew_at_ms;
	int64_t overdue_at_ms;
	uint64_t current;    /* the position of the handler's event */
	bool has_other_keys; /* the keeper has to return them once the batch is overdue */

	struct buffer done; /* uint64_t: positions that are handled but not acknowledged */
	int64_t ack_at_ms;  /* for `done` */
	/* `done` was sent without a response. An append must not repeat it: the lease may no longer hold those positions. */
	bool is_unconfirmed;

	pthread_mutex_t lock;
	pthread_t keeper;
	struct annal_client *keeper_client;
	atomic_bool handler_runs;
	bool keeper_gave_up; /* on this lease */
	bool is_closing;
};

/* Starts the keeper. If that fails, returns the client's error, and the lease must not be closed. */
enum annal_code group_lease_init(struct group_lease *lease, struct annal_client *client,
				 const char *group);
void group_lease_close(struct group_lease *lease);

/* Takes over the lease of a fetch. The batch must outlive its use. */
void group_lease_begin(struct group_lease *lease, const struct annal_group_batch *batch);
/* The keeper is in charge between these two calls, and the worker must not touch the lease. */
void group_lease_enter_handler(struct group_lease *lease, uint64_t position);
void group_lease_leave_handler(struct group_lease *lease);

void group_lease_add_done(struct group_lease *lease, uint64_t position);
/* Returns whether acknowledgments or a renewal must be sent now. */
bool group_lease_is_due(const struct group_lease *lease);
/* Returns whether the batch has taken too long. No further event of it may be handled, because it may have been returned. */
bool group_lease_is_overdue(const struct group_lease *lease);
/* Sends the acknowledgments and `failure`, which may be NULL, and then renews or releases the lease. */
enum annal_code group_lease_send(struct group_lease *lease, struct annal_client *client,
				 const struct annal_group_failure *failure, bool release);
/* Appends the output of the event at `position`, and acknowledges that event and `done` with it. Requires !is_unconfirmed. */
enum annal_code group_lease_append(struct group_lease *lease, struct annal_client *client,
				   const struct annal_append *append, uint64_t position);

#endif
