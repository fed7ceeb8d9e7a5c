/*
 * Clients and an apply thread around the leader's queue of writes, in virtual time. Every run checks the guarantees: a connection's
 * writes keep their order, a write without an ID is applied once, and one with the outcome "none" never.
 */
#ifndef TESTS_INTAKE_MODEL_H
#define TESTS_INTAKE_MODEL_H

#include "tests/unit/node/whole_node.h"
#include "tests/unit/unit.h"
#include "tests/unit/virtual_clock.h"

#define APPENDS_MAX 30000u
#define APPEND_US   2000 /* so 500 per second */
#define CALL_MS     5000
#define BACKOFF_MS  50
#define ITEM_BYTES  100
#define SCAN        ", condition: {fail_if: [{stream_prefix: 'x'}]}"
#define UNIQUE      ", condition: {fail_if: [{tags: ['x']}]}"

enum result { WAITS, STORED, NONE, UNKNOWN, NO_LEADER, RESULTS };

struct writer {
	struct fake_client client;
	struct writer *through; /* the node that forwards its appends, or NULL */
	const char *extra;
	bool retries; /* like the libraries: each attempt gets half of what is left of CALL_MS */
	bool may_reorder;
	bool is_worker;  /* it sends the next append as soon as it has a result */
	int timeout_ms;  /* of a worker's appends */
	int64_t cost_us; /* of each of its writes; 0: run.append_us */
	uint32_t last_stored, results[RESULTS];
	int64_t slowest_ms;
};

static struct whole_node whole;
static int64_t now_ms;
static struct {
	struct writer writers[32];
	struct {
		struct writer *writer;
		const char *call; /* the method and its own parameters; NULL: an append */
		int64_t sent_ms, retry_ms;
		enum result result;
		bool is_stored, was_unknown;
	} appends[APPENDS_MAX];
	uint32_t count, retries[APPENDS_MAX], retries_begun, retries_sent;
	int64_t append_us, idle_us;
	uint64_t applied_bytes, applied_us;
} run;
static struct writer *const heavy = &run.writers[0], *const light = &run.writers[1];

static void send_attempt(uint32_t number, int timeout_ms)
{
	struct writer *writer = run.appends[number].writer;
	static char message[8000];

	if (run.appends[number].call != NULL)
		snprintf(message, sizeof message, "[0, %u, %s, strict: true, timeout_ms: %d}]]",
			 number, run.appends[number].call, timeout_ms);
	else if (writer->retries)
		snprintf(message, sizeof message,
			 "[0, %u, 'append', [{stream: 's', strict: true, timeout_ms: %d, events: "
			 "[{type: 'T', data: '', id: '00000000-0000-7000-8000-%012u'}]%s}]]",
			 number, timeout_ms, number, writer->extra);
	else
		snprintf(message, sizeof message,
			 "[0, %u, 'append', [{stream: 's', strict: true, timeout_ms: %d, events: "
			 "[{type: 'T', data: ''}]%s}]]",
			 number, timeout_ms, writer->extra);
	fake_client_send(&(writer->through != NULL ? writer->through : writer)->client, message);
}

static void send_appends(struct writer *writer, uint32_t count, int timeout_ms)
{
	while (count-- > 0) {
		assert_true(++run.count < APPENDS_MAX);
		run.appends[run.count].writer = writer;
		run.appends[run.count].sent_ms = now_ms;
		send_attempt(run.count, timeout_ms);
	}
}

static void send_retries(void)
{
	for (; run.retries_sent < run.retries_begun; run.retries_sent++) {
		uint32_t number = run.retries[run.retries_sent % APPENDS_MAX];

		if (run.appends[number].retry_ms > now_ms)
			return;
		send_attempt(number, (int)(run.appends[number].sent_ms + CALL_MS - now_ms) / 2);
	}
}

