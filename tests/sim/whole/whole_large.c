/*
 * The scenario "large appends on slow links". One program appends events of 4 MB, over links of 12 or 100 Mbit/s with round trips
 * of up to 80 ms. Each event takes longer to replicate than the election timeout in most runs.
 *
 * - Sent to the leader or through a follower, an append succeeds without an election, and no link carries it twice.
 * - That also holds if a follower goes down before or during the message. When it returns, it gets one more copy at most.
 * - If all links between the nodes are so slow that the event takes 20 seconds, it is stored without an election too. The
 *   program's calls time out meanwhile, and neither their retries nor a later one make a link carry the event again.
 * - If the leader dies or stalls in the middle of sending the event, a follower gives it up as early as it would in an idle
 *   cluster, counted from the last byte that was already under way.
 */
#include "tests/sim/whole/whole.h"

#include <string.h>

#define EVENT_BYTES  ((size_t)4000000)
#define WINDOW_BYTES ((size_t)256 * 1024)
#define OTHER_BYTES  (EVENT_BYTES / 4) /* heartbeats, pings and the like */
#define POLL_NS      (5 * OS_MS)
#define LOOK_NS      (100 * OS_MS) /* how old a look at a node can be */
#define CRAWL_RATE   200000        /* bytes per second */
#define HASTY_MS     6000
#define PATIENCE_NS  (30 * OS_SECOND)

static struct {
	uint64_t bytes_per_second;
	uint8_t data[EVENT_BYTES];
	struct whole_node *victim; /* the leader that is to fail */
	uint64_t sent_before, failed_at;
	bool is_noticed;
} scenario;

void whole_large_prepare(void)
{
	scenario.bytes_per_second = WHOLE_PICK(1500000, 12500000, 12500000);
	os.profile.latency_low_ns = WHOLE_PICK(100, 40000) * OS_US;
	os.profile.latency_high_ns = os.profile.latency_low_ns + 200 * OS_US;
	os.profile.late = os.profile.stall = 0;
	os.profile.window_bytes = WINDOW_BYTES;
	os.profile.read_bytes = WINDOW_BYTES;
	os.profile.bytes_per_second = scenario.bytes_per_second;
	whole.limits.election_ms = 500;
	whole.limits.append_bytes = 8 << 20;
	whole.limits.tail_bytes = 64 << 20;
	whole.limits.log_bytes = 48 << 20;
	whole.limits.segment_bytes = 11 << 20;
	for (size_t at = 0; at < EVENT_BYTES; at += sizeof(uint64_t)) {
		uint64_t noise = os_random(); /* it must not shrink when it is compressed */

		memcpy(scenario.data + at, &noise, sizeof noise);
	}
}

/* ---- helpers ---- */

static struct whole_node *leader(void)
{
	return &whole.nodes[whole.leader - 1];
}

static struct whole_node *follower(unsigned index)
{
	return &whole.nodes[(whole.leader + index) % whole.nodes_count];
}

static uint64_t sent_to(const struct whole_node *node)
{
	return os_link_bytes(whole.leader, node->process->number);
}

static void wait_until_settled(void)
{
	uint64_t since = os.now;

	while (!os.violated && (whole.leader == 0 || !whole_nodes_agree(since + OS_SECOND))) {
		if (os.now > since + PATIENCE_NS)
			os_violation("the nodes do not reach the same position");
		os_sleep(LOOK_NS);
	}
}

/* Needless copies can still be under way when the nodes agree. */
static void wait_until_idle(const struct whole_node *node)
{
	uint64_t before;

	do {
		before = sent_to(node);
		os_sleep(OS_SECOND / 2);
	} while (sent_to(node) > before + WINDOW_BYTES && !os.violated);
}

/* Appends one large event. `node` is the only one that the client knows, or NULL. A hasty program needs several calls. */
static void append_large(const struct whole_node *node, bool is_hasty)
{
	struct annal_client *handle =
		whole_connect(node != NULL ? node->process->number : 0, "leader");
	struct whole_client client = {0};
	struct whole_append *append = &model.appends[client_draw_output(&client)];
	struct annal_append request = *client_make_request(append, 0);
	struct annal_write write = request.writes[0];
	struct annal_new_event event = write.events[0];
	struct annal_append_result result;

	memcpy(scenario.data, event.data.data, event.data.size);
	event.data = (struct annal_bytes){scenario.data, EVENT_BYTES};
	write.events = &event;
	request.writes = &write;
	request.timeout_ms = is_hasty ? HASTY_MS : (uint32_t)(PATIENCE_NS / OS_MS);
	for (uint64_t end = os.now + PATIENCE_NS; is_hasty && os.now < end;)
		is_hasty = annal_append(handle, &request, &result) != ANNAL_OK;
	if (annal_append(handle, &request, &result) != ANNAL_OK)
		os_violation("a large append fails: %s", annal_client_error(handle)->message);
	else if (append->copies_count != 1 || result.position != append->copies[0])
		os_violation("a large append is not stored once at the reported position");
	whole_saw(WHOLE_SEEN_ACKNOWLEDGED);
	annal_client_free(handle);
}

