/*
 * Counts a group's earlier events: those that are due, and that match its new query but not its old one.
 *
 * A worker thread reads one page at a time, and after each page the loop evaluates the request again. The log keeps growing
 * meanwhile. The loop therefore counts the last few records itself, in the tail, and can then change the
 * query in the same step. The count starts over if the group's query has changed. Loop thread.
 */
#ifndef NODE_GROUP_EARLIER_H
#define NODE_GROUP_EARLIER_H

#include "node/group/group.h"

struct group_earlier {
	uint64_t count;
	uint64_t first, last; /* their positions; 0: there are none */
	uint64_t not_due; /* the first event that would count if it were due; 0: there is none */
};

/* The events that can count. */
struct group_earlier_bounds {
	uint64_t until;     /* a position */
	int64_t horizon_ns; /* events created up to this time are due */
	uint64_t fired;     /* and so are those up to this position */
};

/* A count in progress. */
struct group_survey;
/* Takes the reference to the request, and the survey. */
typedef void group_survey_resume(struct request *request, struct group_survey *survey);

/*
 * Counts the events within `bounds` that match the encoded `query` but not `old`. `*survey` is NULL at first. Returns true with the
 * result. Otherwise it takes the survey, sets `*survey` to NULL, and holds a reference of its own to the request until it calls
 * resume() or responds with an error.
 */
bool group_count_earlier(struct request *request, struct group_survey **survey,
			 struct group_definition *old, struct span query,
			 struct group_earlier_bounds bounds, group_survey_resume *resume,
			 struct group_earlier *earlier);
void group_survey_free(struct group_survey *survey); /* accepts NULL */

#endif
