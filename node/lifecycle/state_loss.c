#include "node/lifecycle/state_loss.h"

#include "node/read/snapshot_find.h"

#include <errno.h>
#include <stdlib.h>

#define STEP_STREAMS 32U
/* Bounds each search. One that is given up counts as a loss. */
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

static int compare(const void *a, const void *b)
{
	const uint64_t left = *(const uint64_t *)a;
	const uint64_t right = *(const uint64_t *)b;

	return (left > right) - (left < right);
}

/* Sets *position to that of an event, or to 0 if it does not exist or was collected. */
static int find_position(struct store *store, struct span stream, uint64_t version,
			 uint64_t *position, struct error *error)
{
	const struct record_place place = {.stream = stream, .version = version};
	struct buffer record = {0};
	const int rc = store_read_kept(store, &place, &record, error);

	*position = rc == 0 ? record_position(record.data) : 0;
	buffer_close(&record);
	return rc == -ENOENT || rc == -EIDRM ? 0 : rc;
}

static bool selects_whole_stream(const struct erasure_job *job, struct span stream)
{
	const struct query *query = &job->plan.query;
	const struct record any_event = {.stream = stream};

	for (uint32_t i = 0;
	     job->by == ERASE_BY_QUERY && job->from == 1 && i < query_item_count(query); i++)
		if (query_item(query, i)->count[QUERY_TYPES] == 0 &&
		    query_item_matches(query, query_item(query, i), &any_event))
			return true;
	return false;
}

/* Finds out whether `until` follows all truncated events. Collected ones precede the stream's events and its last snapshot. */
static int check_until(const struct erasure_job *job, struct store *store, struct span stream,
		       const struct stream_status *status, bool *follows, struct error *error)
{
	struct stream_status snapshots = {0};
	struct buffer name = {0};
	uint64_t later[3] = {0};

	system_stream_name(SYSTEM_SNAPSHOT_PREFIX, stream, &name);
	int rc = store_stream_status(store, buffer_span(&name), &snapshots, error);

	if (rc == 0)
		rc = find_position(store, buffer_span(&name), snapshots.version, &later[0], error);
	if (rc == 0)
		rc = find_position(store, stream, status->first_version - 1, &later[1], error);
	if (rc == 0)
		rc = find_position(store, stream, status->first_version, &later[2], error);
	buffer_close(&name);
	for (size_t i = 0; i < sizeof later / sizeof later[0]; i++)
		*follows |= later[i] > 0 && later[i] <= job->plan.until;
	return rc;
}

/* Finds out whether the request erases the data of every event that the snapshots stand in for. Their loss is then intended. */
static int check_selection(const struct erasure_job *job, struct store *store, struct span stream,
			   const struct stream_status *status, bool *is_selected,
			   struct error *error)
{
	const uint64_t first = status->recreated_version > 0 ? status->recreated_version : 1;
	uint64_t position = 0;
	int rc = 0;

	*is_selected = false;
	if ((job->plan.fields & ERASE_DATA) == 0)
		return 0;
	if (selects_whole_stream(job, stream))
		return check_until(job, store, stream, status, is_selected, error);
	*is_selected = job->positions.size > 0;
	for (uint64_t version = first; rc == 0 && *is_selected && version < status->first_version;
	     version++) {
		rc = find_position(store, stream, version, &position, error);
		*is_selected = bsearch(&position, job->positions.data, erasure_job_event_count(job),
				       sizeof position, compare) != NULL;
	}
	return rc;
}

/* Sets *is_lost if the state can be computed now, but not without the snapshots from version `erased_from` on. */
static int check_stream(const struct erasure_job *job, struct store *store, struct span stream,
			uint64_t erased_from, bool *is_lost, struct error *error)
{
	struct stream_status status = {0};
	enum presence before = ABSENT;
	enum presence after = ABSENT;
	bool is_selected = false;
	int rc = store_stream_status(store, stream, &status, error);

	/* Events from before a stream was deleted and recreated are not part of its state. */
	if (rc == 0 && status.state == STREAM_LIVE && status.first_version > 1 &&
	    status.first_version > status.recreated_version)
		rc = find_usable(store, stream, &status, UINT64_MAX, &before, error);
	if (rc == 0 && before != ABSENT)
		rc = find_usable(store, stream, &status, erased_from - 1, &after, error);
	if (rc == 0 && before != ABSENT && after != PRESENT)
		rc = check_selection(job, store, stream, &status, &is_selected, error);
	*is_lost = before != ABSENT && after != PRESENT && !is_selected;
	return rc;
}

int state_loss_step(struct erasure_job *job, struct store *store, struct error *error)
{
	const struct map *snapshots = &job->plan.all_snapshots;
	int rc = 0;

	for (uint32_t i = 0; rc == 0 && i < STEP_STREAMS && job->states_checked < snapshots->count;
	     i++) {
		const struct map_entry *entry = &snapshots->entries[job->states_checked++];
		const struct span stream = map_key(snapshots, entry);
		bool is_lost = false;

		rc = check_stream(job, store, stream, entry->value, &is_lost, error);
		if (is_lost)
			(void)map_put(&job->losing_state, stream, 1);
	}
	if (job->states_checked == snapshots->count)
		job->stage = JOB_DONE;
	return rc;
}
