#include "node/cluster/member_monitor.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "node/cluster/dispute_log.h"
#include "node/core/core.h"
#include "node/leader/intake.h"
#include "node/leader/route.h"
#include "node/request/request.h"

#include <stdio.h>
#include <stdlib.h>
#include <uv.h>

/* Counted in rounds instead of time, so that a process that was frozen does not blame its peers. */
#define PING_TIMEOUT_ROUNDS 3u
/* Writes wait at most this long for the other voters' clocks, whose client addresses may be unreachable. */
#define CLOCK_WAIT_MS 2000
/* A leader asks a voter for its pace this often, if it has written this many records since the last report. */
#define PACE_PING_NS 100000000
#define PACE_RECORDS 32u

struct monitored {
	struct member_monitor *monitor;
	uint64_t id; /* 0: the slot is free */
	char address[ADDRESS_TEXT_BYTES];
	struct peer_client *client; /* NULL: not connected */
	struct peer_call ping;
	bool ping_in_flight;
	uint32_t rounds_waited;
	uint32_t rounds_failed; /* in a row, while the Raft transport was connected */
	int64_t sent_wall_ns, sent_monotonic_ns;
	struct member_report report;
	bool is_voter, has_clock;
	struct clock_reading clock;
};

/* A poll ends when its timer fires, and is freed when its late calls have ended too. */
struct member_poll {
	struct member_poll *next;
	struct member_monitor *monitor;
	const struct member_poll_kind *kind; /* NULL once the poll has ended */
	struct peer_client *own_client;      /* to a node that is not a member */
	uv_timer_t timer;
	uint32_t references; /* the timer and the calls in flight */
	struct member_results results;
	struct member_poll_call {
		struct peer_call call;
		struct member_poll *poll;
		struct buffer *result;
	} calls[LIMIT_MEMBERS][MEMBER_POLL_METHODS];
};

struct member_monitor {
	struct node *node;
	struct rejection rejection;
	void (*on_round)(struct node *node);
	uv_timer_t timer;
	struct monitored members[LIMIT_MEMBERS];
	struct member_poll *polls;
	int64_t unconfirmed_since_ms; /* 0: the cluster's time was confirmed when it was last needed */
	int64_t unconfirmed_own_ns; /* this node's wall clock minus its monotonic clock at that time */
	bool is_delaying_writes;
	uint64_t paces_checked_ms;
	struct dispute_log disputes;
};

/* ---- pings ---- */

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

/* Copies the voters' readings to the node's cluster clock. */
static void update_clock(struct member_monitor *monitor)
{
	struct cluster_clock *clock = &monitor->node->clock;
	struct store_status store;

	store_get_status(monitor->node->store, &store);
	clock->log_ns = store.created;
	clock->other_voters = clock->count = 0;
	for (uint32_t slot = 0; slot < LIMIT_MEMBERS; slot++) {
		struct monitored *member = &monitor->members[slot];

		member->clock.is_current = member->report.is_current;
		clock->other_voters += member->is_voter;
		if (member->is_voter && member->has_clock)
			clock->readings[clock->count++] = member->clock;
	}
	if (clock->other_voters == 0) /* a later dispute must not reach back over this period */
		monitor->disputes.verified_ns = 0;
	cluster_clock_publish(clock);
	if (monitor->is_delaying_writes && !monitor->node->stopping)
		replica_retry_proposals(monitor->node->replica);
	monitor->is_delaying_writes = false;
}

