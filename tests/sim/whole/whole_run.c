/*
 * One seed, from beginning to end:
 *
 *   FAULTS    nodes, clients and subscribers run, and the nemesis strikes
 *   CALM      all is healed, every node runs: soon each client has an append acknowledged
 *   SILENCE   clients stop, and the workers drain the groups: soon all nodes have the same log
 *   READING   every node is compared with the model, and subscribers get the rest of the log
 *   RESTART   every node restarts, finishes scrubbing, and is compared with the model again
 *   STOPPING  every node is stopped in order, and leaves nothing open
 */
#include "base/format/feature_level.h"
#include "base/log.h"
#include "base/memory_limit.h"
#include "tests/sim/whole/whole.h"

#include <stdio.h>
#include <string.h>
#include <uv.h>

#define STEP_NS             (20 * OS_MS)
#define LOOK_EVERY          5                /* steps */
#define RECOVER_NS          (10 * OS_SECOND) /* after the last fault, every client is served */
#define SETTLE_NS           (40 * OS_SECOND) /* an operator replaces what is being replaced */
#define AGREE_NS            (10 * OS_SECOND)
#define DRAIN_NS            (120 * OS_SECOND)
#define SCENARIO_SEEDS      25 /* one of this many seeds runs each scenario */
#define FIRST_SCENARIO_SEED 13
#define TIMERS_SEED         12 /* of each SCENARIO_SEEDS */
#define SCRUB_NS            (150 * OS_SECOND)

struct whole whole;

/* ---- what a seed draws ---- */

uint64_t whole_pick(const uint64_t *values, size_t count)
{
	return values[os_between(0, count - 1)];
}

static void draw_machine(struct os_profile *profile)
{
	profile->preempt = (unsigned)WHOLE_PICK(0, 30, 200);
	profile->stall = (unsigned)WHOLE_PICK(0, 50, 250);
	profile->latency_low_ns = WHOLE_PICK(30, 100, 500) * OS_US;
	profile->latency_high_ns = profile->latency_low_ns + WHOLE_PICK(50, 500, 5000) * OS_US;
	profile->late = (unsigned)WHOLE_PICK(0, 5, 20);
	profile->window_bytes = WHOLE_PICK(8, 64, 1024) * 1024;
	profile->read_bytes = WHOLE_PICK(600, 4096, 1 << 20);
	profile->disk_low_ns = WHOLE_PICK(50, 300, 1000) * OS_US;
	profile->disk_high_ns = profile->disk_low_ns + WHOLE_PICK(100, 2000, 8000) * OS_US;
	profile->aio_again = (unsigned)WHOLE_PICK(0, 500, 1000);
	profile->no_direct = os_chance(100);
}

/* As small as settings may be, in some seeds. */
static void draw_limits(struct whole_limits *limits)
{
	limits->election_ms = WHOLE_PICK(300, 500, 1000);
	limits->tail_bytes = WHOLE_PICK(1, 2, 64) << 20;
	/* The budgets belong to the process, so all nodes of a run have the same size. */
	limits->memory_bytes =
		whole.options.seed % 4 == 1 ? MEMORY_TESTED_BYTES : MEMORY_FULL_BYTES;
	memory_budgets = memory_budgets_for(limits->memory_bytes);
	/* The workload has few names, so each must weigh more to fill a small node's tail. */
	memory_budgets.name_bytes *= 256;
	limits->log_bytes = WHOLE_PICK(64, 64, 1024, 48 * 1024) * 1024;
	limits->append_bytes = UINT64_C(64) * 1024;
	limits->trailing_bytes = 256 * 1024;
	/* What is kept comes to some hundreds of files at most. */
	limits->segment_bytes = (limits->log_bytes <= 1 << 20 ? WHOLE_PICK(16, 16, 64, 2304)
							      : WHOLE_PICK(256, 2304)) *
				1024;
	limits->out_queue_bytes = WHOLE_PICK(64, 256, 8192) * 1024;
	limits->read_threads = WHOLE_PICK(1, 2, 4);
	limits->window = WHOLE_PICK(1, 7, 100, 1024);
	limits->pace_ns = WHOLE_PICK(5, 20, 60) * OS_MS;
	limits->think_low_ns = WHOLE_PICK(1, 5, 20) * OS_MS;
	limits->think_high_ns = limits->think_low_ns + WHOLE_PICK(5, 20, 50) * OS_MS;
	limits->payload_bytes = WHOLE_PICK(16, 64, 600, 2000);
	limits->streams = WHOLE_PICK(2, 5, 20);
	limits->fault_low_ns = WHOLE_PICK(100, 300, 800) * OS_MS;
	limits->fault_high_ns = limits->fault_low_ns + WHOLE_PICK(200, 1500) * OS_MS;
	limits->fault_lasts_ns = WHOLE_PICK(200, 800, 2500) * OS_MS;
	limits->change_ns = WHOLE_PICK(100, 300, 1000) * OS_MS;
	limits->jump_ns = WHOLE_PICK(1, 2, 5) * OS_SECOND;
	/* An erasure makes every node collect garbage, so they drift apart only while there is none. */
	limits->erase_from_ns = WHOLE_PICK(0, 0, 60, 85) * whole.options.seconds * OS_SECOND / 100;
	limits->undelete_s = WHOLE_PICK(1, 1800, 3 * 3600);
	limits->imports = WHOLE_PICK(0, 100, 900);
	limits->condition_scans = WHOLE_PICK(1, 3, 8, 40);
	limits->condition_seeks = WHOLE_PICK(2, 4, 10);
	limits->group_entries = WHOLE_PICK(4, 4, 12, 32);
	limits->group_bookmarks = WHOLE_PICK(2, WHOLE_STREAMS_MAX, WHOLE_STREAMS_MAX);
	limits->snapshot_records = WHOLE_PICK(1, 5, 40);
	limits->group_resets = WHOLE_PICK(3, 10, 30);
	limits->has_delays =
		whole.options.seed % 3 == 0 || whole.outcome->planned[WHOLE_FAULT_CLOCK_ALONE] > 0;
	limits->widens = whole.options.seed % 11 >= 7;
	limits->poison_every = WHOLE_PICK(7, 19, 61);
	limits->work_ns = WHOLE_PICK(10, 40, 100) * OS_MS;
}

