/* The leader's queue of writes, in virtual time. */
#include "tests/unit/node/intake_model.h"

#include "node/net/connection.h"

#include <signal.h>
#include <sys/socket.h>

/* Offers a multiple of the capacity for eight seconds, beside a light service. */
static void check_overload(uint32_t times)
{
	for (int second = 0; second < 8; second++) {
		uint32_t before = heavy->results[STORED];

		for (int i = 0; i < 20; i++) {
			send_appends(heavy, 25 * times, 2500);
			send_appends(light, 1, 2500);
			pass(50);
		}
		assert_in_range(heavy->results[STORED] - before, 400, 600);
	}
	pass(2500);
	assert_int_equal(heavy->results[STORED] + heavy->results[NONE], 4000 * times);
	assert_true(heavy->slowest_ms <= 2500);
	assert_int_equal(light->results[STORED], 160);
	assert_true(light->slowest_ms < 250);
	assert_null(whole.proposals);
}

static void twice_the_capacity_slows_only_the_heavy_writer(void **state)
{
	(void)state;
	check_overload(2);
}

static void five_times_the_capacity_does_too(void **state)
{
	(void)state;
	check_overload(5);
}

static void clients_of_one_follower_take_turns(void **state)
{
	(void)state;
	heavy->through = light->through = &run.writers[2];
	heavy->extra = ", forward_by: 7";
	light->extra = ", forward_by: 8";
	session_is_of_node(run.writers[2].client.session);
	check_overload(5);
}

static void a_fast_leader_keeps_the_pace_of_its_followers(void **state)
{
	(void)state;
	run.append_us = 1;
	whole.load.byte_ns = 0;
	intake_set_followers_pace(router_intake(whole.node.router), 500 * ITEM_BYTES);
	check_overload(2);
}

static void an_account_gains_nothing_from_more_connections(void **state)
{
	(void)state;
	for (size_t i = 2; i < 8; i++) {
		session_set_activity(
			run.writers[i].client.session,
			activity_of_account(&whole.node.activities, span_of_string("batch")));
		send_appends(&run.writers[i], 1000, 60000);
	}
	send_appends(light, 1000, 60000);
	pass(2000);
	assert_in_range(light->results[STORED], 420, 520);
	assert_in_range(run.writers[7].results[STORED], 60, 90);
}

static void a_burst_that_outlasts_one_attempt_is_stored_in_order(void **state)
{
	(void)state;
	heavy->retries = true;
	send_appends(heavy, 2300, 2500);
	pass(CALL_MS);
	assert_true(run.appends[2300].was_unknown);
	assert_int_equal(heavy->results[STORED], 2300);
}

static void a_brief_slowdown_fails_and_reorders_nothing(void **state)
{
	(void)state;
	heavy->retries = true;
	for (int ms = 0; ms < 6000; ms += 5) {
		run.append_us = ms < 3000 ? 200000 : 200;
		whole.load.byte_ns = (double)run.append_us * 1000 / ITEM_BYTES;
		send_appends(heavy, 1, 2500);
		pass(5);
	}
	assert_int_equal(heavy->results[STORED], 1200);
}

static void a_library_keeps_getting_results_under_lasting_overload(void **state)
{
	(void)state;
	heavy->retries = heavy->may_reorder = true;
	for (int second = 0; second < 14; second++) {
		uint32_t before = heavy->results[STORED];

		for (int i = 0; i < 20; i++) {
			send_appends(heavy, 50, 2500);
			pass(50);
		}
		assert_true(heavy->results[STORED] > before);
	}
	assert_true(heavy->results[STORED] >= 14 * 400);
}

static void only_conditions_that_can_scan_start_slowly(void **state)
{
	(void)state;
	whole.load.byte_ns = 0;
	light->extra = UNIQUE;
	run.append_us = 1;
	for (uint32_t sent = 2000; sent <= 4000; sent += 2000) {
		send_appends(light, 2000, 2500);
		assert_int_equal(whole.proposal_count, sent);
		pass(10);
	}
	heavy->extra = SCAN;
	run.append_us = 8000;
	send_appends(heavy, 2000, 60000);
	assert_in_range(whole.proposal_count - 4000, 1, 16);
	pass(1000);
	assert_in_range(heavy->results[STORED], 120, 125);
	assert_in_range(whole.proposal_count - 4000 - heavy->results[STORED], 1, 16);
}

