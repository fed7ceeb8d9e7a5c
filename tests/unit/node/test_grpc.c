/* The gRPC transport, with handlers of its own. The tests call check() themselves, so no time has to pass. */
#include "node/net/connection.h"
#include "tests/unit/node/grpc_client.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define FLOOD_BYTES (GRPC_BACKLOG_BYTES + 1 * MIB)

static struct fixture {
	struct whole_node whole;
	struct grpc_client client;
	struct grpc_call *call; /* the latest */
	uint32_t messages, ends, answers, errors, events, drains;
} f;

/* ---- handlers ---- */

static void on_begin(struct grpc_call *call)
{
	f.call = call;
}

static void on_message(struct grpc_call *call, struct span message)
{
	(void)call;
	(void)message;
	f.messages++;
}

static void on_end(struct grpc_call *call)
{
	(void)call;
	f.ends++;
}

static void on_answer(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	(void)call;
	(void)arg;
	(void)answer;
	f.answers++;
	f.errors += failed;
}

static void on_notified(struct grpc_call *call, struct span name, struct mp_reader *params,
			uint32_t count)
{
	(void)call;
	(void)params;
	(void)count;
	f.events += span_equal_string(name, "events");
}

static void on_drained(struct grpc_call *call)
{
	(void)call;
	f.drains++;
}

static const struct grpc_method *route(struct grpc_call *call, struct span path)
{
	static const struct grpc_method methods[] = {
		{.path = "/duplex",
		 .flags = GRPC_CLIENT_STREAM,
		 .begin = on_begin,
		 .message = on_message,
		 .end = on_end},
		{.path = "/upload",
		 .flags = GRPC_CLIENT_STREAM | GRPC_STATUS_AFTER_INPUT,
		 .begin = on_begin,
		 .message = on_message,
		 .end = on_end},
	};

	if (span_equal_string(path, "/unknown")) {
		grpc_finish(call, GRPC_UNIMPLEMENTED, "unknown");
		return NULL;
	}
	return &methods[span_equal_string(path, methods[1].path)];
}

static void fail_call(struct grpc_call *call, struct span error)
{
	(void)error;
	grpc_finish(call, GRPC_INTERNAL, "failed");
}

/* ---- helpers ---- */

static int set_up(void **state)
{
	static const struct grpc_service service = {.route = route, .fail = fail_call};

	(void)state;
	memset(&f, 0, sizeof f);
	log_set_level(LOG_LEVEL_ERROR);
	whole_node_init(&f.whole);
	grpc_client_open(&f.client, &f.whole, &service);
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	grpc_client_close(&f.client);
	assert_int_equal(f.whole.node.unsent_bytes + f.whole.input.bytes + f.whole.input.grpc_bytes,
			 0);
	whole_node_close(&f.whole);
	return 0;
}

static uint32_t begin(const char *path)
{
	uint32_t stream_id = grpc_client_call(&f.client, span_of_string(path));

	grpc_client_turn(&f.client);
	return stream_id;
}

static void turn_until(const uint32_t *counter, uint32_t value)
{
	for (int turns = 0; turns < 60000 && *counter < value; turns++) {
		grpc_client_turn(&f.client);
		usleep(turns < 100 ? 0 : 1000);
	}
	assert_int_equal(*counter, value);
}

static void pass_in_silence(uint32_t ms)
{
	for (uint32_t i = 0; i < ms / CONNECTION_CHECK_MS; i++)
		grpc_translation.check(f.client.translator);
	grpc_client_turn(&f.client);
}

static void answer_ping(void)
{
	grpc_client_frame(&f.client, FRAME_PING, FRAME_ACK, 0, span_of_string("12345678"));
}

static void pass(uint32_t ms)
{
	for (; ms > GRPC_PING_MS; ms -= GRPC_PING_MS) {
		answer_ping();
		pass_in_silence(GRPC_PING_MS);
	}
	answer_ping();
	pass_in_silence(ms);
}

static bool has_status(uint32_t stream_id)
{
	return grpc_client_count(&f.client, FRAME_HEADERS, FRAME_END_STREAM, stream_id) == 1;
}

static void send_zeros(size_t size)
{
	struct buffer *out = grpc_send_begin(f.call);

	memset(buffer_reserve(out, size), 0, size);
	out->size += size;
	grpc_send_end(f.call);
}