/* `agreed_ns` is the cluster's time as the member has confirmed it, or 0. */
static void take_clock(struct monitored *member, int64_t member_ns, int64_t agreed_ns)
{
	struct cluster_clock *clock = &member->monitor->node->clock;
	int64_t earliest_ns = member_ns - clock_monotonic_ns();
	/* A member that has restarted confirms nothing, but its clock is as good as it was. */
	bool stays_confirmed = agreed_ns <= 0 && member->clock.is_confirmed &&
			       earliest_ns <= member->clock.latest_ns + CLUSTER_CLOCK_TOLERANCE_NS;
	bool confirms = agreed_ns > 0 && member_ns - agreed_ns <= CLUSTER_CLOCK_TOLERANCE_NS;

	if (clock->agreed_ns == 0 && agreed_ns > 0)
		clock->agreed_ns = agreed_ns - clock_monotonic_ns();
	member->report.clock_offset_ns = least_clock_offset_ns(member, member_ns);
	member->has_clock = true;
	member->clock =
		(struct clock_reading){.earliest_ns = earliest_ns,
				       .latest_ns = member_ns - member->sent_monotonic_ns,
				       .own_ns = member->sent_wall_ns - member->sent_monotonic_ns,
				       .is_confirmed = confirms || stays_confirmed};
	update_clock(member->monitor);
	struct cluster_time now = cluster_clock_now(clock);

	if (member->is_voter && now.is_confirmed &&
	    member_ns - now.ns <= 2 * CLUSTER_CLOCK_TOLERANCE_NS)
		member->monitor->disputes.verified_ns =
			now.ns - (clock_monotonic_ns() - member->sent_monotonic_ns);
}

/* A member's client address can lead to another cluster, for example to the one from before a restore. */
static bool is_of_other_cluster(const struct node *node, const msgpack_object *pong)
{
	char own[CLUSTER_ID_TEXT_BYTES];
	struct store_identity identity;
	struct error error;
	struct span id;

	if (!mp_str(mp_get(pong, "cluster_id"), &id) ||
	    store_get_identity(node->store, &identity, &error) != 0)
		return false;
	cluster_id_format(identity.cluster_id, own);
	return !span_equal_string(id, own);
}

/* A slow minority falls behind instead of slowing the cluster down. */
static void update_pace(const struct member_monitor *monitor)
{
	uint64_t paces[LIMIT_MEMBERS];
	uint32_t voters = 1, count = 0;

	for (uint32_t slot = 0; slot < LIMIT_MEMBERS; slot++) {
		const struct member_report *report = &monitor->members[slot].report;
		bool is_voter = monitor->members[slot].is_voter;

		voters += is_voter;
		if (!is_voter || !report->is_current ||
		    (report->pace == 0 && (report->disk_full || report->stall != STALL_NONE)))
			continue;
		uint32_t at = count++;

		for (; at > 0 && pace_slower(paces[at - 1], report->pace) == paces[at - 1]; at--)
			paces[at] = paces[at - 1];
		paces[at] = report->pace; /* the fastest comes first */
	}
	uint32_t needed = voters / 2 < count ? voters / 2 : count;

	intake_set_followers_pace(router_intake(monitor->node->router),
				  needed > 0 ? paces[needed - 1] : 0);
}

static void on_pong(struct peer_call *call, enum peer_result result, struct span error,
		    struct span value)
{
	struct monitored *member = CONTAINER_OF(call, struct monitored, ping);
	struct member_report report = {.received_ms = clock_monotonic_ms(), .is_current = true};
	MP_UNPACK(pong, value);
	struct span stalled;
	uint64_t time_ns;
	int64_t agreed_ns = 0;

	member->ping_in_flight = false;
	member->report.is_current = false;
	if (result != PEER_ANSWERED || error.size > 0 ||
	    !mp_u64(mp_get(pong, "head"), &report.head) ||
	    is_of_other_cluster(member->monitor->node, pong))
		return;
	/* These two fields are present only when true. */
	report.disk_full = mp_get(pong, "disk_full") != NULL;
	report.is_corrupt = mp_get(pong, "corrupt") != NULL;
	if (mp_str(mp_get(pong, "stalled"), &stalled))
		report.stall = stall_parse(stalled);
	(void)mp_u64(mp_get(pong, "pace"), &report.pace);
	member->report = report;
	update_pace(member->monitor);
	(void)mp_i64(mp_get(pong, "cluster_time"), &agreed_ns);
	if (mp_u64(mp_get(pong, "time"), &time_ns) && time_ns <= INT64_MAX)
		take_clock(member, (int64_t)time_ns, agreed_ns);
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
	if (member->client == NULL)
		member->client = peer_client_new(node->loop, node->identity, member->address);
	member->ping_in_flight = true;
	member->rounds_waited = 0;
	member->sent_wall_ns = cluster_clock_own_ns();
	member->sent_monotonic_ns = clock_monotonic_ns();
	member->ping.done = on_pong;
	peer_client_call(member->client, &member->ping, "ping", MP_EMPTY_MAP);
}

