/* Stores, deletes and loads the snapshots of streams while those streams are truncated, deleted and erased. */
#include "storage/format/life.h"
#include "storage/format/system_record.h"
#include "storage/gc/snapshot_expiry.h"
#include "tests/sim/whole/whole_call.h"

#define SNAPSHOTS_MAX 16384U
#define NONE          UINT32_MAX

static struct whole_snapshot snapshots[SNAPSHOTS_MAX];
static uint32_t snapshots_count;
static uint32_t open_puts[WHOLE_STREAMS_MAX];      /* calls that have not returned */
static uint32_t open_deletions[WHOLE_STREAMS_MAX]; /* requests that may still take effect */

struct whole_snapshot *snapshot_of_number(uint32_t number)
{
	return number < snapshots_count ? &snapshots[number] : NULL;
}

/* ---- the rules ---- */

static bool can_store(const struct whole_snapshot *snapshot, const struct whole_state *state)
{
	return state->life == WHOLE_LIVE && snapshot->version <= state->version &&
	       snapshot->version >= state->begun_at;
}

static bool exists(const struct whole_snapshot *snapshot, uint64_t head)
{
	return snapshot->position != 0 && snapshot->position <= head &&
	       (snapshot->deleted_at == 0 || snapshot->deleted_at > head) &&
	       (snapshot->erased_at == 0 || snapshot->erased_at > head) &&
	       can_store(snapshot, model_state(snapshot->stream, head));
}

/* Returns the last stored snapshot from which the stream can be loaded at `head`, or NONE. */
static uint32_t find_usable(uint32_t stream, uint64_t head)
{
	uint32_t found = NONE;

	for (uint32_t i = 0; i < snapshots_count; i++) {
		const struct whole_snapshot *snapshot = &snapshots[i];

		if (snapshot->stream == stream && exists(snapshot, head) &&
		    snapshot->version + 1 >= model_state(stream, head)->kept_from &&
		    (found == NONE || snapshot->position > snapshots[found].position))
			found = i;
	}
	return found;
}

/* ---- records ---- */

static void take_deletion(uint32_t stream)
{
	if (stream == WHOLE_STREAMS_MAX || open_deletions[stream] == 0) {
		os_violation("position %" PRIu64 " deletes snapshots that nobody asked to delete",
			     model.head);
		return;
	}
	for (uint32_t i = 0; i < snapshots_count; i++)
		if (snapshots[i].stream == stream && snapshots[i].position != 0 &&
		    snapshots[i].deleted_at == 0)
			snapshots[i].deleted_at = model.head;
}

static uint32_t number_in(struct span data)
{
	uint32_t marker = 0;

	return model_read_marker(data, &marker) ? marker - WHOLE_MARKER_SNAPSHOT : NONE;
}

void snapshot_take_record(const struct record *record)
{
	struct system_snapshot stored = {0};

	if (system_snapshot_parse(record, &stored) == 0 && stored.deleted) {
		take_deletion(
			model_find_stream(system_name(record->stream, SYSTEM_SNAPSHOT_PREFIX)));
		return;
	}
	struct whole_snapshot *snapshot = snapshot_of_number(number_in(stored.data));

	if (snapshot == NULL || snapshot->position != 0 || snapshot->rejected ||
	    !can_store(snapshot, model_state(snapshot->stream, model.head))) {
		os_violation("a snapshot must not be stored at position %" PRIu64, model.head);
		return;
	}
	snapshot->position = record->position;
}

void snapshot_take_expiry(const struct record *record)
{
	uint32_t stream =
		model_find_stream(system_name(life_stream(record->stream), SYSTEM_SNAPSHOT_PREFIX));
	struct life_record life = {.action = LIFE_TRUNCATE};

	(void)life_parse(record, &life);
	whole_saw(WHOLE_SEEN_SNAPSHOT_EXPIRED);
	for (struct whole_snapshot *at = snapshots; at < snapshots + snapshots_count; at++) {
		if (at->stream != stream || at->position == 0 ||
		    model.records[at->position].version >= life.first_version)
			continue;
		at->has_expired = true;
		if (exists(at, model.head) &&
		    at->version + 1 >= model_state(stream, model.head)->kept_from)
			os_violation("position %" PRIu64 " removes a snapshot that is still usable",
				     record->position);
	}
}

WHOLE_WRAP(snapshot_expiry_look);

/* Under faults, a pass is due every second instead of every hour. */
int wrap_snapshot_expiry_look(struct snapshot_expiry *expiry, int64_t now_ms, struct buffer *items,
			      struct buffer *places, bool *more, struct error *error)
{
	return real_snapshot_expiry_look(expiry, whole.under_faults ? now_ms * 3600 : 0, items,
					 places, more, error);
}

/* ---- writing ---- */

