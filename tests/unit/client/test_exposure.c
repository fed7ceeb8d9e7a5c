/* Credentials that would leave the machine unencrypted are rejected. No test opens a connection. */
#include "client/c/annal.h"
#include "tests/unit/unit.h"

static bool is_accepted(const char *url)
{
	struct annal_client *client = annal_client_new(url, NULL, 0);
	bool is_created = client != NULL;

	annal_client_free(client);
	return is_created;
}

static void a_secret_for_a_remote_host_requires_tls(void **state)
{
	(void)state;
	assert_true(is_accepted("annal://db.invalid:1"));
	assert_true(is_accepted("annal://127.0.0.1:1?token=secret"));
	assert_false(is_accepted("annal://127.0.0.1:1,db.invalid:1?token=secret"));
	assert_false(is_accepted("annal://db.invalid:1?user=anna&password=secret"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_secret_for_a_remote_host_requires_tls),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
