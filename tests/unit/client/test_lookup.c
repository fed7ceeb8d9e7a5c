/* Name servers that are slow or silent: calls keep their deadline, and what is found in the end is used. */
#include "base/clock.h"
#include "tests/unit/client/idle_clock.h"
#include "tests/unit/client/peer.h"

#include <dlfcn.h>
#include <netdb.h>

static atomic_bool over;         /* ends the lookups that never answer */
static atomic_bool slow_may_end; /* ends the lookup of "slow" */
static atomic_int lookups;
static char dead_port[8]; /* of the first addresses of the name "several" */

static int is_named(const char *host, const char *name)
{
	return host != NULL && strcmp(host, name) == 0;
}

/* Replaces getaddrinfo() of the C library for the names "silent", "slow" and "several". */
int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints,
		struct addrinfo **found)
{
	int (*next)(const char *, const char *, const struct addrinfo *, struct addrinfo **);

	*(void **)&next = dlsym(RTLD_NEXT, "getaddrinfo");
	if ((hints->ai_flags & AI_NUMERICHOST) == 0 && is_named(host, "slow")) {
		atomic_fetch_add(&lookups, 1);
		while (!atomic_load(&slow_may_end))
			usleep(1000);
		host = "127.0.0.1";
	}
	while ((hints->ai_flags & AI_NUMERICHOST) == 0 && is_named(host, "silent")) {
		if (atomic_load(&over))
			return EAI_AGAIN;
		usleep(10000);
	}
	if ((hints->ai_flags & AI_NUMERICHOST) == 0 && is_named(host, "several")) {
		for (int i = 0; i < 3; i++, found = &(*found)->ai_next)
			assert_int_equal(
				next("127.0.0.1", i < 2 ? dead_port : service, hints, found), 0);
		return 0;
	}
	return next(host, service, hints, found);
}

static void serve(struct peer_request *request)
{
	if (!peer_is(request, "subscribe")) {
		peer_appended(request, 1);
		return;
	}
	peer_result(request);
	mp_write_map(request->out, 1);
	wire_write_number(request->out, "subscription", 9);
}

static enum annal_code append_one(struct annal_client *client)
{
	const struct annal_new_event event = {.type = "T"};

	return annal_append_stream(client, "S", (struct annal_expect){0}, &event, 1, NULL);
}

static struct annal_client *client_of(const char *host, const char *rest, const char *options)
{
	char url[256], message[256] = "";

	snprintf(url, sizeof url, "annal://%s%s?%s", host, rest, options);
	struct annal_client *client = annal_client_new(url, message, sizeof message);

	if (client == NULL)
		fail_msg("%s", message);
	return client;
}

static void a_silent_name_server_holds_no_call(void **state)
{
	const struct annal_subscribe subscribe = {.stream = "S"};
	struct annal_subscription *subscription;
	struct peers peers;

	(void)state;
	peers_begin(&peers, serve, NULL, "");
	atomic_store(&peers.leader, 2);
	/*
	 * The other nodes name a leader whose address cannot be looked up, so they must forward the
	 * calls.
	 */
	snprintf(peers.addresses[2], sizeof peers.addresses[2], "silent:7001");
	struct annal_client *client =
		client_of("silent:7001,", peers.addresses[0], "timeout_ms=5000");
	int64_t begun = clock_monotonic_ms();

	for (int i = 0; i < 5; i++)
		assert_int_equal(append_one(client), ANNAL_OK);
	assert_int_equal(annal_subscribe(client, &subscribe, &subscription), ANNAL_OK);
	assert_true(clock_monotonic_ms() - begun < 4000);
	annal_subscription_free(subscription);
	annal_client_free(client);
	peers_end(&peers);
}

static void a_deadline_is_kept_while_a_name_is_looked_up(void **state)
{
	struct annal_client *client = client_of("silent:7001", "", "timeout_ms=300");
	int64_t begun = clock_monotonic_ms();

	(void)state;
	assert_int_equal(append_one(client), ANNAL_UNREACHABLE);
	assert_true(clock_monotonic_ms() - begun < 2000);
	assert_non_null(
		strstr(annal_client_error(client)->message, "no name server has responded"));
	annal_client_free(client);
}

static void a_name_that_takes_longer_than_a_call_is_found_by_a_later_one(void **state)
{
	struct peers peers;
	int calls = 1;

	(void)state;
	peers_begin(&peers, serve, NULL, "");
	struct annal_client *client =
		client_of("slow", strchr(peers.addresses[0], ':'), "timeout_ms=200&follow=off");

	for (int i = 0; i < 2; i++)
		assert_int_equal(append_one(client), ANNAL_UNREACHABLE);
	atomic_store(&slow_may_end, true);
	while (append_one(client) != ANNAL_OK)
		assert_true(++calls < 300);
	assert_int_equal(atomic_load(&lookups), 1);
	annal_client_free(client);
	peers_end(&peers);
}

/* Nothing accepts at the first two addresses. Once the backlog is full, not even the kernel responds. */
static void a_name_is_reached_although_its_first_addresses_are_silent(void **state)
{
	const struct annal_subscribe subscribe = {.stream = "S"};
	struct annal_subscription *subscription;
	struct sockaddr_in address = {.sin_family = AF_INET,
				      .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	socklen_t size = sizeof address;
	int dead = socket(AF_INET, SOCK_STREAM, 0);
	struct peers peers;

	(void)state;
	assert_int_equal(bind(dead, (struct sockaddr *)&address, size), 0);
	assert_int_equal(listen(dead, 0), 0);
	getsockname(dead, (struct sockaddr *)&address, &size);
	snprintf(dead_port, sizeof dead_port, "%u", (unsigned)ntohs(address.sin_port));
	peers_begin(&peers, serve, NULL, "");
	for (int subscribes = 0; subscribes < 2; subscribes++) {
		struct annal_client *client = client_of("several", strchr(peers.addresses[0], ':'),
							"timeout_ms=30000&follow=off");

		assert_int_equal(subscribes ? annal_subscribe(client, &subscribe, &subscription)
					    : append_one(client),
				 ANNAL_OK);
		if (subscribes)
			annal_subscription_free(subscription);
		annal_client_free(client);
	}
	peers_end(&peers);
	close(dead);
}

static int give_up(void **state)
{
	(void)state;
	atomic_store(&over, true);
	usleep(100000); /* so that they are gone before memory is compared */
	return 0;
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_silent_name_server_holds_no_call),
		cmocka_unit_test(a_name_is_reached_although_its_first_addresses_are_silent),
		cmocka_unit_test(a_deadline_is_kept_while_a_name_is_looked_up),
		cmocka_unit_test(a_name_that_takes_longer_than_a_call_is_found_by_a_later_one),
	};

	return cmocka_run_group_tests(tests, NULL, give_up);
}