static void append(struct grpc_call *call, size_t data_bytes)
{
	uint8_t *data = memory_zeroed(1, data_bytes);
	struct buffer params = {0};

	mp_write_map(&params, 2);
	mp_put_string(&params, "stream", "s");
	mp_put_array(&params, "events", 1);
	mp_write_map(&params, 2);
	mp_put_string(&params, "type", "T");
	mp_put_bin(&params, "data", span_of(data, data_bytes));
	grpc_invoke(call, "append", buffer_span(&params), on_answer, NULL);
	buffer_close(&params);
	memory_free(data);
}

static void subscribe(void)
{
	struct buffer params = {0};

	mp_write_map(&params, 1);
	mp_put_string(&params, "stream", "s");
	grpc_subscribe(f.call, buffer_span(&params), on_answer, on_notified);
	buffer_close(&params);
}

/* ---- tests ---- */

static void an_upload_gets_its_error_after_its_last_message(void **state)
{
	uint32_t stream_id = begin("/upload");

	(void)state;
	grpc_finish(f.call, GRPC_INVALID_ARGUMENT, "early");
	grpc_client_message(&f.client, stream_id, span_of_string("discarded"));
	grpc_client_turn(&f.client);
	assert_false(has_status(stream_id));
	grpc_client_finish(&f.client, stream_id);
	grpc_client_turn(&f.client);
	assert_true(has_status(stream_id));
	assert_int_equal(f.messages, 0);
	assert_int_equal(f.ends, 1);
}

static void a_call_may_idle_between_messages_but_not_within_its_request(void **state)
{
	uint32_t idle = begin("/duplex"), partial = begin("/duplex"), upload = begin("/upload");

	(void)state;
	grpc_client_frame(&f.client, FRAME_DATA, 0, partial, span_of("\0\0", 2));
	pass(GRPC_SILENCE_MS - CONNECTION_CHECK_MS);
	assert_int_equal(f.ends, 0);
	pass(CONNECTION_CHECK_MS);
	assert_true(has_status(partial) && has_status(upload) && !has_status(idle));
}

static void a_silent_client_with_a_call_is_pinged_and_then_disconnected(void **state)
{
	(void)state;
	pass_in_silence(3 * GRPC_PING_MS);
	uint32_t stream_id = begin("/duplex");

	for (uint32_t pings = 1; pings <= 3; pings++) {
		answer_ping();
		pass_in_silence(2 * GRPC_PING_MS - CONNECTION_CHECK_MS);
		assert_int_equal(grpc_client_count(&f.client, FRAME_PING, 0, 0), pings);
		assert_false(f.client.closed);
	}
	pass_in_silence(CONNECTION_CHECK_MS);
	assert_true(f.client.closed && has_status(stream_id));
	assert_int_equal(f.ends, 1);
}

static void send_in_silence(uint32_t ms)
{
	for (uint32_t i = 0; i < ms / CONNECTION_CHECK_MS; i++) {
		f.client.progress.sent += KIB;
		pass_in_silence(CONNECTION_CHECK_MS);
	}
}

static void a_silent_client_stays_for_as_long_as_it_takes_queued_output(void **state)
{
	(void)state;
	begin("/duplex");
	f.client.progress.has_more = true;
	send_in_silence(10 * GRPC_PING_MS);
	pass_in_silence(2 * GRPC_PING_MS - CONNECTION_CHECK_MS);
	assert_false(f.client.closed);
	pass_in_silence(CONNECTION_CHECK_MS);
	assert_true(f.client.closed);
}

static void output_that_does_not_queue_up_is_no_sign_of_life(void **state)
{
	(void)state;
	begin("/duplex");
	send_in_silence(2 * GRPC_PING_MS);
	assert_true(f.client.closed);
}

static bool is_always_stranger(const struct node *node, const struct session *session)
{
	(void)node;
	(void)session;
	return true;
}

static void a_busy_client_has_a_minute_to_make_its_first_call(void **state)
{
	const struct session_handlers *usual = f.whole.node.session_handlers;
	struct session_handlers strict = *usual;

	(void)state;
	strict.is_stranger = is_always_stranger;
	f.whole.node.session_handlers = &strict;
	pass_in_silence(GRPC_SILENCE_MS);
	assert_false(f.client.closed);
	pass_in_silence(2 * LIMIT_HANDSHAKE_MS);
	assert_true(f.client.closed);
	f.whole.node.session_handlers = usual;
}

