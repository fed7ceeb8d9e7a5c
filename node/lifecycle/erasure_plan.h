/*
 * Plans one record of an erasure (erasure_job.h): finds the events that a request covers, in steps on a worker. The store must be
 * current.
 *
 *   positions, ids, versions of a stream ─┐
 *   a query, up to a position ────────────┴─► sorted positions; streams with snapshots; the scope; the names that remain
 *
 * Truncated and deleted events are listed too, until they are garbage-collected. Collected events may still be in backups, so
 * the plan describes them in a scope (storage/format/erasure_scope.h). The scope has terms only if the
 * request may cover such events, because a digest allows a guessed name to be confirmed.
 *
 * A query that selects whole streams also covers their metadata documents. Nothing links a collected event to the snapshots that
 * include it, so the plan names the streams whose snapshots it can neither erase nor vouch for. A long list ends with a cursor,
 * from which another plan resumes it. That plan erases nothing, and so names the snapshots as they are, whatever became of the events.
 *
 * An erasure that is stored under the id of the request already is told again, as it was decided then.
 *
 * One thread at a time.
 */
#ifndef NODE_LIFECYCLE_ERASURE_PLAN_H
#define NODE_LIFECYCLE_ERASURE_PLAN_H

#include "base/limits.h"
#include "base/map.h"
#include "base/mp.h"
#include "node/lifecycle/erasure_scan.h"
#include "node/lifecycle/tag_trial.h"
#include "storage/format/erasure.h"
#include "storage/format/erasure_scope.h"
#include "storage/format/query.h"
#include "storage/store/store.h"

#define ERASURE_SNAPSHOT_BYTES_MAX (256 * KIB) /* names of streams in one record */
#define ERASURE_NAMES_TOLD         100u        /* in `remains` */

enum erasure_by { ERASE_BY_POSITIONS, ERASE_BY_IDS, ERASE_BY_VERSIONS, ERASE_BY_QUERY };

struct erasure_plan {
	/* What is asked for. Spans point into the request. */
	enum erasure_by by;
	struct span wanted; /* MessagePack values, without an array header */
	struct span stream; /* ERASE_BY_VERSIONS */
	struct query query;
	uint64_t from, until; /* positions; until 0: the head */
	unsigned fields;
	struct span replacement, reason;
	bool keeps_snapshots;
	uint8_t id[UUID_BYTES];

	/* What was found for this record. */
	struct buffer positions; /* u64; in order once the plan is made */
	struct map streams;      /* of the events → the first version that goes */
	struct map snapshots;    /* stream → first version whose snapshots are erased */
	size_t snapshot_bytes;   /* of their names */
	uint32_t snapshot_count;
	struct erasure_scope scope;
	struct buffer terms;          /* of the scope: those that match events */
	struct buffer snapshot_terms; /* of the scope: SCOPE_SNAPSHOTS */
	bool more;             /* one record does not hold all that match: go on from `from` */
	struct buffer stored;  /* the record that the id has */
	struct record erasure; /* parsed, or all zeros */

	/* What was found for the whole request. */
	struct buffer
		missing; /* msgpack: values of `wanted` that are no event, or one that is gone */
	uint32_t missing_count;
	struct mask_trial trial;
	struct tag_trial tags;
	uint64_t
		misfit; /* the position of an event that the mask does not fit, which fails the step */
	struct map types;         /* → the position of the last event */
	struct map all_snapshots; /* like `snapshots`, of the records that were planned before */
	struct map unverified;    /* streams whose snapshots stay and may include covered events */
	size_t unverified_bytes;  /* of their names */
	struct buffer cursor;     /* where that list continues; empty if it is complete */
	bool is_resumed;
	uint64_t node, first_node; /* this node, and the one that began the list */
	bool may_have_collected;   /* the cluster may have garbage-collected events */
	bool has_snapshots;        /* of any stream */

	/* The steps. */
	enum { PLAN_BEGIN, PLAN_DOCUMENTS, PLAN_EVENTS, PLAN_SNAPSHOTS, PLAN_MADE } stage;
	struct erasure_scan scan;
	struct buffer documents; /* u64: sorted positions of metadata documents */
	uint32_t documents_added;
	bool lacks_streams; /* the request may cover collected events, and does not tell their streams */
	struct map named;     /* positions, which a request can repeat */
	struct span left;     /* of `wanted` */
	struct buffer record; /* the event that is looked at */
};

void erasure_plan_init(struct erasure_plan *plan);
void erasure_plan_close(struct erasure_plan *plan);
/* Sets plan->cursor to the place that the search for unverified snapshots has reached. */
void erasure_plan_write_cursor(struct erasure_plan *plan);
/* Makes the plan only continue a list of unverified snapshots. Returns false if the cursor does not fit the selection. */
bool erasure_plan_resume(struct erasure_plan *plan, struct span cursor);
/*
 * One step of bounded length. *again: it is not made yet. 0, or a negative errno with a message; -E2BIG: of events that are
 * named one by one too many streams have snapshots.
 */
int erasure_plan_step(struct erasure_plan *plan, struct store *store, bool *again,
		      struct error *error);

/* Returns true if the item matches every event of the stream. */
bool erasure_item_covers_stream(const struct query *query, const struct query_item *item,
				struct span stream);

static inline uint32_t erasure_plan_count(const struct erasure_plan *plan)
{
	return (uint32_t)(plan->positions.size / sizeof(uint64_t));
}
/* Returns true if the finished plan erases nothing, neither now nor in a restore. */
static inline bool erasure_plan_is_empty(const struct erasure_plan *plan)
{
	return plan->positions.size == 0 && plan->terms.size == 0;
}
/* Sets `may_have_collected` and `has_snapshots` (erasure_collected.c). */
int erasure_plan_check_collected(struct erasure_plan *plan, struct store *store,
				 struct error *error);

#endif