static void apply_for_a_millisecond(void)
{
	run.idle_us = whole.proposals == NULL ? 0 : run.idle_us + 1000;
	while (whole.proposals != NULL) {
		struct proposal *proposal = whole.proposals;
		uint32_t number = ((struct pending_write *)proposal)->request->msgid;
		struct writer *writer = run.appends[number].writer;
		int64_t cost_us = writer->cost_us > 0 ? writer->cost_us : run.append_us;

		if (run.idle_us < cost_us)
			return;
		whole.proposals = proposal->next;
		if (whole.proposals == NULL)
			whole.proposals_last = &whole.proposals;
		if (run.appends[number].is_stored) {
			assert_null(run.appends[number].call);
			cost_us = 0; /* a duplicate's conditions are not evaluated */
		} else {
			run.idle_us -= cost_us;
			run.applied_us += (uint64_t)cost_us;
			run.applied_bytes += proposal->item.size;
			assert_true(number > writer->last_stored || writer->may_reorder);
			writer->last_stored = number;
		}
		run.appends[number].is_stored = true;
		whole_node_apply(&whole, proposal);
		proposal->condition_ns = (uint64_t)cost_us * 1000;
		proposal->done(proposal, PROPOSAL_DECIDED);
	}
}

static void take_responses(struct writer *owner)
{
	struct fake_client *client = &owner->client;
	uint32_t next = 0;
	struct span raw;

	session_flush(client->session);
	for (struct mp_reader reader = mp_reader_of(buffer_span(&client->out));
	     mp_read_raw(&reader, &raw);) {
		MP_UNPACK(response, raw);
		const msgpack_object *code = mp_get(mp_at(response, 2), "code");
		uint64_t number = mp_at(response, 1)->via.u64;
		struct writer *writer = run.appends[number].writer;
		enum result result = code == NULL ? STORED : NO_LEADER;

		if (mp_equals(code, "TIMEOUT"))
			result = mp_equals(mp_get(mp_at(response, 2), "outcome"), "none") ? NONE
											  : UNKNOWN;
		assert_true(result != NO_LEADER || mp_equals(code, "NO_LEADER"));
		run.appends[number].was_unknown |= result == UNKNOWN;
		if (writer->retries && result != STORED &&
		    now_ms + 2 * BACKOFF_MS < run.appends[number].sent_ms + CALL_MS) {
			run.appends[number].retry_ms = now_ms + BACKOFF_MS;
			run.retries[run.retries_begun++ % APPENDS_MAX] = (uint32_t)number;
			continue;
		}
		run.appends[number].result = result;
		writer->results[result]++;
		next += writer->is_worker;
		if (now_ms - run.appends[number].sent_ms > writer->slowest_ms)
			writer->slowest_ms = now_ms - run.appends[number].sent_ms;
	}
	buffer_clear(&client->out);
	send_appends(owner, next, owner->timeout_ms);
}

static void pass(int ms)
{
	while (ms-- > 0) {
		now_ms = virtual_clock_advance(1000) / 1000;
		uv_run(&whole.loop, UV_RUN_NOWAIT);
		send_retries();
		apply_for_a_millisecond();
		deadlines_advance(whole.node.deadlines, now_ms);
		for (size_t i = 0; i < COUNT_OF(run.writers); i++)
			take_responses(&run.writers[i]);
	}
}

static int begin(void **state)
{
	(void)state;
	memset(&run, 0, sizeof run);
	now_ms = clock_monotonic_ms();
	whole_node_init(&whole);
	run.append_us = APPEND_US;
	whole.load.byte_ns = APPEND_US * 1000.0 / ITEM_BYTES;
	for (size_t i = 0; i < COUNT_OF(run.writers); i++) {
		run.writers[i].extra = "";
		fake_client_open(&run.writers[i].client, &whole);
		session_requests(run.writers[i].client.session)->wants_read_ahead = true;
	}
	return 0;
}

static int end(void **state)
{
	(void)state;
	for (size_t i = 0; i < COUNT_OF(run.writers); i++)
		fake_client_close_session(&run.writers[i].client);
	assert_int_equal(intake_stats(router_intake(whole.node.router))->waiting, 0);
	while (whole.proposals != NULL)
		apply_for_a_millisecond();
	for (uint32_t i = 1; i <= run.count; i++)
		if (run.appends[i].result != WAITS && !run.appends[i].was_unknown)
			assert_int_equal(run.appends[i].is_stored, run.appends[i].result == STORED);
	activities_release_accounts(&whole.node.activities);
	whole_node_close(&whole);
	return 0;
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)

#endif