static void check_bytes(const char *link, uint64_t bytes, unsigned copies)
{
	if (bytes > copies * EVENT_BYTES + OTHER_BYTES)
		os_violation("%s carried %" PRIu64 " copies of a large event", link,
			     (bytes + OTHER_BYTES) / EVENT_BYTES);
}

/* ---- a healthy leader ---- */

static void kill_node(void *node)
{
	os_process_end(((struct whole_node *)node)->process, -1);
	whole_node_gone(node);
}

static void kill_during_message(void *node)
{
	if (sent_to(node) > scenario.sent_before + EVENT_BYTES / 3)
		kill_node(node);
	else
		os_at(os.now + POLL_NS, kill_during_message, node);
}

static void start_node(void *node)
{
	whole_node_start(node);
}

static void append_without_election(bool is_forwarded, bool has_absent)
{
	const struct whole_node *asked = is_forwarded ? follower(0) : leader();
	uint64_t term = whole.leader_term, before = sent_to(follower(1));
	uint64_t uploaded = os_link_bytes(os_current()->number, asked->process->number);

	scenario.sent_before = before;
	if (has_absent)
		os_at(os.now, os_chance(700) ? kill_during_message : kill_node, follower(1));
	append_large(asked, false);
	if (has_absent)
		os_at(os.now, start_node, follower(1));
	wait_until_settled();
	wait_until_idle(follower(1));
	if (whole.leader_term != term)
		os_violation("a large append has caused an election");
	check_bytes("the client's link",
		    os_link_bytes(os_current()->number, asked->process->number) - uploaded, 1);
	check_bytes("a follower's link", sent_to(follower(1)) - before, has_absent ? 2 : 1);
}

static void append_on_crawling_links(void)
{
	uint64_t term = whole.leader_term, before = sent_to(follower(0));

	for (unsigned from = 1; from <= whole.nodes_count; from++)
		for (unsigned to = 1; to <= whole.nodes_count; to++)
			os_link_limit(from, to, CRAWL_RATE);
	append_large(leader(), true);
	os_links_heal();
	wait_until_settled();
	if (whole.leader_term != term)
		os_violation("the leader was replaced although all links are equally slow");
	check_bytes("with retries, a link", sent_to(follower(0)) - before, 1);
}

/* ---- a leader that fails in the middle of the message ---- */

static void fail_leader(void)
{
	struct os_process *process = scenario.victim->process;

	scenario.failed_at = os.now;
	os_trace("%s fails in the middle of a large message", process->name);
	if (os_chance(333)) {
		process->paused = true;
	} else if (os_chance(500)) {
		kill_node(scenario.victim);
	} else {
		os_process_power_cut(process);
		whole_node_gone(scenario.victim);
	}
}

static void watch_leader(void *unused)
{
	uint64_t drain_ns = 2 * WINDOW_BYTES * OS_SECOND / scenario.bytes_per_second +
			    os.profile.latency_high_ns;
	/* A follower's timeout is below two election timeouts, and it looks once per heartbeat. */
	uint64_t limit_ns = drain_ns + whole.limits.election_ms * OS_MS * 13 / 6 + 2 * LOOK_NS;

	if (scenario.failed_at == 0 &&
	    sent_to(follower(0)) > scenario.sent_before + EVENT_BYTES / 3)
		fail_leader();
	for (unsigned i = 0; i < whole.nodes_count && scenario.failed_at != 0; i++)
		scenario.is_noticed |= &whole.nodes[i] != scenario.victim &&
				       whole.nodes[i].leader_id != scenario.victim->id;
	if (scenario.is_noticed)
		return;
	if (scenario.failed_at != 0 && os.now > scenario.failed_at + limit_ns)
		os_violation("all nodes still follow a leader that failed %" PRIu64 " ms ago",
			     limit_ns / OS_MS);
	os_at(os.now + POLL_NS, watch_leader, unused);
}

static void revive(void *arg)
{
	struct whole_node *node = arg;

	node->process->paused = false;
	if (!node->process->runs)
		whole_node_start(node);
}

static void append_while_leader_fails(void)
{
	scenario.victim = leader();
	scenario.sent_before = sent_to(follower(0));
	os_at(os.now, watch_leader, NULL);
	append_large(NULL, false);
	if (!scenario.is_noticed)
		os_violation("a large append succeeded before its leader was replaced");
	os_at(os.now, revive, scenario.victim);
	wait_until_settled();
}

/* ---- the program ---- */

static void *run(void *unused)
{
	wait_until_settled();
	if (!os.violated)
		append_without_election(os_chance(500), false);
	if (!os.violated)
		append_without_election(os_chance(500), true);
	if (!os.violated)
		append_on_crawling_links();
	if (!os.violated)
		append_while_leader_fails();
	whole.outcome->struck[WHOLE_FAULT_LARGE_ALONE]++;
	os_process_exit(0);
	return unused;
}

void whole_large_start(void)
{
	os_process_start(whole.extra, run, NULL);
}
