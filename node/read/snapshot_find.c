/* Looks through the records of a stream's snapshots, from the last one on. */
#include "node/read/snapshot_find.h"

#include "base/mp.h"
#include "storage/format/life.h"

#include <errno.h>

#define STEP_RECORDS 64u /* looked at in one step, when the last snapshot is not the one */

enum look { LOOK_ON, LOOK_FOUND, LOOK_NONE };

/* Whether this record is the snapshot that is wanted. */
static int look_at(struct span bytes, uint64_t max_version, struct snapshot_found *found,
		   uint32_t *old, enum look *look, struct error *error)
{
	struct system_snapshot snapshot;
	struct record record;

	if (record_parse(bytes, &record) != 0)
		return error_set(error, -EBADMSG,
				 "a stored snapshot is corrupt and cannot be parsed");
	if (record.data.size == 0) /* it was erased */
		return 0;
	if (system_snapshot_parse(&record, &snapshot) != 0)
		return error_set(error, -EBADMSG,
				 "a stored snapshot is corrupt and cannot be parsed");
	if (snapshot.deleted)
		*look = LOOK_NONE;
	else if (snapshot.version < found->least)
		*look = ++*old < SNAPSHOT_OLD_MAX ? LOOK_ON : LOOK_NONE;
	else if (snapshot.version <= max_version)
		*look = LOOK_FOUND;
	if (*look != LOOK_FOUND)
		return 0;
	buffer_clear(&found->record);
	buffer_append_span(&found->record, bytes);
	found->found = true;
	found->created = record.created;
	(void)record_parse(buffer_span(&found->record), &record);
	return system_snapshot_parse(&record, &found->snapshot);
}

static int look_through(const struct page *page, uint64_t max_version, struct snapshot_found *found,
			enum look *look, struct error *error)
{
	struct mp_reader reader = mp_reader_of(buffer_span(&page->records));
	struct span bytes;
	uint32_t old = 0;
	int rc = 0;

	while (rc == 0 && *look == LOOK_ON && mp_read_raw(&reader, &bytes))
		rc = look_at(bytes, max_version, found, &old, look, error);
	return rc;
}

int snapshot_find(struct store *store, struct span stream, uint64_t max_version, uint64_t *from,
		  struct snapshot_found *found, struct error *error)
{
	/* Most calls want the last snapshot, which may be large, so it is read alone. */
	struct read_range range = {.from = *from,
				   .backward = true,
				   .limit = *from == 0 ? 1 : STEP_RECORDS,
				   .bytes_max = LIMIT_READ_BYTES_DEFAULT};
	struct stream_status status = {0};
	struct page page = {0};
	enum look look = LOOK_ON;
	struct buffer name;

	found->found = false;
	buffer_clear(&found->record);
	buffer_init(&name);
	buffer_init(&page.records);
	system_stream_name(SYSTEM_SNAPSHOT_PREFIX, stream, &name);
	int rc = store_read_stream(store, buffer_span(&name), &range, &page, &status, error);

	if (rc == 0)
		rc = look_through(&page, max_version, found, &look, error);
	if (*from == 0) {
		found->head = page.head;
		found->records = status.version;
	}
	*from = look == LOOK_ON && !page.end ? page.next : 0;
	buffer_close(&name);
	buffer_close(&page.records);
	return rc;
}

bool snapshot_is_lost(struct store *store, const struct snapshot_found *found,
		      const struct stream_status *status)
{
	if (found->least > 0 && found->least >= status->first_version)
		return true;
	if (store_has_erased_after(store, found->head))
		return true;
	return found->found && (found->snapshot.version + 1 < status->first_version ||
				store_is_hidden(store, record_position(found->record.data)));
}

/* Finds the position of the stream's latest deletion, undelete or tombstone, or 0. */
static int find_lifecycle_change(struct store *store, struct span stream, uint64_t *position,
				 struct error *error)
{
	const struct read_range last = {.backward = true, .limit = 1, .bytes_max = 1};
	struct stream_status status;
	struct buffer name = {0};
	struct page page = {0};

	system_stream_name(LIFE_PREFIX, stream, &name);
	int rc = store_read_stream(store, buffer_span(&name), &last, &page, &status, error);

	*position = rc == 0 && page.count > 0 ? record_position(page.records.data) : 0;
	buffer_close(&name);
	buffer_close(&page.records);
	return rc;
}

int snapshot_check(struct store *store, struct span stream, const struct snapshot_found *found,
		   const struct stream_status *status, bool *outdated, struct error *error)
{
	struct stream_status snapshots = {0};
	struct buffer name = {0};
	uint64_t changed = 0;

	*outdated = snapshot_is_lost(store, found, status);
	if (*outdated || status->head == found->head)
		return 0;
	system_stream_name(SYSTEM_SNAPSHOT_PREFIX, stream, &name);
	int rc = store_stream_status(store, buffer_span(&name), &snapshots, error);

	buffer_close(&name);
	if (rc == 0 && snapshots.version > 0 && store_has_life(store))
		rc = find_lifecycle_change(store, stream, &changed, error);
	*outdated = snapshots.version != found->records || changed > found->head;
	return rc;
}

void snapshot_pass_old(struct snapshot_found *found, const struct stream_status *status)
{
	found->least = status->first_version > 0 ? status->first_version - 1 : 0;
}
