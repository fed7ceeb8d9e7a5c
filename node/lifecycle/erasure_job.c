#include "node/lifecycle/erasure_job.h"

#include "base/hash.h"
#include "node/lifecycle/state_loss.h"

#include <errno.h>
#include <sys/param.h>

void erasure_job_init(struct erasure_job *job)
{
	*job = (struct erasure_job){0};
	erasure_plan_init(&job->plan);
}

void erasure_job_close(struct erasure_job *job)
{
	for (size_t i = 0; i < erasure_job_part_count(job); i++) {
		buffer_close(&erasure_job_part(job, i)->snapshots);
		buffer_close(&erasure_job_part(job, i)->scope);
		buffer_close(&erasure_job_part(job, i)->frozen);
		buffer_close(&erasure_job_part(job, i)->streams);
	}
	erasure_plan_close(&job->plan);
	buffer_close(&job->positions);
	map_close(&job->streams);
	buffer_close(&job->parts);
	map_close(&job->losing_state);
	buffer_close(&job->numbers);
}

void erasure_job_add_stored(struct erasure_job *job, uint64_t number, uint64_t position)
{
	buffer_append(&job->numbers, &number, sizeof number);
	job->position = position;
}

static void keep_lowest(struct map *into, struct span stream, uint64_t version)
{
	uint64_t *lowest = map_put(into, stream, version);

	*lowest = MIN(*lowest, version);
}

bool erasure_job_lacks_snapshots(const struct erasure_job *job, const struct map *streams)
{
	for (uint32_t i = 0; i < streams->count; i++) {
		const struct span stream = map_key(streams, &streams->entries[i]);

		if (map_get(&job->streams, stream) != NULL &&
		    map_get(&job->plan.all_snapshots, stream) == NULL)
			return true;
	}
	return false;
}

/* A snapshot from after a stream's last record can be clean, and its only state, so only that stream's records take it. */
bool erasure_job_add_snapshots(struct erasure_job *job, struct erasure_part *part,
			       const struct map *streams)
{
	struct map own = {
		0}; /* a stream's hash → the version from which the part lists its snapshots */
	struct span listed = buffer_span(&part->snapshots);
	struct span name;

	for (size_t at = 0; streams->count > 0 && at < part->streams.size; at += sizeof(uint64_t))
		(void)map_put(&own, span_of(part->streams.data + at, sizeof(uint64_t)), UINT64_MAX);
	for (uint64_t from; streams->count > 0 && erasure_next_snapshots(&listed, &name, &from);)
		keep_lowest(&own,
			    span_of(&(uint64_t){hash64(name.data, name.size)}, sizeof(uint64_t)),
			    from);
	for (uint32_t i = 0; i < streams->count; i++) {
		const struct span stream = map_key(streams, &streams->entries[i]);
		const uint64_t *version = map_get(&job->streams, stream);
		const uint64_t hash = hash64(stream.data, stream.size);
		const uint64_t *from = map_get(&own, span_of(&hash, sizeof hash));

		if (version == NULL || from == NULL || *from <= *version)
			continue;
		erasure_add_snapshots(&part->snapshots, stream, *version);
		part->snapshot_count++;
		keep_lowest(&job->plan.all_snapshots, stream, *version);
	}
	map_close(&own);
	return part->snapshot_count <= ERASURE_POSITIONS_MAX &&
	       part->snapshots.size <= LIMIT_EVENT_BYTES / 2;
}

/* ---- from one record's plan to the next ---- */

static void append_hashes(struct buffer *into, const struct map *streams)
{
	for (uint32_t i = 0; i < streams->count; i++) {
		const struct span stream = map_key(streams, &streams->entries[i]);
		const uint64_t hash = hash64(stream.data, stream.size);

		buffer_append(into, &hash, sizeof hash);
	}
}

static void add_part(struct erasure_job *job)
{
	struct erasure_plan *plan = &job->plan;
	/* A backup may have the contents of events that this node has collected or emptied. */
	const bool covers_backups =
		plan->may_have_collected && tag_trial_may_remove(&plan->tags, plan->fields);
	struct erasure_part part = {.first = erasure_job_event_count(job),
				    .count = erasure_plan_count(plan),
				    .removes_copies = plan->tags.removes || covers_backups,
				    .snapshot_count = plan->snapshot_count};

	memcpy(part.id, plan->id, sizeof part.id);
	buffer_append_span(&part.frozen, buffer_span(&plan->tags.frozen));
	if (!plan->keeps_snapshots) {
		append_hashes(&part.streams, &plan->streams);
		append_hashes(&part.streams, &plan->snapshots);
	}
	erasure_scope_encode(&plan->scope, &part.scope);
	buffer_append_span(&part.scope, buffer_span(&plan->terms));
	buffer_append_span(&part.scope, buffer_span(&plan->snapshot_terms));
	for (uint32_t i = 0; i < plan->snapshots.count; i++) {
		const struct map_entry *entry = &plan->snapshots.entries[i];
		const struct span stream = map_key(&plan->snapshots, entry);

		erasure_add_snapshots(&part.snapshots, stream, entry->value);
		keep_lowest(&plan->all_snapshots, stream, entry->value);
	}
	buffer_append(&job->parts, &part, sizeof part);
}

