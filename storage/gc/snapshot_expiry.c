#include "storage/gc/snapshot_expiry.h"

#include "base/format/feature_level.h"
#include "base/memory.h"
#include "storage/format/command.h"
#include "storage/format/system_record.h"

#include <errno.h>

#define FIRST_PASS_MS 600000
#define PASS_MS       3600000
/* A step ends after it has read this much. Each lookup counts as LOOKUP_BYTES. */
#define STEP_BYTES   (32 * MIB)
#define LOOKUP_BYTES KIB
#define PAGE_NAMES   256u

struct snapshot_expiry {
	struct store *store;
	int64_t due_ms;
	uint64_t pass_head;     /* of the store when the pass began; 0: none is running */
	uint64_t previous_head; /* the same for the last complete pass */
	struct buffer after;    /* the last stream that the pass has finished */
	/* Where the search for a deletion continues, if a step has ended within a stream. */
	struct buffer searched_stream;
	uint64_t searched_version;
	/* Of the current step. */
	struct buffer record;
	uint64_t bytes;
	uint32_t item_count;
	struct buffer *items, *places;
	struct error *error;
};

static bool has_read_enough(const struct snapshot_expiry *expiry)
{
	return expiry->bytes >= STEP_BYTES;
}

/* An erased record gives a snapshot of version 0. Returns -EIDRM if the record was hidden meanwhile. */
static int read_snapshot(struct snapshot_expiry *expiry, struct span name, uint64_t version,
			 struct system_snapshot *snapshot)
{
	struct record record;

	*snapshot = (struct system_snapshot){0};
	buffer_clear(&expiry->record);
	int rc = store_read_version(expiry->store, name, version, &expiry->record, expiry->error);

	expiry->bytes += LOOKUP_BYTES + expiry->record.size;
	if (rc == 0 && (record_parse(buffer_span(&expiry->record), &record) != 0 ||
			(record.data.size > 0 && system_snapshot_parse(&record, snapshot) != 0)))
		return error_set(expiry->error, -EBADMSG,
				 "a stored snapshot is corrupt and cannot be parsed");
	return rc;
}

/* Raises *before to the latest deletion among the new records. Returns -EAGAIN if the step ends first. */
static int pass_deleted(struct snapshot_expiry *expiry, struct span name, uint64_t last,
			uint64_t *before)
{
	uint64_t *version = &expiry->searched_version;
	struct system_snapshot snapshot;

	if (!span_equal(name, buffer_span(&expiry->searched_stream))) {
		buffer_clear(&expiry->searched_stream);
		buffer_append_span(&expiry->searched_stream, name);
		*version = last;
	}
	for (; *version > *before; --*version) {
		int rc = has_read_enough(expiry) ? -EAGAIN
						 : read_snapshot(expiry, name, *version, &snapshot);

		if (rc == 0 && snapshot.deleted)
			*before = *version;
		if (rc != 0 || record_position(expiry->record.data) <= expiry->previous_head)
			return rc;
	}
	return 0;
}

/* Raises *before past the snapshots whose next event is truncated. Returns -EAGAIN if the step ends first. */
static int pass_unusable(struct snapshot_expiry *expiry, struct span name, uint64_t last,
			 uint64_t *before)
{
	struct system_snapshot snapshot;
	struct stream_status events;
	int rc = store_stream_status(expiry->store, system_name(name, SYSTEM_SNAPSHOT_PREFIX),
				     &events, expiry->error);

	if (rc != 0 || events.state != STREAM_LIVE || events.first_version <= 2)
		return rc;
	for (uint64_t version = *before; version <= last; version++) {
		rc = read_snapshot(expiry, name, version, &snapshot);
		if (rc != 0 || snapshot.version + 1 >= events.first_version)
			return rc;
		/* A deletion or an erased record holds no data, and goes only with a later snapshot. */
		if (snapshot.version == 0)
			continue;
		*before = version + 1;
		if (has_read_enough(expiry))
			return -EAGAIN;
	}
	return 0;
}

