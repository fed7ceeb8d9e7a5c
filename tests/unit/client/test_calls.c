/* How calls end, over scripted nodes: answers, repeated attempts, deadlines, hostile answers. */
#include "tests/unit/client/idle_clock.h"
#include "tests/unit/client/peer.h"

#include <sys/wait.h>

#define SEEN_MAX 64

/* What the nodes have seen, in order; written by their thread, read when the calls are over. */
struct script {
	int step;
	int seen_node[SEEN_MAX];
	uint8_t seen_id[SEEN_MAX][ANNAL_ID_BYTES];
	struct peers *peers;
};

static enum annal_code append_one(struct annal_client *client, struct annal_append_result *result)
{
	const struct annal_new_event event = {.type = "T", .data = annal_text("{}")};

	return annal_append_stream(client, "S", (struct annal_expect){0}, &event, 1, result);
}

/* Note where an append went, and the id of its event; the number of the step. */
static int note_append(struct peer_request *request)
{
	struct script *script = request->arg;
	struct mp_reader reader = mp_reader_of(peer_param(request, "events"));
	struct span key, id;
	uint32_t count;

	assert_true(script->step < SEEN_MAX);
	assert_true(mp_read_array(&reader, &count) && mp_read_map(&reader, &count) &&
		    mp_read_str(&reader, &key) && mp_read_bin(&reader, &id));
	script->seen_node[script->step] = request->node;
	memcpy(script->seen_id[script->step], id.data, ANNAL_ID_BYTES);
	return script->step++;
}

static void answer_at_once(struct peer_request *request)
{
	note_append(request);
	peer_appended(request, 41);
}

static void an_append_goes_to_the_leader(void **state)
{
	struct annal_append_result result;
	struct script script = {0};
	struct peers peers;

	(void)state;
	peers_begin(&peers, answer_at_once, &script, "");
	atomic_store(&peers.leader, 2);
	struct annal_client *client = peers_client(&peers);

	assert_int_equal(append_one(client, &result), ANNAL_OK);
	assert_int_equal(append_one(client, &result), ANNAL_OK);
	assert_int_equal(result.position, 41);
	assert_int_equal(annal_client_position(client), 41);
	annal_client_free(client);
	peers_end(&peers);
	assert_int_equal(script.seen_node[script.step - 1], 2);
}

/* The position that it answers is the length of the stream's name. */
static void answer_by_stream(struct peer_request *request)
{
	struct mp_reader reader = mp_reader_of(peer_param(request, "stream"));
	struct span stream;

	assert_true(mp_read_str(&reader, &stream));
	peer_appended(request, stream.size);
}

static bool append_many(struct annal_client *client, const char *stream)
{
	const struct annal_new_event event = {.type = "T", .data = annal_text("{}")};
	struct annal_append_result result;

	for (int i = 0; i < 200; i++)
		if (annal_append_stream(client, stream, (struct annal_expect){0}, &event, 1,
					&result) != ANNAL_OK ||
		    result.position != strlen(stream))
			return false;
	return true;
}

static void after_a_fork_each_process_gets_its_own_answers(void **state)
{
	struct peers peers;
	int status;

	(void)state;
	peers_begin(&peers, answer_by_stream, NULL, "");
	struct annal_client *client = peers_client(&peers);

	assert_true(append_many(client, "before"));
	pid_t child = fork();

	if (child == 0)
		_exit(append_many(client, "of the child") ? 0 : 1);
	assert_true(append_many(client, "parent"));
	assert_int_equal(waitpid(child, &status, 0), child);
	assert_int_equal(status, 0);
	annal_client_free(client);
	peers_end(&peers);
}

/* Each refusal once, then success: all with the same id. */
static void refuse_in_every_safe_way(struct peer_request *request)
{
	struct script *script = request->arg;

	switch (note_append(request)) {
	case 0:
		peer_error(request, "NO_LEADER", "retry_after_ms", NULL, 1);
		break;
	case 1:
		peer_error(request, "OVERLOADED", "retry_after_ms", NULL, 1);
		break;
	case 2:
		peer_error(request, "TIMEOUT", "outcome", "unknown", 0);
		break;
	case 3:
		peer_error(request, "TIMEOUT", "outcome", "none", 0);
		break;
	case 4:
		peer_error(request, "NOT_LEADER", "leader", script->peers->addresses[1], 0);
		break;
	case 5:
		assert_int_equal(request->node, 1);
		peer_error(request, "SHUTTING_DOWN", "x", NULL, 0);
		break;
	case 6:
		request->close = true;
		break;
	default:
		peer_appended(request, 7);
		break;
	}
}

