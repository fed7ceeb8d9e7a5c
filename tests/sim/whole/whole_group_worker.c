/*
 * The workers of consumer groups. Under faults they acknowledge, fail, stall and release at random, and also misbehave: they
 * acknowledge out of order and use the leases of other workers. Afterward they drain the groups.
 */
#include "storage/format/record.h"
#include "tests/sim/whole/whole_group.h"

#include <stdio.h>
#include <string.h>

#define RETRIES 3u /* of an append with an unknown outcome */

struct worker {
	struct whole_client client;
	uint32_t lease;
	uint32_t open; /* a bit for each event of the lease that the worker has not handled */
};

/* The lease that other workers interfere with: the one that was delivered or began an append last. */
static uint32_t last_used;

static bool is_draining(void)
{
	return whole.ending;
}

static void write_lease(struct buffer *into, uint32_t number)
{
	char name[16];

	snprintf(name, sizeof name, "%u", number);
	mp_write_string(into, name);
}

static void begin_call(struct call *call, struct worker *worker, const char *method, uint32_t lease)
{
	call_init(call, &worker->client, method);
	call_add_text(call, "group", whole_groups[lease_of(lease)->group].name);
	write_lease(call_add(call, "lease"), lease);
}

static void write_positions(struct buffer *into, const struct whole_lease *lease, uint32_t events)
{
	mp_write_array(into, (uint32_t)__builtin_popcount(events));
	for (uint32_t i = 0; i < lease->count; i++)
		if ((events >> i & 1) != 0)
			mp_write_u64(into, lease->events[i].position);
}

static bool is_listed(struct span array, uint64_t number)
{
	struct mp_reader reader = mp_reader_of(array);
	uint64_t element;
	uint32_t count;

	for (bool valid = mp_read_array(&reader, &count); valid && mp_read_u64(&reader, &element);)
		if (element == number)
			return true;
	return false;
}

/* ---- fetching ---- */

static struct annal_bytes bytes_of(struct span span)
{
	return (struct annal_bytes){span.data, span.size};
}

static void check_event(const struct call *call, const struct record *record)
{
	struct annal_bytes tags[LIMIT_TAGS];
	struct annal_event event = {.position = record->position,
				    .version = record->version,
				    .created_ns = record->created,
				    .stream = bytes_of(record->stream),
				    .type = bytes_of(record->type),
				    .data = bytes_of(record->data),
				    .tags = tags,
				    .tags_count = record->tag_count};

	for (uint32_t i = 0; i < record->tag_count; i++)
		tags[i] = bytes_of(record->tags[i]);
	memcpy(event.id, record->id, sizeof event.id);
	if (model_check_event(os_current()->name, &event, call->floor) == NULL)
		return;
	if (record->data.size == 0 && !is_listed(field_raw(call->result, "erased"), event.position))
		os_violation("group_fetch does not report that event %" PRIu64 " is erased",
			     event.position);
	if (!model_was_deliverable(event.position, call->floor))
		os_violation("group_fetch delivers event %" PRIu64 ", which was deleted before",
			     event.position);
}

/* Returns whether the response has exactly what the journal has dealt to the lease. */
static bool is_as_dealt(const struct call *call, const struct whole_lease *lease)
{
	struct mp_reader events = mp_reader_of(field_raw(call->result, "events"));
	struct mp_reader attempts = mp_reader_of(field_raw(call->result, "attempts"));
	struct record record;
	struct span raw;
	uint64_t attempt;
	uint32_t count;

	if (!mp_read_array(&attempts, &count) || !mp_read_array(&events, &count) ||
	    count != lease->count)
		return false;
	for (uint32_t i = 0; i < count; i++) {
		if (!mp_read_raw(&events, &raw) || record_parse(raw, &record) != 0 ||
		    !mp_read_u64(&attempts, &attempt) ||
		    record.position != lease->events[i].position ||
		    attempt != lease->events[i].attempt)
			return false;
		check_event(call, &record);
	}
	return true;
}