static void add_item(struct snapshot_expiry *expiry, struct span name, uint64_t first,
		     uint64_t before)
{
	struct expiry_item place = {.offset = command_item_begin(expiry->items),
				    .events = before - first};
	uint8_t id[UUID_BYTES];

	if (place.events >= STORE_LARGE_CHANGE)
		store_prepare_deletion(expiry->store, name, before, 0);
	uuid7_generate(id);
	command_item_add_life(expiry->items, &(struct life_section){.action = LIFE_TRUNCATE,
								    .number = before,
								    .id = id,
								    .stream = name});
	command_item_end(expiry->items, place.offset);
	place.size = expiry->items->size - place.offset;
	buffer_append(expiry->places, &place, sizeof place);
	expiry->item_count++;
}

/* Returns -EAGAIN if the next step must visit this stream again. */
static int visit(struct snapshot_expiry *expiry, struct span name)
{
	struct stream_status status;

	if (has_read_enough(expiry) || expiry->item_count == EXPIRY_STREAMS)
		return -EAGAIN;
	expiry->bytes += LOOKUP_BYTES;
	int rc = store_stream_status(expiry->store, name, &status, expiry->error);

	if (rc != 0 || status.count == 0)
		return rc;
	uint64_t before = status.first_version;

	rc = pass_deleted(expiry, name, status.version, &before);
	if (rc == 0)
		rc = pass_unusable(expiry, name, status.version, &before);
	if (before > status.first_version)
		add_item(expiry, name, status.first_version, before);
	return rc == -EIDRM ? 0 : rc;
}

static int visit_page(struct snapshot_expiry *expiry, bool *is_last)
{
	const struct name_range range = {.kind = NAMES_STREAMS,
					 .prefix = span_of_string(SYSTEM_SNAPSHOT_PREFIX),
					 .after = buffer_span(&expiry->after),
					 .with_ended = true,
					 .limit = PAGE_NAMES};
	struct name_page page = {0};
	int rc = store_list_names(expiry->store, &range, &page, expiry->error);

	for (uint32_t i = 0; rc == 0 && i < page.count; i++) {
		rc = visit(expiry, name_page_name(&page, i));
		if (rc != 0)
			break;
		buffer_clear(&expiry->after);
		buffer_append_span(&expiry->after, name_page_name(&page, i));
	}
	*is_last = page.end || page.count == 0;
	buffer_close(&page.entries);
	buffer_close(&page.text);
	return rc;
}

int snapshot_expiry_look(struct snapshot_expiry *expiry, int64_t now_ms, struct buffer *items,
			 struct buffer *places, bool *more, struct error *error)
{
	bool is_last = false;
	int rc = 0;

	expiry->bytes = expiry->item_count = 0;
	if (expiry->pass_head == 0) {
		if (now_ms < expiry->due_ms || store_level(expiry->store) < LEVEL_SNAPSHOT_EXPIRY ||
		    store_head(expiry->store) == expiry->previous_head)
			return 0;
		expiry->pass_head = store_head(expiry->store);
		expiry->due_ms = now_ms + PASS_MS;
		buffer_clear(&expiry->after);
		buffer_clear(&expiry->searched_stream);
	}
	expiry->items = items;
	expiry->places = places;
	expiry->error = error;
	while (rc == 0 && !is_last)
		rc = visit_page(expiry, &is_last);
	buffer_close(&expiry->record);
	if (rc == -EAGAIN) {
		*more |= expiry->item_count == EXPIRY_STREAMS;
		return 0;
	}
	if (rc == 0)
		expiry->previous_head = expiry->pass_head;
	expiry->pass_head = 0;
	return rc;
}

void snapshot_expiry_forget(struct snapshot_expiry *expiry)
{
	if (expiry->item_count > 0)
		expiry->pass_head = expiry->previous_head = 0;
}

struct snapshot_expiry *snapshot_expiry_new(struct store *store, int64_t now_ms)
{
	struct snapshot_expiry *expiry = memory_zeroed(1, sizeof *expiry);

	expiry->store = store;
	expiry->due_ms = now_ms + FIRST_PASS_MS;
	return expiry;
}

void snapshot_expiry_free(struct snapshot_expiry *expiry)
{
	buffer_close(&expiry->after);
	buffer_close(&expiry->searched_stream);
	memory_free(expiry);
}
