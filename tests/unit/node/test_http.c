/* HTTP without sockets: requests in pieces, several users on one connection, JSON and MessagePack. */
#include "node/http/json_answer.h"
#include "node/http/json_params.h"
#include "node/http/site.h"
#include "node/http/subscribe_params.h"
#include "tests/unit/node/http_client.h"
#include "tests/unit/node/notation.h"
#include "tests/unit/unit.h"

static struct whole_node whole;

static int set_up(void **state)
{
	(void)state;
	whole_node_init(&whole);
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	whole_node_close(&whole);
	return 0;
}

static bool has(const struct buffer *text, const char *part)
{
	return text->size > 0 && memmem(text->data, text->size, part, strlen(part)) != NULL;
}

static unsigned count(const struct buffer *text, const char *part)
{
	const uint8_t *at = text->data, *end = at + text->size;
	unsigned found = 0;

	while (at < end && (at = memmem(at, (size_t)(end - at), part, strlen(part))) != NULL) {
		found++;
		at += strlen(part);
	}
	return found;
}

/* ---- bytes ---- */

static const char two_requests[] =
	"POST /v1/append HTTP/1.1\r\nHost: localhost\r\nContent-Length: 52\r\n\r\n"
	"{\"stream\": \"a\", \"events\": [{\"type\": \"T\", \"data\":1}]}"
	"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n";

static void a_cut_anywhere_changes_nothing(void **state)
{
	(void)state;
	for (size_t cut = 0; cut <= sizeof two_requests - 1; cut++) {
		struct http_client client;

		http_client_open(&client, &whole);
		http_client_send(&client, two_requests, cut);
		if (cut % 3 == 0)
			http_client_settle(&client);
		http_client_send(&client, two_requests + cut, sizeof two_requests - 1 - cut);
		http_client_settle(&client);
		assert_int_equal(count(&client.out, "HTTP/1.1 200 OK\r\n"), 2);
		assert_true(has(&client.out, "\"duplicate\":false"));
		assert_true(has(&client.out, "\r\n\r\nok\n"));
		assert_false(client.closed);
		http_client_close(&client);
	}
	assert_int_equal(store_head(whole.node.store), sizeof two_requests);
}

static void what_comes_early_waits_within_bounds(void **state)
{
	static const char request[] =
		"POST /v1/count HTTP/1.1\r\nHost: localhost\r\nContent-Length: 52\r\n\r\n"
		"{\"consistency\": \"linearizable\", \"timeout_ms\": 60000}";
	struct http_client client;

	(void)state;
	http_client_open(&client, &whole);
	for (int i = 0; i < 600; i++)
		http_client_send(&client, request, sizeof request - 1);
	assert_false(http_translation.may_read(client.translator));
	http_client_close(&client);
}

static void each_user_has_a_session_of_his_own(void **state)
{
	static const char requests[] =
		"POST /v1/ping HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer one\r\n"
		"Content-Length: 0\r\n\r\n"
		"POST /v1/ping HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer one\r\n"
		"Content-Length: 0\r\n\r\n"
		"POST /v1/ping HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer two\r\n"
		"Content-Length: 0\r\n\r\n"
		"POST /v1/ping HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n";
	struct http_client client;
	uint64_t before = whole.counters.requests;

	(void)state;
	http_client_open(&client, &whole);
	http_client_send(&client, requests, sizeof requests - 1);
	http_client_settle(&client);
	assert_int_equal(count(&client.out, "HTTP/1.1 200 OK\r\n"), 4);
	/* Four requests, and a hello for each token. */
	assert_int_equal(whole.counters.requests - before, 6);
	http_client_close(&client);
}

/* ---- large bodies ---- */

static void send_padded_append(struct http_client *client, size_t size)
{
	static const char json[] = "{\"stream\": \"a\", \"events\": [{\"type\": \"T\"}]}";
	struct buffer request = {0};
	char head[128];

	snprintf(head, sizeof head,
		 "POST /v1/append HTTP/1.1\r\nHost: localhost\r\nContent-Length: %zu\r\n\r\n",
		 size);
	buffer_append_string(&request, head);
	buffer_append_string(&request, json);
	for (size_t i = sizeof json - 1; i < size; i++)
		buffer_append_string(&request, " ");
	http_client_send(client, request.data, request.size);
	buffer_close(&request);
}

