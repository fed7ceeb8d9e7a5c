/* Encodes a finished erasure plan: as the data of its record, and as the response. */
#include "node/lifecycle/erasure_plan.h"

void erasure_plan_encode(const struct erasure_plan *plan, struct buffer *into)
{
	struct buffer snapshots, scope;

	buffer_init(&snapshots);
	buffer_init(&scope);
	erasure_scope_encode(&plan->scope, &scope);
	buffer_append_span(&scope, buffer_span(&plan->terms));
	buffer_append_span(&scope, buffer_span(&plan->snapshot_terms));
	for (uint32_t i = 0; i < plan->snapshots.count; i++) {
		struct span stream = map_key(&plan->snapshots, &plan->snapshots.entries[i]);

		erasure_add_snapshots(&snapshots, stream, plan->snapshots.entries[i].value);
	}
	const struct erasure_record erasure = {
		.count = erasure_plan_count(plan),
		.positions = (const uint64_t *)(const void *)plan->positions.data,
		.fields = plan->fields,
		.replacement = plan->replacement,
		.reason = plan->reason,
		.snapshot_count = plan->snapshot_count,
		.snapshots = buffer_span(&snapshots),
		.scope = buffer_span(&scope)};

	erasure_encode(&erasure, into);
	buffer_close(&snapshots);
	buffer_close(&scope);
}

static void write_names(struct buffer *into, const char *name, const struct map *names,
			uint32_t max)
{
	uint32_t told = names->count < max ? names->count : max;

	mp_put_array(into, name, told);
	for (uint32_t i = 0; i < told; i++)
		mp_write_str(into, map_key(names, &names->entries[i]));
}

static void write_remains(struct buffer *into, const struct erasure_plan *plan)
{
	bool has_unverified =
		plan->unverified.count > 0 || plan->cursor.size > 0 || plan->is_resumed;
	bool is_mask = (plan->fields & ERASE_MASK) != 0;
	bool loses_state = plan->losing_state.count > 0;

	mp_put_map(into, "remains",
		   4U + 2U * has_unverified + 2U * is_mask + loses_state +
			   (plan->tags_in_metadata > 0));
	write_names(into, "streams", &plan->streams, ERASURE_NAMES_TOLD);
	mp_put_u64(into, "stream_count", plan->streams.count);
	write_names(into, "types", &plan->types, ERASURE_NAMES_TOLD);
	mp_put_u64(into, "type_count", plan->types.count);
	if (is_mask)
		mask_trial_write_remains(&plan->trial, into);
	if (plan->tags_in_metadata > 0)
		mp_put_u64(into, "tags_in_metadata", plan->tags_in_metadata);
	if (loses_state)
		write_names(into, "streams_losing_state", &plan->losing_state, UINT32_MAX);
	if (!has_unverified)
		return;
	write_names(into, "unverified_snapshots", &plan->unverified, UINT32_MAX);
	mp_write_string(into, "next_unverified");
	if (plan->cursor.size > 0)
		mp_write_str(into, buffer_span(&plan->cursor));
	else
		mp_write_nil(into);
}

uint32_t erasure_plan_answer(const struct erasure_plan *plan, struct buffer *into)
{
	uint32_t count = erasure_plan_count(plan), pairs = 4;
	const uint64_t *positions = (const uint64_t *)(const void *)plan->positions.data;

	mp_put_u64(into, "events", count);
	mp_put_u64(into, "snapshots",
		   erasure_plan_is_empty(plan) && plan->erasure.position == 0
			   ? 0
			   : plan->snapshot_count);
	mp_write_string(into, "first_position");
	if (count > 0)
		mp_write_u64(into, positions[0]);
	else if (plan->terms.size > 0 || plan->erasure.position != 0)
		mp_write_u64(into, plan->scope.from);
	else
		mp_write_nil(into);
	write_remains(into, plan);
	if ((plan->fields & ERASE_MASK) != 0) {
		mask_trial_write(&plan->trial, into);
		pairs++;
	}
	if (plan->missing_count > 0) {
		mp_put_array(into, "missing", plan->missing_count);
		buffer_append_span(into, buffer_span(&plan->missing));
		pairs++;
	}
	if (plan->by == ERASE_BY_QUERY || plan->more) {
		mp_put_u64(into, "until", plan->until);
		mp_write_string(into, "next");
		if (plan->more)
			mp_write_u64(into, plan->from);
		else
			mp_write_nil(into);
		pairs += 2;
	}
	return pairs;
}
