/* `annal timers run`: one scheduler (timer_scheduler.h) for each category, each on its own thread. */
#include "client/tool/commands/commands.h"

#include "base/thread.h"
#include "client/tool/commands/timer_scheduler.h"

#include <string.h>
#include <time.h>
#include <unistd.h>

#define CATEGORIES_MAX 64
#define POLL_US        100000
/* Longer than a call's timeout, and shorter than the time that Docker allows for a stop. */
#define STOP_SECONDS 7

struct arguments {
	bool unused;
};

struct category_thread {
	const struct tool *tool;
	const char *category;
	atomic_bool *stop;
	pthread_t thread;
	enum tool_exit outcome;
};

static_assert(sizeof((struct tool *)0)->words / sizeof(char *) > CATEGORIES_MAX,
	      "the verb and every category fit");

static const struct tool_verb verbs[] = {{"run", 1, CATEGORIES_MAX, "timers run CATEGORY..."}, {0}};

static void check(struct argp_state *state, struct arguments *arguments)
{
	const struct tool *tool = state->input;

	(void)arguments;
	for (size_t i = 1; i < tool->word_count; i++) {
		const char *category = tool->words[i];

		if (category[0] == '\0' || strchr(category, '-') != NULL ||
		    strlen(category) > LIMIT_STREAM_NAME_BYTES - strlen("-scheduler"))
			argp_error(
				state,
				"'%s' is not a valid category: expected a name without '-', such "
				"as Reminder for the timer Reminder-7",
				category);
		for (size_t earlier = 1; earlier < i; earlier++)
			if (strcmp(tool->words[earlier], category) == 0)
				argp_error(state, "the category '%s' is given twice", category);
	}
}

/* A scheduler that fails stops the others, so that a supervisor notices. */
static void *run_category(void *arg)
{
	struct category_thread *one = arg;

	one->outcome = timer_scheduler_run(one->tool, one->category, one->stop);
	*one->stop = true;
	return NULL;
}

static enum tool_exit run(struct tool *tool)
{
	struct category_thread threads[CATEGORIES_MAX];
	size_t count = tool->word_count - 1;
	enum tool_exit outcome = TOOL_DONE;
	atomic_bool stop = false;
	struct timespec deadline;
	bool is_stuck = false;

	tool_catch_interruption();
	signal(SIGPIPE, SIG_IGN); /* timers must fire even if nobody reads the messages */
	for (size_t i = 0; i < count; i++) {
		threads[i] = (struct category_thread){
			.tool = tool, .category = tool->words[1 + i], .stop = &stop};
		thread_start(&threads[i].thread, run_category, &threads[i]);
	}
	while (!tool_interrupted && !stop)
		usleep(POLL_US);
	stop = true;
	clock_gettime(CLOCK_REALTIME, &deadline);
	deadline.tv_sec += STOP_SECONDS;
	for (size_t i = 0; i < count; i++) {
		if (pthread_timedjoin_np(threads[i].thread, NULL, &deadline) != 0)
			is_stuck = true;
		else if (outcome == TOOL_DONE)
			outcome = threads[i].outcome;
	}
	/* In an outage, several calls can time out in a row. Ending during one is as safe as a crash: the claim expires. */
	if (is_stuck)
		_exit((int)outcome);
	return outcome;
}

const struct tool_command tool_timers = {
	.name = "timers",
	.operands = "run CATEGORY...",
	.summary = "Fire timers when they are due.",
	.details =
		"`run` is the scheduler for handlers in any language: it appends annal.TimerDue to "
		"each due timer of these categories. Start several for fault tolerance. One works "
		"while the others stand by, also beside the schedulers of the Python and "
		"TypeScript "
		"libraries. It waits out an outage, and exits with code 0 on SIGINT or SIGTERM. It "
		"requires the grant writer:CATEGORY-*.\n\n"
		"Example:\n"
		"  annal timers run Reminder Renewal",
	.verbs = verbs,
	.check = check,
	.arguments_size = sizeof(struct arguments),
	.client_options = "", /* starts no session; each scheduler has its own client */
	.run = run,
};
