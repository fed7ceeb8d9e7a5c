/* What tag rules do to a range of events: the report of `annald restore --tags`, of `tag_add` and of `annal tag add`. */
#ifndef BASE_FORMAT_TAG_REPORT_H
#define BASE_FORMAT_TAG_REPORT_H

#include "base/limits.h"
#include "base/map.h"

/* If a field has several values, the highest outcome counts. */
enum tag_outcome {
	TAG_NOT_COVERED,
	TAG_ERASED,
	TAG_NO_VALUE,
	TAG_PRESENT,
	TAG_ADDED,
	TAG_MISSED,
	TAG_OUTCOMES
};

/* What is known about a type or category that a rule lists. */
enum tag_name_state { TAG_NAME_UNSEEN, TAG_NAME_SEEN, TAG_NAME_WITH_VALUE };

struct tag_tally {
	struct buffer field, prefix;
	uint64_t events[TAG_OUTCOMES];
	bool has_value;
	struct map types, categories; /* name → enum tag_name_state */
	struct buffer misses;         /* the first ten */
	struct buffer reasons;        /* the first miss of each reason, with their number */
	uint64_t masked;              /* misses that include_masked avoids */
	uint64_t placeholders; /* of a dry run: events that would get a placeholder as a tag */
};

/* Starts zeroed. */
struct tag_report {
	uint32_t count;
	struct tag_tally rules[LIMIT_TAG_RULES];
};

void tag_report_close(struct tag_report *report);
/* Counts one miss under its reason, and keeps it as an example if there is room. */
void tag_tally_add_miss(struct tag_tally *tally, uint64_t position, struct span type,
			struct span reason);
/* Returns the sum over all rules. */
uint64_t tag_report_total(const struct tag_report *report, enum tag_outcome outcome);

/* Appends the `rules` array of a tag_add response. */
void tag_report_encode(const struct tag_report *report, struct buffer *into);
/* Adds the report in a tag_add response, which is about later events. Returns false if it is malformed. */
bool tag_report_merge(struct tag_report *report, struct span response);

/* Prints each rule's counts and misses to stdout. */
void tag_report_print(const struct tag_report *report);
/* Returns whether the rules may be applied. Otherwise, prints the reasons to stderr, after the program's name. */
bool tag_report_check(const struct tag_report *report, const char *program, bool allows_missed);
/* The same for misses alone. It accepts types, categories and fields that no event has yet. */
bool tag_report_check_misses(const struct tag_report *report, const char *program,
			     bool allows_missed);

#endif