static void cheap_scans_do_not_vouch_for_the_next_burst(void **state)
{
	(void)state;
	whole.load.byte_ns = 0;
	heavy->extra = SCAN;
	run.append_us = 1;
	for (uint32_t sent = 1100; sent <= 2200; sent += 1100) {
		send_appends(heavy, 1100, 2500);
		pass(100);
		assert_int_equal(heavy->results[STORED], sent);
	}
	send_appends(heavy, 1000, 2500);
	assert_in_range(whole.proposal_count - 2200, 1, 48);
}

static void nothing_starts_for_a_client_that_has_gone(void **state)
{
	(void)state;
	send_appends(heavy, 2000, 60000);
	uint32_t proposed = whole.proposal_count;

	fake_client_close_session(&heavy->client);
	fake_client_open(&heavy->client, &whole);
	pass(1000);
	assert_in_range(proposed, 1, 100);
	assert_int_equal(whole.proposal_count, proposed);
}

#define OWN_TIMEOUT ", strict: true, timeout_ms: 5000"

/* Sends a burst over a socket, closes it after `open_ms`, and returns how many appends start after that. */
static uint32_t send_and_close(uint32_t count, int open_ms, const char *extra)
{
	struct connections *connections = connections_new(&whole.node);
	struct buffer burst = {0};
	char message[200];
	int ends[2];

	while (run.count < count) {
		run.appends[++run.count].writer = heavy;
		snprintf(message, sizeof message,
			 "[0, %u, 'append', [{stream: 's', events: [{type: 'T', data: ''}]%s}]]",
			 run.count, extra);
		notation_append(&burst, message);
	}
	(void)signal(SIGPIPE, SIG_IGN);
	assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, ends), 0);
	connections_open(connections, ends[0], false);
	assert_int_equal(write(ends[1], burst.data, burst.size), burst.size);
	pass(open_ms);
	uint32_t proposed = whole.proposal_count;

	close(ends[1]);
	pass((extra[0] != 0 ? REQUEST_CLOSED_GRACE_MS : CALL_MS) + CONNECTION_CHECK_MS);
	assert_int_equal(connections_count(connections), 0);
	connections_free(connections);
	buffer_close(&burst);
	return whole.proposal_count - proposed;
}

static void a_burst_is_stored_although_its_client_closes_at_once(void **state)
{
	(void)state;
	assert_int_equal(send_and_close(400, 0, OWN_TIMEOUT), 400);
	assert_int_equal(heavy->last_stored, 400);
}

static void a_long_burst_is_stored_too_if_its_client_sets_no_timeout(void **state)
{
	(void)state;
	assert_int_equal(send_and_close(2000, 0, ""), 2000);
}

static void a_closed_connection_with_own_timeouts_gets_one_second_of_turns(void **state)
{
	(void)state;
	assert_in_range(send_and_close(1500, 0, OWN_TIMEOUT), 500, 600);
}

static void an_older_backlog_ends_with_its_connection(void **state)
{
	(void)state;
	assert_in_range(send_and_close(1500, REQUEST_CLOSED_GRACE_MS, OWN_TIMEOUT), 0, 2);
}

static void a_client_that_closes_its_sending_half_gets_every_result(void **state)
{
	(void)state;
	send_appends(heavy, 1500, 5000);
	requests_end_input(heavy->client.session);
	pass(3100);
	assert_int_equal(heavy->results[STORED], 1500);
}

static void a_waiting_append_is_not_proposed_in_a_later_term(void **state)
{
	(void)state;
	send_appends(heavy, 1000, 5000);
	uint32_t proposed = whole.proposal_count;

	whole.status.term++;
	send_appends(light, 1, 5000);
	pass(500);
	assert_int_equal(heavy->results[NO_LEADER], 1000 - proposed);
	assert_int_equal(light->results[STORED], 1);
}

static void note_time(void *arg)
{
	*(int64_t *)arg = now_ms;
}

static void a_planned_transfer_starts_the_waiting_writes_first(void **state)
{
	int64_t drained_ms = 0;

	(void)state;
	send_appends(heavy, 800, 5000);
	intake_drain(router_intake(whole.node.router), 4000, note_time, &drained_ms);
	send_appends(heavy, 4000, 60000);
	while (drained_ms == 0)
		pass(1);
	assert_in_range(whole.proposal_count, 800, 830);
}