static void what_is_safe_is_tried_again_with_the_same_id(void **state)
{
	struct annal_append_result result;
	struct peers peers;
	struct script script = {.peers = &peers};

	(void)state;
	peers_begin(&peers, refuse_in_every_safe_way, &script, "timeout_ms=60000");
	struct annal_client *client = peers_client(&peers);

	assert_int_equal(append_one(client, &result), ANNAL_OK);
	annal_client_free(client);
	peers_end(&peers);
	assert_int_equal(script.step, 8);
	for (int i = 1; i < script.step; i++)
		assert_memory_equal(script.seen_id[i], script.seen_id[0], ANNAL_ID_BYTES);
}

static void refuse_for_good(struct peer_request *request)
{
	note_append(request);
	peer_error(request, "STREAM_TOMBSTONED", "stream", "S", 0);
}

static void a_refusal_for_good_is_told_at_once(void **state)
{
	struct script script = {0};
	struct peers peers;

	(void)state;
	peers_begin(&peers, refuse_for_good, &script, "timeout_ms=60000");
	struct annal_client *client = peers_client(&peers);

	assert_int_equal(append_one(client, NULL), ANNAL_STREAM_TOMBSTONED);
	const struct annal_error *error = annal_client_error(client);

	assert_string_equal(error->message, "as the script says");
	assert_int_equal(error->stream.size, 1);
	assert_false(error->outcome_unknown);
	annal_client_free(client);
	peers_end(&peers);
	assert_int_equal(script.step, 1);
}

static void stay_silent(struct peer_request *request)
{
	struct script *script = request->arg;

	if (peer_is(request, "ping")) {
		peer_result(request);
		mp_write_map(request->out, 0);
	} else {
		script->step++;
	}
}

/* The old leader still believes that it leads, and answers pings. */
static void let_the_first_wait_for_a_leader(struct peer_request *request)
{
	if (request->node > 0) {
		peer_appended(request, 1);
	} else if (peer_is(request, "ping")) {
		peer_result(request);
		mp_write_map(request->out, 0);
	}
}

static void who_gives_no_answer_is_not_asked_again_at_once(void **state)
{
	struct peers peers;

	(void)state;
	peers_begin(&peers, let_the_first_wait_for_a_leader, NULL, "timeout_ms=1500");
	struct annal_client *client = peers_client(&peers);

	assert_int_equal(append_one(client, NULL), ANNAL_TIMEOUT);
	atomic_store(&peers.leader, 1);
	assert_int_equal(append_one(client, NULL), ANNAL_OK);
	annal_client_free(client);
	peers_end(&peers);
}

/* A host that has lost its power: nothing comes from it after the greeting. */
static void let_the_first_be_dead(struct peer_request *request)
{
	struct script *script = request->arg;

	if (request->node > 0)
		peer_appended(request, 1);
	else if (peer_is(request, "append"))
		script->step++;
}

static void a_node_that_left_a_call_without_an_answer_is_not_asked_next(void **state)
{
	struct script script = {0};
	struct peers peers;
	int calls = 1;

	(void)state;
	peers_begin(&peers, let_the_first_be_dead, &script, "timeout_ms=600");
	atomic_store(&peers.leader, 0); /* the other nodes still name it as the leader */
	struct annal_client *client = peers_client(&peers);

	while (append_one(client, NULL) != ANNAL_OK && calls < 10)
		calls++;
	annal_client_free(client);
	peers_end(&peers);
	assert_in_range(calls, 1, 3);
	assert_in_range(script.step, 0, 1);
}

static void serve_later_connections(struct peer_request *request)
{
	if (request->connection > 1)
		peer_appended(request, 1);
}

/*
 * A firewall has dropped the connection silently. No single call lasts long enough to notice that.
 */
static void a_dead_connection_is_left_however_short_calls_are(void **state)
{
	char url[64], message[256];
	struct peers peers;
	int calls = 1;

	(void)state;
	peers_begin(&peers, serve_later_connections, NULL, "");
	snprintf(url, sizeof url, "annal://%s?timeout_ms=300", peers.addresses[0]);
	struct annal_client *client = annal_client_new(url, message, sizeof message);

	assert_non_null(client);
	while (append_one(client, NULL) != ANNAL_OK && calls < 30)
		calls++;
	annal_client_free(client);
	peers_end(&peers);
	assert_in_range(calls, 1, 15);
}

