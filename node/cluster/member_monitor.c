/* Pings the other members once per second and records their responses. */
#include "node/cluster/member_monitor.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "node/core/core.h"
#include "node/request/arguments.h"

#include <stdio.h>
#include <uv.h>

/* Counted in rounds instead of time, so that a process that was frozen does not blame its peers. */
#define PING_TIMEOUT_ROUNDS 3u

struct monitored {
	uint64_t id; /* 0: the slot is free */
	char address[ADDRESS_TEXT_BYTES];
	struct peer_client *client; /* NULL: not connected */
	struct peer_call ping;
	bool ping_in_flight;
	uint32_t rounds_waited;
	int64_t sent_wall_ns, sent_monotonic_ns;
	struct member_report report;
};

struct member_monitor {
	struct node *node;
	uv_timer_t timer;
	struct monitored members[LIMIT_MEMBERS];
};

/* Returns LIMIT_MEMBERS if no slot has this id. */
static uint32_t find_slot(const struct member_monitor *monitor, uint64_t id)
{
	uint32_t slot = 0;

	while (slot < LIMIT_MEMBERS && monitor->members[slot].id != id)
		slot++;
	return slot;
}

/* The member read its clock at some point during the round trip. Returns the smallest offset that fits. */
static int64_t least_clock_offset_ns(const struct monitored *member, int64_t member_ns)
{
	int64_t round_trip_ns = clock_monotonic_ns() - member->sent_monotonic_ns;

	if (member_ns < member->sent_wall_ns)
		return member_ns - member->sent_wall_ns;
	int64_t ahead_ns = member_ns - member->sent_wall_ns - round_trip_ns;

	return ahead_ns > 0 ? ahead_ns : 0;
}

static void on_pong(struct peer_call *call, enum peer_result result, struct span error,
		    struct span value)
{
	struct monitored *member = CONTAINER_OF(call, struct monitored, ping);
	struct member_report report = {.received_ms = clock_monotonic_ms(), .is_current = true};
	struct arguments pong;
	struct span raw;
	uint64_t time_ns;

	member->ping_in_flight = false;
	member->report.is_current = false;
	if (result != PEER_ANSWERED || error.size > 0 || !arguments_index(&pong, value) ||
	    !arguments_find_u64(&pong, "head", &report.head))
		return;
	if (arguments_find_u64(&pong, "time", &time_ns) && time_ns <= INT64_MAX)
		report.clock_offset_ns = least_clock_offset_ns(member, (int64_t)time_ns);
	/* `last_event` and `disk_full` were added together; `disk_full` is present only when true. */
	report.reports_disk = arguments_find(&pong, "last_event", &raw);
	report.disk_full = arguments_find(&pong, "disk_full", &raw);
	member->report = report;
}

static void disconnect(struct monitored *member)
{
	struct peer_client *client = member->client;

	member->client = NULL;
	member->report.is_current = false;
	peer_client_free(client);
}

static void send_ping(const struct node *node, struct monitored *member)
{
	static const uint8_t no_parameters[] = {0x80};

	if (member->client == NULL)
		member->client = peer_client_new(node->loop, node->identity, member->address);
	member->ping_in_flight = true;
	member->rounds_waited = 0;
	member->sent_wall_ns = clock_realtime_ns();
	member->sent_monotonic_ns = clock_monotonic_ns();
	member->ping.done = on_pong;
	peer_client_call(member->client, &member->ping, "ping",
			 span_of(no_parameters, sizeof no_parameters));
}

static bool is_still_member(const struct monitored *member, const struct replica_status *status)
{
	for (uint32_t i = 0; !status->removed && i < status->member_count; i++)
		if (status->members[i].id == member->id)
			return strcmp(status->members[i].client_address, member->address) == 0;
	return false;
}

static void poll_member(struct member_monitor *monitor, const struct member *configured)
{
	uint32_t slot = find_slot(monitor, configured->id);

	if (slot == LIMIT_MEMBERS) {
		slot = find_slot(monitor, 0);
		ASSERT(slot < LIMIT_MEMBERS);
		monitor->members[slot].id = configured->id;
		snprintf(monitor->members[slot].address, ADDRESS_TEXT_BYTES, "%s",
			 configured->client_address);
	}
	struct monitored *member = &monitor->members[slot];

	if (!configured->reached ||
	    (member->ping_in_flight && ++member->rounds_waited >= PING_TIMEOUT_ROUNDS))
		disconnect(member);
	if (configured->reached && !member->ping_in_flight)
		send_ping(monitor->node, member);
}

static void on_round(uv_timer_t *timer)
{
	struct member_monitor *monitor = CONTAINER_OF(timer, struct member_monitor, timer);
	struct node *node = monitor->node;

	if (node->stopping || node->replica == NULL)
		return;
	const struct replica_status *status = node_replica_status(node);

	for (uint32_t slot = 0; slot < LIMIT_MEMBERS; slot++) {
		struct monitored *member = &monitor->members[slot];

		if (member->id != 0 && !is_still_member(member, status)) {
			disconnect(member);
			*member = (struct monitored){0};
		}
	}
	for (uint32_t i = 0; !status->removed && i < status->member_count; i++)
		if (status->members[i].id != node->settings.node_id)
			poll_member(monitor, &status->members[i]);
}

const struct member_report *member_monitor_report(const struct member_monitor *monitor, uint64_t id)
{
	static const struct member_report none;
	uint32_t slot = find_slot(monitor, id);

	return slot < LIMIT_MEMBERS ? &monitor->members[slot].report : &none;
}

void member_monitor_call(struct member_monitor *monitor, uint64_t id, struct peer_call *call,
			 const char *method, struct span params)
{
	uint32_t slot = find_slot(monitor, id);

	ASSERT(slot < LIMIT_MEMBERS && monitor->members[slot].client != NULL);
	peer_client_call(monitor->members[slot].client, call, method, params);
}

struct member_monitor *member_monitor_new(struct node *node)
{
	struct member_monitor *monitor = memory_zeroed(1, sizeof *monitor);

	monitor->node = node;
	uv_timer_init(node->loop, &monitor->timer);
	uv_timer_start(&monitor->timer, on_round, MEMBER_MONITOR_ROUND_MS / 2,
		       MEMBER_MONITOR_ROUND_MS);
	return monitor;
}

static void on_timer_closed(uv_handle_t *handle)
{
	memory_free(CONTAINER_OF(handle, struct member_monitor, timer));
}

void member_monitor_free(struct member_monitor *monitor)
{
	for (uint32_t slot = 0; slot < LIMIT_MEMBERS; slot++)
		disconnect(&monitor->members[slot]);
	uv_close((uv_handle_t *)&monitor->timer, on_timer_closed);
}
