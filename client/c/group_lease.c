#include "client/c/group_lease.h"

#include "base/assert.h"
#include "base/clock.h"

#include <signal.h>
#include <time.h>

#define KEEPER_TICK_MS 20
#define ACK_DELAY_MS   (100 - KEEPER_TICK_MS)

/* ---- requests ---- */

void group_lease_begin(struct group_lease *lease, const struct annal_group_batch *batch)
{
	lease->name = batch->lease;
	lease->lease_ms = batch->lease_ms;
	lease->held = batch->count;
	lease->renew_at_ms = clock_monotonic_ms() + batch->lease_ms / 3;
	lease->overdue_at_ms = clock_monotonic_ms() + GROUP_BATCH_MS_MAX;
	lease->has_other_keys = batch->count > 1;
	buffer_clear(&lease->done);
	lease->is_unconfirmed = false;
	lease->keeper_gave_up = false;
}

void group_lease_add_done(struct group_lease *lease, uint64_t position)
{
	if (lease->done.size == 0)
		lease->ack_at_ms = clock_monotonic_ms() + ACK_DELAY_MS;
	buffer_append(&lease->done, &position, sizeof position);
}

bool group_lease_is_due(const struct group_lease *lease)
{
	int64_t now_ms = clock_monotonic_ms();

	return lease->held > 0 && (now_ms >= lease->renew_at_ms ||
				   (lease->done.size > 0 && now_ms >= lease->ack_at_ms));
}

bool group_lease_is_overdue(const struct group_lease *lease)
{
	return clock_monotonic_ms() >= lease->overdue_at_ms;
}

static struct annal_group_ack ack_of_done(const struct group_lease *lease)
{
	return (struct annal_group_ack){.group = lease->group,
					.lease = lease->name,
					.positions = (const void *)lease->done.data,
					.positions_count = lease->done.size / sizeof(uint64_t)};
}

static enum annal_code send_ack(struct group_lease *lease, struct annal_client *client,
				const struct annal_group_failure *failure, bool release,
				uint64_t keep)
{
	struct annal_group_ack ack = ack_of_done(lease);
	struct annal_group_ack_result result;
	int64_t sent_ms = clock_monotonic_ms();

	ack.failed = failure;
	ack.failed_count = failure != NULL;
	ack.renew = !release;
	ack.release = release;
	enum annal_code code =
		group_ack_with(client, &ack, (struct group_ack_extras){.keep = keep}, &result);

	lease->is_unconfirmed = code != ANNAL_OK && lease->done.size > 0;
	if (code != ANNAL_OK)
		return code;
	buffer_clear(&lease->done);
	lease->held = result.held;
	lease->renew_at_ms = sent_ms + lease->lease_ms / 3;
	return ANNAL_OK;
}

enum annal_code group_lease_send(struct group_lease *lease, struct annal_client *client,
				 const struct annal_group_failure *failure, bool release)
{
	return send_ack(lease, client, failure, release, 0);
}

enum annal_code group_lease_append(struct group_lease *lease, struct annal_client *client,
				   const struct annal_append *append, uint64_t position)
{
	struct annal_append_result result;

	ASSERT(!lease->is_unconfirmed);
	group_lease_add_done(lease, position);
	const struct annal_group_ack ack = ack_of_done(lease);
	const struct annal_append_options options = {.size = sizeof options, .ack = &ack};
	enum annal_code code = annal_append_with(client, append, &options, &result);

	if (code != ANNAL_OK) {
		lease->done.size -= sizeof position;
		return code;
	}
	buffer_clear(&lease->done);
	lease->held -= ack.positions_count < lease->held ? ack.positions_count : lease->held;
	/* A duplicate succeeds even without a lease, so the lease must be checked before the next event. */
	if (result.duplicate)
		lease->renew_at_ms = 0;
	return ANNAL_OK;
}

/* ---- the keeper ---- */

static void tend(struct group_lease *lease)
{
	struct annal_client *client = lease->keeper_client;

	if (lease->has_other_keys && group_lease_is_overdue(lease))
		lease->has_other_keys =
			send_ack(lease, client, NULL, false, lease->current) != ANNAL_OK &&
			client_error_is_temporary(client);
	else if (group_lease_is_due(lease) &&
		 group_lease_send(lease, client, NULL, false) != ANNAL_OK)
		lease->keeper_gave_up = !client_error_is_temporary(client);
}

static void *keep(void *arg)
{
	const struct timespec tick = {.tv_nsec = KEEPER_TICK_MS * 1000000L};
	struct group_lease *lease = arg;

	pthread_mutex_lock(&lease->lock);
	while (!lease->is_closing) {
		if (atomic_load(&lease->handler_runs) && !lease->keeper_gave_up)
			tend(lease);
		pthread_mutex_unlock(&lease->lock);
		nanosleep(&tick, NULL);
		pthread_mutex_lock(&lease->lock);
	}
	pthread_mutex_unlock(&lease->lock);
	return NULL;
}

void group_lease_enter_handler(struct group_lease *lease, uint64_t position)
{
	lease->current = position;
	atomic_store(&lease->handler_runs, true);
	pthread_mutex_unlock(&lease->lock);
}

/* The flag is cleared first, so that the keeper starts no further request while the worker waits for the lock. */
void group_lease_leave_handler(struct group_lease *lease)
{
	atomic_store(&lease->handler_runs, false);
	pthread_mutex_lock(&lease->lock);
}

static void free_resources(struct group_lease *lease)
{
	pthread_mutex_destroy(&lease->lock);
	annal_client_free(lease->keeper_client);
	buffer_close(&lease->done);
}

enum annal_code group_lease_init(struct group_lease *lease, struct annal_client *client,
				 const char *group)
{
	sigset_t all, before;

	*lease = (struct group_lease){.group = group, .keeper_client = client_clone(client)};
	if (lease->keeper_client == NULL)
		return client->error.public.code;
	pthread_mutex_init(&lease->lock, NULL);
	pthread_mutex_lock(&lease->lock);
	/* Signals are for the threads of the application. */
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	int status = pthread_create(&lease->keeper, NULL, keep, lease);

	pthread_sigmask(SIG_SETMASK, &before, NULL);
	if (status == 0)
		return ANNAL_OK;
	pthread_mutex_unlock(&lease->lock);
	free_resources(lease);
	return client_fail(client, ANNAL_INTERNAL, "cannot start a thread to renew leases: %s",
			   strerror(status));
}

void group_lease_close(struct group_lease *lease)
{
	lease->is_closing = true;
	pthread_mutex_unlock(&lease->lock);
	pthread_join(lease->keeper, NULL);
	free_resources(lease);
}