/* Returns false if it has no events. */
static bool fetch(struct worker *worker, uint32_t group)
{
	uint32_t limit = is_draining() ? WHOLE_FETCH_EVENTS
				       : (uint32_t)WHOLE_PICK(1, 3, 6, WHOLE_FETCH_EVENTS);
	struct call call;

	worker->lease = lease_new(group, limit);
	struct whole_lease *lease = lease_of(worker->lease);

	begin_call(&call, worker, "group_fetch", worker->lease);
	call_add_number(&call, "limit", limit);
	call_add_number(&call, "wait_ms", WHOLE_PICK(0, 20, 200));
	if (os_chance(100))
		call_add_number(&call, "max_bytes", os_between(1, 2000));
	if (!call_write(&call) || group_is_absent(&call))
		return false;
	whole_sick_note_progress();
	/* A reset or a widening may discard a lease before the journal has it. */
	if (lease->count == 0 && (whole_groups[group].changed_at > call.floor ||
				  whole_groups[group].widened_at > call.floor))
		return false;
	if (!is_as_dealt(&call, lease) || lease->was_withdrawn)
		os_violation(
			"group_fetch responds with other events than lease %u has in the journal",
			worker->lease);
	if (lease->count == 0)
		return false;
	lease->is_delivered = true;
	last_used = worker->lease;
	worker->open = (1U << lease->count) - 1;
	whole_saw(WHOLE_SEEN_GROUP_FETCHED);
	return true;
}

/* ---- group_ack ---- */

struct ack {
	uint32_t lease;
	uint32_t done, failed; /* sets of the lease's events */
	bool releases;
};

static void write_failure(struct buffer *into, uint64_t position)
{
	mp_write_map(into, 3);
	mp_put_u64(into, "position", position);
	mp_put_string(into, "reason", "it failed");
	if (os_chance(900))
		mp_put_bool(into, "park", is_draining() || os_chance(100));
	else
		mp_put_u64(into, "retry_ms", os_between(0, 100));
}

/* An acknowledgment that was reported as successful is in the journal. */
static void check_acked(const struct call *call, const struct whole_lease *lease, uint32_t events)
{
	const struct whole_group *group = &whole_groups[lease->group];

	for (uint32_t i = 0; i < lease->count && group->changed_at <= lease->dealt_at; i++)
		if ((events >> i & 1) != 0 &&
		    !is_listed(field_raw(call->result, "stale"), lease->events[i].position) &&
		    group->events[lease->events[i].position].fate != WHOLE_FATE_ACKED)
			os_violation("%s reports success, but event %" PRIu64
				     " is not acknowledged in the journal",
				     call->method, lease->events[i].position);
}

/* Returns whether the call succeeded. */
static bool send_ack(struct worker *worker, const struct ack *ack)
{
	struct whole_lease *lease = lease_of(ack->lease);
	struct call call;

	begin_call(&call, worker, "group_ack", ack->lease);
	write_positions(call_add(&call, "positions"), lease, ack->done);
	mp_write_array(call_add(&call, "failed"), (uint32_t)__builtin_popcount(ack->failed));
	for (uint32_t i = 0; i < lease->count; i++) {
		lease->events[i].ack_sent |= (ack->done >> i & 1) != 0;
		lease->events[i].failure_sent |= (ack->failed >> i & 1) != 0;
		if ((ack->failed >> i & 1) != 0)
			write_failure(&call.arguments, lease->events[i].position);
	}
	lease->release_sent |= ack->releases;
	mp_write_bool(call_add(&call, "release"), ack->releases);
	mp_write_bool(call_add(&call, "renew"), os_chance(300));
	if (ack->releases && ack->lease % 4 == 0)
		mp_write_string(call_add(&call, "stopped"), "stopped");
	if (!call_write(&call) || (call.code == ANNAL_INVALID_ARGUMENT && lease->is_contested) ||
	    group_is_absent(&call))
		return false;
	check_acked(&call, lease, ack->done);
	return true;
}

/* Sends any acknowledgment for a lease that its worker may be using right now. */
static void interfere(struct worker *worker)
{
	struct whole_lease *lease = lease_of(last_used);
	uint32_t event = 1U << os_between(0, lease->count - 1);
	unsigned what = (unsigned)os_between(0, 2);

	lease->is_contested = true;
	(void)send_ack(worker, &(struct ack){.lease = last_used,
					     .done = what == 0 ? event : 0,
					     .failed = what == 1 ? event : 0,
					     .releases = what == 2});
}

