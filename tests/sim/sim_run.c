/* One seed in a process of its own: its end is seen whatever it is. */
#include "tests/defects/defects.h"
#include "tests/sim/seed.h"
#include "tests/sim/sim_range.h"

#include <errno.h>
#include <unistd.h>

#define RUN_SECONDS 60 /* of the processor; a run takes some tenths of one */

pid_t run_start(const struct sim_options *options, struct sim_outcome *outcome)
{
	*outcome = (struct sim_outcome){.seed = options->seed, .nodes = options->nodes};
	pid_t process = seed_fork(RUN_SECONDS);

	if (process > 0)
		return process;
	struct sim_outcome own;

	sim_run_seed(options, &own);
	*outcome = own;
	_exit(0);
}

void run_end(struct sim_outcome *outcome, int status)
{
	if (!seed_has_ended_well(status, outcome->message, sizeof outcome->message))
		outcome->violated = true;
}

void run_alone(const struct sim_options *options, struct sim_outcome *outcome)
{
	run_end(outcome, seed_wait(run_start(options, outcome)));
}

/* ---- the command that runs it again ---- */

static void add_text(struct buffer *text, const char *format, ...)
	__attribute__((format(printf, 2, 3)));

static void add_text(struct buffer *text, const char *format, ...)
{
	char line[256];
	va_list args;

	va_start(args, format);
	int size = vsnprintf(line, sizeof line, format, args);

	va_end(args);
	ASSERT(size >= 0 && (size_t)size < sizeof line);
	buffer_append(text, line, (size_t)size);
}

static void add_kinds(struct buffer *text, uint64_t kinds)
{
	if (kinds == SIM_KINDS_ALL)
		return;
	add_text(text, " --faults '");
	seed_format_kinds(kinds, sim_fault_name, text);
	add_text(text, "'");
}

static void add_strikes(struct buffer *text, const struct sim_options *options)
{
	const char *separator = "";

	if (!options->chosen)
		return;
	add_text(text, " --strikes '");
	for (unsigned i = 1; i < SIM_STRIKES; i++) {
		if (!sim_strike_chosen(options, i))
			continue;
		add_text(text, "%s%u", separator, i);
		separator = ",";
	}
	add_text(text, "'");
}

void run_format(const struct range *range, const struct sim_options *options, struct buffer *text)
{
	add_text(text, "%.200s --one %" PRIu64 " --nodes %u", program_invocation_name,
		 options->seed, options->nodes);
	if (options->faults_us != SIM_FAULTS_US)
		add_text(text, " --seconds %.6g", (double)options->faults_us / 1e6);
	if (options->rows != GUARD_ALL)
		add_text(text, " --rows %.200s", range->rows);
	if (defect_planted() != NULL)
		add_text(text, " --defect %s", defect_planted());
	if (options->load > 1)
		add_text(text, " --load 1/%u", options->load);
	if (options->adds_tags)
		add_text(text, " --tags");
	if (options->no_reads)
		add_text(text, " --no-reads");
	add_kinds(text, options->kinds);
	add_strikes(text, options);
	add_text(text, " --trace");
	buffer_append(text, "", 1);
}