static bool is_still_member(const struct monitored *member, const struct replica_status *status)
{
	for (uint32_t i = 0; !status->removed && i < status->member_count; i++)
		if (status->members[i].id == member->id)
			return strcmp(status->members[i].client_address, member->address) == 0;
	return false;
}

/* Gives every other member a slot, and frees the slots of members that have left or moved. */
static void follow_membership(struct member_monitor *monitor, const struct replica_status *status)
{
	for (uint32_t slot = 0; slot < LIMIT_MEMBERS; slot++) {
		struct monitored *member = &monitor->members[slot];

		if (member->id != 0 && !is_still_member(member, status)) {
			disconnect(member);
			*member = (struct monitored){0};
		}
	}
	for (uint32_t i = 0; !status->removed && i < status->member_count; i++) {
		const struct member *configured = &status->members[i];

		if (configured->id == monitor->node->settings.node_id)
			continue;
		uint32_t slot = find_slot(monitor, configured->id);

		if (slot == LIMIT_MEMBERS) {
			slot = find_slot(monitor, 0);
			ASSERT(slot < LIMIT_MEMBERS);
			monitor->members[slot].monitor = monitor;
			monitor->members[slot].id = configured->id;
			snprintf(monitor->members[slot].address, ADDRESS_TEXT_BYTES, "%s",
				 configured->client_address);
		}
		monitor->members[slot].is_voter = configured->role == MEMBER_VOTER;
	}
	update_clock(monitor);
}

/* Asks the voters whose clocks have not been read since this node started or its own clock jumped. */
static void ask_for_clocks(struct member_monitor *monitor, int64_t own_ns)
{
	for (uint32_t slot = 0; slot < LIMIT_MEMBERS && !monitor->node->stopping; slot++) {
		struct monitored *member = &monitor->members[slot];

		if (member->is_voter && !member->ping_in_flight &&
		    (!member->has_clock ||
		     llabs(member->clock.own_ns - own_ns) > CLUSTER_CLOCK_TOLERANCE_NS))
			send_ping(monitor->node, member);
	}
}

void member_monitor_changed(struct member_monitor *monitor)
{
	if (monitor->node->replica == NULL)
		return;
	follow_membership(monitor, node_replica_status(monitor->node));
	ask_for_clocks(monitor, cluster_clock_own_ns() - clock_monotonic_ns());
}

/* Returns false once the wait for a confirmed time is over. */
static bool waits_for_clocks(struct member_monitor *monitor)
{
	int64_t own_ns = cluster_clock_own_ns() - clock_monotonic_ns();

	/* Each jump of this node's clock gets its own wait, however long ago the previous one began. */
	if (monitor->unconfirmed_since_ms == 0 ||
	    llabs(own_ns - monitor->unconfirmed_own_ns) > CLUSTER_CLOCK_TOLERANCE_NS) {
		monitor->unconfirmed_since_ms = clock_monotonic_ms();
		monitor->unconfirmed_own_ns = own_ns;
	}
	if (clock_monotonic_ms() - monitor->unconfirmed_since_ms >= CLOCK_WAIT_MS)
		return false;
	ask_for_clocks(monitor, own_ns);
	return true;
}

static void ask_for_paces(struct member_monitor *monitor)
{
	const struct node *node = monitor->node;

	if (uv_now(node->loop) == monitor->paces_checked_ms || node->stopping)
		return;
	monitor->paces_checked_ms = uv_now(node->loop);
	for (uint32_t slot = 0; slot < LIMIT_MEMBERS; slot++) {
		struct monitored *member = &monitor->members[slot];

		if (member->is_voter && member->report.is_current && !member->ping_in_flight &&
		    (member->report.pace > 0 ||
		     store_head(node->store) >= member->report.head + PACE_RECORDS) &&
		    clock_monotonic_ns() - member->sent_monotonic_ns >= PACE_PING_NS)
			send_ping(node, member);
	}
}

