/* sim-whole: run seeds in parallel, one process for each, and say what came of it. */
#include "tests/sim/seed.h"
#include "tests/sim/whole/whole.h"

#include <argp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define JOBS_MAX       16
#define SHOWN_FAILURES 12
#define COVERAGE_RUNS  100 /* in so many runs every kind of fault, call and response must occur */
#define METHOD_RUNS    12  /* in so many runs every method that changes state must succeed */

struct arguments {
	struct seed_plan plan;
	unsigned seconds, clients;
	uint64_t kinds;
	bool no_shrink, trace;
};

struct job {
	pid_t process;
};

struct totals {
	uint64_t runs, violations, slowest_ns, slowest_seed;
	struct whole_outcome failed; /* the first one */
	struct whole_outcome sum;
};

/* ---- names ---- */

const char *whole_fault_name(unsigned fault)
{
	static const char *const names[] = {
#define X(name, text) text,
		WHOLE_FAULT_TABLE(X)
#undef X
	};

	return names[fault];
}

const char *whole_seen_name(unsigned seen)
{
	static const char *const names[] = {
#define X(name, text) text,
		WHOLE_SEEN_TABLE(X)
#undef X
	};

	return names[seen];
}

/* ---- arguments ---- */

enum { KEY_CLIENTS = 256, KEY_NO_SHRINK, KEY_FAULTS, KEY_TRACE };

