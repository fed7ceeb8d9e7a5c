/*
 * What both simulators do with a seed: run it in a process of its own, whose end is seen whatever it is, and
 * take away from one that fails what does not matter.
 */
#ifndef TESTS_SIM_SEED_H
#define TESTS_SIM_SEED_H

#include "base/buffer.h"

#include <argp.h>
#include <stdint.h>
#include <sys/types.h>

/* ---- the options of both simulators ---- */

struct seed_plan {
	uint64_t first, last;   /* first 0: not chosen */
	unsigned count;         /* the number of seeds if none are chosen */
	unsigned nodes;         /* 0: both 3 and 5 */
	unsigned limit_seconds; /* 0: run all seeds; otherwise start none after this time */
	unsigned jobs, jobs_max;
	bool allows_single; /* the simulator can run a single node */
	bool one, shrink, expect_violation;
};

/* The parent parser passes a `struct seed_plan` as the first child input, with `count` and `jobs_max` set. */
extern const struct argp_child seed_parsers[];
/* Reports a usage error, and exits, unless the text is a number in this range. `unit` completes the message. */
unsigned seed_parse_number(struct argp_state *state, const char *text, unsigned low, unsigned high,
			   const char *unit);
/* Chooses and prints fresh seeds, given a random number. */
void seed_draw(struct seed_plan *plan, uint32_t random);

/* ---- in a process of its own ---- */

/* Zeroed memory in which children hand over what came of them. It is there until the process ends. */
void *seed_share(size_t bytes);
/* 0 in the child, which has so many seconds of the processor (the machine may be busy), and no stderr. */
pid_t seed_fork(unsigned seconds);
/* Waits for that child; what wait() says of it. */
int seed_wait(pid_t process);
/* False: it did not end by itself, and the message says how. */
bool seed_has_ended_well(int status, char *message, size_t size);

/* ---- many of them ---- */

struct seed_progress {
	uint64_t runs, all, violations; /* all: UINT64_MAX when it is not known */
	double seconds, virtual_hours;
};

double seed_now_seconds(void);
/* To stderr, now and then. */
void seed_print_progress(const struct seed_progress *progress);
void seed_end_progress(void);

/* ---- kinds of faults, a bit for each; names with commas between, or "none" ---- */

typedef const char *(*seed_kind_name)(unsigned kind);
bool seed_parse_kinds(const char *text, seed_kind_name name_of, unsigned count, uint64_t *kinds);
void seed_format_kinds(uint64_t kinds, seed_kind_name name_of, struct buffer *into);

/* ---- smaller ---- */

/* The same message but for numbers. */
bool seed_fails_alike(const char *message, const char *other);
/* Whether it still fails alike with that: then it is kept. */
typedef bool (*seed_try)(void *arg, uint64_t value);
/* From a number that fails down to one that is at most `step` above one that does not. True: it is smaller. */
bool seed_shrink_number(uint64_t number, uint64_t step, seed_try try, void *arg);
/* Without one bit after the other. True: some are gone. */
bool seed_shrink_set(uint64_t set, seed_try try, void *arg);

#endif