static void note_limits(const struct whole_limits *limits)
{
	if (memory_budgets.is_small)
		whole_saw(WHOLE_SEEN_SMALL_NODES);
	if (limits->tail_bytes == 1 << 20)
		whole_saw(WHOLE_SEEN_SMALL_TAIL);
	if (limits->log_bytes < 1 << 20)
		whole_saw(WHOLE_SEEN_SMALL_LOG);
	if (limits->out_queue_bytes == 64 * 1024)
		whole_saw(WHOLE_SEEN_SMALL_QUEUE);
	if (limits->window == 1)
		whole_saw(WHOLE_SEEN_WINDOW_ONE);
}

static struct os_process *make_process(unsigned number, const char *name, unsigned suffix)
{
	struct os_process *process = &os.processes[number];

	snprintf(process->name, sizeof process->name, "%s %u", name, suffix);
	return process;
}

static void make_processes(void)
{
	unsigned number = WHOLE_NODES_MAX + 1;

	whole_nodes_make();
	for (unsigned i = 0; i < WHOLE_CLIENTS; i++)
		whole.clients[i] = make_process(number++, "client", i);
	for (unsigned i = 0; i < WHOLE_READERS; i++)
		whole.clients[WHOLE_CLIENTS + i] = make_process(number++, "looker", i);
	for (unsigned i = 0; i < WHOLE_CHANGERS; i++)
		whole.clients[WHOLE_CLIENTS + WHOLE_READERS + i] =
			make_process(number++, "changer", i);
	for (unsigned i = 0; i < WHOLE_GUESTS; i++)
		whole.guests[i] = make_process(number++, "guest", i);
	for (unsigned i = 0; i < WHOLE_PLAIN; i++)
		whole.plain[i] = make_process(number++, "plain", i);
	for (unsigned i = 0; i < WHOLE_WORKERS; i++)
		whole.workers[i] = make_process(number++, "worker", i);
	whole.operator = make_process(number++, "operator", 0);
	whole.window = make_process(number++, "window", 0);
	for (unsigned i = 0; i < WHOLE_SUBSCRIBERS; i++)
		whole.subscribers[i] = make_process(number++, "sub", i);
	whole.reader = make_process(number++, "reader", 0);
	ASSERT(number < OS_PROCESSES);
	whole.extra = make_process(number, "extra", 0);
	for (unsigned i = 1; i < number; i++)
		os.processes[i].clock_rate_ppm = (int64_t)os_between(0, 400) - 200;
}

/* libuv makes a pipe of its own with the first loop, for signals: it is nobody's. */
static void prepare_libuv(void)
{
	uv_loop_t loop;
	int status = uv_loop_init(&loop);

	ASSERT(status == 0);
	status = uv_loop_close(&loop);
	ASSERT(status == 0);
}

/* ---- steps ---- */

