/* How reads share the workers and the node's memory. */
#include "node/read/read_job.h"
#include "tests/unit/node/read_client.h"

#include <semaphore.h>

static sem_t gate;
static uint32_t steps, steps_before_light;

static void wait_at_gate(struct work *work)
{
	(void)work;
	sem_wait(&gate);
}

/* Leaves the node with one worker, which starts when `gate` is posted. */
static void close_gate(void)
{
	static struct work blocker = {.run = wait_at_gate};

	steps = 0;
	sem_init(&gate, 0, 0);
	workers_free(harness.node.workers);
	harness.node.workers = workers_new(1, "test");
	workers_submit_shared(harness.node.workers, &blocker);
}

static int count_step(struct read_job *job, struct store *store)
{
	(void)store;
	if (job->request->session == client.session)
		steps_before_light = steps;
	steps++;
	mp_write_map(&job->result, 0);
	return 0;
}

static void start_counted_reads(struct client *from, uint32_t count)
{
	static const struct read_job_kind kind = {.run = count_step};

	for (uint32_t i = 0; i < count; i++) {
		struct request *request =
			request_new(&harness.node, from->session, i,
				    params_format(&params, "{ss", 1, "consistency", "local"));

		read_job_begin(read_job_new(request, &kind), true);
	}
}

/* Returns how many reads of ten busy connections overtake one read of another client. */
static uint32_t reads_ahead_of_a_light_one(struct activity *account)
{
	struct client heavy[10];

	close_gate();
	for (size_t i = 0; i < COUNT_OF(heavy); i++) {
		client_open(&heavy[i], &harness);
		session_set_activity(heavy[i].session, account);
		start_counted_reads(&heavy[i], 100);
	}
	start_counted_reads(&client, 1);
	sem_post(&gate);
	harness_settle(&harness);
	assert_int_equal(steps, 1001);
	for (size_t i = 0; i < COUNT_OF(heavy); i++)
		client_close(&heavy[i]);
	return steps_before_light;
}

static void accounts_and_anonymous_connections_take_turns(void **state)
{
	struct activities *activities = &harness.node.activities;

	(void)state;
	assert_int_equal(reads_ahead_of_a_light_one(
				 activity_of_account(activities, span_of_string("batch"))),
			 1);
	assert_in_range(reads_ahead_of_a_light_one(NULL), 1, 10);
	activities_release_accounts(activities);
}

static void no_read_starts_for_a_caller_that_has_gone(void **state)
{
	struct client gone;

	(void)state;
	close_gate();
	client_open(&gone, &harness);
	start_counted_reads(&gone, 100);
	client_close(&gone);
	sem_post(&gate);
	harness_settle(&harness);
	assert_int_equal(steps, 0);
}

/* HTTP/2 has a session for each request. */
static void the_sessions_of_one_connection_share_its_limit(void **state)
{
	struct client streams[20];
	struct read_queue_status status;

	(void)state;
	close_gate();
	for (size_t i = 0; i < COUNT_OF(streams); i++) {
		client_open(&streams[i], &harness);
		session_requests(streams[i].session)->number =
			session_requests(client.session)->number;
		start_counted_reads(&streams[i], 1);
	}
	read_queue_get_status(harness.node.read_queue, &status);
	assert_in_range(status.running, 1, LIMIT_SESSION_READ_BYTES / LIMIT_EVENT_BYTES);
	client_close(&streams[status.running]); /* the first one that waits */
	client_open(&streams[status.running], &harness);
	sem_post(&gate);
	harness_settle(&harness);
	assert_int_equal(steps, COUNT_OF(streams) - 1);
	for (size_t i = 0; i < COUNT_OF(streams); i++)
		client_close(&streams[i]);
}

static void at_the_ceiling_pages_shrink_and_large_events_wait(void **state)
{
	struct answer answer;
	uint64_t msgid;

	(void)state;
	store_append(harness.node.store, ++harness.index, "small", 1000, 1000);
	store_append(harness.node.store, ++harness.index, "large", 1, MIB);
	harness.node.activities.output_bytes += LIMIT_NODE_OUTPUT_BYTES;
	answer = call("read_stream", params_format(&params, "{ss", 1, "stream", "small"));
	assert_in_range(answer.result.size, 1000, LIMIT_PRESSED_OUT_BYTES);

	client_send(&client, "read_stream", params_format(&params, "{ss", 1, "stream", "large"));
	harness_settle(&harness);
	assert_false(take_answer(&answer, &msgid));
	assert_true(harness.node.activities.is_room_awaited);
	answer = call("read_stream", params_format(&params, "{ss", 1, "stream", "small"));
	assert_in_range(answer.result.size, 1000, LIMIT_PRESSED_OUT_BYTES);

	harness.node.activities.output_bytes -= LIMIT_NODE_OUTPUT_BYTES;
	session_flush(client.session);
	harness_settle(&harness);
	assert_true(take_answer(&answer, &msgid));
	assert_true(answer.result.size > MIB);
	sessions_offer_room(&harness.node);
	assert_false(harness.node.activities.is_room_awaited);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(accounts_and_anonymous_connections_take_turns),
		TEST(no_read_starts_for_a_caller_that_has_gone),
		TEST(the_sessions_of_one_connection_share_its_limit),
		TEST(at_the_ceiling_pages_shrink_and_large_events_wait),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
