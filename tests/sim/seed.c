#include "tests/sim/seed.h"

#include "base/assert.h"
#include "tests/defects/defects.h"

#include <ctype.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define PROGRESS_SECONDS 20 /* between two lines, when it is no terminal */
/* Lower seeds are reserved for the runs that must stay the same. */
#define FRESH_FROM 10000u
#define FRESH_SPAN 2000000000u

enum { KEY_COUNT = 512, KEY_FOR, KEY_ONE, KEY_SHRINK, KEY_EXPECT, KEY_DEFECT };

unsigned seed_parse_number(struct argp_state *state, const char *text, unsigned low, unsigned high,
			   const char *unit)
{
	char *end;
	unsigned long number = strtoul(text, &end, 10);

	if (end == text || *end != '\0' || number < low || number > high)
		argp_error(state, "expected %u to %u %s, not \"%s\"", low, high, unit, text);
	return (unsigned)number;
}

static void parse_range(struct argp_state *state, const char *text, struct seed_plan *plan)
{
	char *end;

	plan->first = plan->last = strtoull(text, &end, 10);
	if (end != text && *end == '-')
		plan->last = strtoull(end + 1, &end, 10);
	if (end == text || *end != '\0' || plan->first > plan->last)
		argp_error(state, "expected a seed or a range such as 1-100, not \"%s\"", text);
}

static unsigned default_jobs(unsigned jobs_max)
{
	long cores = sysconf(_SC_NPROCESSORS_ONLN);

	return cores < 1 ? 1 : cores > jobs_max ? jobs_max : (unsigned)cores;
}