static error_t on_argument(int key, char *value, struct argp_state *state)
{
	struct arguments *arguments = state->input;

	switch (key) {
	case ARGP_KEY_INIT:
		state->child_inputs[0] = &arguments->plan;
		return 0;
	case 't':
		arguments->seconds = seed_parse_number(state, value, 1, 300, "seconds");
		return 0;
	case KEY_CLIENTS:
		arguments->clients = seed_parse_number(state, value, 1, WHOLE_CLIENTS, "clients");
		return 0;
	case KEY_FAULTS:
		if (!seed_parse_kinds(value, whole_fault_name, WHOLE_FAULT_COUNT,
				      &arguments->kinds))
			argp_error(state, "\"%s\" names no kinds of faults; see the table of a run",
				   value);
		return 0;
	case KEY_NO_SHRINK:
		arguments->no_shrink = true;
		return 0;
	case KEY_TRACE:
		arguments->trace = true;
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

static const struct argp_option options[] = {
	{"seconds", 't', "SECONDS", 0, "virtual time under faults, of each seed (15)", 0},
	{"no-shrink", KEY_NO_SHRINK, NULL, 0, "do not shrink the first seed that fails", 0},
	{"clients", KEY_CLIENTS, "COUNT", 0, "programs with libannal that append (4)", 0},
	{"faults", KEY_FAULTS, "KIND,...", 0,
	 "these kinds in each seed, by their names; none (each seed draws its own)", 0},
	{"trace", KEY_TRACE, NULL, 0, "with --one: print what happens", 0},
	{0},
};

/* ---- running ---- */

static struct whole_options options_of(const struct arguments *arguments, uint64_t seed)
{
	return (struct whole_options){
		.seed = seed,
		.nodes = arguments->plan.nodes != 0 ? arguments->plan.nodes
			 : seed % 2 == 0            ? 5
						    : 3,
		.seconds = arguments->seconds,
		.clients = arguments->clients,
		.kinds = arguments->kinds,
		.trace = arguments->trace,
	};
}

static void print_failure(const struct arguments *arguments, const struct whole_outcome *outcome)
{
	struct whole_options form = options_of(arguments, outcome->seed);

	printf("seed %" PRIu64 ", %u nodes: %s\n", outcome->seed, outcome->nodes, outcome->message);
	whole_seed_print(&form, "    again: ");
}

static void add(struct totals *totals, const struct whole_outcome *outcome)
{
	struct whole_outcome *sum = &totals->sum;

	totals->runs++;
	sum->virtual_ns += outcome->virtual_ns;
	sum->counters.switches += outcome->counters.switches;
	sum->counters.events += outcome->counters.events;
	sum->counters.messages += outcome->counters.messages;
	sum->counters.held_messages += outcome->counters.held_messages;
	sum->counters.delayed_messages += outcome->counters.delayed_messages;
	sum->counters.resets += outcome->counters.resets;
	sum->counters.stalls += outcome->counters.stalls;
	sum->counters.slow_writes += outcome->counters.slow_writes;
	sum->counters.failed_writes += outcome->counters.failed_writes;
	sum->counters.refused_writes += outcome->counters.refused_writes;
	sum->counters.lost_writes += outcome->counters.lost_writes;
	sum->counters.torn_writes += outcome->counters.torn_writes;
	sum->counters.lost_names += outcome->counters.lost_names;
	for (unsigned i = 0; i < WHOLE_FAULT_COUNT; i++) {
		sum->planned[i] += outcome->planned[i];
		sum->struck[i] += outcome->struck[i];
	}
	for (unsigned i = 0; i < WHOLE_SEEN_COUNT; i++)
		sum->seen[i] += outcome->seen[i];
	for (unsigned i = 0; i < WHOLE_METHODS_MAX; i++)
		sum->succeeded[i] += outcome->succeeded[i];
	if (outcome->converged_ns > totals->slowest_ns) {
		totals->slowest_ns = outcome->converged_ns;
		totals->slowest_seed = outcome->seed;
	}
}

static void end_job(const struct arguments *arguments, struct totals *totals,
		    struct whole_outcome *outcome, int status)
{
	whole_seed_end(outcome, status);
	add(totals, outcome);
	if (!outcome->violated)
		return;
	if (totals->violations == 0)
		totals->failed = *outcome;
	if (totals->violations++ < SHOWN_FAILURES)
		print_failure(arguments, outcome);
}

static bool is_over(const struct arguments *arguments, const struct totals *totals, double seconds)
{
	return (arguments->plan.expect_violation && totals->violations > 0) ||
	       (arguments->plan.limit_seconds != 0 && seconds >= arguments->plan.limit_seconds);
}

static void print_progress(const struct totals *totals, uint64_t all, double seconds)
{
	const struct seed_progress progress = {
		.runs = totals->runs,
		.all = all,
		.violations = totals->violations,
		.seconds = seconds,
		.virtual_hours = (double)totals->sum.virtual_ns / 3.6e12,
	};

	seed_print_progress(&progress);
}

static void run_all(const struct arguments *arguments, struct totals *totals)
{
	struct job jobs[JOBS_MAX] = {0};
	struct whole_outcome *outcomes = seed_share(JOBS_MAX * sizeof *outcomes);
	uint64_t all = arguments->plan.limit_seconds != 0
			       ? UINT64_MAX
			       : arguments->plan.last - arguments->plan.first + 1;
	uint64_t started = 0;
	double begin = seed_now_seconds();
	int status;

	for (;;) {
		if (is_over(arguments, totals, seed_now_seconds() - begin))
			all = started;
		if (totals->runs == all)
			break;
		for (unsigned i = 0; i < arguments->plan.jobs && started < all; i++) {
			struct whole_options form =
				options_of(arguments, arguments->plan.first + started);

			if (jobs[i].process != 0)
				continue;
			jobs[i].process = whole_seed_start(&form, &outcomes[i]);
			started++;
		}
		pid_t process = wait(&status);

		for (unsigned i = 0; i < arguments->plan.jobs; i++) {
			if (jobs[i].process != process)
				continue;
			jobs[i].process = 0;
			end_job(arguments, totals, &outcomes[i], status);
		}
		print_progress(totals, all, seed_now_seconds() - begin);
	}
	seed_end_progress();
}

/* ---- the verdict ---- */

static void print_line(const char *name, uint64_t count)
{
	printf("%-40s %12" PRIu64 "\n", name, count);
}

static void print_totals(const struct totals *totals, double seconds)
{
	const struct whole_outcome *sum = &totals->sum;

	printf("%-40s %12" PRIu64 "   in %.0f s, %.2f a second\n", "runs", totals->runs, seconds,
	       (double)totals->runs / seconds);
	printf("%-40s %12.2f\n", "virtual hours", (double)sum->virtual_ns / 3.6e12);
	print_line("turns of threads", sum->counters.switches);
	print_line("messages", sum->counters.messages);
	printf("\nfaults that struck\n");
	for (unsigned i = 0; i < WHOLE_FAULT_COUNT; i++)
		printf("%-40s %12" PRIu64 "   in %" PRIu64 " runs\n", whole_fault_name(i),
		       sum->struck[i], sum->planned[i]);
	printf("\nwhat they did\n");
	print_line("messages held by partitions", sum->counters.held_messages);
	print_line("messages delayed by slow links", sum->counters.delayed_messages);
	print_line("connections broken", sum->counters.resets);
	print_line("threads stalled", sum->counters.stalls);
	print_line("writes to slow disks", sum->counters.slow_writes);
	print_line("writes that failed", sum->counters.failed_writes);
	print_line("writes to full disks", sum->counters.refused_writes);
	print_line("files that lost what was not synced", sum->counters.lost_writes);
	print_line("files that lost a part of it", sum->counters.torn_writes);
	print_line("names of files taken back", sum->counters.lost_names);
	printf("\nwhat clients and nodes did\n");
	for (unsigned i = 0; i < WHOLE_SEEN_COUNT; i++)
		print_line(whole_seen_name(i), sum->seen[i]);
	printf("\nchanges that succeeded under faults\n");
	for (unsigned i = 0; i < WHOLE_METHODS_MAX; i++)
		if (whole_changing_method(i) != NULL)
			print_line(whole_changing_method(i), sum->succeeded[i]);
	printf("\n");
	printf("%-40s %12.3f   s, by seed %" PRIu64 "\n", "slowest to serve all when calm",
	       (double)totals->slowest_ns / 1e9, totals->slowest_seed);
	print_line("VIOLATIONS", totals->violations);
}

static bool all_methods_succeeded(const struct totals *totals)
{
	bool all = true;

	if (totals->runs < METHOD_RUNS)
		return true;
	for (unsigned i = 0; i < WHOLE_METHODS_MAX; i++) {
		if (whole_changing_method(i) == NULL || totals->sum.succeeded[i] > 0)
			continue;
		printf("%s changes state, but never succeeded under faults in %" PRIu64
		       " runs: add it to the workload\n",
		       whole_changing_method(i), totals->runs);
		all = false;
	}
	return all;
}

static bool all_seen(const struct totals *totals)
{
	const struct os_counters *sum = &totals->sum.counters;
	const struct {
		const char *name;
		const uint64_t *count;
	} counters[] = {{"threads stalled", &sum->stalls},
			{"files that lost what was not synced", &sum->lost_writes},
			{"files that lost a part of it", &sum->torn_writes},
			{"names of files taken back", &sum->lost_names}};
	bool all = true;

	if (totals->runs < COVERAGE_RUNS)
		return true;
	for (unsigned i = 0; i < WHOLE_SEEN_COUNT; i++) {
		if (totals->sum.seen[i] > 0)
			continue;
		printf("not once in %" PRIu64 " runs: %s\n", totals->runs, whole_seen_name(i));
		all = false;
	}
	for (unsigned i = 0; i < WHOLE_FAULT_COUNT; i++) {
		if (totals->sum.struck[i] > 0)
			continue;
		printf("not once in %" PRIu64 " runs: %s\n", totals->runs, whole_fault_name(i));
		all = false;
	}
	for (unsigned i = 0; i < sizeof counters / sizeof counters[0]; i++) {
		if (*counters[i].count > 0)
			continue;
		printf("not once in %" PRIu64 " runs: %s\n", totals->runs, counters[i].name);
		all = false;
	}
	return all;
}

/* Coverage is not required with chosen kinds of faults, with a single node, or if the machine's speed decides how many seeds run. */
static bool is_covered(const struct arguments *arguments, const struct totals *totals)
{
	if (arguments->kinds != WHOLE_KINDS_DRAWN || arguments->plan.nodes == 1 ||
	    arguments->plan.limit_seconds != 0)
		return true;
	bool seen = all_seen(totals);

	return all_methods_succeeded(totals) && seen;
}

static int run_one(const struct arguments *arguments)
{
	struct whole_options seed_options = options_of(arguments, arguments->plan.first);
	static struct whole_outcome outcome;

	whole_run(&seed_options, &outcome);
	printf("seed %" PRIu64 ", %u nodes: %s; %" PRIu64 " turns, %" PRIu64
	       " acknowledged, %" PRIu64
	       " delivered, all served after %.3f s, trace hash %016" PRIx64 "\n",
	       outcome.seed, outcome.nodes, outcome.violated ? outcome.message : "no violation",
	       outcome.counters.switches, outcome.seen[WHOLE_SEEN_ACKNOWLEDGED],
	       outcome.seen[WHOLE_SEEN_DELIVERED], (double)outcome.converged_ns / 1e9,
	       outcome.trace_hash);
	fflush(stdout);
	_exit(outcome.violated == arguments->plan.expect_violation ? 0 : 1);
}

/* Success: it fails, and here is its smaller form. */
static int run_shrink(const struct arguments *arguments, uint64_t seed)
{
	struct whole_options form = options_of(arguments, seed);
	struct whole_outcome *outcome = seed_share(sizeof *outcome);

	whole_seed_end(outcome, seed_wait(whole_seed_start(&form, outcome)));
	printf("seed %" PRIu64 ", %u nodes: %s\n", outcome->seed, outcome->nodes,
	       outcome->violated ? outcome->message : "no violation: there is nothing to shrink");
	return outcome->violated && whole_seed_shrink(&form, outcome) ? 0 : 1;
}

int main(int argc, char **argv)
{
	static const struct argp argp = {
		.options = options,
		.parser = on_argument,
		.children = seed_parsers,
		.doc = "Simulate whole nodes and their clients under faults, from seeds (20 by "
		       "default). Without --nodes, odd seeds have 3 nodes and even seeds 5."};
	struct arguments arguments = {
		.plan = {.count = 20, .jobs_max = JOBS_MAX, .allows_single = true},
		.seconds = 15,
		.clients = WHOLE_CLIENTS,
		.kinds = WHOLE_KINDS_DRAWN};
	static struct totals totals;
	uint32_t random;

	argp_parse(&argp, argc, argv, 0, NULL, &arguments);
	setvbuf(stdout, NULL, _IOLBF, 0);
	if (arguments.plan.one)
		return run_one(&arguments);
	if (arguments.plan.shrink)
		return run_shrink(&arguments, arguments.plan.first);
	if (arguments.plan.first == 0) {
		/* getrandom() is simulated in this program, so ask the kernel directly. */
		if (os_real(SYS_getrandom, &random, sizeof random, 0) != sizeof random)
			abort();
		seed_draw(&arguments.plan, random);
	}
	double begin = seed_now_seconds();

	run_all(&arguments, &totals);
	print_totals(&totals, seed_now_seconds() - begin);
	if (totals.violations > 0 && !arguments.plan.expect_violation && !arguments.no_shrink) {
		struct whole_options form = options_of(&arguments, totals.failed.seed);

		printf("seed %" PRIu64 ", %u nodes, is made smaller:\n", form.seed, form.nodes);
		whole_seed_shrink(&form, &totals.failed);
	}
	if (arguments.plan.expect_violation)
		return totals.violations > 0 ? 0 : 1;
	return is_covered(&arguments, &totals) && totals.violations == 0 ? 0 : 1;
}