static void a_planned_transfer_delays_no_light_client_and_gives_up_in_time(void **state)
{
	int64_t drained_ms = 0;

	(void)state;
	send_appends(heavy, 4000, 60000);
	pass(500);
	int64_t begun_ms = now_ms;

	intake_drain(router_intake(whole.node.router), 4000, note_time, &drained_ms);
	for (int i = 0; i < 42; i++) {
		send_appends(light, 1, 5000);
		pass(100);
	}
	pass(250);
	assert_int_equal(light->results[STORED], 42);
	assert_true(light->slowest_ms < 250);
	assert_in_range(drained_ms - begun_ms, 3990, 4010);
}

static void a_checkpoint_does_not_overtake_the_appends_of_its_connection(void **state)
{
	(void)state;
	send_appends(heavy, 299, 5000);
	run.appends[++run.count].writer = heavy;
	fake_client_send(&heavy->client,
			 "[0, 300, 'checkpoint_put', [{consumer: 'c', position: 0}]]");
	pass(700);
	assert_int_equal(heavy->results[STORED], 300);
}

/* Sends writes without IDs between the appends of a burst, of which the later ones outlast their first attempt. */
static void writes_of_other_methods_keep_their_place_too(void **state)
{
	static char calls[200][80];

	(void)state;
	heavy->retries = true;
	for (uint32_t i = 0; i < 200; i++) {
		send_appends(heavy, 9, 2500);
		snprintf(calls[i], sizeof calls[i],
			 i % 2 == 0 ? "'checkpoint_put', [{consumer: 'c%u', position: 0"
				    : "'snapshot_put', [{stream: 's', version: 1, data: '%u'",
			 i);
		run.appends[run.count + 1].call = calls[i];
		send_appends(heavy, 1, 2500);
	}
	pass(CALL_MS);
	assert_true(run.retries_begun > 500);
	assert_int_equal(heavy->results[STORED], 2000);
}

static void a_write_whose_retry_never_comes_holds_its_connection_only_once(void **state)
{
	(void)state;
	send_appends(heavy, 500, 60000);
	for (int i = 0; i < 5; i++) {
		run.appends[run.count + 1].call = "'checkpoint_put', [{consumer: 'c', position: 0";
		send_appends(heavy, 1, 900);
		send_appends(heavy, 1, 60000);
	}
	pass(2000);
	assert_int_equal(heavy->results[STORED], 505);
	assert_int_equal(heavy->results[NONE], 5);
}

static void a_pipeline_without_read_ahead_keeps_its_back_pressure(void **state)
{
	(void)state;
	session_requests(heavy->client.session)->wants_read_ahead = false;
	run.append_us = 200;
	whole.load.byte_ns /= 10;
	send_appends(heavy, 12000, 1500);
	pass(2600);
	assert_int_equal(heavy->results[STORED], 12000);
}

static void cheap_bytes_do_not_vouch_for_the_lookups_of_a_burst(void **state)
{
	(void)state;
	whole.load.byte_ns = 1;
	send_appends(heavy, 4000, 60000);
	assert_in_range(whole.proposal_count, 1000, 2500);
}

static void writes_that_a_deletion_would_hold_wait_for_their_turn(void **state)
{
	(void)state;
	session_requests(heavy->client.session)->held = 100;
	send_appends(heavy, 100, 5000);
	send_appends(light, 1, 5000);
	pass(300);
	assert_int_equal(whole.proposal_count, 1);
	assert_int_equal(light->results[STORED], 1);
	session_requests(heavy->client.session)->held = 0;
	pass(300);
	assert_int_equal(heavy->results[STORED], 100);
}

static void a_leader_reads_all_that_a_follower_can_forward(void **state)
{
	(void)state;
	session_is_of_node(light->client.session);
	session_requests(light->client.session)->bytes += LIMIT_PROPOSE_QUEUE_BYTES;
	send_appends(light, 1, 5000);
	session_requests(light->client.session)->bytes -= LIMIT_PROPOSE_QUEUE_BYTES;
	assert_int_equal(whole.proposal_count, 1);
}

static struct write_charge charge_for(struct write_budget *budget, size_t bytes,
				      size_t admitted_bytes)
{
	static uint8_t item[10 * MIB];
	struct write_charge charge;

	write_budget_classify(budget, &charge, span_of(item, bytes), admitted_bytes, 0);
	write_budget_charge(budget, &charge);
	return charge;
}

