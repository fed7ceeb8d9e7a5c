/* sim: its command line. */
#include "base/log.h"
#include "raft/engine/libraft.h"
#include "tests/sim/seed.h"
#include "tests/sim/sim_range.h"

#include <argp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

static const struct {
	const char *name;
	unsigned row;
} rows[] = {
	{"clamp", GUARD_CLAMP},     {"barrier", GUARD_BARRIER}, {"hold", GUARD_HOLD},
	{"commit", GUARD_COMMIT},   {"serial", GUARD_SERIAL},   {"jump", GUARD_JUMP},
	{"vote", GUARD_VOTE},       {"flow", GUARD_FLOW},       {"failstop", GUARD_FAILSTOP},
	{"payload", GUARD_PAYLOAD}, {"memory", GUARD_MEMORY},   {"members", GUARD_MEMBERS},
	{"elect", GUARD_ELECT},
};
#define ROWS (sizeof rows / sizeof rows[0])

/* ---- arguments ---- */

static bool parse_row(const char *name, unsigned *mask)
{
	bool off = name[0] == '-';

	if (off)
		name++;
	if (strcmp(name, "all") == 0 || strcmp(name, "none") == 0) {
		*mask = name[0] == 'a' ? GUARD_ALL : 0;
		return !off;
	}
	for (size_t i = 0; i < ROWS; i++) {
		if (strcmp(name, rows[i].name) != 0)
			continue;
		*mask = off ? *mask & ~rows[i].row : *mask | rows[i].row;
		return true;
	}
	return false;
}

/* "all", "none", "all-clamp-barrier", "none,clamp". */
static bool parse_rows(const char *text, unsigned *mask)
{
	char word[32];

	*mask = 0;
	while (*text != '\0') {
		size_t size = 1 + strcspn(text + 1, ",-");

		if (size >= sizeof word)
			return false;
		snprintf(word, sizeof word, "%.*s", (int)size, text);
		if (!parse_row(word, mask))
			return false;
		text += size;
		if (*text == ',')
			text++;
	}
	return true;
}

static bool parse_strikes(const char *text, struct sim_options *form)
{
	form->chosen = true;
	while (*text != '\0') {
		char *end;
		unsigned long number = strtoul(text, &end, 10);

		if (end == text || number == 0 || number >= SIM_STRIKES ||
		    (*end != ',' && *end != '\0'))
			return false;
		sim_strike_choose(form, (unsigned)number);
		text = end + (*end == ',');
	}
	return true;
}

static bool parse_seconds(const char *text, uint64_t *time_us)
{
	char *end;
	double seconds = strtod(text, &end);

	*time_us = (uint64_t)(seconds * 1e6 + 0.5);
	return end != text && *end == '\0' && seconds >= 0.001 && seconds <= 300;
}

enum { KEY_TRACE = 256, KEY_FAULTS, KEY_STRIKES, KEY_LOAD, KEY_NO_READS, KEY_TAGS };

