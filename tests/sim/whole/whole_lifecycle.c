/*
 * Truncates, deletes, undeletes and tombstones the streams that the other programs use. A request whose outcome is unknown is
 * retried with the same id, and must take effect at most once.
 */
#include "node/lifecycle/stream_lifecycle.h"
#include "storage/format/life.h"
#include "tests/sim/whole/whole_call.h"

#include <string.h>

#define CHANGES_MAX 16384U
#define ATTEMPTS    3
/* A leader finds expired events by its own clock, which may be set back before it proposes the truncation. */
#define CLOCK_SLACK_NS (30 * (int64_t)OS_SECOND)

struct change {
	uint8_t id[ANNAL_ID_BYTES];
	enum life_action action;
	uint32_t stream;
	uint64_t before;   /* of a truncation */
	uint64_t expected; /* version; 0: any */
	uint64_t floor;    /* when it was first sent */
	uint64_t position; /* of its record; 0: none */
	bool has_document; /* it is requested with metadata_put */
	bool rejected;     /* its program was told that it did not take effect */
};

static struct change changes[CHANGES_MAX];
static uint32_t changes_count;

static const char *const methods[] = {
	[LIFE_TRUNCATE] = "stream_truncate",
	[LIFE_DELETE] = "stream_delete",
	[LIFE_UNDELETE] = "stream_undelete",
	[LIFE_TOMBSTONE] = "stream_tombstone",
};

/* ---- the rules ---- */

static bool can_undelete(const struct whole_state *state, int64_t now)
{
	return state->undeleted || (state->life == WHOLE_DELETED && state->undelete_until >= now);
}

static bool is_reason(enum annal_code code, const struct change *change,
		      const struct whole_state *state, int64_t now)
{
	switch (code) {
	case ANNAL_WRONG_EXPECTED_VERSION:
		return change->expected != 0 && change->expected != state->version;
	case ANNAL_STREAM_NOT_FOUND:
		return state->life == WHOLE_ABSENT;
	case ANNAL_STREAM_TOMBSTONED:
		return state->life == WHOLE_TOMBSTONED && change->action != LIFE_TOMBSTONE;
	case ANNAL_STREAM_DELETED:
		return state->life == WHOLE_DELETED && change->action == LIFE_TRUNCATE;
	case ANNAL_NOT_FOUND:
		return change->action == LIFE_UNDELETE && !can_undelete(state, now);
	default:
		return false;
	}
}

static bool is_allowed(const struct change *change, const struct whole_state *state, int64_t now)
{
	for (enum annal_code code = ANNAL_OK; code <= ANNAL_NOT_FOUND; code++)
		if (is_reason(code, change, state, now))
			return false;
	return true;
}

static void apply(const struct change *change, struct whole_state *state, int64_t now)
{
	switch (change->action) {
	case LIFE_TRUNCATE:
		whole_raise(&state->kept_from,
			    change->before <= state->version ? change->before : state->version + 1);
		return;
	case LIFE_DELETE:
		if (state->life == WHOLE_LIVE)
			state->undelete_until =
				now + (int64_t)(whole.limits.undelete_s * OS_SECOND);
		state->life = WHOLE_DELETED;
		break;
	case LIFE_UNDELETE:
		state->undelete_until = 0;
		state->life = WHOLE_LIVE;
		break;
	case LIFE_TOMBSTONE:
		state->undelete_until = 0;
		state->life = WHOLE_TOMBSTONED;
		break;
	}
	state->undeleted = change->action == LIFE_UNDELETE;
}

/* Only the id of a truncation expires. */
static bool is_remembered(const struct change *change)
{
	return change->position != 0 &&
	       (change->action != LIFE_TRUNCATE ||
		model.records[change->position].created >= model.latest_ns - WHOLE_HOUR_NS);
}

/* ---- records ---- */

static struct change *find_change(const uint8_t *id)
{
	for (uint32_t i = changes_count; i > 0; i--)
		if (memcmp(changes[i - 1].id, id, ANNAL_ID_BYTES) == 0)
			return &changes[i - 1];
	return NULL;
}

