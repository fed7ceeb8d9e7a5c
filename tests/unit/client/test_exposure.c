/* Credentials that would leave the machine unencrypted are reported. No test opens a connection. */
#include "base/assert.h"
#include "client/c/annal.h"
#include "tests/unit/unit.h"
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* Returns what creating a client writes to stderr. */
static const char *warning_of(const char *url)
{
	static char text[256];
	FILE *file = tmpfile();
	int saved = dup(STDERR_FILENO);

	ASSERT(file != NULL && saved >= 0);
	assert_int_equal(dup2(fileno(file), STDERR_FILENO), STDERR_FILENO);
	struct annal_client *client = annal_client_new(url, NULL, 0);

	assert_int_equal(dup2(saved, STDERR_FILENO), STDERR_FILENO);
	close(saved);
	assert_non_null(client);
	annal_client_free(client);
	ssize_t size = pread(fileno(file), text, sizeof text - 1, 0);

	assert_true(size >= 0);
	text[size] = '\0';
	fclose(file);
	return text;
}

static void a_token_for_a_remote_host_is_reported_once(void **state)
{
	(void)state;
	assert_string_equal(warning_of("annal://db.invalid:1"), "");
	assert_string_equal(warning_of("annal://127.0.0.1:1?token=secret"), "");
	const char *warning = warning_of("annal://127.0.0.1:1,db.invalid:1?token=secret");

	assert_non_null(strstr(warning, "annals://"));
	assert_null(strstr(warning, "secret"));
	assert_string_equal(warning_of("annal://db.invalid:1?token=secret"), "");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_token_for_a_remote_host_is_reported_once),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