static error_t on_argument(int key, char *value, struct argp_state *state)
{
	struct range *range = state->input;
	struct sim_options *form = &range->form;

	switch (key) {
	case ARGP_KEY_INIT:
		state->child_inputs[0] = &range->plan;
		return 0;
	case 'r':
		snprintf(range->rows, sizeof range->rows, "%s", value);
		if (!parse_rows(value, &form->rows))
			argp_error(state, "\"%s\" names no rows, like all, none, all-clamp", value);
		return 0;
	case 't':
		if (!parse_seconds(value, &form->faults_us))
			argp_error(state, "0.001 to 300 seconds, not \"%s\"", value);
		return 0;
	case KEY_TRACE:
		form->trace = true;
		return 0;
	case KEY_FAULTS:
		if (!seed_parse_kinds(value, sim_fault_name, FAULT_COUNT, &form->kinds))
			argp_error(state, "\"%s\" names no kinds of faults; see the table of a run",
				   value);
		return 0;
	case KEY_STRIKES:
		if (!parse_strikes(value, form))
			argp_error(state, "\"%s\" is no list of numbers below %u", value,
				   SIM_STRIKES);
		return 0;
	case KEY_LOAD:
		if (strncmp(value, "1/", 2) != 0)
			argp_error(state, "\"%s\" is no load, like 1/4", value);
		form->load = seed_parse_number(state, value + 2, 1, 1000, "as the divisor");
		return 0;
	case KEY_TAGS:
		form->adds_tags = true;
		return 0;
	case KEY_NO_READS:
		form->no_reads = true;
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

static const struct argp_option options[] = {
	{"rows", 'r', "ROWS", 0, "of the guard: all, none, all-clamp, none,clamp,hold", 0},
	{NULL, 0, NULL, 0, "The form of a seed:", 1},
	{"seconds", 't', "SECONDS", 0, "virtual time under faults, of each seed (20)", 1},
	{"faults", KEY_FAULTS, "KIND,...", 0, "only these kinds, by their names; none (all)", 1},
	{"strikes", KEY_STRIKES, "N,...", 0, "only these strikes, by their numbers (all)", 1},
	{"load", KEY_LOAD, "1/N", 0, "a part of the writes (1/1)", 1},
	{"no-reads", KEY_NO_READS, NULL, 0, "no linearizable reads", 1},
	{"tags", KEY_TAGS, NULL, 0, "also add tags to stored events", 1},
	{"trace", KEY_TRACE, NULL, 0, "with --one: print what happens", 1},
	{0},
};

static int run_one(const struct range *range)
{
	struct sim_options seed_options = range->form;
	struct sim_outcome outcome;

	seed_options.seed = range->plan.first;
	seed_options.nodes = range->plan.nodes == 0 ? 3 : range->plan.nodes;
	sim_run_seed(&seed_options, &outcome);
	printf("seed %" PRIu64 ", %u nodes: %s; %" PRIu64 " events, %" PRIu64
	       " acknowledged, agreed after %.3f s, trace hash %016" PRIx64 "\n",
	       outcome.seed, outcome.nodes, outcome.violated ? outcome.message : "no violation",
	       outcome.events, outcome.acknowledged, (double)outcome.converged_us / 1e6,
	       outcome.trace_hash);
	return outcome.violated == range->plan.expect_violation ? 0 : 1;
}

/* Success: it fails, and here is its smaller form. */
static int run_shrink(const struct range *range)
{
	struct sim_options seed_options = range->form;
	struct sim_outcome *outcome = seed_share(sizeof *outcome);

	seed_options.seed = range->plan.first;
	seed_options.nodes = range->plan.nodes == 0 ? 3 : range->plan.nodes;
	run_alone(&seed_options, outcome);
	printf("seed %" PRIu64 ", %u nodes: %s\n", outcome->seed, outcome->nodes,
	       outcome->violated ? outcome->message : "no violation: there is nothing to shrink");
	return outcome->violated && shrink(range, &seed_options, outcome) ? 0 : 1;
}

int main(int argc, char **argv)
{
	static const struct argp argp = {
		.options = options,
		.parser = on_argument,
		.children = seed_parsers,
		.doc = "Simulate clusters under faults, from seeds (100 by default)."};
	struct range range = {.plan = {.count = 100, .jobs_max = RANGE_JOBS_MAX},
			      .form = {.rows = GUARD_ALL,
				       .faults_us = SIM_FAULTS_US,
				       .kinds = SIM_KINDS_ALL,
				       .load = 1},
			      .rows = "all"};
	uint32_t random;

	argp_parse(&argp, argc, argv, 0, NULL, &range);
	log_set_level(LOG_LEVEL_ERROR);
	libraft_prepare();
	if (range.form.trace)
		setvbuf(stdout, NULL, _IOLBF, 0);
	if (range.plan.one)
		return run_one(&range);
	if (range.plan.shrink)
		return run_shrink(&range);
	if (range.plan.first == 0) {
		if (getrandom(&random, sizeof random, 0) != sizeof random)
			abort();
		seed_draw(&range.plan, random);
	}
	return range_run(&range);
}
