#include "node/lifecycle/state_loss.h"

#include "base/compare.h"
#include "base/hash.h"
#include "node/read/snapshot_find.h"

#include <errno.h>
#include <stdlib.h>

#define STEP_STREAMS 32U
/* Bounds each search. One that is given up counts as a loss. */
#define LOOKS_MAX 1024U

struct usable {
	const struct erased_states *revived; /* given: erased snapshots that count; may be NULL */
	enum { ABSENT, PRESENT, UNKNOWN } presence;
	uint64_t type; /* a hash */
};

/* Gets the status that the stream has now, or would have after an undelete that is still possible. */
static int get_undeleted_status(struct store *store, struct span stream,
				struct stream_status *status, struct error *error)
{
	const int rc = store_stream_status(store, stream, status, error);
	struct store_status now;

	if (rc != 0 || status->state != STREAM_DELETED || status->undelete_until == 0)
		return rc;
	store_get_status(store, &now);
	if (status->undelete_until >= now.created) {
		status->state = STREAM_LIVE;
		status->first_version = status->kept_from;
	}
	return 0;
}

/* Returns true if the search ends at this record. `old` counts the snapshots below `min_version`. */
static bool look_at(struct span bytes, uint64_t min_version, uint64_t max_version, uint32_t *old,
		    struct usable *usable)
{
	struct system_snapshot snapshot;
	struct record record;

	if (record_parse(bytes, &record) != 0)
		return false;
	if (system_snapshot_parse(&record, &snapshot) != 0 &&
	    (usable->revived == NULL ||
	     !erased_states_find(usable->revived, record.position, &snapshot)))
		return false; /* it was erased */
	if (snapshot.deleted || snapshot.version < min_version)
		return snapshot.deleted || ++*old == SNAPSHOT_OLD_MAX;
	if (snapshot.version > max_version)
		return false;
	usable->presence = PRESENT;
	usable->type = hash64(snapshot.type.data, snapshot.type.size);
	return true;
}

/* Looks for a snapshot up to `max_version` that the stream's remaining events can continue. Unlike snapshot_find, it sees those of a deleted stream. */
static int find_usable(struct store *store, struct span stream, const struct stream_status *status,
		       uint64_t max_version, struct usable *usable, struct error *error)
{
	struct stream_status snapshots = {0};
	struct buffer record = {0};
	struct buffer name = {0};
	uint32_t old = 0;

	if (max_version < status->first_version - 1)
		return 0;
	system_stream_name(SYSTEM_SNAPSHOT_PREFIX, stream, &name);
	int rc = get_undeleted_status(store, buffer_span(&name), &snapshots, error);
	struct record_place place = {.stream = buffer_span(&name), .version = snapshots.version};

	for (; rc == 0 && place.version > 0 && place.version >= snapshots.first_version;
	     place.version--) {
		if (snapshots.version - place.version == LOOKS_MAX) {
			usable->presence = UNKNOWN;
			break;
		}
		buffer_clear(&record);
		rc = store_read_kept(store, &place, &record, error);
		if (rc == 0 && look_at(buffer_span(&record), status->first_version - 1, max_version,
				       &old, usable))
			break;
	}
	buffer_close(&record);
	buffer_close(&name);
	return rc == -ENOENT || rc == -EIDRM ? 0 : rc;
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

	for (uint32_t i = 0;
	     job->by == ERASE_BY_QUERY && job->from == 1 && i < query_item_count(query); i++)
		if (erasure_item_covers_stream(query, query_item(query, i), stream))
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
				       sizeof position, compare_u64) != NULL;
	}
	return rc;
}

/*
 * Sets *is_lost if the stream's state can be computed from its snapshots and the `revived` ones, but not from the stored ones up to
 * `max_version`. *status becomes that of the stream.
 */
static int check_state(struct store *store, struct span stream, const struct erased_states *revived,
		       uint64_t max_version, struct stream_status *status, bool *is_lost,
		       struct error *error)
{
	struct usable before = {.revived = revived};
	struct usable after = {0};
	int rc = get_undeleted_status(store, stream, status, error);

	/* Events from before a stream was deleted and recreated are not part of its state. */
	if (rc == 0 && status->state == STREAM_LIVE && status->first_version > 1 &&
	    status->first_version > status->recreated_version)
		rc = find_usable(store, stream, status, UINT64_MAX, &before, error);
	if (rc != 0 || before.presence == ABSENT)
		return rc;
	rc = find_usable(store, stream, status, max_version, &after, error);
	/* A program ignores snapshots of another type than the one that it stores. */
	*is_lost = rc == 0 && (after.presence != PRESENT || after.type != before.type);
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
		struct stream_status status = {0};
		bool is_selected = false;
		bool is_lost = false;

		rc = check_state(store, stream, NULL, entry->value - 1, &status, &is_lost, error);
		if (is_lost)
			rc = check_selection(job, store, stream, &status, &is_selected, error);
		if (is_lost && !is_selected)
			(void)map_put(&job->losing_state, stream, 1);
	}
	if (job->states_checked == snapshots->count)
		job->stage = JOB_DONE;
	return rc;
}

/* Finds out whether a restore has erased the data of every event that the snapshots stand in for. */
static int check_dataless(const struct erased_states *erased, struct store *store,
			  struct span stream, const struct stream_status *status, bool *is_selected,
			  struct error *error)
{
	uint64_t position = 0;
	int rc = 0;

	*is_selected = true;
	for (uint64_t version = status->recreated_version > 0 ? status->recreated_version : 1;
	     rc == 0 && *is_selected && version < status->first_version; version++) {
		rc = find_position(store, stream, version, &position, error);
		*is_selected = erased_states_is_dataless(erased, position);
	}
	return rc;
}

int state_loss_find_restored(const struct erased_states *erased, struct store *store,
			     struct map *lost, struct error *error)
{
	int rc = 0;

	for (uint32_t i = 0; rc == 0 && i < erased->streams.count; i++) {
		const struct map_entry *entry = &erased->streams.entries[i];
		const struct span stream = map_key(&erased->streams, entry);
		struct stream_status status = {0};
		bool is_selected = entry->value != 0;
		bool is_lost = false;

		if (!is_selected)
			rc = check_state(store, stream, erased, UINT64_MAX, &status, &is_lost,
					 error);
		if (is_lost)
			rc = check_dataless(erased, store, stream, &status, &is_selected, error);
		if (is_lost && !is_selected)
			(void)map_put(lost, stream, 1);
	}
	return rc;
}
