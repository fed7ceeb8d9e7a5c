/* Encodes a planned erasure: as the data of its records, and as the response. */
#include "node/lifecycle/erasure_job.h"

/* Together with the other lists, their names fit into a message. */
#define LOSING_STREAMS_MAX ERASURE_POSITIONS_MAX

void erasure_job_encode(const struct erasure_job *job, const struct erasure_part *part,
			struct buffer *into)
{
	const struct erasure_plan *plan = &job->plan;
	const uint64_t *positions = (const void *)job->positions.data;
	const unsigned fields = plan->fields | (part->removes_copies ? ERASE_COPIES : 0U);
	struct buffer replacement = {0};

	buffer_append_span(&replacement, plan->replacement);
	if (erasure_removes_derived_tags(fields)) {
		buffer_append(&replacement, "", 1);
		buffer_append_span(&replacement, buffer_span(&plan->tags.rules));
		if (part->frozen.size > 0)
			buffer_append(&replacement, "", 1);
		buffer_append_span(&replacement, buffer_span(&part->frozen));
	}
	const struct erasure_record erasure = {
		.count = part->count,
		.positions = part->count > 0 ? positions + part->first : NULL,
		.fields = fields,
		.replacement = buffer_span(&replacement),
		.reason = plan->reason,
		.snapshot_count = part->snapshot_count,
		.snapshots = buffer_span(&part->snapshots),
		.scope = buffer_span(&part->scope)};

	erasure_encode(&erasure, into);
	buffer_close(&replacement);
}

/* Writes nil for 0. */
static void put_optional(struct buffer *into, const char *name, uint64_t number)
{
	mp_write_string(into, name);
	if (number > 0)
		mp_write_u64(into, number);
	else
		mp_write_nil(into);
}

static void write_names(struct buffer *into, const char *name, const struct map *names,
			uint32_t max)
{
	uint32_t told = names->count < max ? names->count : max;

	mp_put_array(into, name, told);
	for (uint32_t i = 0; i < told; i++)
		mp_write_str(into, map_key(names, &names->entries[i]));
}

/* Writes an event of each type, on which a client can try the replacement. */
static void write_samples(struct buffer *into, const struct map *types)
{
	const uint32_t count =
		types->count < ERASURE_NAMES_TOLD ? types->count : ERASURE_NAMES_TOLD;

	mp_put_array(into, "samples", count);
	for (uint32_t i = 0; i < count; i++)
		mp_write_u64(into, types->entries[i].value);
}

static void write_remains(struct buffer *into, const struct erasure_job *job, const char *rejection)
{
	const struct erasure_plan *plan = &job->plan;
	bool has_unverified =
		plan->unverified.count > 0 || plan->cursor.size > 0 || plan->is_resumed;
	bool is_mask = (plan->fields & ERASE_MASK) != 0;
	bool is_replacement = !is_mask && plan->replacement.size > 0;
	bool loses_state = job->losing_state.count > 0;

	mp_put_map(into, "remains",
		   4U + 2U * has_unverified + 2U * is_mask + is_replacement + loses_state +
			   (plan->tags.staying > 0) + (rejection != NULL));
	write_names(into, "streams", &job->streams, ERASURE_NAMES_TOLD);
	mp_put_u64(into, "stream_count", job->streams.count);
	write_names(into, "types", &plan->types, ERASURE_NAMES_TOLD);
	mp_put_u64(into, "type_count", plan->types.count);
	if (is_mask)
		mask_trial_write_remains(&plan->trial, into);
	if (is_replacement)
		write_samples(into, &plan->types);
	if (plan->tags.staying > 0)
		mp_put_u64(into, "tag_copies", plan->tags.staying);
	if (rejection != NULL)
		mp_put_string(into, "rejection", rejection);
	if (loses_state)
		write_names(into, "streams_losing_state", &job->losing_state, LOSING_STREAMS_MAX);
	if (!has_unverified)
		return;
	write_names(into, "unverified_snapshots", &plan->unverified, UINT32_MAX);
	mp_write_string(into, "next_unverified");
	if (plan->cursor.size > 0)
		mp_write_str(into, buffer_span(&plan->cursor));
	else
		mp_write_nil(into);
}

void erasure_job_write_result(const struct erasure_job *job, bool is_duplicate,
			      const char *rejection, struct buffer *into)
{
	const struct erasure_plan *plan = &job->plan;
	const uint64_t *numbers = (const void *)job->numbers.data;
	const uint32_t count = (uint32_t)(job->numbers.size / sizeof *numbers);
	const bool is_mask = (plan->fields & ERASE_MASK) != 0;
	const bool is_query = job->by == ERASE_BY_QUERY;

	mp_write_map(into, 6U + (count > 1) + is_duplicate + is_mask + (plan->missing_count > 0) +
				   2U * is_query);
	put_optional(into, "erasure", count > 0 ? numbers[count - 1] : 0);
	put_optional(into, "position", job->position);
	if (count > 1)
		mp_put_array(into, "erasures", count);
	for (uint32_t i = 0; count > 1 && i < count; i++)
		mp_write_u64(into, numbers[i]);
	if (is_duplicate)
		mp_put_bool(into, "duplicate", true);
	mp_put_u64(into, "events", erasure_job_event_count(job));
	mp_put_u64(into, "snapshots", job->stored_snapshots + plan->all_snapshots.count);
	put_optional(into, "first_position", job->first_position);
	write_remains(into, job, rejection);
	if (is_mask)
		mask_trial_write(&plan->trial, into);
	if (plan->missing_count > 0) {
		mp_put_array(into, "missing", plan->missing_count);
		buffer_append_span(into, buffer_span(&plan->missing));
	}
	if (is_query) {
		mp_put_u64(into, "until", plan->until);
		put_optional(into, "next",
			     0); /* the clients of release 1.3 continue until it is nil */
	}
}
