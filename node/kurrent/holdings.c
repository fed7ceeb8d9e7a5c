#include "node/kurrent/holdings.h"

#include "base/container_of.h"
#include "base/memory.h"
#include "base/mp_tree.h"

#include <inttypes.h>
#include <stdio.h>

static_assert(sizeof(uintptr_t) >= sizeof(uint64_t), "a lease's number is passed as an `arg`");

struct held_lease {
	uint64_t number;
	uint32_t held;
	uint32_t held_at_renewal;
	bool is_abandoned;           /* it is left to expire */
	struct buffer acked, failed; /* elements of the next group_ack */
	uint32_t acked_count, failed_count;
	struct hash_table_link by_number;
	LIST_ENTRY(held_lease) in_all, in_changed;
};

void holdings_put_names(const struct holdings *holdings, uint64_t lease, struct buffer *params)
{
	char name[17];

	snprintf(name, sizeof name, "%016" PRIx64, lease);
	mp_put_str(params, "group", holdings->group);
	mp_put_string(params, "lease", name);
}

static struct held_lease *find_lease(const struct holdings *holdings, uint64_t number)
{
	for (struct hash_table_link *link =
		     hash_table_first(&holdings->leases, hash_table_hash_number(number));
	     link != NULL; link = hash_table_next(link))
		if (CONTAINER_OF(link, struct held_lease, by_number)->number == number)
			return CONTAINER_OF(link, struct held_lease, by_number);
	return NULL;
}

struct held_event *holdings_find(const struct holdings *holdings, uint64_t position)
{
	for (struct hash_table_link *link =
		     hash_table_first(&holdings->events, hash_table_hash_number(position));
	     link != NULL; link = hash_table_next(link))
		if (CONTAINER_OF(link, struct held_event, by_position)->position == position)
			return CONTAINER_OF(link, struct held_event, by_position);
	return NULL;
}

static void leave_lease(struct holdings *holdings, struct held_event *event)
{
	event->lease->held--;
	if (!LIST_IS_LINKED(event->lease, in_changed))
		LIST_INSERT_HEAD(&holdings->changed, event->lease, in_changed);
}

struct held_event *holdings_add(struct holdings *holdings, uint64_t lease, uint64_t position,
				uint64_t attempt)
{
	struct held_lease *into = find_lease(holdings, lease);
	struct held_event *event = holdings_find(holdings, position);

	if (into == NULL) {
		into = memory_zeroed(1, sizeof *into);
		into->number = lease;
		hash_table_put(&holdings->leases, &into->by_number, hash_table_hash_number(lease));
		LIST_INSERT_HEAD(&holdings->all, into, in_all);
	}
	into->held++;
	if (event != NULL) {
		leave_lease(holdings, event);
		event->lease = into;
		return NULL;
	}
	event = memory_zeroed(1, sizeof *event);
	event->position = position;
	event->attempt = attempt;
	event->lease = into;
	hash_table_put(&holdings->events, &event->by_position, hash_table_hash_number(position));
	return event;
}

void holdings_forget(struct holdings *holdings, struct held_event *event)
{
	leave_lease(holdings, event);
	hash_table_remove(&holdings->events, &event->by_position);
	memory_free(event);
}

void holdings_ack(struct holdings *holdings, struct held_event *event)
{
	mp_write_u64(&event->lease->acked, event->position);
	event->lease->acked_count++;
	holdings_forget(holdings, event);
}

void holdings_fail(struct holdings *holdings, struct held_event *event, bool parks,
		   const char *reason)
{
	struct buffer *into = &event->lease->failed;

	mp_write_map(into, 3);
	mp_put_u64(into, "position", event->position);
	mp_put_bool(into, "park", parks);
	mp_put_string(into, "reason", reason);
	event->lease->failed_count++;
	holdings_forget(holdings, event);
}

static void send_outcomes(const struct holdings *holdings, struct grpc_call *worker,
			  struct held_lease *lease, bool releases)
{
	struct buffer params = {0};

	mp_write_map(&params, 5);
	holdings_put_names(holdings, lease->number, &params);
	mp_put_array(&params, "positions", lease->acked_count);
	buffer_append_span(&params, buffer_span(&lease->acked));
	mp_put_array(&params, "failed", lease->failed_count);
	buffer_append_span(&params, buffer_span(&lease->failed));
	mp_put_bool(&params, "release", releases);
	grpc_invoke(worker, "group_ack", buffer_span(&params), NULL, NULL);
	buffer_close(&params);
	buffer_close(&lease->acked);
	buffer_close(&lease->failed);
	lease->acked_count = lease->failed_count = 0;
}

void holdings_flush(struct holdings *holdings, struct grpc_call *worker, uint64_t open_lease)
{
	struct held_lease *next;

	for (struct held_lease *lease = LIST_FIRST(&holdings->changed); lease != NULL;
	     lease = next) {
		next = LIST_NEXT(lease, in_changed);
		if (lease->number == open_lease)
			continue;
		LIST_UNLINK(lease, in_changed);
		send_outcomes(holdings, worker, lease, lease->held == 0);
		if (lease->held > 0)
			continue;
		LIST_REMOVE(lease, in_all);
		hash_table_remove(&holdings->leases, &lease->by_number);
		memory_free(lease);
	}
}

static void invoke_flag(const struct holdings *holdings, struct grpc_call *worker, uint64_t lease,
			const char *flag, grpc_answered *answered)
{
	struct buffer params = {0};

	mp_write_map(&params, 3);
	holdings_put_names(holdings, lease, &params);
	mp_put_bool(&params, flag, true);
	grpc_invoke(worker, "group_ack", buffer_span(&params), answered, (void *)(uintptr_t)lease);
	buffer_close(&params);
}

void holdings_release(const struct holdings *holdings, struct grpc_call *worker, uint64_t lease)
{
	invoke_flag(holdings, worker, lease, "release", NULL);
}

void holdings_renew(struct holdings *holdings, struct grpc_call *worker, uint64_t open_lease,
		    grpc_answered *answered)
{
	struct held_lease *lease;

	LIST_FOREACH (lease, &holdings->all, in_all) {
		lease->held_at_renewal =
			lease->number == open_lease
				? UINT32_MAX
				: lease->held + lease->acked_count + lease->failed_count;
		if (!lease->is_abandoned)
			invoke_flag(holdings, worker, lease->number, "renew", answered);
	}
}

/* If the group counts more events than this side, an outcome was lost. If it counts none, the lease has expired. */
void holdings_renewed(struct holdings *holdings, void *arg, struct span result)
{
	struct held_lease *lease = find_lease(holdings, (uintptr_t)arg);
	MP_UNPACK(map, result);
	uint64_t held;

	if (lease != NULL && mp_u64(mp_get(map, "held"), &held) &&
	    (held == 0 || held > lease->held_at_renewal))
		lease->is_abandoned = true;
}

void holdings_close(struct holdings *holdings, struct grpc_call *worker)
{
	holdings_flush(holdings, worker, 0);
	hash_table_close(&holdings->leases);
	hash_table_close(&holdings->events);
}