/* ---- append with ack ---- */

static void add_events(struct call *call, const struct annal_write *write)
{
	const struct annal_new_event *event = &write->events[0];
	struct buffer *into = &call->arguments;

	call_add_text(call, "stream", write->stream);
	if (write->expect.kind == ANNAL_EXPECT_VERSION)
		call_add_number(call, "expected_version", write->expect.version);
	mp_write_array(call_add(call, "events"), 1);
	mp_write_map(into, 4);
	mp_put_bin(into, "id", span_of(event->id, ANNAL_ID_BYTES));
	mp_put_string(into, "type", event->type);
	mp_put_bin(into, "data", span_of(event->data.data, event->data.size));
	mp_put_array(into, "tags", (uint32_t)event->tags_count);
	if (event->tags_count > 0)
		mp_write_string(into, event->tags[0]);
}

static void send_append(struct worker *worker, uint32_t number)
{
	struct whole_append *append = &model.appends[number];
	struct whole_lease *lease = lease_of(append->ack_lease);
	uint64_t floors[WHOLE_WRITES];
	struct call call;

	/* A duplicate is acknowledged by a delta. */
	for (uint32_t i = 0; i < lease->count && append->result != WHOLE_OPEN; i++)
		lease->events[i].ack_sent |= (append->ack_events >> i & 1) != 0;
	client_note_floors(append, floors);
	call_init(&call, &worker->client, "append");
	add_events(&call, client_make_request(append, worker->client.number)->writes);
	mp_write_map(call_add(&call, "ack"), 3);
	mp_put_string(&call.arguments, "group", whole_groups[lease->group].name);
	mp_write_string(&call.arguments, "lease");
	write_lease(&call.arguments, append->ack_lease);
	mp_write_string(&call.arguments, "positions");
	write_positions(&call.arguments, lease, append->ack_events);
	(void)call_write(&call);
	if (call.code == ANNAL_INVALID_ARGUMENT && lease->is_contested) {
		append->once_unknown |= call.unknown;
		if (append->result == WHOLE_OPEN)
			append->result = WHOLE_REFUSED;
		return;
	}
	const struct annal_append_result result = {
		.first_position = field_number(call.result, "first_position"),
		.position = field_number(call.result, "position"),
		.version = field_number(call.result, "version"),
		.duplicate = span_equal_string(field_raw(call.result, "duplicate"), "\xc3")};

	if (call.code == ANNAL_LEASE_LOST) {
		append->rejections |= 1U << STATUS_LEASE_LOST;
		whole_saw(WHOLE_SEEN_GROUP_LEASE_LOST);
	}
	client_take_outcome(&worker->client, number, call.code, &result, call.error, floors);
}

/* Returns whether the append was stored. */
static bool append_output(struct worker *worker, uint32_t events)
{
	uint32_t number = client_draw_output(&worker->client);
	struct whole_append *append = &model.appends[number];

	append->ack_lease = last_used = worker->lease;
	append->ack_events = events;
	if (os_chance((unsigned)whole.limits.group_resets * 5))
		os_wake_one(&last_used);
	send_append(worker, number);
	for (unsigned i = 0; i < RETRIES && append->result == WHOLE_UNKNOWN && !is_draining(); i++)
		send_append(worker, number);
	if (append->result == WHOLE_OK && os_chance(100))
		send_append(worker, number);
	return append->result == WHOLE_OK;
}

/* ---- handling a batch ---- */

static bool is_poison(const struct whole_lease *lease, uint32_t index)
{
	return lease->events[index].position % whole.limits.poison_every == 0;
}

/* Group 0 still parks its poison events, so that the other streams must get past their backlogs. */
static bool drain_batch(struct worker *worker)
{
	const struct whole_lease *lease = lease_of(worker->lease);
	struct ack ack = {.lease = worker->lease, .releases = true};

	for (uint32_t i = 0; i < lease->count && ack.failed == 0; i++)
		*(lease->group == 0 && is_poison(lease, i) ? &ack.failed : &ack.done) |=
			worker->open & 1U << i;
	worker->open = 0;
	return send_ack(worker, &ack);
}

