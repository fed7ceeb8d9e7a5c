/* A node of a release before 1.3 gets no request, and the error says what to upgrade. */
#include "tests/unit/client/idle_clock.h"
#include "tests/unit/client/peer.h"

static void answer(struct peer_request *request)
{
	atomic_uint *asked = request->arg;

	*asked |= 1U << request->node;
	peer_appended(request, 1);
}

static void assert_asks_for_an_upgrade(const struct annal_client *client)
{
	assert_non_null(strstr(annal_client_error(client)->message,
			       "runs annal 1.2.0, but this client requires 1.3 or later"));
	assert_false(annal_client_error(client)->outcome_unknown);
}

static const struct annal_checkpoint checkpoint = {"me", 5, 0};

static void calls_and_subscriptions_fail_if_all_nodes_are_outdated(void **)
{
	atomic_uint asked = 0;
	struct annal_subscription *subscription;
	struct peers peers;

	peers_begin(&peers, answer, &asked, "timeout_ms=60000");
	peers.outdated = 0b111;
	struct annal_client *client = peers_client(&peers);

	assert_int_equal(
		annal_append(client, &(struct annal_append){.checkpoint = &checkpoint}, nullptr),
		ANNAL_UNKNOWN_METHOD);
	assert_asks_for_an_upgrade(client);
	assert_int_equal(annal_subscribe(client, &(struct annal_subscribe){}, &subscription),
			 ANNAL_UNKNOWN_METHOD);
	assert_asks_for_an_upgrade(client);
	annal_client_free(client);
	peers_end(&peers);
	assert_int_equal(asked, 0);
}

static void a_call_goes_to_the_only_current_node(void **)
{
	for (unsigned current = 0; current < PEER_NODES; current++) {
		atomic_uint asked = 0;
		struct peers peers;

		peers_begin(&peers, answer, &asked, "timeout_ms=60000");
		peers.outdated = 0b111U & ~(1U << current);
		struct annal_client *client = peers_client(&peers);

		assert_int_equal(annal_append(client,
					      &(struct annal_append){.checkpoint = &checkpoint},
					      nullptr),
				 ANNAL_OK);
		annal_client_free(client);
		peers_end(&peers);
		assert_int_equal(asked, 1U << current);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(calls_and_subscriptions_fail_if_all_nodes_are_outdated),
		cmocka_unit_test(a_call_goes_to_the_only_current_node),
	};

	return cmocka_run_group_tests(tests, nullptr, nullptr);
}