static error_t on_option(int key, char *value, struct argp_state *state)
{
	struct seed_plan *plan = state->input;

	switch (key) {
	case ARGP_KEY_INIT:
		plan->jobs = default_jobs(plan->jobs_max);
		return 0;
	case 's':
		parse_range(state, value, plan);
		return 0;
	case KEY_ONE:
	case KEY_SHRINK:
		plan->one = key == KEY_ONE;
		plan->shrink = key == KEY_SHRINK;
		parse_range(state, value, plan);
		return 0;
	case KEY_COUNT:
		plan->count = seed_parse_number(state, value, 1, 1000000, "seeds");
		return 0;
	case KEY_FOR:
		plan->limit_seconds = seed_parse_number(state, value, 1, 1000000, "seconds");
		return 0;
	case 'j':
		plan->jobs = seed_parse_number(state, value, 1, plan->jobs_max, "jobs");
		return 0;
	case 'n':
		plan->nodes =
			seed_parse_number(state, value, plan->allows_single ? 1 : 3, 5, "nodes");
		if (plan->nodes % 2 == 0)
			argp_error(state, "the number of nodes must be odd, not %s", value);
		return 0;
	case KEY_EXPECT:
		plan->expect_violation = true;
		return 0;
	case KEY_DEFECT:
		if (!defect_plant(value))
			argp_error(state, "no defect \"%s\" in this build", value);
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

static const struct argp_option options[] = {
	{"seeds", 's', "FIRST-LAST", 0, "the seeds to run (default: from a random one)", 0},
	{"count", KEY_COUNT, "SEEDS", 0, "the number of seeds, without --seeds", 0},
	{"for", KEY_FOR, "SECONDS", 0, "start one seed after another for this long", 0},
	{"nodes", 'n', "COUNT", 0, "the size of the cluster (default: both 3 and 5)", 0},
	{"jobs", 'j', "JOBS", 0, "processes at a time (default: one per core)", 0},
	{"one", KEY_ONE, "SEED", 0, "run only this seed, and print its trace hash", 0},
	{"shrink", KEY_SHRINK, "SEED", 0,
	 "find a smaller form of this seed that fails in the same way", 0},
	{"expect-violation", KEY_EXPECT, NULL, 0, "stop at the first seed that fails, and succeed",
	 0},
	{"defect", KEY_DEFECT, "NAME", 0, "enable this mutant, in the build of `make mutants`", 0},
	{0},
};
static const struct argp parser = {.options = options, .parser = on_option};
const struct argp_child seed_parsers[] = {{.argp = &parser}, {0}};

void seed_draw(struct seed_plan *plan, uint32_t random)
{
	plan->first = FRESH_FROM + random % FRESH_SPAN;
	plan->last = plan->first + plan->count - 1;
	if (plan->limit_seconds != 0)
		printf("seeds from %" PRIu64 " on\n", plan->first);
	else
		printf("seeds %" PRIu64 "-%" PRIu64 "\n", plan->first, plan->last);
	fflush(stdout);
}

void *seed_share(size_t bytes)
{
	void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);

	ASSERT(bytes > 0);
	if (memory == MAP_FAILED) {
		perror("mmap");
		exit(2);
	}
	return memory;
}

pid_t seed_fork(unsigned seconds)
{
	fflush(stdout);
	pid_t process = fork();

	if (process < 0) {
		perror("fork");
		exit(2);
	}
	if (process > 0)
		return process;
	setrlimit(RLIMIT_CPU, &(struct rlimit){seconds, seconds + 1});
	setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
	if (freopen("/dev/null", "w", stderr) == NULL)
		_exit(2);
	return 0;
}

int seed_wait(pid_t process)
{
	int status;

	while (waitpid(process, &status, 0) < 0)
		continue;
	return status;
}

bool seed_has_ended_well(int status, char *message, size_t size)
{
	if (WIFSIGNALED(status))
		snprintf(message, size, "%s (%s)",
			 WTERMSIG(status) == SIGXCPU ? "does not end" : "the process crashed",
			 strsignal(WTERMSIG(status)));
	else if (WEXITSTATUS(status) != 0)
		snprintf(message, size, "exit code %d", WEXITSTATUS(status));
	return WIFEXITED(status) && WEXITSTATUS(status) == 0;
}

/* ---- how far it is ---- */

double seed_now_seconds(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

void seed_print_progress(const struct seed_progress *progress)
{
	static double printed;
	bool terminal = isatty(STDERR_FILENO);

	if (progress->seconds < printed + (terminal ? 0.5 : PROGRESS_SECONDS))
		return;
	printed = progress->seconds;
	fprintf(stderr, "%s%" PRIu64, terminal ? "\r" : "", progress->runs);
	if (progress->all != UINT64_MAX)
		fprintf(stderr, " of %" PRIu64, progress->all);
	fprintf(stderr, " runs in %.0f s, %.2f virtual hours, %" PRIu64 " violations%s",
		progress->seconds, progress->virtual_hours, progress->violations,
		terminal ? " " : "\n");
}

void seed_end_progress(void)
{
	if (isatty(STDERR_FILENO))
		fputc('\n', stderr);
}

/* ---- what the command line says ---- */

bool seed_parse_kinds(const char *text, seed_kind_name name_of, unsigned count, uint64_t *kinds)
{
	*kinds = 0;
	if (strcmp(text, "none") == 0)
		return true;
	while (*text != '\0') {
		size_t size = strcspn(text, ",");
		unsigned i = 0;

		while (i < count &&
		       (strlen(name_of(i)) != size || strncmp(name_of(i), text, size) != 0))
			i++;
		if (i == count)
			return false;
		*kinds |= UINT64_C(1) << i;
		text += size;
		text += *text == ',';
	}
	return true;
}

void seed_format_kinds(uint64_t kinds, seed_kind_name name_of, struct buffer *into)
{
	const char *separator = "";

	if (kinds == 0)
		buffer_append(into, "none", 4);
	for (unsigned i = 0; i < 64 && kinds >> i != 0; i++) {
		if ((kinds >> i & 1) == 0)
			continue;
		buffer_append(into, separator, strlen(separator));
		buffer_append(into, name_of(i), strlen(name_of(i)));
		separator = ",";
	}
}

/* ---- smaller ---- */

bool seed_fails_alike(const char *message, const char *other)
{
	for (;; message++, other++) {
		bool number = isdigit((unsigned char)*message);

		if (number != (bool)isdigit((unsigned char)*other))
			return false;
		while (number && isdigit((unsigned char)message[1]))
			message++;
		while (number && isdigit((unsigned char)other[1]))
			other++;
		if (!number && *message != *other)
			return false;
		if (*message == '\0')
			return true;
	}
}

bool seed_shrink_number(uint64_t number, uint64_t step, seed_try try, void *arg)
{
	uint64_t before = number, low = 0;

	ASSERT(step > 0);
	while (number - low > step) {
		uint64_t middle = low + (number - low) / 2;

		if (try(arg, middle))
			number = middle;
		else
			low = middle;
	}
	return number < before;
}

bool seed_shrink_set(uint64_t set, seed_try try, void *arg)
{
	uint64_t before = set;

	for (unsigned i = 0; i < 64; i++) {
		uint64_t less = set & ~(UINT64_C(1) << i);

		if (less != set && try(arg, less))
			set = less;
	}
	return set != before;
}
