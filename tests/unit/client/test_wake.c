/* Other threads, signal handlers and event loops: what waits is woken, and nothing is slept through. */
#include "tests/unit/client/idle_clock.h"
#include "tests/unit/client/peer.h"

#include "base/clock.h"
#include <pthread.h>
#include <signal.h>
#include <sys/wait.h>

#define LONG_MS 20000 /* what is woken ends long before */

struct script {
	atomic_int appends; /* that came */
	atomic_int reads;
	atomic_bool answers;
	uint64_t events; /* that each subscription gets at once */
};

static void handle(struct peer_request *request)
{
	struct script *script = request->arg;

	if (peer_is(request, "append")) {
		atomic_fetch_add(&script->appends, 1);
		if (script->answers)
			peer_appended(request, 7);
	} else if (peer_is(request, "read_stream")) {
		/* Pages of one event without an end. The first one is answered at once. */
		if (atomic_fetch_add(&script->reads, 1) > 0 && !script->answers)
			return;
		uint64_t from = peer_number(request, "from");

		from = from == UINT64_MAX ? 1 : from;
		peer_result(request);
		mp_write_map(request->out, 3);
		mp_write_string(request->out, "events");
		mp_write_array(request->out, 1);
		peer_event(request->out, from * 10, from);
		wire_write_number(request->out, "next", from + 1);
		wire_write_number(request->out, "head", 1000);
	} else if (peer_is(request, "subscribe")) {
		peer_result(request);
		mp_write_map(request->out, 1);
		wire_write_number(request->out, "subscription", 9);
		if (script->events == 0)
			return;
		mp_write_array(request->out, 3);
		mp_write_u64(request->out, 2);
		mp_write_string(request->out, "events");
		mp_write_array(request->out, 3);
		mp_write_u64(request->out, 9);
		mp_write_array(request->out, (uint32_t)script->events);
		for (uint64_t version = 1; version <= script->events; version++)
			peer_event(request->out, version * 10, version);
		mp_write_u64(request->out, script->events * 10);
	}
}

static enum annal_code append_one(struct annal_client *client)
{
	const struct annal_new_event event = {.type = "T"};

	return annal_append_stream(client, "S", (struct annal_expect){0}, &event, 1, NULL);
}

/* ---- a thread, and a signal handler, that wake ---- */

struct waker {
	struct annal_client *client;
	void (*wake)(struct annal_client *client);
	atomic_int *after; /* that many appends must have come; NULL: some time */
	pthread_t thread;
};

static void *wake_later(void *arg)
{
	struct waker *waker = arg;

	do
		usleep(30000);
	while (waker->after != NULL && atomic_load(waker->after) == 0);
	waker->wake(waker->client);
	return NULL;
}

static void begin_waking(struct waker *waker)
{
	assert_int_equal(pthread_create(&waker->thread, NULL, wake_later, waker), 0);
}

static struct annal_client *of_handler;

static void on_signal(int number)
{
	(void)number;
	annal_client_wake(of_handler);
}

static void raise_in_thread(struct annal_client *client)
{
	(void)client;
	kill(getpid(), SIGUSR1);
}

static void waiting_ends_when_woken(void **state)
{
	void (*const ways[])(struct annal_client *) = {annal_client_wake, annal_client_interrupt,
						       raise_in_thread};
	const struct annal_subscribe subscribe = {.stream = "S"};
	struct annal_subscription *subscription;
	struct script script = {0};
	struct annal_item item;
	struct peers peers;

	(void)state;
	peers_begin(&peers, handle, &script, "");
	struct annal_client *client = peers_client(&peers);

	of_handler = client;
	signal(SIGUSR1, on_signal);
	assert_int_equal(annal_subscribe(client, &subscribe, &subscription), ANNAL_OK);
	for (size_t i = 0; i < COUNT_OF(ways); i++) {
		struct waker waker = {.client = client, .wake = ways[i]};
		int64_t begun = clock_monotonic_ms();

		begin_waking(&waker);
		assert_int_equal(annal_poll(client, LONG_MS), 0);
		pthread_join(waker.thread, NULL);
		begin_waking(&waker);
		assert_int_equal(annal_subscription_next(subscription, LONG_MS, &item), ANNAL_OK);
		assert_int_equal(item.kind, ANNAL_ITEM_NONE);
		pthread_join(waker.thread, NULL);
		/* Before it waits: the word is kept. */
		ways[i](client);
		assert_int_equal(annal_poll(client, LONG_MS), 0);
		assert_true(clock_monotonic_ms() - begun < LONG_MS);
	}
	annal_subscription_free(subscription);
	annal_client_free(client);
	peers_end(&peers);
}