static void only_a_small_body_is_converted_on_the_loop(void **state)
{
	(void)state;
	for (size_t size = EXCHANGE_LOOP_BYTES - 1; size <= EXCHANGE_LOOP_BYTES + 1; size++) {
		struct http_client client;
		uint64_t before = whole.counters.requests;

		http_client_open(&client, &whole);
		send_padded_append(&client, size);
		assert_int_equal(whole.counters.requests - before, size <= EXCHANGE_LOOP_BYTES);
		assert_true(session_message_bytes(client.session) >= size);
		http_client_settle(&client);
		assert_int_equal(count(&client.out, "HTTP/1.1 200 OK\r\n"), 1);
		assert_int_equal(session_message_bytes(client.session), 0);
		http_client_close(&client);
	}
	assert_int_equal(store_head(whole.node.store), 3);
}

static void a_connection_can_end_during_a_conversion(void **state)
{
	struct http_client clients[4];
	size_t total = sizeof clients / sizeof clients[0];

	(void)state;
	for (size_t i = 0; i < total; i++) {
		http_client_open(&clients[i], &whole);
		send_padded_append(&clients[i], 2 * EXCHANGE_LOOP_BYTES);
	}
	http_client_close(&clients[0]); /* its conversion has started */
	http_client_close(&clients[1]);
	http_client_close(&clients[3]);
	http_client_settle(&clients[2]);
	http_client_close(&clients[2]);
	assert_int_equal(store_head(whole.node.store), 1);
}

static void a_stopping_node_rejects_an_unconverted_request(void **state)
{
	struct http_client client;

	(void)state;
	http_client_open(&client, &whole);
	send_padded_append(&client, 2 * EXCHANGE_LOOP_BYTES);
	assert_true(http_translation.owes_response(client.translator));
	whole.node.stopping = true;
	http_translation.check(client.translator);
	whole.node.stopping = false;
	http_client_settle(&client);
	assert_int_equal(count(&client.out, "HTTP/1.1 "), 1);
	assert_true(has(&client.out, "SHUTTING_DOWN"));
	assert_int_equal(store_head(whole.node.store), 0);
	http_client_close(&client);
}

/* ---- JSON ---- */

static void params_are_what_they_say(void **state)
{
	static const struct {
		const char *json, *notation;
	} cases[] = {
		{"", "{}"},
		{" {} ", "{}"},
		{"\xef\xbb\xbf{\"a\":1}", "{a:1}"},
		{"\xef\xbb\xbf", "{}"},
		{"{\"a\":[1,-2,null,true,false,\"x\\u00e9\\n\"]}",
		 "{a:[1,-2,nil,true,false,'x\xc3\xa9\\x0a']}"},
		{"{\"a\":18446744073709551615}", "{a:18446744073709551615}"},
		{"{\"a\":1.5}", "{a:float}"},
		{"{\"data\": {\"a\" : 1 }, \"metadata\":null}", "{data:b'{\"a\" : 1 }'}"},
		{"{\"data_base64\":\"AAEC\"}", "{data:b'\\x00\\x01\\x02'}"},
		{"{\"replacement\":{\"a\": 1}}", "{replacement:b'{\"a\": 1}'}"},
		{"{\"replacement\":null}", "{}"},
		{"{\"events\":[{\"type\":\"T\"}]}", "{events:[{type:'T',data:b''}]}"},
		{"{\"writes\":[{\"events\":[{\"data\":\"x\"}]}]}",
		 "{writes:[{events:[{data:b'\"x\"'}]}]}"},
	};

	(void)state;
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		char problem[JSON_PARAMS_PROBLEM_BYTES];
		struct buffer found = {0}, wanted = {0}, shown[2] = {{0}, {0}};
		const char *notation = cases[i].notation;

		assert_true(json_params_write(&found, span_of_string(cases[i].json), 14, problem));
		notation_write(&wanted, &notation);
		MP_UNPACK(found_map, buffer_span(&found));

		/* Headers of maps are wider in the one, so their JSON is compared. */
		json_answer_write(&shown[0], buffer_span(&found));
		json_answer_write(&shown[1], buffer_span(&wanted));
		assert_int_equal(shown[0].size, shown[1].size);
		assert_memory_equal(shown[0].data, shown[1].data, shown[1].size);
		assert_true(found_map != NULL && found_map_tree.rest.size == 0);
		buffer_close(&found);
		buffer_close(&wanted);
		buffer_close(&shown[0]);
		buffer_close(&shown[1]);
	}
}

static void check_often(struct http_client *client, uint32_t times)
{
	for (uint32_t i = 0; i < times && !client->closed; i++)
		http_translation.check(client->translator);
}

