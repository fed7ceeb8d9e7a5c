/*
 * The programs that use libannal to append, read and change things, and the one that compares every node with the model at
 * the end. Subscribers are in whole_subscribe.c.
 */
#include "tests/sim/whole/whole.h"

#include <stdio.h>
#include <string.h>

#define SLACK_NS    (100 * OS_MS) /* that a call may take beyond its time */
#define UNSURE_ROOM 16

void whole_check_time(const char *call, uint64_t began, uint32_t timeout_ms)
{
	uint64_t took = os.now - began;

	if (took > timeout_ms * OS_MS + SLACK_NS)
		os_violation("%s with a timeout of %u ms took %" PRIu64 " ms", call, timeout_ms,
			     took / OS_MS);
}

bool whole_is_transient(enum annal_code code)
{
	switch (code) {
	case ANNAL_TIMEOUT:
	case ANNAL_UNREACHABLE:
	case ANNAL_NO_LEADER:
	case ANNAL_NOT_LEADER:
	case ANNAL_NOT_READY:
	case ANNAL_OVERLOADED:
	case ANNAL_SHUTTING_DOWN:
		return true;
	default:
		return false;
	}
}

uint32_t client_draw_timeout(const struct whole_client *client)
{
	if (client != NULL && client->hasty)
		return (uint32_t)os_between(400, 1900);
	return (uint32_t)(os_chance(500) ? os_between(2000, 5000) : os_between(50, 1500));
}

struct annal_client *whole_connect(unsigned node, const char *read_from)
{
	return whole_log_in(node, read_from, whole.login ? "&token=" WHOLE_TOKEN : "");
}

struct annal_client *whole_log_in(unsigned node, const char *read_from, const char *login)
{
	char url[512] = "annal://", message[256];
	unsigned first = node > 0 ? node : 1, last = node > 0 ? node : whole.nodes_count;
	const char *between = "";

	for (unsigned i = first; i <= last; i++) {
		if (node == 0 && !whole_node_in_use(&whole.nodes[i - 1]))
			continue;
		snprintf(url + strlen(url), sizeof url - strlen(url), "%s10.0.0.%u:%u", between, i,
			 WHOLE_CLIENT_PORT);
		between = ",";
	}
	snprintf(url + strlen(url), sizeof url - strlen(url), "/?read_from=%s&follow=%s%s",
		 read_from, node > 0 ? "off" : "on", login);
	struct annal_client *client = annal_client_new(url, message, sizeof message);

	if (client == NULL)
		os_violation("%s: %s", url, message);
	return client;
}

/* ---- clients ---- */

struct annal_client *client_handle(struct whole_client *client)
{
	bool needs_all_nodes = whole.outcome->planned[WHOLE_FAULT_SICK_ALONE] > 0;
	struct annal_client *handle = client->handles[needs_all_nodes ? 0 : os_between(0, 1)];

	/* What the program has seen by the one, it hands to the other. */
	annal_client_observe(handle, client->floor);
	return handle;
}

static void connect_to_one(struct whole_client *client)
{
	client->home = whole_pick_node();
	client->handles[1] = whole_connect(client->home, "any");
}

void client_connect(struct whole_client *client)
{
	static const char *const where[] = {"leader", "follower", "any"};

	client->handles[0] = whole_connect(0, where[os_between(0, 2)]);
	connect_to_one(client);
}

void client_reconnect_sometimes(struct whole_client *client)
{
	if (!os_chance(10) && whole_node_in_use(&whole.nodes[client->home - 1]))
		return;
	/* Like a program that restarts, the new client knows nothing of the session. */
	annal_client_free(client->handles[1]);
	connect_to_one(client);
}

static void append_or_read(struct whole_client *client)
{
	unsigned what = (unsigned)os_between(client->reads_only ? 55 : 0, 99);

	/* After the faults an append must succeed soon, so nothing else may hold the client up. */
	if (os.now > whole.calm_at && !client->calm && !client->reads_only)
		what = 0;
	if (client->reads_only && whole_is_widened() && os_chance(500))
		client_race_snapshot(client);
	else if (what < 45)
		client_append(client);
	else if (what < 55)
		client_append_burst(client);
	else if (what < 85)
		client_read(client);
	else if (what < 98)
		client_look_up(client);
	else
		client_claim(client);
	os_sleep(os_between(whole.limits.think_low_ns, whole.limits.think_high_ns));
}

static void change(struct whole_client *client)
{
	unsigned what = (unsigned)os_between(0, whole.login ? 129 : 99);

	if (what < 35)
		client_change_lifecycle(client);
	else if (what < 47)
		client_change_retention(client);
	else if (what < 65)
		client_erase(client);
	else if (what < 85)
		client_change_snapshot(client);
	else if (what < 97)
		client_change_checkpoint(client);
	else if (what < 100)
		client_operate(client);
	else
		client_change_account(client);
	if (os_chance(300))
		client_change_group(client);
	if (os_chance(200))
		client_add_tags(client);
	if (os_chance(150))
		client_change_kept_rules(client);
	os_sleep(os_between(0, whole.limits.change_ns));
}

static void *run_client(void *arg)
{
	struct whole_client *client = arg;

	client_connect(client);
	while (!whole.ending) {
		if (client->number < WHOLE_CLIENTS + WHOLE_READERS)
			append_or_read(client);
		else
			change(client);
		client_reconnect_sometimes(client);
	}
	while (client->unsure_count > 0 && !os.violated)
		client_append(client);
	annal_client_free(client->handles[0]);
	annal_client_free(client->handles[1]);
	memory_free(client->unsure);
	memory_free(client);
	if (os_process_files(os_current()) > 0)
		os_violation("%s has ended with descriptors open", os_current()->name);
	whole.appending--;
	os_process_exit(0);
}

void whole_clients_start(void)
{
	for (unsigned i = 0; i < WHOLE_CLIENTS + WHOLE_READERS + WHOLE_CHANGERS; i++) {
		if (i >= whole.options.clients && i < WHOLE_CLIENTS)
			continue;
		struct whole_client *client = memory_zeroed(1, sizeof *client);

		client->number = i;
		client->process = whole.clients[i];
		client->reads_only = i >= WHOLE_CLIENTS;
		client->hasty = i == 0;
		client->unsure = memory_zeroed(UNSURE_ROOM, sizeof *client->unsure);
		whole.appending++;
		os_process_start(client->process, run_client, client);
	}
}

/* ---- the final comparison ---- */

static void *run_reader(void *arg)
{
	(void)arg;
	for (unsigned node = 1; node <= whole.nodes_count && !os.violated; node++) {
		if (!whole_node_in_use(&whole.nodes[node - 1]))
			continue;
		struct annal_client *handle = whole_connect(node, "any");
		struct whole_client client = {.handles = {handle, handle},
					      .floor = whole.end_head,
					      .final = true,
					      .home = node};

		client_read_all(&client);
		client_look_up_all(&client);
		client_check_accounts(&client);
		annal_client_free(handle);
	}
	os_process_exit(0);
}

void whole_reader_start(void)
{
	os_process_start(whole.reader, run_reader, NULL);
}