/* A record that no program requested must truncate only events that are past their maximum age. */
static bool is_expiry(const struct record *record, struct change *change)
{
	const struct whole_state *state = model_state(change->stream, model.head);
	int64_t age =
		(int64_t)(retention_of_stream(change->stream, model.head).max_age_s * OS_SECOND);
	struct life_record life;

	if (life_parse(record, &life) != 0 || life.action != LIFE_TRUNCATE || age == 0 ||
	    life.first_version < 2 || life.first_version > state->version + 1)
		return false;
	change->before = life.first_version;
	whole_saw(WHOLE_SEEN_EXPIRED);
	if (life.first_version > state->kept_from)
		clock_check_age(model_position(change->stream, life.first_version - 1), age,
				"expire");
	return life.first_version <= state->kept_from ||
	       model.records[model_position(change->stream, life.first_version - 1)].created +
			       age <=
		       record->created + CLOCK_SLACK_NS;
}

void lifecycle_take_record(const struct record *record)
{
	struct change expiry = {.action = LIFE_TRUNCATE,
				.stream = model_find_stream(life_stream(record->stream))};
	struct change *change = find_change(record->id);

	if (expiry.stream == WHOLE_STREAMS_MAX) /* the audit log, or snapshots */
		return;
	if (change == NULL && !is_expiry(record, &expiry)) {
		os_violation("position %" PRIu64
			     " removes events of %s that nobody asked to remove",
			     record->position, model.streams[expiry.stream].name);
		return;
	}
	if (change == NULL)
		change = &expiry;
	struct whole_state state = *model_state(change->stream, model.head);

	if (change->rejected || is_remembered(change) ||
	    !is_allowed(change, &state, record->created))
		os_violation("%s of %s must not take effect at position %" PRIu64,
			     methods[change->action], model.streams[change->stream].name,
			     record->position);
	apply(change, &state, record->created);
	state.since = change->position = record->position;
	model_change_state(change->stream, &state);
	for (uint64_t version = 1; version < model_first_visible(&state); version++) {
		struct whole_record *event =
			&model.records[model_position(change->stream, version)];

		if (event->withheld_at == 0)
			event->withheld_at = record->position;
	}
	os_trace("position %" PRIu64 ": %s is %s, versions %" PRIu64 " to %" PRIu64, state.since,
		 model.streams[change->stream].name, model_life_name(state.life), state.kept_from,
		 state.version);
}

/* ---- responses ---- */

/* At the position of the response, the stream must be in a state that the request would not change. */
static void check_result(const struct call *call, const struct change *change)
{
	uint64_t position = field_number(call->result, "position");
	const struct whole_state *state = model_state(change->stream, position);
	struct whole_state again = *state;

	apply(change, &again, model.records[position].created);
	if (position < change->floor || again.life != state->life ||
	    again.kept_from != state->kept_from ||
	    (is_remembered(change) && position > change->position))
		os_violation("%s of %s reports success at position %" PRIu64
			     ", where it had not just taken effect",
			     call->method, model.streams[change->stream].name, position);
	if (change->action == LIFE_TRUNCATE)
		call_expect(call, "first_version", state->kept_from);
	else
		call_expect(call, "version", state->version);
	if (change->action == LIFE_DELETE)
		call_expect(call, "undelete_until", (uint64_t)state->undelete_until);
}

static bool is_rejected(const struct call *call, const void *arg, uint64_t head)
{
	const struct change *change = arg;

	if (is_remembered(change) && change->position <= head)
		return false;
	return is_reason(call->code, change, model_state(change->stream, head), model.latest_ns);
}

/* The change must have taken effect directly after its document, unless the stream had no events to truncate. */
static void check_document(const struct call *call, const struct change *change)
{
	uint64_t position = field_number(call->result, "position");
	uint64_t last = change->position != 0 ? change->position : position;
	const struct whole_state *state = model_state(change->stream, last);
	struct whole_state again = *state;

	if (change->action == LIFE_DELETE || state->life == WHOLE_LIVE)
		apply(change, &again, model.records[last].created);
	if (last - position > 1 || again.life != state->life || again.kept_from != state->kept_from)
		os_violation("%s of %s has not taken effect with its document at position %" PRIu64,
			     methods[change->action], model.streams[change->stream].name, position);
}

