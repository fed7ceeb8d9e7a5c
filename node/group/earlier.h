/*
 * Counts a group's earlier events: those that a new query matches, but that the group has passed over with its old query.
 *
 * A worker thread reads one page at a time, and after each page the loop evaluates the request again. The group keeps running
 * meanwhile, so its cursor moves. The loop therefore counts the last few records itself, in the tail, and can then change the
 * query in the same step. The count starts over if the group's query has changed or its cursor has gone back. Loop thread.
 */
#ifndef NODE_GROUP_EARLIER_H
#define NODE_GROUP_EARLIER_H

#include "node/group/group.h"

struct group_earlier {
	uint64_t count;
	uint64_t first; /* the position of the first one; 0: there is none */
};

/* A count in progress. */
struct group_survey;
/* Takes the reference to the request, and the survey. */
typedef void group_survey_resume(struct request *request, struct group_survey *survey);

/*
 * Counts the events up to `until` that match the encoded `query` but not `old`. `*survey` is NULL at first. Returns true with the
 * result. Otherwise it takes the survey, sets `*survey` to NULL, and holds a reference of its own to the request until it calls
 * resume() or responds with an error.
 */
bool group_count_earlier(struct request *request, struct group_survey **survey,
			 struct group_definition *old, struct span query, uint64_t until,
			 group_survey_resume *resume, struct group_earlier *earlier);
void group_survey_free(struct group_survey *survey); /* accepts NULL */

#endif
