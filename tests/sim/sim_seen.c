/* Which kinds of appends a run has had: a range of seeds must have seen all of them (sim_append.h). */
#include "tests/sim/sim.h"

void sim_see_asked(struct sim *sim, const struct sim_append *append)
{
	unsigned changes = 0, written = 0, checked = 0;

	for (unsigned i = 0; i < append->expectation_count; i++) {
		written += append->expectations[i].written;
		checked += !append->expectations[i].written;
	}
	for (unsigned i = 1; i < append->event_count; i++)
		changes += append->events[i].stream != append->events[i - 1].stream;
	if (append->event_count > 0)
		sim_see(sim, written == 1 ? SEEN_ONE_STREAM : SEEN_SEVERAL);
	if (written > 0 && changes >= written)
		sim_see(sim, SEEN_INTERLEAVED);
	if (checked > 0)
		sim_see(sim, append->event_count > 0 ? SEEN_CHECK : SEEN_CHECK_ALONE);
	if (append->condition_count > 1)
		sim_see(sim, SEEN_CONDITIONS);
	for (unsigned i = 0; i < append->condition_count; i++) {
		const struct sim_query_item *item = &append->conditions[i].query.items[0];

		sim->outcome.seen[SEEN_CONDITION_TYPE] += item->types != 0;
		sim->outcome.seen[SEEN_CONDITION_TAG] += item->tags != 0;
		sim->outcome.seen[SEEN_CONDITION_CATEGORY] += item->categories != 0;
		sim->outcome.seen[SEEN_CONDITION_STREAM] += item->streams != 0;
		sim->outcome.seen[SEEN_CONDITION_PREFIX] += item->prefix != NULL;
	}
}

void sim_see_begun(struct sim *sim, const struct sim_append *append, uint32_t level)
{
	for (unsigned i = 0; i < append->expectation_count; i++) {
		const struct sim_expectation *expectation = &append->expectations[i];

		if (level >= 4 && expectation->kind == EXPECTATION_BEHIND &&
		    expectation->version > 0 &&
		    sim->model.streams[expectation->stream].version == 0)
			sim_see(sim, SEEN_BEGUN);
	}
}

void sim_see_stored(struct sim *sim, const struct sim_append *append, uint64_t epoch)
{
	static const int held[] = {[EXPECTATION_ANY] = -1,
				   [EXPECTATION_VERSION] = SEEN_OK_VERSION,
				   [EXPECTATION_NO_STREAM] = SEEN_OK_NO_STREAM,
				   [EXPECTATION_STREAM_EXISTS] = SEEN_OK_EXISTS,
				   [EXPECTATION_AT_LEAST] = -1,
				   [EXPECTATION_BEHIND] = SEEN_OK_BEHIND};
	const struct sim_checkpoint *checkpoint = &append->checkpoint;

	for (unsigned i = 0; i < append->expectation_count; i++)
		if (held[append->expectations[i].kind] >= 0)
			sim_see(sim, (enum sim_seen)held[append->expectations[i].kind]);
	if (append->condition_count > 0)
		sim_see(sim, SEEN_OK_CONDITION);
	if (append->created > 0)
		sim_see(sim, SEEN_MOVED_IN);
	if (append->event_count > 0 && append->events[0].type == SIM_TYPE_SNAPSHOT)
		sim_see(sim, SEEN_SNAPSHOT);
	if (append->event_count > 0 && append->events[0].type == SIM_TYPE_SNAPSHOT_DELETED)
		sim_see(sim, SEEN_SNAPSHOT_GONE);
	if (!checkpoint->present)
		return;
	sim_see(sim, checkpoint->deleted       ? SEEN_CHECKPOINT_GONE
		     : append->event_count > 0 ? SEEN_CHECKPOINT
					       : SEEN_CHECKPOINT_ALONE);
	if (checkpoint->has_if_position && checkpoint->if_position > 0)
		sim_see(sim, SEEN_OK_CHECKPOINT);
	if (checkpoint->epoch > epoch)
		sim_see(sim, SEEN_OK_EPOCH);
	if (sim->model.consumers[checkpoint->consumer].holder > 0)
		sim_see(sim, checkpoint->claims ? SEEN_CLAIM : SEEN_CLAIM_KEPT);
}

void sim_see_refused(struct sim *sim, const struct sim_append *append,
		     const struct sim_decided *decided)
{
	if (decided->code == STATUS_CONDITION_FAILED)
		sim_see(sim, SEEN_WRONG_CONDITION);
	else if (decided->code == STATUS_INVALID_ARGUMENT)
		sim_see(sim, SEEN_WRONG_BEYOND);
	else if (decided->code == STATUS_EVENT_ID_CONFLICT && decided->conflict_id == append->alias)
		sim_see(sim, SEEN_WRONG_ALIAS);
	else if (decided->code == STATUS_EVENT_ID_CONFLICT)
		sim_see(sim, decided->conflict_version > 0 ? SEEN_WRONG_ID : SEEN_WRONG_ID_TWICE);
	else if (decided->code == STATUS_NOT_FOUND)
		sim_see(sim, SEEN_WRONG_NOT_FOUND);
	else if (append->checkpoint.claims)
		sim_see(sim, SEEN_CLAIM_LATE);
	else if (append->checkpoint.epoch < decided->checkpoint_epoch &&
		 !append->checkpoint.deleted)
		sim_see(sim, SEEN_WRONG_EPOCH);
	else
		sim_see(sim, SEEN_WRONG_IF_POSITION);
}