static void a_call_ends_when_interrupted(void **state)
{
	struct script script = {0};
	struct peers peers;

	(void)state;
	peers_begin(&peers, handle, &script, "timeout_ms=20000");
	struct annal_client *client = peers_client(&peers);
	struct waker waker = {
		.client = client, .wake = annal_client_interrupt, .after = &script.appends};

	begin_waking(&waker);
	assert_int_equal(append_one(client), ANNAL_INTERRUPTED);
	assert_true(annal_client_error(client)->outcome_unknown);
	assert_string_equal(annal_code_name(ANNAL_INTERRUPTED), "INTERRUPTED");
	pthread_join(waker.thread, NULL);
	script.answers = true;
	assert_int_equal(append_one(client), ANNAL_OK);
	/* One that comes too early ends the next call before anything is sent, or is taken back. */
	int appends = atomic_load(&script.appends);

	annal_client_interrupt(client);
	assert_int_equal(append_one(client), ANNAL_INTERRUPTED);
	assert_false(annal_client_error(client)->outcome_unknown);
	assert_int_equal(atomic_load(&script.appends), appends);
	annal_client_interrupt(client);
	annal_poll(client, 0);
	assert_int_equal(append_one(client), ANNAL_OK);
	annal_client_free(client);
	peers_end(&peers);
}

/* The page that is read ahead stays on its way, and comes when it is wanted again. */
static void an_iterator_goes_on_after_an_interrupt(void **state)
{
	const struct annal_read read = {.stream = "S"};
	struct script script = {0};
	const struct annal_event *event;
	struct peers peers;

	(void)state;
	peers_begin(&peers, handle, &script, "timeout_ms=20000");
	struct annal_client *client = peers_client(&peers);
	struct waker waker = {.client = client, .wake = annal_client_interrupt};
	struct annal_iterator *iterator = annal_iterate(client, &read);

	assert_int_equal(annal_iterator_next(iterator, &event), ANNAL_OK);
	assert_int_equal(event->version, 1);
	begin_waking(&waker);
	assert_int_equal(annal_iterator_next(iterator, &event), ANNAL_INTERRUPTED);
	pthread_join(waker.thread, NULL);
	script.answers = true;
	for (uint64_t version = 2; version < 6; version++) {
		assert_int_equal(annal_iterator_next(iterator, &event), ANNAL_OK);
		assert_int_equal(event->version, version);
	}
	annal_iterator_free(iterator);
	annal_client_free(client);
	peers_end(&peers);
}

static void a_subscription_that_no_node_takes_is_interrupted(void **state)
{
	const struct annal_subscribe subscribe = {.stream = "S"};
	struct annal_client *client =
		annal_client_new("annal://127.0.0.1:1?timeout_ms=20000", NULL, 0);
	struct waker waker = {.client = client, .wake = annal_client_interrupt};
	struct annal_subscription *subscription;

	(void)state;
	begin_waking(&waker);
	assert_int_equal(annal_subscribe(client, &subscribe, &subscription), ANNAL_INTERRUPTED);
	pthread_join(waker.thread, NULL);
	annal_client_free(client);
}

static void a_call_goes_on_when_woken(void **state)
{
	struct script script = {.answers = true};
	struct peers peers;

	(void)state;
	peers_begin(&peers, handle, &script, "");
	struct annal_client *client = peers_client(&peers);

	annal_client_wake(client);
	assert_int_equal(append_one(client), ANNAL_OK);
	assert_int_equal(annal_client_wait_ms(client), 0); /* the word waits for annal_poll() */
	assert_int_equal(annal_poll(client, LONG_MS), 0);
	assert_int_not_equal(annal_client_wait_ms(client), 0);
	annal_client_free(client);
	peers_end(&peers);
}

/* ---- an event loop ---- */

/* Waits as an event loop does. False: the time was over. */
static bool loop_waits(struct annal_client *client)
{
	struct pollfd ready = {.fd = annal_client_fd(client), .events = POLLIN};
	int wait_ms = annal_client_wait_ms(client);

	assert_true(ready.fd >= 0);
	return poll(&ready, 1, wait_ms < 0 ? LONG_MS : wait_ms) > 0 || wait_ms >= 0;
}