static void take_plan(struct erasure_job *job)
{
	const struct erasure_plan *plan = &job->plan;

	if (plan->erasure.position != 0) {
		erasure_job_add_stored(job, plan->erasure.version, plan->erasure.position);
		job->stored_snapshots += plan->snapshot_count;
	} else if (erasure_plan_is_empty(plan)) {
		return;
	} else {
		add_part(job);
	}
	if (job->first_position == 0)
		job->first_position =
			plan->positions.size > 0
				? *(const uint64_t *)(const void *)plan->positions.data
				: plan->scope.from;
	buffer_append_span(&job->positions, buffer_span(&plan->positions));
	for (uint32_t i = 0; i < plan->streams.count; i++)
		keep_lowest(&job->streams, map_key(&plan->streams, &plan->streams.entries[i]),
			    plan->streams.entries[i].value);
}

/* Flips bits of the request's ID far apart, because a client may number its IDs. */
static void derive_id(const struct erasure_job *job, uint8_t id[UUID_BYTES])
{
	const uint64_t bits = job->records * UINT64_C(0x9e3779b97f4a7c15);

	memcpy(id, job->id, UUID_BYTES);
	for (unsigned i = 0; i < 7; i++)
		id[UUID_BYTES - 1 - i] ^= (uint8_t)(bits >> (8 * i));
}

static void begin_next_plan(struct erasure_job *job)
{
	struct erasure_plan *plan = &job->plan;

	job->records++;
	derive_id(job, plan->id);
	plan->by = job->by;
	plan->stage = PLAN_BEGIN;
	buffer_clear(&plan->positions);
	map_clear(&plan->streams);
	map_clear(&plan->snapshots);
	map_clear(&plan->named);
	plan->snapshot_bytes = plan->snapshot_count = 0;
	buffer_clear(&plan->terms);
	buffer_clear(&plan->snapshot_terms);
	plan->more = plan->tags.removes = false;
	buffer_clear(&plan->tags.frozen);
	buffer_clear(&plan->stored);
	plan->erasure = (struct record){0};
	buffer_close(&plan->scan.after);
	plan->scan = (struct erasure_scan){0};
	buffer_clear(&plan->documents);
	plan->documents_added = 0;
}

static int step_records(struct erasure_job *job, struct store *store, struct error *error)
{
	bool again = false;
	const int rc = erasure_plan_step(&job->plan, store, &again, error);

	if (rc != 0 || again)
		return rc;
	take_plan(job);
	if (!job->plan.more) {
		job->stage = JOB_TYPES;
		return 0;
	}
	if (job->positions.size + map_bytes(&job->streams) + map_bytes(&job->plan.all_snapshots) >
	    ERASURE_JOB_BYTES_MAX)
		return error_set(
			error, -EFBIG,
			"the erasure selects too many events for one request; erase up to "
			"position %llu first, with 'until', and then the rest, with 'from'",
			(unsigned long long)job->plan.scope.from - 1);
	begin_next_plan(job);
	return 0;
}

static void begin(struct erasure_job *job, struct store *store)
{
	job->by = job->plan.by;
	job->from = job->plan.from;
	memcpy(job->id, job->plan.id, sizeof job->id);
	tag_trial_begin(&job->plan.tags, store, job->plan.fields, &job->plan.trial.mask);
	job->stage = JOB_RECORDS;
}

int erasure_job_step(struct erasure_job *job, struct store *store, bool *again, struct error *error)
{
	int rc = 0;

	if (job->stage == JOB_BEGIN)
		begin(job, store);
	if (job->stage == JOB_RECORDS)
		rc = step_records(job, store, error);
	if (rc == 0 && job->stage == JOB_TYPES) {
		bool has_more = false;

		if (!job->allows_absent)
			rc = mask_trial_check_type(&job->plan.trial, store, &has_more, error);
		if (!has_more)
			job->stage = JOB_STATES;
	}
	if (rc == 0 && job->stage == JOB_STATES)
		rc = state_loss_step(job, store, error);
	*again = rc == 0 && job->stage != JOB_DONE;
	return rc;
}
