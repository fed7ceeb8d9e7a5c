/*
 * Leasing a consumer group's events, and acknowledging them. A fetch is never resent after an unknown outcome, because its first
 * attempt may hold events. Its lease is released instead, and the next fetch uses a new name.
 */
#include "client/c/group.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "base/text.h"
#include "client/c/require.h"

#include <stdio.h>
#include <unistd.h>

#define WAIT_MS_MAX    10000u
#define HOST_BYTES_MAX 52u
static_assert(HOST_BYTES_MAX + sizeof ":2147483647" <= LIMIT_GROUP_LABEL_BYTES, "HOST:PID fits");

/* ---- fetch ---- */

static void write_member(struct buffer *into, const char *member)
{
	char host[256] = "", shown[HOST_BYTES_MAX + 1], name[LIMIT_GROUP_LABEL_BYTES + 1];

	if (member == NULL) {
		(void)gethostname(host, sizeof host - 1);
		text_copy_printable(span_of_string(host), shown, sizeof shown);
		snprintf(name, sizeof name, "%s:%d", shown, (int)getpid());
	}
	wire_write_text(into, "member", member != NULL ? member : name);
}

static bool fill_deliveries(struct group_batch *batch, struct span attempts_array,
			    struct span keys_array, const struct marks *erased)
{
	MP_UNPACK(attempts, attempts_array);
	MP_UNPACK(keys, keys_array);
	size_t count = batch->events.count;

	if (count > LIMIT_GROUP_FETCH_EVENTS)
		return false;
	memory_free(batch->deliveries);
	batch->deliveries = memory_zeroed(count, sizeof batch->deliveries[0]);
	for (uint32_t i = 0; i < count; i++) {
		struct annal_delivery *delivery = &batch->deliveries[i];

		delivery->event = batch->events.events[i];
		delivery->erased = marks_has(erased, delivery->event.position);
		if (!mp_u64(mp_at(attempts, i), &delivery->attempt) ||
		    !mp_u64(mp_at(keys, i), &delivery->key))
			return false;
	}
	batch->public.deliveries = batch->deliveries;
	batch->public.count = count;
	return true;
}

static bool decode_batch(struct span answer, struct group_batch *batch, uint64_t *log_position)
{
	struct span attempts = {0}, keys = {0}, erased_array = {0};
	struct marks erased = {0};
	uint64_t lease_ms = 0;
	const struct decode_field fields[] = {{"attempts", DECODE_RAW, &attempts},
					      {"keys", DECODE_RAW, &keys},
					      {"erased", DECODE_RAW, &erased_array},
					      {"lease_ms", DECODE_U64, &lease_ms},
					      {"log_position", DECODE_U64, log_position}};
	bool valid =
		decode_in_place(answer, &batch->events, fields, sizeof fields / sizeof fields[0]) &&
		lease_ms <= UINT32_MAX && marks_decode(&erased, erased_array) &&
		fill_deliveries(batch, attempts, keys, &erased);

	batch->public.lease_ms = (uint32_t)lease_ms;
	marks_close(&erased);
	return valid;
}

enum annal_code group_batch_fetch(struct annal_client *client,
				  const struct annal_group_fetch *fetch, uint32_t timeout_ms,
				  struct group_batch *batch)
{
	uint8_t id[ANNAL_ID_BYTES];
	uint64_t log_position = 0;
	struct span answer;

	annal_new_id(id);
	annal_id_format(id, batch->lease);
	batch->public = (struct annal_group_batch){.lease = batch->lease};
	if (fetch->wait_ms > WAIT_MS_MAX)
		return client_fail(client, ANNAL_INVALID_ARGUMENT, "wait_ms must be at most %u",
				   WAIT_MS_MAX);
	struct call *call = group_call_new(client, "group_fetch", fetch->group,
					   3u + (fetch->limit > 0) + (fetch->max_bytes > 0), false);

	if (call == NULL)
		return client->error.public.code;
	struct buffer *bytes = &call->request.bytes;

	wire_write_text(bytes, "lease", batch->lease);
	write_member(bytes, fetch->member);
	mp_put_u64(bytes, "wait_ms", fetch->wait_ms);
	if (fetch->limit > 0)
		mp_put_u64(bytes, "limit", fetch->limit);
	if (fetch->max_bytes > 0)
		mp_put_u64(bytes, "max_bytes", fetch->max_bytes);
	/* The node waits for at most half of the timeout. */
	timeout_ms += 2 * fetch->wait_ms;
	if (timeout_ms > LIMIT_TIMEOUT_MS_MAX)
		timeout_ms = LIMIT_TIMEOUT_MS_MAX;
	if (call_run_into(client, call, timeout_ms, &batch->raw, &answer) != ANNAL_OK)
		return client->error.public.code;
	if (!decode_batch(answer, batch, &log_position))
		return call_bad_answer(client, "group_fetch");
	client_observe(client, log_position);
	if (batch->public.count > 0) /* the handler's reads must include its event */
		client_observe(client, batch->deliveries[batch->public.count - 1].event.position);
	return ANNAL_OK;
}

void group_batch_close(struct group_batch *batch)
{
	memory_free(batch->deliveries);
	decode_events_close(&batch->events);
	buffer_close(&batch->raw);
}

