/* The settings of annald: defaults hold together, what does not is refused by name. */
#include "tests/unit/unit.h"

#include "base/limits.h"
#include "node/core/settings.h"
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

static void set_all(struct node_settings *settings, const char *const *pairs)
{
	struct error error;

	settings_set_defaults(&node_settings_table, settings);
	for (; pairs != NULL && pairs[0] != NULL; pairs += 2)
		assert_int_equal(
			settings_set(&node_settings_table, settings, pairs[0], pairs[1], &error),
			0);
}

static void sizes_follow_the_memory_unless_they_are_set(void **state)
{
	static const char *const small[] = {"data-dir", "/d", "memory-bytes", "512M", "tail-bytes",
					    "auto",     NULL};
	static const char *const set[] = {"data-dir",   "/d",  "memory-bytes",       "2G",
					  "tail-bytes", "64M", "log-trailing-bytes", "20M",
					  NULL};
	struct node_settings settings;
	struct error error;

	(void)state;
	set_all(&settings, small);
	assert_int_equal(node_settings_prepare(&settings, &error), 0);
	assert_int_equal(settings.tail_bytes, 8 * MIB);
	assert_int_equal(settings.log_retained_bytes, 16 * MIB);
	assert_int_equal(settings.max_event, LIMIT_EVENT_BYTES);
	set_all(&settings, set);
	assert_int_equal(node_settings_prepare(&settings, &error), 0);
	assert_int_equal(settings.tail_bytes, 64 * MIB);
	assert_int_equal(settings.log_retained_bytes, LIMIT_LOG_RETAINED_BYTES);
	assert_int_equal(
		settings_set(&node_settings_table, &settings, "memory-bytes", "512", &error),
		-EINVAL);
	assert_int_equal(settings_set(&node_settings_table, &settings, "max-event", "auto", &error),
			 -EINVAL);
}

static void defaults_are_those_of_limits(void **state)
{
	static const char *const pairs[] = {"data-dir", "/d", NULL};
	struct node_settings settings;
	struct error error;

	(void)state;
	set_all(&settings, pairs);
	assert_int_equal(node_settings_prepare(&settings, &error), 0);
	assert_int_equal(settings.max_message, LIMIT_MESSAGE_BYTES);
	assert_int_equal(settings.max_append, LIMIT_APPEND_BYTES);
	assert_int_equal(settings.max_event, LIMIT_EVENT_BYTES);
	assert_int_equal(settings.out_queue_bytes, LIMIT_OUT_QUEUE_BYTES);
	assert_int_equal(settings.tail_bytes, LIMIT_TAIL_BYTES);
	assert_int_equal(settings.log_retained_bytes, LIMIT_LOG_RETAINED_BYTES);
	assert_int_equal(settings.log_trailing_bytes, LIMIT_LOG_TRAILING_BYTES);
	assert_int_equal(settings.segment_bytes, LIMIT_SEGMENT_BYTES);
	assert_true(settings.pack_log);
	assert_int_equal(settings.disk_free_bytes, LIMIT_DISK_FREE_BYTES);
	assert_int_equal(settings.max_connections, LIMIT_CONNECTIONS);
	assert_int_equal(settings.timeout_ms, LIMIT_TIMEOUT_MS_DEFAULT);
	assert_string_equal(settings.client_advertise, "127.0.0.1:7001");
	assert_string_equal(settings.peer_advertise, "127.0.0.1:7101");
	assert_int_equal(settings.client_address.port, 7001);
	assert_int_equal(settings.level, LOG_LEVEL_INFO);
}

static void addresses_follow_from_each_other(void **state)
{
	static const char *const pairs[] = {"data-dir",
					    "/d",
					    "client-listen",
					    "0.0.0.0:9000",
					    "peer-listen",
					    "10.1.1.1:9001",
					    "client-advertise",
					    "db1.example:9000",
					    NULL};
	struct node_settings settings;
	struct error error;

	(void)state;
	set_all(&settings, pairs);
	assert_int_equal(node_settings_prepare(&settings, &error), 0);
	assert_string_equal(settings.client_advertise, "db1.example:9000");
	assert_string_equal(settings.peer_advertise, "10.1.1.1:9001");
}

static void values_are_taken_as_people_write_them(void **state)
{
	static const char *const pairs[] = {"data-dir",
					    "/d",
					    "log-level",
					    "INFO",
					    "client-listen",
					    "'127.0.0.1:9000' # clients",
					    "initial-members",
					    "1=a:1/a:2, 2=b:1/b:2 , 3=c:1/c:2",
					    "http-hosts",
					    "a.example , b",
					    "http-origins",
					    " https://a:3000,http://b",
					    NULL};
	struct node_settings settings;
	struct error error;

	(void)state;
	set_all(&settings, pairs);
	assert_int_equal(node_settings_prepare(&settings, &error), 0);
	assert_string_equal(settings.client_advertise, "127.0.0.1:9000");
	assert_string_equal(settings.initial_members, "1=a:1/a:2,2=b:1/b:2,3=c:1/c:2");
	assert_string_equal(settings.http_hosts, "a.example,b");
	assert_string_equal(settings.http_origins, "https://a:3000,http://b");
}

