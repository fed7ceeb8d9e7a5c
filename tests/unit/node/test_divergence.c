/*
 * Divergence detection, one round at a time. This node has ID 1, and its two peers are simulated. They respond later than this node
 * looks at its own store, so they are never seen at its Raft index.
 */
#include "node/cluster/divergence.h"
#include "node/cluster/member_monitor.h"
#include "tests/unit/node/whole_node.h"
#include "tests/unit/unit.h"

#include <inttypes.h>

#define NODES             3u
#define ENTRIES_PER_ROUND 100
#define ROUNDS            12

struct fake_log {
	uint64_t head;
	uint64_t history; /* logs with the same history have the same running hashes */
	uint64_t lag;     /* in Raft entries */
};

static struct fake_log logs[NODES];
static uint64_t raft_index;
static bool has_stopped;

void fake_status(struct store *store,
		 struct store_status *status) __asm__("__wrap_store_get_status");
int fake_identity(struct store *store, struct store_identity *identity,
		  struct error *error) __asm__("__wrap_store_get_identity");
int fake_mark(const char *path, const char *evidence,
	      struct error *error) __asm__("__wrap_data_dir_mark_diverged");
const struct member_report *fake_report(const struct member_monitor *monitor,
					uint64_t id) __asm__("__wrap_member_monitor_report");
void fake_call(struct member_monitor *monitor, uint64_t id, struct peer_call *call,
	       const char *method, struct span params) __asm__("__wrap_member_monitor_call");

static uint64_t hash_at(const struct fake_log *log, uint64_t position)
{
	assert_true(position <= log->head);
	return log->history << 32 | position;
}

void fake_status(struct store *store, struct store_status *status)
{
	(void)store;
	*status = (struct store_status){.head = logs[0].head,
					.hash = hash_at(&logs[0], logs[0].head),
					.applied_index = raft_index,
					.applied_position = logs[0].head};
}

int fake_identity(struct store *store, struct store_identity *identity, struct error *error)
{
	(void)store, (void)error;
	*identity = (struct store_identity){0};
	return 0;
}

int fake_mark(const char *path, const char *evidence, struct error *error)
{
	(void)path, (void)evidence, (void)error;
	has_stopped = true;
	return 0;
}

const struct member_report *fake_report(const struct member_monitor *monitor, uint64_t id)
{
	static struct member_report reports[NODES + 1];

	(void)monitor;
	if (id > 1)
		reports[id] = (struct member_report){.is_current = true, .head = logs[id - 1].head};
	return &reports[id];
}

/* Sends one response that has the fields of both `hello` and `digest`. */
void fake_call(struct member_monitor *monitor, uint64_t id, struct peer_call *call,
	       const char *method, struct span params)
{
	const struct fake_log *log = &logs[id - 1];
	uint64_t position = log->head;
	struct buffer result = {0};
	MP_UNPACK(map, params);
	char hash[17];

	(void)monitor;
	if (strcmp(method, "$diverged") == 0)
		return;
	(void)mp_u64(mp_get(map, "position"), &position);
	snprintf(hash, sizeof hash, "%016" PRIx64, hash_at(log, position));
	mp_write_map(&result, 6);
	mp_put_u64(&result, "node_id", id);
	mp_put_string(&result, "cluster_id", "00000000000000000000000000000000");
	mp_put_u64(&result, "position", position);
	mp_put_string(&result, "hash", hash);
	mp_put_u64(&result, "applied_index", raft_index + id - log->lag);
	mp_put_u64(&result, "applied_position", log->head);
	call->done(call, PEER_ANSWERED, (struct span){0}, buffer_span(&result));
	buffer_close(&result);
}

static void run_round(uv_handle_t *handle, void *arg)
{
	uv_timer_t *timer = (uv_timer_t *)handle;

	(void)arg;
	timer->timer_cb(timer);
}

/* Returns whether this node stops. Each log gains `growth` records per round. */
static bool stops(uint64_t growth, const struct fake_log initial[NODES], uint32_t differing)
{
	static struct whole_node whole;

	whole = (struct whole_node){.node = {.loop = &whole.loop,
					     .replica = (struct replica *)&whole,
					     .settings.node_id = 1},
				    .status.member_count = NODES};
	for (uint32_t i = 0; i < NODES; i++) {
		logs[i] = initial[i];
		whole.status.members[i].id = i + 1;
		whole.status.members[i].role = MEMBER_VOTER;
	}
	raft_index = 10000;
	has_stopped = false;
	assert_int_equal(uv_loop_init(&whole.loop), 0);
	struct divergence *divergence = divergence_new(&whole.node);

	for (int round = 0; round < ROUNDS && !has_stopped; round++) {
		uv_walk(&whole.loop, run_round, NULL);
		raft_index += ENTRIES_PER_ROUND;
		for (uint32_t i = 0; i < NODES; i++)
			logs[i].head += growth;
	}
	assert_int_equal(divergence_member_count(divergence), differing);
	divergence_free(divergence);
	uv_run(&whole.loop, UV_RUN_DEFAULT);
	assert_int_equal(uv_loop_close(&whole.loop), 0);
	return has_stopped;
}

static void a_node_with_extra_records_stops_at_any_write_rate(void **state)
{
	(void)state;
	for (uint64_t growth = 0; growth <= 1100; growth++)
		assert_true(stops(
			growth, (struct fake_log[]){{2000, 1, 0}, {1000, 2, 0}, {1000, 2, 0}}, 2));
	assert_true(stops(10, (struct fake_log[]){{2000, 1, 0}, {1000, 2, 0}, {1001, 2, 0}}, 2));
	assert_true(stops(0, (struct fake_log[]){{2000, 1, 0}, {0, 2, 0}, {0, 2, 0}}, 2));
}

static void shorter_logs_that_differ_from_each_other_are_no_majority(void **state)
{
	(void)state;
	assert_false(stops(10, (struct fake_log[]){{2000, 1, 0}, {1000, 2, 0}, {1000, 3, 0}}, 2));
}

static void one_shorter_log_is_only_reported(void **state)
{
	(void)state;
	assert_false(stops(0, (struct fake_log[]){{2000, 1, 0}, {1000, 1, 0}, {2000, 1, 0}}, 1));
}

static void lagging_peers_have_not_diverged(void **state)
{
	(void)state;
	for (uint64_t lag = 10; lag <= 1000; lag += 10) {
		const struct fake_log lagging[] = {
			{2000, 1, 0}, {2002 - lag, 1, lag}, {2003 - lag, 1, lag}};

		assert_false(stops(ENTRIES_PER_ROUND, lagging, 0));
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_node_with_extra_records_stops_at_any_write_rate),
		cmocka_unit_test(shorter_logs_that_differ_from_each_other_are_no_majority),
		cmocka_unit_test(one_shorter_log_is_only_reported),
		cmocka_unit_test(lagging_peers_have_not_diverged),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
