/*
 * Plans a whole erasure, so that it can be checked before anything changes. A record lists at most ERASURE_POSITIONS_MAX events, so
 * a query can need many.
 *
 *   the plan of each record (erasure_plan.h) ─► the types of a mask ─► the states of streams (state_loss.h) ─► done
 *
 * The first record has the request's ID, and the IDs of the others follow from it. So a retry finds the records that are stored
 * already, and plans only the rest. One thread at a time.
 */
#ifndef NODE_LIFECYCLE_ERASURE_JOB_H
#define NODE_LIFECYCLE_ERASURE_JOB_H

#include "node/lifecycle/erasure_plan.h"

#define ERASURE_JOB_BYTES_MAX (512 * MIB) /* of positions and stream names */

/* A record that is to be written. */
struct erasure_part {
	uint8_t id[UUID_BYTES];
	size_t first; /* in job->positions */
	uint32_t count;
	bool removes_copies;
	uint32_t snapshot_count;
	struct buffer snapshots, scope; /* as in struct erasure_record */
	struct buffer frozen;           /* as in struct tag_trial */
	struct buffer streams;          /* as in struct proposed_erasure */
};

struct erasure_job {
	struct erasure_plan plan; /* the caller sets what is asked for */
	bool allows_absent, allows_state_loss, allows_unverified, allows_tag_copies;
	bool knows_options; /* the request has allow_absent, which the current libraries always send */

	struct buffer positions; /* u64, ascending */
	struct map streams;      /* of all events → the first version that goes */
	struct buffer parts;     /* struct erasure_part */
	uint64_t first_position; /* 0: there is nothing to erase */
	uint64_t stored_snapshots;
	struct map
		losing_state; /* streams whose snapshots are erased, and that have no other state */
	/* The records that are stored. */
	struct buffer numbers; /* u64 */
	uint64_t position;     /* of the last one */

	enum { JOB_BEGIN, JOB_RECORDS, JOB_TYPES, JOB_STATES, JOB_DONE } stage;
	enum erasure_by by; /* as requested */
	uint8_t id[UUID_BYTES];
	uint64_t from, records;
	uint32_t states_checked; /* entries of plan.all_snapshots */
};

void erasure_job_init(struct erasure_job *job);
void erasure_job_close(struct erasure_job *job);
/* Runs one step of bounded length, and fails as erasure_plan_step does, or with -EFBIG at ERASURE_JOB_BYTES_MAX. Worker. */
int erasure_job_step(struct erasure_job *job, struct store *store, bool *again,
		     struct error *error);

static inline size_t erasure_job_event_count(const struct erasure_job *job)
{
	return job->positions.size / sizeof(uint64_t);
}

static inline size_t erasure_job_part_count(const struct erasure_job *job)
{
	return job->parts.size / sizeof(struct erasure_part);
}

static inline struct erasure_part *erasure_job_part(const struct erasure_job *job, size_t index)
{
	return (struct erasure_part *)(void *)job->parts.data + index;
}

/* Notes that a record is stored. */
void erasure_job_add_stored(struct erasure_job *job, uint64_t number, uint64_t position);
/* Returns whether one of these streams has selected events, but no snapshot that the plan has seen. */
bool erasure_job_lacks_snapshots(const struct erasure_job *job, const struct map *streams);
/* Makes the part erase the snapshots of those streams that have events in it. Returns false if it has no room for them. */
bool erasure_job_add_snapshots(struct erasure_job *job, struct erasure_part *part,
			       const struct map *streams);
/* Appends the data of the part's record. */
void erasure_job_encode(const struct erasure_job *job, const struct erasure_part *part,
			struct buffer *into);
/* Appends the result of the request. `rejection` is the message of the error that a dry run foresees, or NULL. */
void erasure_job_write_result(const struct erasure_job *job, bool is_duplicate,
			      const char *rejection, struct buffer *into);

#endif