bool member_monitor_stamp(struct member_monitor *monitor, int64_t *time_ns)
{
	struct cluster_time now = cluster_clock_now(&monitor->node->clock);

	ask_for_paces(monitor);
	*time_ns = now.ns;
	if (now.is_confirmed)
		monitor->unconfirmed_since_ms = 0;
	if ((now.is_confirmed || !waits_for_clocks(monitor)) &&
	    dispute_log_note(&monitor->disputes, &now))
		return true;
	monitor->is_delaying_writes = true;
	return false;
}

static void on_timer(uv_timer_t *timer)
{
	struct member_monitor *monitor = CONTAINER_OF(timer, struct member_monitor, timer);
	struct node *node = monitor->node;

	if (node->stopping || node->replica == NULL)
		return;
	const struct replica_status *status = node_replica_status(node);

	follow_membership(monitor, status);
	/* A voter that is catching up has no Raft connection, but its clock can settle a dispute. */
	bool is_disputed = cluster_clock_now(&node->clock).dispute_ns > 0;

	for (uint32_t i = 0; i < status->member_count; i++) {
		uint32_t slot = find_slot(monitor, status->members[i].id);
		bool reached = status->members[i].reached;

		if (slot == LIMIT_MEMBERS)
			continue;
		struct monitored *member = &monitor->members[slot];

		if ((!reached && member->report.is_current) ||
		    (member->ping_in_flight && ++member->rounds_waited >= PING_TIMEOUT_ROUNDS))
			disconnect(member);
		member->rounds_failed =
			reached && !member->report.is_current ? member->rounds_failed + 1 : 0;
		member->report.is_unreachable = member->rounds_failed > PING_TIMEOUT_ROUNDS;
		if ((reached || (is_disputed && member->is_voter)) && !member->ping_in_flight)
			send_ping(node, member);
	}
	update_pace(monitor);
	monitor->on_round(node);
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

/* ---- polls ---- */

static void release_poll(struct member_poll *poll)
{
	if (--poll->references == 0)
		memory_free(poll);
}

static void on_poll_timer_closed(uv_handle_t *handle)
{
	release_poll(CONTAINER_OF(handle, struct member_poll, timer));
}

static void end_poll(struct member_poll *poll, bool is_dropped)
{
	const struct member_poll_kind *kind = poll->kind;
	struct request *request = poll->results.request;
	struct member_poll **link = &poll->monitor->polls;

	while (*link != poll)
		link = &(*link)->next;
	*link = poll->next;
	poll->kind = NULL;
	uv_close((uv_handle_t *)&poll->timer, on_poll_timer_closed);
	peer_client_free(poll->own_client);
	if (request != NULL && (is_dropped || request->answered))
		request_release(request);
	else if (!is_dropped)
		kind->done(&poll->results);
	for (uint32_t i = 0; i < poll->results.count; i++)
		for (uint32_t method = 0; method < MEMBER_POLL_METHODS; method++)
			buffer_close(&poll->results.members[i].results[method]);
}

static void on_poll_timer(uv_timer_t *timer)
{
	end_poll(CONTAINER_OF(timer, struct member_poll, timer), false);
}

static void on_poll_response(struct peer_call *call, enum peer_result result, struct span error,
			     struct span value)
{
	struct member_poll_call *asked = CONTAINER_OF(call, struct member_poll_call, call);
	struct member_poll *poll = asked->poll;

	if (poll->kind != NULL && result == PEER_ANSWERED && error.size == 0)
		buffer_append_span(asked->result, value);
	/* This was the last call. The timer runs done(), because a connection may be closing right now. */
	if (poll->kind != NULL && poll->references == 2)
		uv_timer_start(&poll->timer, on_poll_timer, 0, 0);
	release_poll(poll);
}

/* The poll ends at once unless a call is added. */
static struct member_poll *start_poll(struct member_monitor *monitor,
				      const struct member_poll_kind *kind, struct request *request)
{
	struct member_poll *poll = memory_zeroed(1, sizeof *poll);

	poll->next = monitor->polls;
	monitor->polls = poll;
	poll->monitor = monitor;
	poll->kind = kind;
	poll->references = 1;
	poll->results.node = monitor->node;
	poll->results.request = request;
	uv_timer_init(monitor->node->loop, &poll->timer);
	uv_timer_start(&poll->timer, on_poll_timer, 0, 0);
	return poll;
}

static void add_calls(struct member_poll *poll, uint32_t index, struct peer_client *client)
{
	const struct member_poll_kind *kind = poll->kind;
	const struct request *request = poll->results.request;
	int64_t timeout_ms = kind->timeout_ms;

	if (request != NULL && request_left_ms(request) * 3 / 4 < timeout_ms)
		timeout_ms = request_left_ms(request) * 3 / 4;
	uv_timer_start(&poll->timer, on_poll_timer, timeout_ms > 0 ? (uint64_t)timeout_ms : 0, 0);
	for (uint32_t i = 0; i < MEMBER_POLL_METHODS && kind->methods[i] != NULL; i++) {
		struct member_poll_call *asked = &poll->calls[index][i];

		asked->call.done = on_poll_response;
		asked->poll = poll;
		asked->result = &poll->results.members[index].results[i];
		poll->references++;
		peer_client_call(client, &asked->call, kind->methods[i], MP_EMPTY_MAP);
	}
}

void member_monitor_poll(struct member_monitor *monitor, const struct member_poll_kind *kind,
			 struct request *request)
{
	const struct replica_status *status = node_replica_status(monitor->node);
	struct member_poll *poll = start_poll(monitor, kind, request);

	follow_membership(monitor, status);
	poll->results.count = status->member_count;
	for (uint32_t i = 0; i < status->member_count; i++) {
		uint32_t slot = find_slot(monitor, status->members[i].id);

		poll->results.members[i].id = status->members[i].id;
		if (slot == LIMIT_MEMBERS)
			continue;
		struct monitored *member = &monitor->members[slot];

		/* The ping opens the connection, and its timeout ends the calls to a silent member. */
		if (!member->report.is_current && !member->ping_in_flight)
			send_ping(monitor->node, member);
		add_calls(poll, i, member->client);
	}
}

void member_monitor_poll_address(struct member_monitor *monitor,
				 const struct member_poll_kind *kind, struct request *request,
				 const char *client_address)
{
	struct member_poll *poll = start_poll(monitor, kind, request);

	poll->results.count = 1;
	poll->own_client =
		peer_client_new(monitor->node->loop, monitor->node->identity, client_address);
	add_calls(poll, 0, poll->own_client);
}

/* ---- lifetime ---- */

struct member_monitor *member_monitor_new(struct node *node, void (*on_round)(struct node *node))
{
	struct member_monitor *monitor = memory_zeroed(1, sizeof *monitor);

	monitor->node = node;
	monitor->on_round = on_round;
	monitor->disputes.node = node;
	uv_timer_init(node->loop, &monitor->timer);
	uv_timer_start(&monitor->timer, on_timer, MEMBER_MONITOR_ROUND_MS / 2,
		       MEMBER_MONITOR_ROUND_MS);
	return monitor;
}

void member_monitor_free(struct member_monitor *monitor)
{
	while (monitor->polls != NULL)
		end_poll(monitor->polls, true);
	for (uint32_t slot = 0; slot < LIMIT_MEMBERS; slot++)
		disconnect(&monitor->members[slot]);
	dispute_log_close(&monitor->disputes);
	node_free_with_timer(monitor, &monitor->timer);
}

struct rejection *member_monitor_rejection(struct member_monitor *monitor)
{
	return &monitor->rejection;
}