void annal_group_batch_free(struct annal_group_batch *batch)
{
	if (batch == NULL)
		return;
	group_batch_close((struct group_batch *)batch);
	memory_free(batch);
}

/* Releases the lease of a fetch with an unknown outcome, and keeps the fetch's error. Returns whether that succeeded. */
static bool release_unknown(struct annal_client *client, const char *group, const char *lease)
{
	const struct annal_group_ack release = {.group = group, .lease = lease, .release = true};
	struct decode_error error = client_take_error(client);
	enum annal_code code = annal_group_ack(client, &release, NULL);

	if (code == ANNAL_INTERRUPTED) {
		decode_error_close(&error);
		client->error.public.outcome_unknown = true;
		return false;
	}
	error.public.outcome_unknown = code != ANNAL_OK;
	client_restore_error(client, &error);
	return code == ANNAL_OK;
}

enum annal_code annal_group_fetch(struct annal_client *client,
				  const struct annal_group_fetch *fetch,
				  struct annal_group_batch **into)
{
	REQUIRE(client, fetch, into);
	int64_t deadline_ms = clock_monotonic_ms() + client->options.timeout_ms + fetch->wait_ms;
	struct group_batch *batch = memory_zeroed(1, sizeof *batch);

	while (group_batch_fetch(client, fetch, client->options.timeout_ms, batch) != ANNAL_OK) {
		if (client->error.public.outcome_unknown &&
		    release_unknown(client, fetch->group, batch->lease) &&
		    client_error_is_temporary(client) && clock_monotonic_ms() < deadline_ms)
			continue;
		annal_group_batch_free(&batch->public);
		return client->error.public.code;
	}
	*into = &batch->public;
	return ANNAL_OK;
}

struct annal_delivery *annal_delivery_of(const struct annal_event *event)
{
	if (event == NULL)
		return NULL;
	struct annal_event *in_batch = (struct annal_event *)(uintptr_t)event;

	return CONTAINER_OF(in_batch, struct annal_delivery, event);
}

/* ---- ack ---- */

static void write_failure(struct buffer *into, const struct annal_group_failure *failure)
{
	mp_write_map(into, 2u + (failure->reason != NULL) + (failure->retry_ms > 0));
	mp_put_u64(into, "position", failure->position);
	mp_put_bool(into, "park", failure->park);
	if (failure->reason != NULL)
		wire_write_text(into, "reason", failure->reason);
	if (failure->retry_ms > 0)
		mp_put_u64(into, "retry_ms",
			   failure->retry_ms == ANNAL_GROUP_ZERO ? 0 : failure->retry_ms);
}

static bool decode_acked(struct annal_client *client, struct span answer,
			 struct annal_group_ack_result *result)
{
	struct span stale = {0};
	const struct decode_field fields[] = {{"stale", DECODE_RAW, &stale},
					      {"held", DECODE_U64, &result->held}};

	result->held = UINT64_MAX;
	if (!DECODE_FIELDS(answer, fields) || result->held == UINT64_MAX ||
	    !marks_decode(&client->stale, stale))
		return false;
	result->stale = (const void *)client->stale.positions.data;
	result->stale_count = client->stale.positions.size / sizeof result->stale[0];
	return true;
}

enum annal_code group_ack_with(struct annal_client *client, const struct annal_group_ack *ack,
			       struct group_ack_extras extras,
			       struct annal_group_ack_result *result)
{
	const char *problem = wire_ack_problem(ack);
	struct annal_group_ack_result decoded;
	struct span answer;

	if (problem != NULL)
		return client_fail(client, ANNAL_INVALID_ARGUMENT, "%s", problem);
	struct call *call = group_call_new(client, "group_ack", ack->group,
					   5u + (extras.keep > 0) + (extras.stopped != NULL), true);

	if (call == NULL)
		return client->error.public.code;
	struct buffer *bytes = &call->request.bytes;

	wire_write_text(bytes, "lease", ack->lease);
	wire_write_positions(bytes, ack->positions, ack->positions_count);
	mp_put_array(bytes, "failed", (uint32_t)ack->failed_count);
	for (size_t i = 0; i < ack->failed_count; i++)
		write_failure(bytes, &ack->failed[i]);
	mp_put_bool(bytes, "renew", ack->renew);
	mp_put_bool(bytes, "release", ack->release);
	if (extras.keep > 0) {
		mp_put_array(bytes, "keep", 1);
		mp_write_u64(bytes, extras.keep);
	}
	if (extras.stopped != NULL)
		wire_write_text(bytes, "stopped", extras.stopped);
	if (call_run(client, call, 0, &answer) != ANNAL_OK)
		return client->error.public.code;
	if (!decode_acked(client, answer, &decoded))
		return call_bad_answer(client, "group_ack");
	if (result != NULL)
		*result = decoded;
	return ANNAL_OK;
}

enum annal_code annal_group_ack(struct annal_client *client, const struct annal_group_ack *ack,
				struct annal_group_ack_result *result)
{
	REQUIRE(client, ack);
	return group_ack_with(client, ack, (struct group_ack_extras){0}, result);
}
