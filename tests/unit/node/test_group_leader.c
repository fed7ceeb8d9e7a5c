/* A node reports the state of a consumer group only after it has confirmed that it still leads. */
#include "node/accounts/account_check.h"
#include "tests/unit/node/whole_node.h"
#include "tests/unit/unit.h"

static const char *const requests[] = {
	"[0, 1, 'group_get', [{group: 'g'}]]",
	"[0, 1, 'group_list', [{}]]",
	"[0, 1, 'group_fetch', [{group: 'g', lease: 'a'}]]",
	"[0, 1, 'group_ack', [{group: 'g', lease: 'a'}]]",
};
static struct whole_node whole;
static struct fake_client client;
static uint64_t second_position; /* of two events of one stream, which the lease 'held' has */
static bool has_frozen_voter;    /* checks neither succeed nor fail */

void real_check_start(struct account_check *check,
		      struct node *node) __asm__("__real_account_check_start");
void wrap_check_start(struct account_check *check,
		      struct node *node) __asm__("__wrap_account_check_start");

void wrap_check_start(struct account_check *check, struct node *node)
{
	if (!has_frozen_voter)
		real_check_start(check, node);
}

/* Makes the node the first of so many voters. The others are unreachable, and no barrier passes. */
static void open_group(uint32_t voters)
{
	whole_node_init(&whole);
	whole.node.append_acks = &groups_append_acks;
	whole.has_barriers = true;
	whole.node.settings.timeout_ms = 60000;
	whole.node.replica = (struct replica *)&whole; /* the fake ignores it, unless it is NULL */
	groups_role_changed(whole.node.groups);
	fake_client_open(&client, &whole);
	fake_client_call(&client, "[0, 1, 'group_put', [{group: 'g', query: [{types: ['t']}]}]]");
	fake_client_call(&client,
			 "[0, 1, 'group_put', [{group: 'busy', query: [{types: ['u']}]}]]");
	fake_client_call(&client, "[0, 1, 'append', [{stream: 's', events: [{type: 'u', data: ''}, "
				  "{type: 'u', data: ''}]}]]");
	second_position = store_head(whole.node.store);
	fake_client_call(&client, "[0, 1, 'group_fetch', [{group: 'busy', lease: 'held'}]]");
	buffer_clear(&client.out);
	whole.holds_barriers = true;
	whole.status.member_count = voters;
	for (uint32_t i = 0; i < voters; i++)
		whole.status.members[i] = (struct member){.id = whole.node.settings.node_id + i,
							  .role = MEMBER_VOTER};
}

static void step_down(void)
{
	whole.status.role = REPLICA_FOLLOWER;
	whole.holds_barriers = false;
	groups_role_changed(whole.node.groups);
}

static void assert_rejected_by_a_replaced_leader(const char *request)
{
	open_group(3);
	fake_client_send(&client, request);
	while (whole.barriers.size == 0 && session_requests_in_flight(client.session) > 0)
		whole_node_turn(&whole);
	step_down();
	assert_true(fake_client_settle(&client, &whole));
	MP_UNPACK(response, buffer_span(&client.out));

	assert_true(mp_equals(mp_get(mp_at(response, 2), "code"), "NO_LEADER"));
	fake_client_close_session(&client);
	whole_node_close(&whole);
}

static void a_replaced_leader_reports_no_state(void **state)
{
	(void)state;
	for (size_t i = 0; i < COUNT_OF(requests); i++)
		assert_rejected_by_a_replaced_leader(requests[i]);
	assert_rejected_by_a_replaced_leader("[0, 1, 'group_put', [{group: 'g', if_revision: 2}]]");
}

/* A later leader may have stored what makes these requests valid. */
static void a_replaced_leader_calls_no_request_invalid_for_its_state(void **state)
{
	char ack[128], append[160];

	(void)state;
	assert_rejected_by_a_replaced_leader(
		"[0, 1, 'group_put', [{group: 'new', lease_ms: 9000}]]");
	assert_rejected_by_a_replaced_leader(
		"[0, 1, 'group_put', [{group: 'g', query: [{types: ['other']}]}]]");
	assert_rejected_by_a_replaced_leader(
		"[0, 1, 'group_put', [{group: 'g', reset: true, after: 999}]]");
	snprintf(ack, sizeof ack,
		 "[0, 1, 'group_ack', [{group: 'busy', lease: 'held', positions: [%u]}]]",
		 (unsigned)second_position);
	assert_rejected_by_a_replaced_leader(ack);
	snprintf(append, sizeof append,
		 "[0, 1, 'append', [{stream: 'out', events: [{type: 'v', data: ''}], ack: {group: "
		 "'busy', "
		 "lease: 'held', positions: [%u]}}]]",
		 (unsigned)second_position);
	assert_rejected_by_a_replaced_leader(append);
}

static void a_leader_with_a_majority_needs_no_log_entry(void **state)
{
	(void)state;
	open_group(1);
	for (size_t i = 0; i < COUNT_OF(requests); i++)
		fake_client_call(&client, requests[i]);
	assert_int_equal(whole.barriers.size, 0);
	step_down();
	fake_client_close_session(&client);
	whole_node_close(&whole);
}

static void a_frozen_voter_does_not_hold_up_the_response(void **state)
{
	(void)state;
	open_group(3);
	whole.holds_barriers = false;
	has_frozen_voter = true;
	for (size_t i = 0; i < COUNT_OF(requests); i++)
		fake_client_call(&client, requests[i]);
	has_frozen_voter = false;
	step_down();
	fake_client_close_session(&client);
	whole_node_close(&whole);
}

static void a_failed_check_is_repeated_while_no_barrier_can_commit(void **state)
{
	(void)state;
	open_group(3);
	fake_client_send(&client, requests[0]);
	while (whole.barriers.size == 0)
		whole_node_turn(&whole);
	whole.status.member_count = 1;
	assert_true(fake_client_settle(&client, &whole));
	MP_UNPACK(response, buffer_span(&client.out));

	assert_true(mp_is(mp_at(response, 2), MSGPACK_OBJECT_NIL));
	step_down();
	fake_client_close_session(&client);
	whole_node_close(&whole);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_leader_with_a_majority_needs_no_log_entry),
		cmocka_unit_test(a_replaced_leader_reports_no_state),
		cmocka_unit_test(a_replaced_leader_calls_no_request_invalid_for_its_state),
		cmocka_unit_test(a_frozen_voter_does_not_hold_up_the_response),
		cmocka_unit_test(a_failed_check_is_repeated_while_no_barrier_can_commit),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