static void a_call_that_ends_before_its_headers_do_is_not_routed(void **state)
{
	struct buffer block = {0};

	(void)state;
	grpc_client_header(&block, ":method", span_of_string("POST"));
	grpc_client_header(&block, ":scheme", span_of_string("http"));
	grpc_client_header(&block, ":authority", span_of_string("annal"));
	grpc_client_header(&block, ":path", span_of_string("/duplex"));
	grpc_client_frame(&f.client, FRAME_HEADERS, 0, 1, buffer_span(&block));
	buffer_clear(&block);
	for (uint32_t ms = 0; ms < GRPC_SILENCE_MS; ms += GRPC_PING_MS) {
		grpc_client_frame(&f.client, FRAME_CONTINUATION, 0, 1, buffer_span(&block));
		pass_in_silence(GRPC_PING_MS);
	}
	grpc_client_header(&block, "content-type", span_of_string("application/grpc"));
	grpc_client_frame(&f.client, FRAME_CONTINUATION, FRAME_END_HEADERS, 1, buffer_span(&block));
	grpc_client_turn(&f.client);
	buffer_close(&block);
	assert_true(has_status(1));
	assert_null(f.call);
}

static void a_paused_call_gets_no_messages_and_returns_no_credit(void **state)
{
	static const uint8_t message[FRAME_BYTES];
	uint32_t stream_id = begin("/duplex"), count = GRPC_CALL_WINDOW_BYTES / FRAME_BYTES - 1;

	(void)state;
	grpc_pause(f.call, true);
	for (uint32_t i = 0; i < count; i++)
		grpc_client_message(&f.client, stream_id, span_of(message, sizeof message));
	grpc_client_turn(&f.client);
	assert_int_equal(f.messages + grpc_client_count(&f.client, FRAME_WINDOW, 0, stream_id), 0);
	assert_true(f.whole.input.bytes >= (uint64_t)count * FRAME_BYTES);
	grpc_pause(f.call, false);
	grpc_client_turn(&f.client);
	assert_int_equal(f.messages, count);
	assert_int_equal(grpc_client_count(&f.client, FRAME_WINDOW, 0, stream_id), 1);
}

static void a_congested_call_is_drained_when_its_client_gives_credit(void **state)
{
	uint32_t stream_id = begin("/duplex");

	(void)state;
	send_zeros(2 * GRPC_CONGESTED_BYTES);
	grpc_when_drained(f.call, on_drained);
	pass(2 * GRPC_SILENCE_MS);
	assert_int_equal(f.drains + f.ends, 0);
	grpc_client_number(&f.client, FRAME_WINDOW, 0, 2 * GRPC_CONGESTED_BYTES);
	grpc_client_number(&f.client, FRAME_WINDOW, stream_id, 2 * GRPC_CONGESTED_BYTES);
	turn_until(&f.drains, 1);
}

static void a_backlog_holds_back_other_calls_until_the_unread_call_is_reset(void **state)
{
	uint32_t other = begin("/duplex"), unread = begin("/duplex");

	(void)state;
	send_zeros(FLOOD_BYTES);
	grpc_client_turn(&f.client);
	grpc_client_message(&f.client, other, span_of_string("waits"));
	grpc_client_turn(&f.client);
	assert_int_equal(f.messages, 0);
	pass(LIMIT_HANDSHAKE_MS);
	turn_until(&f.messages, 1);
	assert_int_equal(grpc_client_count(&f.client, FRAME_RESET, 0, unread), 1);
	assert_int_equal(f.whole.node.unsent_bytes, 0);
}

static void unread_responses_to_canceled_calls_close_the_connection(void **state)
{
	(void)state;
	for (size_t i = 0; i <= GRPC_QUEUED_FRAMES; i++) {
		assert_false(f.client.closed);
		grpc_client_number(&f.client, FRAME_RESET,
				   grpc_client_call(&f.client, span_of_string("/unknown")), 8);
	}
	assert_true(f.client.closed);
}

static void a_subscription_delivers_events_and_ends_with_its_call(void **state)
{
	uint32_t stream_id = begin("/duplex");

	(void)state;
	subscribe();
	append(f.call, 1);
	turn_until(&f.events, 1);
	append(f.call, 1);
	turn_until(&f.answers, 3);
	turn_until(&f.events, 2);
	subscribe(); /* its response arrives after the cancellation */
	grpc_client_number(&f.client, FRAME_RESET, stream_id, 8);
	turn_until(&f.ends, 1);
	assert_int_equal(f.answers, 3);
	assert_int_equal(f.errors, 0);
}