static void silence_ends_at_the_deadline_with_unknown_outcome(void **state)
{
	struct script script = {0};
	struct peers peers;
	struct annal_page *page;

	(void)state;
	peers_begin(&peers, stay_silent, &script, "timeout_ms=150");
	struct annal_client *client = peers_client(&peers);

	assert_int_equal(append_one(client, NULL), ANNAL_TIMEOUT);
	assert_true(annal_client_error(client)->outcome_unknown);
	assert_int_equal(annal_read_position(client, 1, &page), ANNAL_TIMEOUT);
	assert_false(annal_client_error(client)->outcome_unknown);
	annal_client_free(client);
	peers_end(&peers);
}

static void close_after_request(struct peer_request *request)
{
	struct script *script = request->arg;

	script->step++;
	request->close = true;
}

static void what_is_not_safe_is_not_tried_again(void **state)
{
	struct script script = {0};
	struct peers peers;

	(void)state;
	peers_begin(&peers, close_after_request, &script, "timeout_ms=60000");
	struct annal_client *client = peers_client(&peers);

	assert_int_equal(annal_cluster_transfer(client, 2), ANNAL_UNREACHABLE);
	assert_true(annal_client_error(client)->outcome_unknown);
	annal_client_free(client);
	peers_end(&peers);
	assert_int_equal(script.step, 1);
}

static void nobody_there_is_told_with_addresses(void **state)
{
	char message[256];
	struct annal_client *client =
		annal_client_new("annal://127.0.0.1:1?timeout_ms=100", message, sizeof message);

	(void)state;
	assert_non_null(client);
	assert_int_equal(append_one(client, NULL), ANNAL_UNREACHABLE);
	assert_non_null(strstr(annal_client_error(client)->message, "127.0.0.1:1"));
	assert_non_null(strstr(annal_client_error(client)->message, "refused"));
	assert_false(annal_client_error(client)->outcome_unknown);
	annal_client_free(client);
}