static void a_small_write_does_not_wait_for_the_debt_of_a_large_one(void **state)
{
	struct write_budget budget = {0};

	(void)state;
	write_budget_update(&budget, 1, &(struct apply_load){.pace = MIB});
	struct write_charge charge = charge_for(&budget, 10 * MIB, 10 * MIB);

	write_budget_settle(&budget, &charge, 0);
	assert_true(write_budget_admits(&budget, 200));
	assert_true(write_budget_admits(&budget, 6000));
	assert_false(write_budget_admits(&budget, MIB));
	write_budget_update(&budget, 2, &(struct apply_load){0});
	assert_true(write_budget_admits(&budget, MIB));
}

static void large_writes_leave_an_entry_for_a_small_one(void **state)
{
	struct write_budget budget = {0};
	struct write_charge charge = {0};

	(void)state;
	for (uint32_t entries = 1; write_budget_admits(&budget, 4 * MIB); entries++) {
		assert_true(entries < LIMIT_ENTRIES_IN_FLIGHT);
		charge = charge_for(&budget, 4 * MIB, 4 * MIB);
	}
	assert_in_range(budget.bytes, 8 * MIB, LIMIT_PEER_IN_FLIGHT_BYTES);
	assert_true(write_budget_admits(&budget, 200));
	write_budget_settle(&budget, &charge, 0);
	assert_true(write_budget_admits(&budget, 4 * MIB));
}

static void a_write_that_grows_in_the_log_keeps_the_pace(void **state)
{
	(void)state;
	for (size_t bytes = 100; bytes <= 256 * KIB; bytes += bytes / 2) {
		struct write_budget budget = {0};

		for (uint64_t ms = 1; ms <= 5000; ms++) {
			write_budget_update(&budget, ms, &(struct apply_load){.pace = MIB});
			while (budget.bytes < 7 * MIB && write_budget_admits(&budget, bytes))
				(void)charge_for(&budget, 2 * bytes, bytes);
		}
		assert_in_range(budget.bytes, 4 * MIB, 6 * MIB);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(twice_the_capacity_slows_only_the_heavy_writer),
		TEST(five_times_the_capacity_does_too),
		TEST(clients_of_one_follower_take_turns),
		TEST(a_fast_leader_keeps_the_pace_of_its_followers),
		TEST(an_account_gains_nothing_from_more_connections),
		TEST(a_burst_that_outlasts_one_attempt_is_stored_in_order),
		TEST(a_brief_slowdown_fails_and_reorders_nothing),
		TEST(a_library_keeps_getting_results_under_lasting_overload),
		TEST(only_conditions_that_can_scan_start_slowly),
		TEST(cheap_scans_do_not_vouch_for_the_next_burst),
		TEST(nothing_starts_for_a_client_that_has_gone),
		TEST(a_burst_is_stored_although_its_client_closes_at_once),
		TEST(a_long_burst_is_stored_too_if_its_client_sets_no_timeout),
		TEST(a_closed_connection_with_own_timeouts_gets_one_second_of_turns),
		TEST(a_planned_transfer_starts_the_waiting_writes_first),
		TEST(a_planned_transfer_delays_no_light_client_and_gives_up_in_time),
		TEST(an_older_backlog_ends_with_its_connection),
		TEST(a_client_that_closes_its_sending_half_gets_every_result),
		TEST(a_waiting_append_is_not_proposed_in_a_later_term),
		TEST(a_checkpoint_does_not_overtake_the_appends_of_its_connection),
		TEST(writes_of_other_methods_keep_their_place_too),
		TEST(a_write_whose_retry_never_comes_holds_its_connection_only_once),
		TEST(a_pipeline_without_read_ahead_keeps_its_back_pressure),
		TEST(cheap_bytes_do_not_vouch_for_the_lookups_of_a_burst),
		TEST(writes_that_a_deletion_would_hold_wait_for_their_turn),
		TEST(a_leader_reads_all_that_a_follower_can_forward),
		cmocka_unit_test(a_small_write_does_not_wait_for_the_debt_of_a_large_one),
		cmocka_unit_test(large_writes_leave_an_entry_for_a_small_one),
		cmocka_unit_test(a_write_that_grows_in_the_log_keeps_the_pace),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