static void step(void)
{
	static unsigned steps;

	os_run_until(os.now + STEP_NS);
	if (whole.calm_at != OS_NEVER)
		nemesis_stopping();
	if (++steps % LOOK_EVERY == 0)
		for (unsigned i = 0; i < whole.nodes_count; i++)
			whole_node_look(&whole.nodes[i]);
	for (unsigned i = 0; i < whole.nodes_count; i++) {
		const struct os_process *process = whole.nodes[i].process;

		if (!process->runs && process->exit_code > 0 && !whole.nodes[i].excused)
			os_violation("%s has ended with exit code %d", process->name,
				     process->exit_code);
	}
}

/* Step until it is so; a violation when it is not within that time. */
static void await(bool (*is_so)(void), uint64_t within, const char *otherwise)
{
	uint64_t until = os.now + within;

	while (!os.violated && !is_so()) {
		if (os.now >= until) {
			os_violation("%s within %" PRIu64 " s", otherwise, within / OS_SECOND);
			return;
		}
		step();
	}
}

/* Returns the scenario that the options name or the seed has, or WHOLE_FAULT_COUNT. */
static enum whole_fault find_scenario(const struct whole_options *options)
{
	for (unsigned kind = WHOLE_FIRST_SCENARIO; kind < WHOLE_FAULT_COUNT && options->nodes > 1;
	     kind++)
		if (options->kinds == UINT64_C(1) << kind ||
		    (options->kinds == WHOLE_KINDS_DRAWN &&
		     options->seed % SCENARIO_SEEDS ==
			     FIRST_SCENARIO_SEED + kind - WHOLE_FIRST_SCENARIO))
			return kind;
	return WHOLE_FAULT_COUNT;
}

static bool strike(bool ending)
{
	if (whole.outcome->planned[WHOLE_FAULT_CLOCK_ALONE] > 0)
		return whole_clock_step(ending);
	if (whole.outcome->planned[WHOLE_FAULT_SICK_ALONE] > 0)
		return whole_sick_step();
	if (!nemesis_step(ending))
		return false;
	whole_garbage_step();
	return true;
}

static void faults(void)
{
	uint64_t until = os.now + whole.options.seconds * OS_SECOND;

	whole.under_faults = true;
	while (!os.violated && strike(os.now >= until))
		step();
	whole.under_faults = false;
	nemesis_end();
}

static bool all_run(void)
{
	nemesis_stopping();
	for (unsigned i = 0; i < whole.nodes_count; i++) {
		const struct whole_node *node = &whole.nodes[i];

		if (!node->retired && (!node->process->runs || node->stopping))
			return false;
	}
	return whole_members_settled() && whole_rot_is_over();
}

static bool all_served(void)
{
	return whole.calm_clients == whole.options.clients;
}

static bool clients_ended(void)
{
	return whole.appending == 0;
}

static bool workers_ended(void)
{
	return whole.working == 0;
}

static bool nodes_agree(void)
{
	return whole_nodes_agree(whole.silent_at);
}

static bool reader_ended(void)
{
	return !whole.reader->runs;
}

static bool subscribers_ended(void)
{
	return whole.subscribing == 0;
}

static bool nodes_ended(void)
{
	for (unsigned i = 0; i < whole.nodes_count; i++)
		if (whole.nodes[i].process->runs)
			return false;
	return true;
}

static void calm(void)
{
	await(all_run, SETTLE_NS, "not every node runs, or not every one is replaced");
	whole.calm_at = os.now;
	os_trace("calm");
	await(all_served, RECOVER_NS, "not every client had an append acknowledged");
	whole.outcome->converged_ns = os.now - whole.calm_at;
	whole.ending = true;
	await(clients_ended, 10 * OS_SECOND, "not every client has ended");
	if (whole.limits.has_delays) /* every event becomes due */
		os.wall_jump_ns += WHOLE_DELAY_MS_MAX * (int64_t)OS_MS + 2 * WHOLE_CLOCK_SLACK_NS;
	await(workers_ended, DRAIN_NS, "the workers have not drained every group");
	os_trace("silence");
	whole.silent_at = os.now;
	await(nodes_agree, AGREE_NS, "not every node has the same log");
}

static void judge(void)
{
	if (os.violated)
		return;
	os_trace("reading");
	whole.end_head = model.head;
	model_check_appends();
	whole_reader_start();
	await(reader_ended, 60 * OS_SECOND, "not everything was read");
	await(subscribers_ended, 45 * OS_SECOND, "not every subscriber has ended");
}

static void stop(void)
{
	if (os.violated)
		return;
	os_trace("stopping");
	for (unsigned i = 0; i < whole.nodes_count; i++)
		if (whole_node_in_use(&whole.nodes[i]))
			whole_node_stop(&whole.nodes[i]);
	await(nodes_ended, 15 * OS_SECOND, "not every node has stopped");
}

static bool all_serve(void)
{
	for (unsigned i = 0; i < whole.nodes_count; i++)
		if (whole_node_in_use(&whole.nodes[i]) && !whole_node_serves(&whole.nodes[i]))
			return false;
	return true;
}