/* The kernel of a frozen node still accepts connections, but no greeting comes. */
static void a_node_that_does_not_greet_is_not_waited_for(void **state)
{
	struct annal_append_result result;
	struct script script = {0};
	struct peers peers;
	char url[256], message[256];

	(void)state;
	peers_begin(&peers, answer_at_once, &script, "");
	atomic_store(&peers.leader, 1);
	int frozen = socket(AF_INET, SOCK_STREAM, 0);
	struct sockaddr_in address = {.sin_family = AF_INET,
				      .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	socklen_t size = sizeof address;

	assert_int_equal(bind(frozen, (struct sockaddr *)&address, size), 0);
	assert_int_equal(listen(frozen, 1), 0);
	getsockname(frozen, (struct sockaddr *)&address, &size);
	snprintf(url, sizeof url, "annal://127.0.0.1:%u,%s?timeout_ms=1500",
		 (unsigned)ntohs(address.sin_port), peers.addresses[1]);
	struct annal_client *client = annal_client_new(url, message, sizeof message);

	assert_non_null(client);
	assert_int_equal(append_one(client, &result), ANNAL_OK);
	annal_client_free(client);
	close(frozen);
	peers_end(&peers);
}

static void send_to_stranger(struct peer_request *request)
{
	const struct script *script = request->arg;

	note_append(request);
	peer_error(request, "NOT_LEADER", "leader", script->peers->addresses[1], 0);
}

static void a_node_of_another_cluster_gets_nothing(void **state)
{
	struct peers peers;
	struct script script = {.peers = &peers};
	char url[256];

	(void)state;
	peers_begin(&peers, send_to_stranger, &script, "");
	atomic_store(&peers.leader, 0);
	atomic_store(&peers.stranger, 1);
	snprintf(url, sizeof url, "annal://%s?timeout_ms=1000", peers.addresses[0]);
	struct annal_client *client = annal_client_new(url, NULL, 0);

	assert_non_null(client);
	assert_int_equal(append_one(client, NULL), ANNAL_NO_LEADER);
	assert_non_null(strstr(annal_client_error(client)->message,
			       "belongs to cluster 'staging', not to 'orders'"));
	annal_client_free(client);
	peers_end(&peers);
	for (int i = 0; i < script.step; i++)
		assert_int_equal(script.seen_node[i], 0);
}

static void bad_url_is_told(void **state)
{
	char message[256] = "";

	(void)state;
	assert_null(annal_client_new("nonsense", message, sizeof message));
	assert_non_null(strstr(message, "annal://HOST:PORT"));
	assert_null(annal_client_new("nonsense", NULL, 0));
}

/* ---- session ---- */

static void note_consistency(struct peer_request *request)
{
	struct script *script = request->arg;
	struct span raw = peer_param(request, "consistency");
	struct mp_reader reader = mp_reader_of(raw);
	uint64_t at_least = 0;
	struct span key;
	uint32_t pairs;

	if (peer_is(request, "append")) {
		peer_appended(request, 50);
		return;
	}
	if (raw.size > 0)
		assert_true(mp_read_map(&reader, &pairs) && mp_read_str(&reader, &key) &&
			    span_equal_string(key, "at_least") && mp_read_u64(&reader, &at_least));
	script->seen_node[script->step++] = (int)at_least;
	peer_result(request);
	mp_write_map(request->out, 3);
	mp_write_string(request->out, "events");
	mp_write_array(request->out, 1);
	peer_event(request->out, 60, 1);
	mp_write_string(request->out, "end");
	mp_write_bool(request->out, true);
	wire_write_number(request->out, "head", 70);
}

static void read_append_read_read(const char *options, const int expected[3])
{
	const struct annal_read read = {.stream = "S"};
	struct script script = {0};
	struct peers peers;
	struct annal_page *page;

	peers_begin(&peers, note_consistency, &script, options);
	struct annal_client *client = peers_client(&peers);

	for (int i = 0; i < 3; i++) {
		assert_int_equal(annal_read(client, &read, &page), ANNAL_OK);
		assert_int_equal(page->count, 1);
		assert_int_equal(page->events[0].position, 60);
		annal_page_free(page);
		if (i == 0)
			annal_client_observe(client, 72);
		if (i == 1)
			assert_int_equal(append_one(client, NULL), ANNAL_OK);
	}
	annal_client_free(client);
	peers_end(&peers);
	for (int i = 0; i < 3; i++)
		assert_int_equal(script.seen_node[i], expected[i]);
}

static void reads_never_go_back_in_a_session(void **state)
{
	(void)state;
	read_append_read_read("", (const int[]){0, 72, 72});
	read_append_read_read("session=off", (const int[]){0, 0, 0});
}

static void note_consistency_and_close(struct peer_request *request)
{
	note_consistency(request);
	request->close = true;
}

/* Even the first request that reaches the new store, which was encoded before the client knew of it. */
static void a_session_forgets_a_store_that_is_gone(void **state)
{
	static const int expected[] = {0, 72, 0, 70};
	const struct annal_read read = {.stream = "S"};
	struct script script = {0};
	struct peers peers;
	struct annal_page *page;

	(void)state;
	peers_begin(&peers, note_consistency_and_close, &script, "follow=off");
	/*
	 * With several nodes, a slow greeting would make the client connect to another node as
	 * well, which would still know the old store.
	 */
	snprintf(peers.url, sizeof peers.url, "annal://%s?follow=off", peers.addresses[0]);
	struct annal_client *client = peers_client(&peers);

	for (int i = 0; i < 4; i++) {
		assert_int_equal(annal_read(client, &read, &page), ANNAL_OK);
		annal_page_free(page);
		if (i == 0)
			annal_client_observe(client, 72);
		if (i == 1)
			atomic_store(&peers.store, 1);
	}
	annal_client_free(client);
	peers_end(&peers);
	for (int i = 0; i < 4; i++)
		assert_int_equal(script.seen_node[i], expected[i]);
}

/* ---- many in flight ---- */

struct tally {
	struct annal_client *client;
	int done, again;
	enum annal_code blocking;
};

static void count_done(void *arg, enum annal_code code, const struct annal_append_result *result,
		       const struct annal_error *error)
{
	struct tally *tally = arg;
	struct annal_pong pong;

	(void)error;
	assert_int_equal(code, ANNAL_OK);
	assert_int_equal(result->position, 41);
	tally->done++;
	tally->blocking = annal_ping(tally->client, &pong);
	if (tally->again > 0) {
		const struct annal_new_event event = {.type = "T"};
		const struct annal_write write = {
			.stream = "S", .events = &event, .events_count = 1};
		const struct annal_append append = {.writes = &write, .writes_count = 1};

		tally->again--;
		assert_int_equal(annal_append_async(tally->client, &append, count_done, tally),
				 ANNAL_OK);
	}
}

static void answer_uncounted(struct peer_request *request)
{
	peer_appended(request, 41);
}

static void many_are_in_flight_and_callbacks_start_more(void **state)
{
	const struct annal_new_event event = {.type = "T"};
	const struct annal_write write = {.stream = "S", .events = &event, .events_count = 1};
	const struct annal_append append = {.writes = &write, .writes_count = 1};
	struct peers peers;

	(void)state;
	peers_begin(&peers, answer_uncounted, NULL, "timeout_ms=60000");
	struct tally tally = {.client = peers_client(&peers), .again = 500};

	for (int i = 0; i < 4096; i++)
		assert_int_equal(annal_append_async(tally.client, &append, count_done, &tally),
				 ANNAL_OK);
	assert_int_equal(tally.done, 0); /* no callback runs before the call has returned */
	assert_int_equal(annal_append_async(tally.client, &append, count_done, &tally),
			 ANNAL_MISUSE);
	size_t callbacks = 0;

	while (annal_in_flight(tally.client) > 0)
		callbacks += annal_poll(tally.client, 1000);
	assert_int_equal(tally.done, 4596);
	assert_int_equal(callbacks, 4596);
	assert_int_equal(tally.blocking, ANNAL_MISUSE);
	annal_client_free(tally.client);
	peers_end(&peers);
}

static void append_again(void *arg, enum annal_code code, const struct annal_append_result *result,
			 const struct annal_error *error)
{
	const struct annal_new_event event = {.type = "T"};
	const struct annal_write write = {.stream = "S", .events = &event, .events_count = 1};
	const struct annal_append append = {.writes = &write, .writes_count = 1};
	struct tally *tally = arg;

	(void)result;
	(void)error;
	assert_int_equal(code, ANNAL_TOO_LARGE);
	if (tally->again-- > 0)
		assert_int_equal(annal_append_async(tally->client, &append, append_again, tally),
				 ANNAL_OK);
}

static void a_poll_returns_although_callbacks_repeat_oversized_requests(void **state)
{
	struct peers peers;

	(void)state;
	peers_begin(&peers, answer_uncounted, NULL, "timeout_ms=60000");
	atomic_store(&peers.max_message, 16);
	struct tally tally = {.client = peers_client(&peers), .again = 100};

	for (int i = 0; i < 2; i++)
		append_again(&tally, ANNAL_TOO_LARGE, NULL, NULL);
	while (annal_in_flight(tally.client) > 0)
		assert_in_range(annal_poll(tally.client, 1000), 0, 10);
	annal_client_free(tally.client);
	peers_end(&peers);
}

static void count_end(void *arg, enum annal_code code, const struct annal_append_result *result,
		      const struct annal_error *error)
{
	int *ended = arg;

	assert_int_equal(code, ANNAL_MISUSE);
	assert_null(result);
	assert_non_null(error);
	++*ended;
}

static void freeing_the_client_ends_what_is_in_flight(void **state)
{
	const struct annal_new_event event = {.type = "T"};
	const struct annal_write write = {.stream = "S", .events = &event, .events_count = 1};
	const struct annal_append append = {.writes = &write, .writes_count = 1};
	struct script script = {0};
	struct peers peers;
	int ended = 0;

	(void)state;
	peers_begin(&peers, stay_silent, &script, "");
	struct annal_client *client = peers_client(&peers);

	for (int i = 0; i < 10; i++)
		annal_append_async(client, &append, count_end, &ended);
	annal_poll(client, 50);
	annal_client_free(client);
	assert_int_equal(ended, 10);
	peers_end(&peers);
}

/* ---- hostile ---- */

static void answer_badly(struct peer_request *request)
{
	static const char *const answers[] = {
		"\xc1",                         /* no MessagePack: another node, to the end */
		"\xdd\xff\xff\xff\xff",         /* too long */
		"\x94\x01\x05",                 /* cut short */
		"\x94\x00\x05\xa1x\x90",        /* a request */
		"\x93\x02\xa5\x65rror\x91\x80", /* a last word */
	};
	struct script *script = request->arg;

	if (script->step == (int)COUNT_OF(answers)) {
		peer_appended(request, 1);
		return;
	}
	const char *answer = answers[script->step++];

	buffer_append(request->out, answer, strlen(answer));
	request->close = true;
}

static void nonsense_ends_the_connection_and_nothing_else(void **state)
{
	struct script script = {0};
	struct peers peers;

	(void)state;
	peers_begin(&peers, answer_badly, &script, "timeout_ms=60000");
	struct annal_client *client = peers_client(&peers);

	assert_int_equal(append_one(client, NULL), ANNAL_OK);
	annal_client_free(client);
	peers_end(&peers);
	assert_int_equal(script.step, 5);
}

static void say_farewell(struct peer_request *request)
{
	mp_write_array(request->out, 3);
	mp_write_u64(request->out, 2);
	mp_write_string(request->out, "error");
	mp_write_array(request->out, 1);
	mp_write_map(request->out, 2);
	wire_write_text(request->out, "code", "TOO_LARGE");
	wire_write_text(request->out, "message", "as the script says");
	request->close = true;
}

static void why_a_node_closes_is_told(void **state)
{
	struct annal_client *client;
	struct peers peers;

	(void)state;
	peers_begin(&peers, say_farewell, NULL, "timeout_ms=300");
	client = peers_client(&peers);
	assert_int_equal(append_one(client, NULL), ANNAL_TIMEOUT); /* it may have happened */
	assert_non_null(strstr(annal_client_error(client)->message,
			       "the node closed the connection: TOO_LARGE: as the script says"));
	annal_client_free(client);
	peers_end(&peers);
}

static void answer_with_another_shape(struct peer_request *request)
{
	peer_result(request);
	if (peer_is(request, "append"))
		mp_write_array(request->out, 0);
	else
		mp_write_map(request->out, 0);
}

static void answers_of_another_shape_are_refused(void **state)
{
	const struct annal_read read = {0};
	struct annal_page *page;
	struct peers peers;
	struct annal_server server;
	struct annal_cluster_status status;

	(void)state;
	peers_begin(&peers, answer_with_another_shape, NULL, "");
	struct annal_client *client = peers_client(&peers);

	assert_int_equal(append_one(client, NULL), ANNAL_BAD_ANSWER);
	assert_int_equal(annal_read(client, &read, &page), ANNAL_BAD_ANSWER);
	assert_int_equal(annal_read_position(client, 1, &page), ANNAL_BAD_ANSWER);
	assert_int_equal(annal_cluster_status(client, &status), ANNAL_BAD_ANSWER);
	assert_int_equal(annal_hello(client, &server), ANNAL_BAD_ANSWER);
	annal_client_free(client);
	peers_end(&peers);
}

static void parameters_that_are_no_map_are_refused(void **state)
{
	static const struct {
		const char *bytes;
		size_t size;
	} cases[] = {{"\x90", 1}, {"\x81\xa1", 2}, {"\xc1", 1}, {"\x80\x80", 2}, {"\xdf\xff", 2}};
	struct annal_client *client = annal_client_new("annal://127.0.0.1:1", NULL, 0);
	struct annal_bytes result;

	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++)
		assert_int_equal(annal_call(client, ANNAL_TARGET_READ, "x",
					    (struct annal_bytes){cases[i].bytes, cases[i].size},
					    &result),
				 ANNAL_INVALID_ARGUMENT);
	annal_client_free(client);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_node_of_another_cluster_gets_nothing),
		cmocka_unit_test(bad_url_is_told),
		cmocka_unit_test(nobody_there_is_told_with_addresses),
		cmocka_unit_test(parameters_that_are_no_map_are_refused),
		cmocka_unit_test(an_append_goes_to_the_leader),
		cmocka_unit_test(after_a_fork_each_process_gets_its_own_answers),
		cmocka_unit_test(a_node_that_does_not_greet_is_not_waited_for),
		cmocka_unit_test(a_refusal_for_good_is_told_at_once),
		cmocka_unit_test(what_is_safe_is_tried_again_with_the_same_id),
		cmocka_unit_test(what_is_not_safe_is_not_tried_again),
		cmocka_unit_test(who_gives_no_answer_is_not_asked_again_at_once),
		cmocka_unit_test(a_node_that_left_a_call_without_an_answer_is_not_asked_next),
		cmocka_unit_test(a_dead_connection_is_left_however_short_calls_are),
		cmocka_unit_test(silence_ends_at_the_deadline_with_unknown_outcome),
		cmocka_unit_test(reads_never_go_back_in_a_session),
		cmocka_unit_test(a_session_forgets_a_store_that_is_gone),
		cmocka_unit_test(many_are_in_flight_and_callbacks_start_more),
		cmocka_unit_test(a_poll_returns_although_callbacks_repeat_oversized_requests),
		cmocka_unit_test(freeing_the_client_ends_what_is_in_flight),
		cmocka_unit_test(nonsense_ends_the_connection_and_nothing_else),
		cmocka_unit_test(why_a_node_closes_is_told),
		cmocka_unit_test(answers_of_another_shape_are_refused),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
