#include "node/lifecycle/state_loss.h"

#include "node/read/snapshot_find.h"

#define STEP_STREAMS 32U
/* Bounds each search. One that is given up causes a warning, never silence. */
#define STEPS_MAX 16U

enum presence { ABSENT, PRESENT, UNKNOWN };

/* Looks for a snapshot up to `max_version` that the stream's remaining events can continue. */
static int find_usable(struct store *store, struct span stream, const struct stream_status *status,
		       uint64_t max_version, enum presence *presence, struct error *error)
{
	struct snapshot_found found = {0};
	uint64_t from = 0;
	uint32_t steps = 0;
	int rc = 0;

	*presence = ABSENT;
	snapshot_pass_old(&found, status);
	if (max_version < found.least)
		return 0;
	do
		rc = snapshot_find(store, stream, max_version, &from, &found, error);
	while (rc == 0 && from != 0 && ++steps < STEPS_MAX);
	if (found.found || from != 0)
		*presence = found.found ? PRESENT : UNKNOWN;
	buffer_close(&found.record);
	return rc;
}

/* Sets *is_lost if the state can be computed now, but not without the snapshots from version `erased_from` on. */
static int check_stream(struct store *store, struct span stream, uint64_t erased_from,
			bool *is_lost, struct error *error)
{
	struct stream_status status = {0};
	enum presence before = ABSENT;
	enum presence after = ABSENT;
	int rc = store_stream_status(store, stream, &status, error);

	/* Events from before a stream was deleted and recreated are not part of its state. */
	if (rc == 0 && status.state == STREAM_LIVE && status.first_version > 1 &&
	    status.first_version > status.recreated_version)
		rc = find_usable(store, stream, &status, UINT64_MAX, &before, error);
	if (rc == 0 && before != ABSENT)
		rc = find_usable(store, stream, &status, erased_from - 1, &after, error);
	*is_lost = before != ABSENT && after != PRESENT;
	return rc;
}

int state_loss_step(struct erasure_plan *plan, struct store *store, struct error *error)
{
	const uint32_t count = erasure_plan_is_empty(plan) ? 0 : plan->snapshots.count;
	int rc = 0;

	for (uint32_t i = 0; rc == 0 && i < STEP_STREAMS && plan->states_checked < count; i++) {
		const struct map_entry *entry = &plan->snapshots.entries[plan->states_checked++];
		const struct span stream = map_key(&plan->snapshots, entry);
		bool is_lost = false;

		rc = check_stream(store, stream, entry->value, &is_lost, error);
		if (is_lost)
			(void)map_put(&plan->losing_state, stream, 1);
	}
	if (plan->states_checked == count)
		plan->stage = PLAN_MADE;
	return rc;
}