static bool all_erased(void)
{
	for (unsigned i = 0; i < whole.nodes_count; i++)
		if (whole_node_in_use(&whole.nodes[i]) && whole.nodes[i].erased < model.erasures)
			return false;
	return true;
}

static bool all_scrubbed(void)
{
	for (unsigned i = 0; i < whole.nodes_count; i++)
		if (whole_node_in_use(&whole.nodes[i]) && whole.nodes[i].scrubbed < model.erasures)
			return false;
	return true;
}

/* A restart also ends the pause of a minute that a node takes between two scrubs. */
static void restart(void)
{
	await(all_erased, SETTLE_NS, "not every node has removed everything that was erased");
	stop();
	for (unsigned i = 0; i < whole.nodes_count && !os.violated; i++)
		if (whole_node_in_use(&whole.nodes[i]))
			whole_node_start(&whole.nodes[i]);
	await(all_serve, SETTLE_NS, "not every node runs again");
	await(all_scrubbed, SCRUB_NS, "not every node has scrubbed every erasure");
	if (os.violated)
		return;
	os_trace("reading again");
	whole_reader_start();
	await(reader_ended, 60 * OS_SECOND, "not everything was read again");
}

/* ---- the run ---- */

static void conclude(struct whole_outcome *outcome)
{
	if (os.violated)
		whole_raft_trace();
	outcome->seed = whole.options.seed;
	outcome->nodes = whole.options.nodes;
	outcome->violated = os.violated;
	memcpy(outcome->message, os.message, sizeof outcome->message);
	outcome->trace_hash = os.trace_hash;
	outcome->virtual_ns = os.now;
	outcome->counters = os.counters;
}

void whole_saw(enum whole_seen what)
{
	whole.outcome->seen[what]++;
}

static void run_workload(void)
{
	whole_clients_start();
	whole_subscribers_start();
	whole_plain_start();
	whole_window_start();
	whole_members_start();
	whole_guests_start();
	whole_workers_start();
	faults();
	calm();
	judge();
	restart();
}

static void run_timers(void)
{
	whole_timers_start();
	whole_members_start();
	faults();
	await(all_run, SETTLE_NS, "not every node runs, or not every one is replaced");
	whole.calm_at = os.now;
	whole.ending = true;
	await(clients_ended, SETTLE_NS, "not every client has ended");
	os.wall_jump_ns += 24 * WHOLE_HOUR_NS;
	await(whole_timers_have_fired, SETTLE_NS, "not every due timer has fired");
	whole.silent_at = os.now;
	await(nodes_agree, AGREE_NS, "not every node has the same log");
	if (os.violated)
		return;
	whole_timers_read();
	await(reader_ended, 60 * OS_SECOND, "not every node has listed its timers");
}

static void run_program(void (*start)(void))
{
	start();
	while (whole.extra->runs && !os.violated)
		step();
}

void whole_run(const struct whole_options *options, struct whole_outcome *outcome)
{
	*outcome = (struct whole_outcome){0};
	whole = (struct whole){.options = *options, .outcome = outcome, .calm_at = OS_NEVER};
	enum whole_fault scenario = find_scenario(options);

	if (scenario != WHOLE_FAULT_COUNT)
		outcome->planned[scenario] = 1;
	whole.login = options->seed % 3 == 0;
	if (options->seed % 7 == 2 || options->seed % 7 == 5)
		whole.first_level = LEVEL_LOWEST;
	log_set_level(LOG_LEVEL_INFO);
	os_begin(options->seed * 8 + options->nodes, options->trace);
	prepare_libuv();
	draw_machine(&os.profile);
	draw_limits(&whole.limits);
	if (scenario == WHOLE_FAULT_LARGE_ALONE)
		whole_large_prepare();
	if (scenario == WHOLE_FAULT_SICK_ALONE)
		whole_sick_prepare();
	note_limits(&whole.limits);
	make_processes();
	model_begin();
	groups_begin();
	if (scenario == WHOLE_FAULT_COUNT)
		nemesis_begin();
	if (whole_join_uses_auto_join(&whole.nodes[0]))
		whole_join_start_in_stages();
	else
		for (unsigned i = 0; i < whole.nodes_count; i++)
			whole_node_start(&whole.nodes[i]);
	if (scenario == WHOLE_FAULT_LARGE_ALONE)
		run_program(whole_large_start);
	else if (scenario == WHOLE_FAULT_COPY_ALONE)
		run_program(whole_copies_start);
	else if (scenario == WHOLE_FAULT_COUNT && options->seed % SCENARIO_SEEDS == TIMERS_SEED)
		run_timers();
	else
		run_workload();
	stop();
	conclude(outcome);
}