void document_take_record(const struct record *record)
{
	struct whole_record *document = &model.records[record->position];
	uint32_t stream = model_find_stream(
		span_of(record->stream.data + strlen("$$"), record->stream.size - strlen("$$")));

	if (stream == WHOLE_STREAMS_MAX)
		return;
	document->describes = UINT64_C(1) << stream;
	if (!model_read_marker(record->data, &document->document))
		os_violation("position %" PRIu64 " has a metadata document that nobody wrote",
			     record->position);
}

static void add_document_arguments(struct call *call, const struct change *change)
{
	uint8_t id[ANNAL_ID_BYTES], marker[WHOLE_MARKER_BYTES];

	model_write_marker(WHOLE_MARKER_DOCUMENT + (uint32_t)(change - changes), marker);
	mp_write_bin(call_add(call, "data"), span_of(marker, sizeof marker));
	memcpy(id, change->id, sizeof id);
	id[sizeof id - 2] ^= METADATA_LIFE_MASK;
	mp_write_bin(call_add(call, "id"), span_of(id, sizeof id));
	if (change->action == LIFE_TRUNCATE)
		call_add_number(call, "truncate_before", change->before);
	else
		mp_write_bool(call_add(call, "delete"), true);
	if (change->expected != 0)
		call_add_number(call, "expected_stream_version", change->expected);
}

static void add_arguments(struct call *call, const struct change *change)
{
	mp_write_bin(call_add(call, "id"), span_of(change->id, sizeof change->id));
	if (change->action == LIFE_TRUNCATE)
		call_add_number(call, "before", change->before);
	if (change->expected != 0)
		call_add_number(call, "expected_version", change->expected);
}

/* Returns false if the outcome is unknown. */
static bool send_change(struct whole_client *client, struct change *change, bool is_retry)
{
	struct call call;

	call_init(&call, client, change->has_document ? "metadata_put" : methods[change->action]);
	call_add_text(&call, "stream", model.streams[change->stream].name);
	(change->has_document ? add_document_arguments : add_arguments)(&call, change);
	bool decided = call_write(&call);

	if (decided && call.code == ANNAL_OK)
		(change->has_document ? check_document : check_result)(&call, change);
	else if (decided)
		call_check_rejection(&call, is_rejected, change);
	change->rejected = call.code != ANNAL_OK && !call.unknown && !is_retry;
	if (change->rejected && is_remembered(change))
		os_violation("%s was reported as failed and is stored at position %" PRIu64,
			     call.method, change->position);
	return !call.unknown;
}

/* ---- the workload ---- */

static uint32_t draw_deleted_stream(void)
{
	uint32_t first = model_draw_stream(1000);

	for (uint32_t i = 0; i < model.streams_count; i++) {
		uint32_t stream = (first + i) % model.streams_count;

		if (model_state(stream, model.head)->life == WHOLE_DELETED)
			return stream;
	}
	return first;
}

void client_change_lifecycle(struct whole_client *client)
{
	static const enum life_action actions[] = {LIFE_TRUNCATE, LIFE_TRUNCATE, LIFE_TRUNCATE,
						   LIFE_DELETE,   LIFE_DELETE,   LIFE_UNDELETE,
						   LIFE_UNDELETE, LIFE_TOMBSTONE};
	struct change *change = &changes[changes_count++];

	ASSERT(changes_count < CHANGES_MAX);
	annal_new_id(change->id);
	change->action = actions[os_between(0, sizeof actions / sizeof actions[0] - 1)];
	change->stream =
		change->action == LIFE_UNDELETE ? draw_deleted_stream() : model_draw_stream(250);
	/* A retired stream gets few new events, so it stays empty long enough to be collected. */
	if ((change->action == LIFE_TOMBSTONE || os_chance(300)) &&
	    !model_retire_stream(change->stream))
		change->action = LIFE_TRUNCATE;
	uint64_t version = model_state(change->stream, model.floor)->version;

	change->before = os_between(1, version + 1 + version / 4);
	change->expected = change->action != LIFE_UNDELETE && os_chance(200) ? version : 0;
	change->floor = model.floor;
	change->has_document = change->action <= LIFE_DELETE && os_chance(300);
	for (unsigned i = 0; i < ATTEMPTS && !os.violated; i++)
		if (send_change(client, change, i > 0) && (change->rejected || os_chance(900)))
			return;
}