/* Returns the first few open events, up to one that fails. Sets *failed to that event. */
static uint32_t draw_done(const struct worker *worker, uint32_t *failed)
{
	const struct whole_lease *lease = lease_of(worker->lease);
	uint32_t done = 0;

	for (uint32_t i = 0; i < lease->count && (done == 0 || os_chance(750)); i++) {
		if ((worker->open >> i & 1) == 0)
			continue;
		if (is_poison(lease, i) || os_chance(30)) {
			*failed = 1U << i;
			break;
		}
		done |= 1U << i;
	}
	return done;
}

/* Returns false if the worker gives up the batch. */
static bool handle_some(struct worker *worker)
{
	struct ack ack = {.lease = worker->lease};
	bool is_done;

	if (is_draining())
		return drain_batch(worker);
	ack.done = draw_done(worker, &ack.failed);
	if (os_chance(20)) {
		lease_of(worker->lease)->is_contested = true;
		ack.done &= ack.done - 1; /* without its first event */
	}
	if (ack.done != 0 && os_chance(400)) {
		ack.failed = 0;
		is_done = append_output(worker, ack.done);
	} else {
		is_done = send_ack(worker, &ack);
	}
	worker->open &= ~(ack.done | ack.failed);
	return is_done;
}

static void handle_batch(struct worker *worker)
{
	while (worker->open != 0 && !os.violated) {
		if (!is_draining() && os_chance(15))
			os_sleep(os_between(50, 500) * OS_MS);
		if (!is_draining() && os_chance(10))
			return; /* as if it were killed */
		if (!handle_some(worker) || (!is_draining() && os_chance(50))) {
			(void)send_ack(worker,
				       &(struct ack){.lease = worker->lease, .releases = true});
			return;
		}
	}
}

/* ---- the program ---- */

/* The first group keeps its parked events to the end. The others are unparked, and must then drain again. */
static bool is_finished(struct worker *worker, uint32_t group)
{
	if (whole.appending > 0 || !group_is_drained(&whole_groups[group]))
		return false;
	if (group == 0 || group_count_parked(&whole_groups[group]) == 0)
		return true;
	group_unpark_all(&worker->client, group);
	return false;
}

/* Returns false once every group is finished. */
static bool work(struct worker *worker)
{
	uint32_t first = (uint32_t)os_between(0, WHOLE_GROUPS - 1);

	for (uint32_t i = 0; i < WHOLE_GROUPS; i++) {
		uint32_t group = (first + i) % WHOLE_GROUPS;

		if (is_draining() && is_finished(worker, group))
			continue;
		if (!is_draining() && !whole_groups[group].table.exists)
			group_create(&worker->client, group, false);
		else if (!is_draining() && last_used != 0 && os_chance(100))
			interfere(worker);
		else if (fetch(worker, group))
			handle_batch(worker);
		else
			os_sleep(os_between(1, 50) * OS_MS);
		return true;
	}
	return false;
}

/* Pauses between two batches. A worker that begins an append may interrupt this, to have its group reset or widened meanwhile. */
static void rest(struct worker *worker)
{
	if (!os_wait(&last_used, os.now + os_between(0, whole.limits.work_ns)))
		return;
	const struct whole_lease *lease = lease_of(last_used);

	os_sleep(os_between(0, os.profile.latency_high_ns));
	if (whole.limits.widens && os_chance(700))
		group_widen(&worker->client, lease->group);
	else
		group_rewind(&worker->client, lease);
}

static void *run_worker(void *arg)
{
	struct worker *worker = arg;

	client_connect(&worker->client);
	while (!os.violated && work(worker)) {
		client_reconnect_sometimes(&worker->client);
		if (!is_draining())
			rest(worker);
	}
	annal_client_free(worker->client.handles[0]);
	annal_client_free(worker->client.handles[1]);
	memory_free(worker);
	whole.working--;
	os_process_exit(0);
}

void whole_workers_start(void)
{
	for (unsigned i = 0; i < WHOLE_WORKERS; i++) {
		struct worker *worker = memory_zeroed(1, sizeof *worker);

		worker->client.number = WHOLE_WRITERS - WHOLE_WORKERS + i;
		worker->client.process = whole.workers[i];
		worker->client.calm = true; /* nobody waits for its appends */
		whole.working++;
		os_process_start(whole.workers[i], run_worker, worker);
	}
}
