/*
 * What was decided about one append. It is the same on every node, and only the node that proposed
 * the append uses it.
 */
#ifndef STORAGE_OUTCOME_H
#define STORAGE_OUTCOME_H

#include "base/format/status_code.h"
#include "storage/format/command.h"
#include "storage/format/system_record.h"

enum stream_state { STREAM_NONE, STREAM_LIVE, STREAM_DELETED, STREAM_TOMBSTONED };

const char *
stream_state_name(enum stream_state state); /* "none", "live", "deleted", "tombstoned" */

struct violation {
	struct expectation expected;
	uint64_t actual; /* version */
	enum stream_state state;
};

struct outcome_stream {
	struct span stream;
	uint64_t first_version; /* of this append's events in it */
	uint64_t version;       /* after the append */
};

/* All pointers are valid during the call that hands the outcome over, and no longer. */
struct outcome {
	/* OK, WRONG_EXPECTED_VERSION, CONDITION_FAILED, EVENT_ID_CONFLICT, CHECKPOINT_CONFLICT,
	 * STREAM_TOMBSTONED, NOT_FOUND (a checkpoint to delete, or a deleted stream), INVALID_ARGUMENT (a
	 * condition that looks at more than LIMIT_CONDITION_SCAN records, or a strict tag rule),
	 * TOO_LARGE (because of the kept tag rules), STREAM_NOT_FOUND and
	 * STREAM_DELETED (only where the life of a stream is to change). */
	enum status_code code;
	bool duplicate; /* OK: stored before; the numbers are those of then */
	/* Positions of the events; without events, of the checkpoint's record; without both, the head. */
	uint64_t first_position, position;
	int64_t created;
	uint32_t stream_count; /* in order of first mention */
	const struct outcome_stream *streams;
	uint32_t violation_count; /* WRONG_EXPECTED_VERSION: every one that failed */
	const struct violation *violations;
	uint8_t conflict_id[UUID_BYTES]; /* EVENT_ID_CONFLICT: the first stored id … */
	struct span conflict_stream;     /* … and where */
	uint64_t conflict_version;
	uint32_t condition_index;    /* CONDITION_FAILED, and INVALID_ARGUMENT: which one */
	uint64_t condition_position; /* the first one that matches */
	bool is_about_events; /* INVALID_ARGUMENT: not a condition, but an event is at fault */
	uint64_t tag_rule;    /* INVALID_ARGUMENT: the ID of the strict rule that missed it, or 0 */
	uint32_t event_index; /* with tag_rule: which event of the append */
	uint32_t limit, size; /* TOO_LARGE */
	struct span consumer; /* CHECKPOINT_CONFLICT and NOT_FOUND: whose */
	bool has_checkpoint;  /* OK: the append came with one */
	/* CHECKPOINT_CONFLICT, and OK with one: what is stored. 0, 0: none. */
	uint64_t checkpoint_position, checkpoint_epoch;
	/* Of a stream that was truncated, deleted, brought back or tombstoned: as it is now. */
	uint64_t life_version, life_first_version;
	int64_t life_until;
	uint64_t condition_ns; /* what its conditions took on this node; not part of the decision */
	char message[256];     /* for people; empty for OK */
};

/* Its violations are set: some of so many expectations failed. */
void outcome_tell_violations(struct outcome *outcome, uint32_t count);
/* The condition would take too much, names a position that the log does not have, or is matched. */
void outcome_tell_too_wide(const struct condition *condition, struct outcome *outcome);
void outcome_tell_beyond_log(const struct condition *condition, uint64_t head,
			     struct outcome *outcome);
void outcome_tell_condition(const struct condition *condition, uint64_t position,
			    struct outcome *outcome);
/* There is no checkpoint of this consumer to delete. */
void outcome_tell_no_checkpoint(struct outcome *outcome, struct span consumer);
/* Another checkpoint is stored than was expected, or one of a higher epoch. */
void outcome_tell_checkpoint(struct outcome *outcome, struct span consumer,
			     const struct system_checkpoint *wanted, uint64_t if_position,
			     const struct system_checkpoint *stored);

#endif