static void messages_that_precede_a_cancellation_or_a_disconnect_are_delivered(void **state)
{
	uint32_t canceled = begin("/duplex"), lost = begin("/duplex");

	(void)state;
	grpc_client_message(&f.client, canceled, span_of_string("first"));
	grpc_client_message(&f.client, lost, span_of_string("first"));
	turn_until(&f.messages, 2);
	grpc_client_message(&f.client, canceled, span_of_string("last"));
	grpc_client_frame(&f.client, FRAME_DATA, 0, canceled, span_of("\0\0", 2));
	grpc_client_number(&f.client, FRAME_RESET, canceled, 8);
	turn_until(&f.ends, 1);
	assert_int_equal(f.messages, 3);
	grpc_client_message(&f.client, lost, span_of_string("last"));
	grpc_client_close(&f.client);
	assert_int_equal(f.messages, 4);
	grpc_client_open(&f.client, &f.whole, f.whole.node.grpc_service);
}

static void the_input_of_all_connections_has_one_limit(void **state)
{
	enum { HELD_BYTES = 60 * MIB, FITTING = LIMIT_GRPC_INPUT_BYTES / HELD_BYTES };
	struct grpc_client others[FITTING + 1];

	(void)state;
	for (size_t i = 0; i <= FITTING; i++) {
		grpc_client_open(&others[i], &f.whole, f.whole.node.grpc_service);
		(void)grpc_client_call(&others[i], span_of_string("/upload"));
		grpc_client_turn(&others[i]);
		grpc_set_kept(f.call, i < FITTING ? HELD_BYTES : 0);
		assert_false(grpc_is_finished(f.call));
	}
	const size_t room = 320 * MIB - f.whole.node.input->grpc_bytes;

	for (size_t kept = room - 1; kept <= room + 1; kept++) {
		grpc_set_kept(f.call, kept);
		assert_int_equal(grpc_is_finished(f.call), kept > room);
	}
	grpc_client_message(&f.client, begin("/duplex"), span_of_string("small"));
	turn_until(&f.messages, 1);
	for (size_t i = 0; i <= FITTING; i++)
		grpc_client_close(&others[i]);
}

static void an_oversized_request_fails_alone(void **state)
{
	(void)state;
	(void)begin("/duplex");
	append(f.call, LIMIT_MESSAGE_BYTES);
	append(f.call, 1);
	turn_until(&f.answers, 2);
	assert_int_equal(f.errors, 1);
	assert_int_equal(f.ends, 0);
}

static void a_background_call_outlives_the_call_that_made_it(void **state)
{
	uint32_t stream_id = begin("/duplex");
	struct grpc_call *background = grpc_background_new(f.call, NULL);

	(void)state;
	grpc_client_number(&f.client, FRAME_RESET, stream_id, 8);
	turn_until(&f.ends, 1);
	append(background, 1);
	turn_until(&f.answers, 1);
	assert_int_equal(f.errors, 0);
	append(background, 1);
	grpc_background_free(background);
	grpc_client_turn(&f.client);
	assert_int_equal(f.answers, 1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(an_upload_gets_its_error_after_its_last_message),
		TEST(a_call_may_idle_between_messages_but_not_within_its_request),
		TEST(a_silent_client_with_a_call_is_pinged_and_then_disconnected),
		TEST(a_silent_client_stays_for_as_long_as_it_takes_queued_output),
		TEST(output_that_does_not_queue_up_is_no_sign_of_life),
		TEST(a_busy_client_has_a_minute_to_make_its_first_call),
		TEST(a_call_that_ends_before_its_headers_do_is_not_routed),
		TEST(a_paused_call_gets_no_messages_and_returns_no_credit),
		TEST(a_congested_call_is_drained_when_its_client_gives_credit),
		TEST(a_backlog_holds_back_other_calls_until_the_unread_call_is_reset),
		TEST(unread_responses_to_canceled_calls_close_the_connection),
		TEST(a_subscription_delivers_events_and_ends_with_its_call),
		TEST(messages_that_precede_a_cancellation_or_a_disconnect_are_delivered),
		TEST(the_input_of_all_connections_has_one_limit),
		TEST(an_oversized_request_fails_alone),
		TEST(a_background_call_outlives_the_call_that_made_it),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