/* Earlier versions took quotes, comments and ~ for a part of these names. */
static void a_name_that_was_not_meant_is_refused_unless_it_is_in_use(void **state)
{
	static const struct {
		const char *name, *value, *meant;
	} cases[] = {
		{"data-dir", "\"/x\"", "write data-dir = /x"},
		{"data-dir", "/x  # the disk", "write data-dir = /x"},
		{"data-dir", "~/x", "write data-dir = /home/someone/x"},
		{"data-dir", "$HOME/x", "write data-dir = /home/someone/x"},
		{"data-dir", "${HOME}/x", "write data-dir = /home/someone/x"},
		{"data-dir", "$HOME", "write data-dir = /home/someone"},
		{"data-dir", "${ANNAL_NO_SUCH_VARIABLE}/x", "write data-dir = /var/lib/annal"},
		{"cluster-name", "'orders'", "write cluster-name = orders"},
	};
	const char *in_use[] = {"data-dir", "annal # test", "cluster-name", "'orders'", NULL};
	struct node_settings settings;
	struct error error;
	FILE *file;

	(void)state;
	setenv("HOME", "/home/someone", 1);
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const char *pairs[] = {"data-dir", "/d", cases[i].name, cases[i].value, NULL};

		set_all(&settings, pairs);
		assert_int_equal(node_settings_prepare(&settings, &error), -EINVAL);
		assert_non_null(strstr(error.message, cases[i].meant));
	}
	char folder[] = "/tmp/annal-settings-XXXXXX";

	assert_non_null(mkdtemp(folder));
	assert_int_equal(chdir(folder), 0);
	assert_int_equal(mkdir(in_use[1], 0700) | mkdir("annal # test/store", 0700), 0);
	assert_non_null(file = fopen("annal # test/cluster", "w"));
	fputs("'orders'\n", file);
	fclose(file);
	set_all(&settings, in_use);
	assert_int_equal(node_settings_prepare(&settings, &error), 0);
	assert_string_equal(settings.data_dir, in_use[1]);
	assert_string_equal(settings.cluster_name, in_use[3]);
	remove("annal # test/cluster");
	remove("annal # test/store");
	remove(in_use[1]);
	rmdir(folder);
}

static void what_cannot_be_is_refused_by_name(void **state)
{
	static const struct {
		const char *pairs[8];
		const char *named;
	} cases[] = {
		{{NULL}, "data-dir"},
		{{"data-dir", "/d", "log-level", "loud", NULL}, "log-level"},
		{{"data-dir", "/d", "client-listen", "7001", NULL}, "client-listen"},
		{{"data-dir", "/d", "peer-listen", "a:b", NULL}, "peer-listen"},
		{{"data-dir", "/d", "client-listen", "0.0.0.0:1", NULL}, "client-advertise"},
		{{"data-dir", "/d", "http-origins", "shop.example", NULL}, "http-origins"},
		{{"data-dir", "/d", "http-origins", "https://a, https://b/", NULL}, "https://b/"},
		{{"data-dir", "/d", "http-origins", "*", NULL}, "http-origins"},
		{{"data-dir", "/d", "http-hosts", "db1:7001", NULL}, "http-hosts"},
		{{"data-dir", "/d", "http-hosts", "db1 db2", NULL}, "with commas"},
		{{"data-dir", "/d", "trusted-proxies", "::1, lb1", NULL}, "'lb1'"},
		{{"data-dir", "/d", "peer-listen", "[::]:1", NULL}, "peer-advertise"},
		{{"data-dir", "/d", "client-listen", "127.0.0.1:0", NULL}, "client-advertise"},
		{{"data-dir", "/d", "election-timeout-ms", "200", "heartbeat-ms", "100", NULL},
		 "election-timeout-ms"},
		{{"data-dir", "/d", "max-append", "1M", "max-event", "2M", NULL}, "max-event"},
		{{"data-dir", "/d", "max-message", "8M", NULL}, "max-message"},
		{{"data-dir", "/d", "log-trailing-bytes", "48M", NULL}, "log-trailing-bytes"},
		{{"data-dir", "/d", "segment-bytes", "8M", NULL}, "segment-bytes"},
	};

	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct node_settings settings;
		struct error error;

		set_all(&settings, cases[i].pairs);
		assert_int_equal(node_settings_prepare(&settings, &error), -EINVAL);
		if (strstr(error.message, cases[i].named) == NULL)
			fail_msg("%s is not named: %s", cases[i].named, error.message);
	}
}

static void a_short_raft_log_shortens_its_default_trailing_part(void **state)
{
	const char *const pairs[] = {"data-dir", "/d", "memory-bytes", "1G", "log-retained-bytes",
				     "12M",      NULL};
	struct node_settings settings;
	struct error error;

	(void)state;
	set_all(&settings, pairs);
	assert_int_equal(node_settings_prepare(&settings, &error), 0);
	assert_int_equal(settings.log_trailing_bytes, 4 * MIB);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(defaults_are_those_of_limits),
		cmocka_unit_test(a_short_raft_log_shortens_its_default_trailing_part),
		cmocka_unit_test(sizes_follow_the_memory_unless_they_are_set),
		cmocka_unit_test(addresses_follow_from_each_other),
		cmocka_unit_test(values_are_taken_as_people_write_them),
		cmocka_unit_test(a_name_that_was_not_meant_is_refused_unless_it_is_in_use),
		cmocka_unit_test(what_cannot_be_is_refused_by_name),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