static void count_answer(void *arg, enum annal_code code, const struct annal_append_result *result,
			 const struct annal_error *error)
{
	(void)result, (void)error;
	assert_int_equal(code, ANNAL_OK);
	++*(int *)arg;
}

static void an_event_loop_hears_of_answers(void **state)
{
	const struct annal_new_event event = {.type = "T"};
	const struct annal_write write = {.stream = "S", .events = &event, .events_count = 1};
	const struct annal_append append = {.writes = &write, .writes_count = 1};
	struct script script = {.answers = true};
	struct peers peers;
	int answers = 0;

	(void)state;
	peers_begin(&peers, handle, &script, "");
	struct annal_client *client = peers_client(&peers);

	assert_int_equal(annal_client_wait_ms(client), -1); /* nothing to do, for ever */
	for (int i = 1; i <= 20; i++) {
		assert_int_equal(annal_append_async(client, &append, count_answer, &answers),
				 ANNAL_OK);
		while (answers < i) {
			assert_true(loop_waits(client));
			annal_poll(client, 0);
		}
	}
	assert_true(annal_client_wait_ms(client) > 1000); /* until a deadline that is no more */
	annal_client_free(client);
	peers_end(&peers);
}

static void an_event_loop_hears_of_items_that_other_calls_brought(void **state)
{
	const struct annal_subscribe subscribe = {.stream = "S"};
	const struct annal_subscribe from_end = {.stream = "S", .from_end = true};
	struct annal_subscription *subscription;
	struct script script = {.answers = true, .events = 3};
	struct annal_item item;
	struct peers peers;

	(void)state;
	peers_begin(&peers, handle, &script, "");
	struct annal_client *client = peers_client(&peers);

	assert_int_equal(annal_subscribe_async(client, &from_end, &subscription),
			 ANNAL_INVALID_ARGUMENT);
	assert_int_equal(annal_subscribe_async(client, &subscribe, &subscription), ANNAL_OK);
	while (strcmp(annal_subscription_node(subscription), "") == 0)
		assert_int_equal(append_one(client), ANNAL_OK);
	/* Until one of them reads what came for the subscription. */
	while (annal_client_wait_ms(client) != 0)
		assert_int_equal(append_one(client), ANNAL_OK);
	assert_int_equal(annal_subscription_next(subscription, 0, &item), ANNAL_OK);
	assert_int_equal(item.event.version, 1);
	/* Two more are there. Who leaves them is not woken for them. */
	assert_int_not_equal(annal_client_wait_ms(client), 0);
	annal_subscription_free(subscription);
	annal_client_free(client);
	peers_end(&peers);
}

static void a_child_has_a_descriptor_of_its_own(void **state)
{
	struct script script = {.answers = true};
	struct peers peers;
	int status;

	(void)state;
	peers_begin(&peers, handle, &script, "");
	struct annal_client *client = peers_client(&peers);
	int fd = annal_client_fd(client);

	assert_int_equal(append_one(client), ANNAL_OK);
	assert_int_not_equal(annal_client_wait_ms(client), 0);
	pid_t child = fork();

	if (child == 0) {
		bool good = annal_client_fd(client) >= 0 && append_one(client) == ANNAL_OK;

		annal_client_wait_ms(client);
		annal_client_wake(client);
		_exit(good ? 0 : 1);
	}
	assert_int_equal(waitpid(child, &status, 0), child);
	assert_int_equal(status, 0);
	struct pollfd ready = {.fd = fd, .events = POLLIN};

	assert_int_equal(annal_client_fd(client), fd);
	assert_int_equal(poll(&ready, 1, 0), 0); /* the child's words were not for this one */
	annal_client_wake(client);
	assert_int_equal(poll(&ready, 1, LONG_MS), 1);
	annal_client_free(client);
	peers_end(&peers);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(waiting_ends_when_woken),
		cmocka_unit_test(a_call_ends_when_interrupted),
		cmocka_unit_test(an_iterator_goes_on_after_an_interrupt),
		cmocka_unit_test(a_subscription_that_no_node_takes_is_interrupted),
		cmocka_unit_test(a_call_goes_on_when_woken),
		cmocka_unit_test(an_event_loop_hears_of_answers),
		cmocka_unit_test(an_event_loop_hears_of_items_that_other_calls_brought),
		cmocka_unit_test(a_child_has_a_descriptor_of_its_own),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
