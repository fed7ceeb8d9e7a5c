/* The client of another node's port: it finds the address at which that node listens. */
#include "tests/unit/failing_calls.h"
#include "tests/unit/unit.h"

#include "base/mp.h"
#include "node/leader/peer_client.h"
#include <arpa/inet.h>
#include <netdb.h>
#include <uv.h>

static int flaky_status;     /* how the lookup of "flaky.test" ends */
static _Atomic bool is_held; /* that lookup waits */

/* "two.test" and "flaky.test" have two addresses, of which nobody listens at the first. */
int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints,
		struct addrinfo **found)
{
	static int (*next)(const char *host, const char *service, const struct addrinfo *hints,
			   struct addrinfo **found);

	if (next == NULL)
		*(void **)&next = failing_calls_next("getaddrinfo");
	bool is_flaky = strcmp(host, "flaky.test") == 0;

	while (is_flaky && is_held)
		uv_sleep(1);
	if (is_flaky && flaky_status != 0)
		return flaky_status;
	if (!is_flaky && strcmp(host, "two.test") != 0)
		return next(host, service, hints, found);
	int status = next("127.0.0.1", "1", hints, found);

	return status != 0 ? status : next("127.0.0.1", service, hints, &(*found)->ai_next);
}

/* ---- a node that has one answer, to the first question of each connection ---- */

static uv_loop_t loop;
static uv_tcp_t listener;

static void on_closed(uv_handle_t *handle)
{
	free(handle);
}

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buf)
{
	static char room[4096];

	(void)handle, (void)suggested;
	*buf = uv_buf_init(room, sizeof room);
}

static void on_read(uv_stream_t *stream, ssize_t size, const uv_buf_t *buf)
{
	const uv_buf_t answer = uv_buf_init((char *)(uintptr_t)"\x94\x01\x00\xc0\x2a", 5);

	if (size < 0)
		uv_close((uv_handle_t *)stream, on_closed);
	else if (memmem(buf->base, (size_t)size, "question", 8) != NULL)
		assert_int_equal(uv_try_write(stream, &answer, 1), 5);
}

static void on_connection(uv_stream_t *stream, int status)
{
	uv_tcp_t *accepted = malloc(sizeof *accepted);

	assert_int_equal(status, 0);
	uv_tcp_init(&loop, accepted);
	assert_int_equal(uv_accept(stream, (uv_stream_t *)accepted), 0);
	uv_read_start((uv_stream_t *)accepted, on_alloc, on_read);
}

static uint16_t begin_node(void)
{
	struct sockaddr_in address = {.sin_family = AF_INET,
				      .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	int size = sizeof address;

	uv_loop_init(&loop);
	uv_tcp_init(&loop, &listener);
	assert_int_equal(uv_tcp_bind(&listener, (struct sockaddr *)&address, 0), 0);
	assert_int_equal(uv_listen((uv_stream_t *)&listener, 8, on_connection), 0);
	uv_tcp_getsockname(&listener, (struct sockaddr *)&address, &size);
	return ntohs(address.sin_port);
}

static void end_node(void)
{
	uv_close((uv_handle_t *)&listener, NULL);
	uv_run(&loop, UV_RUN_DEFAULT);
	assert_int_equal(uv_loop_close(&loop), 0);
}

/* ---- the tests ---- */

struct asked {
	struct peer_call call; /* first */
	enum peer_result result;
	uint64_t answer;
	bool done;
};

static void on_done(struct peer_call *call, enum peer_result result, struct span error,
		    struct span value)
{
	struct asked *asked = (struct asked *)call;
	struct mp_reader reader = mp_reader_of(value);

	assert_int_equal(error.size, 0);
	asked->result = result;
	asked->done = true;
	if (result == PEER_ANSWERED)
		assert_true(mp_read_u64(&reader, &asked->answer));
}

static struct asked ask(const char *host, uint16_t port)
{
	struct asked asked = {.call.done = on_done};
	char address[64];

	snprintf(address, sizeof address, "%s:%u", host, port);
	struct peer_client *client = peer_client_new(&loop, NULL, address);

	peer_client_call(client, &asked.call, "question", span_of_string("\x80"));
	while (!asked.done)
		uv_run(&loop, UV_RUN_ONCE);
	peer_client_free(client);
	return asked;
}

static void each_address_of_a_name_is_tried(void **state)
{
	static const char *const hosts[] = {"127.0.0.1", "localhost", "two.test"};
	uint16_t port = begin_node();

	(void)state;
	for (size_t i = 0; i < COUNT_OF(hosts); i++) {
		struct asked asked = ask(hosts[i], port);

		assert_int_equal(asked.result, PEER_ANSWERED);
		assert_int_equal(asked.answer, 42);
	}
	end_node();
}

static void a_pause_of_the_process_does_not_time_out_a_connection(void **state)
{
	struct asked asked = {.call.done = on_done};
	char address[64];

	(void)state;
	snprintf(address, sizeof address, "127.0.0.1:%u", begin_node());
	struct peer_client *client = peer_client_new(&loop, NULL, address);

	peer_client_call(client, &asked.call, "question", span_of_string("\x80"));
	uv_sleep(2100); /* longer than a connection may take */
	while (!asked.done)
		uv_run(&loop, UV_RUN_ONCE);
	assert_int_equal(asked.result, PEER_ANSWERED);
	peer_client_free(client);
	end_node();
}

static void nothing_is_sent_where_nobody_listens(void **state)
{
	static const char *const hosts[] = {"127.0.0.1", "two.test", "no name"};

	(void)state;
	(void)begin_node();
	for (size_t i = 0; i < COUNT_OF(hosts); i++)
		assert_int_equal(ask(hosts[i], 1).result, PEER_NEVER_SENT);
	end_node();
}

static void the_last_address_serves_until_the_name_is_gone(void **state)
{
	static const struct {
		int lookup;
		enum peer_result result;
	} steps[] = {{EAI_AGAIN, PEER_NEVER_SENT}, {0, PEER_ANSWERED}, {EAI_AGAIN, PEER_ANSWERED}};
	uint16_t port = begin_node();

	(void)state;
	for (size_t i = 0; i < COUNT_OF(steps); i++) {
		flaky_status = steps[i].lookup;
		assert_int_equal(ask("flaky.test", port).result, steps[i].result);
	}
	flaky_status = EAI_NONAME;
	assert_int_equal(ask("flaky.test", port).result, PEER_NEVER_SENT);
	flaky_status = EAI_AGAIN;
	assert_int_equal(ask("flaky.test", port).result, PEER_NEVER_SENT);
	end_node();
}

static void a_slow_lookup_falls_back_to_the_address_that_works(void **state)
{
	uint16_t port = begin_node();

	(void)state;
	flaky_status = 0;
	assert_int_equal(ask("flaky.test", port).result, PEER_ANSWERED);
	is_held = true;
	enum peer_result result = ask("flaky.test", port).result;

	is_held = false;
	assert_int_equal(result, PEER_ANSWERED);
	end_node();
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_pause_of_the_process_does_not_time_out_a_connection),
		cmocka_unit_test(nothing_is_sent_where_nobody_listens),
		cmocka_unit_test(each_address_of_a_name_is_tried),
		cmocka_unit_test(the_last_address_serves_until_the_name_is_gone),
		cmocka_unit_test(a_slow_lookup_falls_back_to_the_address_that_works),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
