/*
 * A service beside a job, in virtual time. Whatever arrival order would serve in time must succeed, and a light service must stay
 * fast. tests/releases has such pairs with real processes.
 */
#include "tests/unit/node/intake_model.h"

#define WORKERS    30
#define WORKER_US  16000 /* so all of them have about half a second in flight */
#define PATIENT_MS 60000
#define QUICK_MS   250

enum accounts { SAME_ACCOUNT, OTHER_ACCOUNT, NO_ACCOUNT, ACCOUNTS };

static struct writer *const service = &run.writers[WORKERS];
static enum accounts accounts;

static void log_in(struct writer *writer, const char *name)
{
	if (accounts != NO_ACCOUNT)
		session_set_activity(
			writer->client.session,
			activity_of_account(&whole.node.activities, span_of_string(name)));
}

/* Starts a job whose workers each have `depth` expensive conditions in flight. */
static void start_job(uint32_t workers, uint32_t depth, int timeout_ms)
{
	whole.load.byte_ns = 10;
	log_in(service, accounts == SAME_ACCOUNT ? "batch" : "shop");
	service->extra = UNIQUE;
	service->retries = true;
	for (struct writer *worker = run.writers; worker < run.writers + workers; worker++) {
		log_in(worker, "batch");
		worker->extra = SCAN;
		worker->cost_us = WORKER_US;
		worker->timeout_ms = timeout_ms;
		worker->is_worker = true;
		send_appends(worker, 1, timeout_ms);
	}
	pass(500);
	for (uint32_t i = 0; i < workers; i++)
		send_appends(&run.writers[i], depth - 1, timeout_ms);
	pass(500);
}

/* The service makes 100 appends per second, which take this share of the leader's time. */
static void serve(int percent, int seconds)
{
	service->cost_us = percent * INT64_C(100);
	for (int i = 0; i < 100 * seconds; i++) {
		send_appends(service, 1, CALL_MS / 2);
		pass(10);
	}
}

static void assert_served(uint32_t count)
{
	pass(CALL_MS);
	assert_int_equal(service->results[STORED], count);
}

static void assert_job_has_no_failure(void)
{
	for (size_t i = 0; i < WORKERS; i++)
		assert_int_equal(run.writers[i].results[NONE] + run.writers[i].results[UNKNOWN], 0);
}

static void a_light_service_is_quick_beside_workers(void)
{
	start_job(WORKERS, 1, PATIENT_MS);
	serve(1, 8);
	assert_served(800);
	assert_in_range(service->slowest_ms, 0, QUICK_MS);
}

static void a_light_service_is_quick_beside_a_deep_pipeline(void)
{
	start_job(1, 100, CALL_MS);
	serve(2, 8);
	assert_served(800);
	assert_in_range(service->slowest_ms, 0, QUICK_MS);
	assert_job_has_no_failure();
}

static void a_heavy_service_only_slows_the_workers(void)
{
	start_job(WORKERS, 1, CALL_MS);
	serve(70, 20);
	assert_served(2000);
	assert_job_has_no_failure();
}

static void a_burst_that_fits_its_timeout_succeeds(void)
{
	start_job(WORKERS, 1, PATIENT_MS);
	service->cost_us = 2000;
	send_appends(service, 1750, CALL_MS / 2);
	assert_served(1750);
}

static void a_busy_service_is_spared_the_failures_of_a_job(void)
{
	start_job(1, 1000, CALL_MS);
	serve(35, 15);
	assert_served(1500);
	assert_true(heavy->results[NONE] > 0);
}

static void a_busy_service_recovers_from_a_stall(void)
{
	start_job(WORKERS, 1, PATIENT_MS);
	service->may_reorder = true;
	serve(30, 1);
	run.idle_us -= 6000000;
	serve(30, 16);
	uint32_t count = run.count;

	serve(30, 3);
	pass(CALL_MS);
	assert_true(service->results[NONE] + service->results[UNKNOWN] > 0);
	for (uint32_t i = count + 1; i <= run.count; i++)
		assert_true(run.appends[i].writer != service || run.appends[i].result == STORED);
}

/* The followers apply at 60% of the leader's speed, and report the bytes per second that this comes to. */
static void slow_followers_slow_only_the_job(void)
{
	static char large[4200];
	uint64_t bytes = 0, us = 1;

	start_job(WORKERS, 1, PATIENT_MS);
	snprintf(
		large, sizeof large,
		", condition: {fail_if: [{streams: ['%01000d', '%01000d', '%01000d', '%01000d']}]}",
		1, 2, 3, 4);
	service->extra = large;
	service->cost_us = 50;
	uint32_t before = heavy->results[STORED];

	for (int i = 0; i < 200; i++) {
		bytes += run.applied_bytes - bytes / 16;
		us += run.applied_us - us / 16;
		run.applied_bytes = run.applied_us = 0;
		intake_set_followers_pace(router_intake(whole.node.router), bytes * 600000 / us);
		send_appends(service, 1, CALL_MS / 2);
		pass(50);
	}
	assert_in_range((heavy->results[STORED] - before) * WORKERS * WORKER_US, 4000000, 8000000);
	intake_set_followers_pace(router_intake(whole.node.router), 0);
	assert_served(200);
	assert_in_range(service->slowest_ms, 0, 2 * QUICK_MS);
}

/* It does not bound its writes by a timeout of its own, as `nc -N` does not. */
static void a_client_that_has_closed_its_sending_half_is_served(void)
{
	char message[200];

	start_job(WORKERS, 5, PATIENT_MS);
	service->cost_us = 100000;
	service->retries = false;
	for (int i = 0; i < 4; i++) {
		run.appends[++run.count].writer = service;
		snprintf(message, sizeof message,
			 "[0, %u, 'append', [{stream: 's', events: [{type: 'T', data: ''}]%s}]]",
			 run.count, UNIQUE);
		fake_client_send(&service->client, message);
	}
	requests_end_input(service->client.session);
	assert_served(4);
}

static void with_each_kind_of_account(void **state)
{
	void (*const *pair)(void) = *state;

	for (accounts = 0; accounts < ACCOUNTS; accounts++) {
		print_message("with accounts of kind %d\n", (int)accounts);
		begin(NULL);
		(*pair)();
		end(NULL);
	}
}

#define PAIR(name)                                                                                 \
	{                                                                                          \
		#name, with_each_kind_of_account, NULL, NULL, &(void (*)(void))                    \
		{                                                                                  \
			name                                                                       \
		}                                                                                  \
	}

int main(void)
{
	const struct CMUnitTest tests[] = {
		PAIR(a_light_service_is_quick_beside_workers),
		PAIR(a_light_service_is_quick_beside_a_deep_pipeline),
		PAIR(a_heavy_service_only_slows_the_workers),
		PAIR(a_burst_that_fits_its_timeout_succeeds),
		PAIR(a_busy_service_is_spared_the_failures_of_a_job),
		PAIR(a_busy_service_recovers_from_a_stall),
		PAIR(slow_followers_slow_only_the_job),
		PAIR(a_client_that_has_closed_its_sending_half_is_served),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