static void a_connection_that_asks_nothing_ends(void **state)
{
	static const char request[] = "POST /v1/ping HTTP/1.1\r\nHost: localhost\r\n\r\n";
	struct http_client client;

	(void)state;
	http_client_open(&client, &whole);
	for (int i = 0; i < 3; i++) {
		http_client_send(&client, request, strlen(request));
		http_client_settle(&client);
		check_often(&client, EXCHANGE_IDLE_CHECKS - 1);
		assert_false(client.closed);
	}
	http_client_send(&client, request, 10); /* the session watches what was begun */
	check_often(&client, EXCHANGE_IDLE_CHECKS);
	assert_false(client.closed);
	http_client_send(&client, request + 10, strlen(request) - 10);
	http_client_settle(&client);
	check_often(&client, EXCHANGE_IDLE_CHECKS);
	assert_true(client.closed);
	http_client_close(&client);
}

static void what_is_no_object_is_refused(void **state)
{
	static const char *const cases[] = {
		"[]",
		"{} {}",
		"{\"a\":}",
		"{\"a\":\"\\ud800\"}",
		"{\"data_base64\":\"A\"}",
		"{\"data_base64\":7}",
		"{\"joined\":true}",
		"{\"data\":1,\"data_base64\":\"AAEC\"}",
		"{\"metadata_base64\":\"AAEC\",\"metadata\":1}",
		"{\"a\":\"\xff\"}",
		"{\"a\":[[[[[[[[[[[[[[[]]]]]]]]]]]]]]]}",
		"{\"a\":11111111111111111111111111111111111111111111111111111111111111111}",
	};

	(void)state;
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		char problem[JSON_PARAMS_PROBLEM_BYTES] = "";
		struct buffer found = {0};

		assert_false(json_params_write(&found, span_of_string(cases[i]), 14, problem));
		assert_true(problem[0] != '\0');
		buffer_close(&found);
	}
}

static void an_integer_below_the_range_is_not_rounded_into_it(void **state)
{
	char problem[JSON_PARAMS_PROBLEM_BYTES] = "";
	struct buffer found = {0};

	(void)state;
	assert_true(json_params_write(&found, span_of_string("{\"a\":-9223372036854775809}"), 14,
				      problem));
	MP_UNPACK(params, buffer_span(&found));

	assert_int_equal(mp_get(params, "a")->type, MSGPACK_OBJECT_FLOAT64);
	assert_true(mp_get(params, "a")->via.f64 < (double)INT64_MIN);
	buffer_close(&found);
}

static void addresses_say_which_events(void **state)
{
	static const struct {
		const char *target, *last, *json;
		bool by_stream;
	} cases[] = {
		{"/v1/subscribe", "", "{\"query\":\"all\"}", false},
		{"/?stream=a%20b&after=7", "", "{\"stream\":\"a b\",\"after\":7}", true},
		{"/?stream=a&after=7", "9", "{\"stream\":\"a\",\"after\":9}", true},
		{"/?type=A&type=B&tag=c:1&from=end", "",
		 "{\"query\":[{\"types\":[\"A\",\"B\"],\"tags\":[\"c:1\"]}],\"from\":\"end\"}",
		 false},
		{"/?stream_prefix=a-&system=true", "",
		 "{\"query\":[{\"stream_prefix\":\"a-\"}],\"system\":true}", false},
		{"/?after=3&query=%5B%7B%22tags%22%3A%5B%22x%22%5D%7D%5D", "",
		 "{\"after\":3,\"query\":[{\"tags\":[\"x\"]}]}", false},
	};

	(void)state;
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		char problem[JSON_PARAMS_PROBLEM_BYTES];
		struct buffer params = {0}, shown = {0};
		bool by_stream;

		assert_true(subscribe_params_write(
			&params, http_target_of(span_of_string(cases[i].target)),
			span_of_string(cases[i].last), &by_stream, problem));
		json_answer_write(&shown, buffer_span(&params));
		assert_int_equal(shown.size, strlen(cases[i].json));
		assert_memory_equal(shown.data, cases[i].json, shown.size);
		assert_int_equal(by_stream, cases[i].by_stream);
		buffer_close(&params);
		buffer_close(&shown);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(a_cut_anywhere_changes_nothing, set_up, tear_down),
		cmocka_unit_test_setup_teardown(what_comes_early_waits_within_bounds, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(each_user_has_a_session_of_his_own, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(a_connection_that_asks_nothing_ends, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(only_a_small_body_is_converted_on_the_loop, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(a_connection_can_end_during_a_conversion, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(a_stopping_node_rejects_an_unconverted_request,
						set_up, tear_down),
		cmocka_unit_test(params_are_what_they_say),
		cmocka_unit_test(what_is_no_object_is_refused),
		cmocka_unit_test(an_integer_below_the_range_is_not_rounded_into_it),
		cmocka_unit_test(addresses_say_which_events),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