static bool is_put_rejected(const struct call *call, const void *arg, uint64_t head)
{
	static const enum annal_code codes[] = {
		[WHOLE_ABSENT] = ANNAL_STREAM_NOT_FOUND,
		[WHOLE_LIVE] = ANNAL_WRONG_EXPECTED_VERSION,
		[WHOLE_DELETED] = ANNAL_STREAM_DELETED,
		[WHOLE_TOMBSTONED] = ANNAL_STREAM_TOMBSTONED,
	};
	const struct whole_snapshot *snapshot = arg;
	const struct whole_state *state = model_state(snapshot->stream, head);

	return !can_store(snapshot, state) && call->code == codes[state->life];
}

static void put_snapshot(struct whole_client *client, uint32_t stream)
{
	uint64_t version = model_state(stream, model.floor)->version;
	struct whole_snapshot *snapshot = &snapshots[snapshots_count];
	uint8_t marker[WHOLE_MARKER_BYTES];
	struct call call;

	model_write_marker(WHOLE_MARKER_SNAPSHOT + snapshots_count++, marker);
	ASSERT(snapshots_count < SNAPSHOTS_MAX);
	snapshot->stream = stream;
	snapshot->version = version > 0 && os_chance(700) ? version : os_between(1, version + 2);
	call_init(&call, client, "snapshot_put");
	call_add_text(&call, "stream", model.streams[stream].name);
	call_add_number(&call, "version", snapshot->version);
	mp_write_bin(call_add(&call, "data"), span_of(marker, sizeof marker));
	open_puts[stream]++;
	if (whole_is_widened())
		os_sleep(whole.limits.think_high_ns); /* until the readers turn to this stream */
	bool decided = call_write(&call);

	open_puts[stream]--;
	if (decided && call.code == ANNAL_OK)
		call_expect(&call, "log_position", snapshot->position);
	else if (decided)
		call_check_rejection(&call, is_put_rejected, snapshot);
	snapshot->rejected = call.code != ANNAL_OK && !call.unknown;
	if (snapshot->rejected && snapshot->position != 0)
		os_violation(
			"snapshot_put was reported as failed and is stored at position %" PRIu64,
			snapshot->position);
}

bool snapshot_is_being_stored(struct span stream)
{
	uint32_t number = model_find_stream(stream);

	return number < WHOLE_STREAMS_MAX && open_puts[number] > 0;
}

static bool has_none(const struct call *call, const void *arg, uint64_t head)
{
	return call->code == ANNAL_NOT_FOUND && find_usable(*(const uint32_t *)arg, head) == NONE;
}

static void delete_snapshots(struct whole_client *client, uint32_t stream)
{
	struct call call;

	open_deletions[stream]++;
	call_init(&call, client, "snapshot_delete");
	call_add_text(&call, "stream", model.streams[stream].name);
	bool decided = call_write(&call);
	uint64_t position = field_number(call.result, "log_position");

	open_deletions[stream] -= !call.unknown;
	if (decided && call.code != ANNAL_OK)
		call_check_rejection(&call, has_none, &stream);
	else if (decided && (position <= call.floor || find_usable(stream, position) != NONE))
		os_violation("snapshot_delete reports success at position %" PRIu64
			     ", where it did not take effect",
			     position);
}

/* Returns a stream that has had a snapshot, if there is one. */
static uint32_t draw_stream_with_snapshot(void)
{
	return snapshots_count > 0 ? snapshots[os_between(0, snapshots_count - 1)].stream
				   : model_draw_stream(0);
}

void client_change_snapshot(struct whole_client *client)
{
	if (os_chance(800))
		put_snapshot(client, model_draw_stream(200));
	else
		delete_snapshots(client, draw_stream_with_snapshot());
}

/* ---- reading ---- */

static void check_snapshot(const struct call *call, uint32_t stream, struct span snapshot)
{
	uint64_t head = field_number(call->result, "head");
	uint32_t got = number_in(field_bytes(snapshot, "data"));
	uint32_t wanted = find_usable(stream, head);

	if (got != wanted ||
	    (got != NONE && field_number(snapshot, "version") != snapshots[got].version))
		os_violation("%s of %s at head %" PRIu64 " returns snapshot %d, the model has %d",
			     call->method, model.streams[stream].name, head, (int)got, (int)wanted);
	if (got != NONE)
		whole_saw(WHOLE_SEEN_SNAPSHOT_READ);
}

static bool is_absent(const struct call *call, const void *arg, uint64_t head)
{
	return call->code == ANNAL_STREAM_NOT_FOUND &&
	       model_state(*(const uint32_t *)arg, head)->life == WHOLE_ABSENT;
}

void client_get_snapshot(struct whole_client *client, uint32_t stream)
{
	bool loads = os_chance(500);
	struct call call;

	call_init(&call, client, loads ? "load" : "snapshot_get");
	call_add_text(&call, "stream", model.streams[stream].name);
	if (loads)
		call_add_number(&call, "limit", 1);
	if (!call_read(&call))
		return;
	if (call.code != ANNAL_OK)
		call_check_rejection(&call, loads ? is_absent : has_none, &stream);
	else
		check_snapshot(&call, stream,
			       loads ? field_raw(call.result, "snapshot") : call.result);
}

void client_race_snapshot(struct whole_client *client)
{
	client_get_snapshot(client,
			    snapshots_count > 0 ? snapshots[snapshots_count - 1].stream : 0);
}
