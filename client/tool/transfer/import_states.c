/*
 * Checks and stores the states of an import (states.h). Each line takes the steps below, and skips those that an earlier run has
 * completed. The lines of a batch take each step together.
 *
 * No step deletes an event that is not the file's: only a stream without other readable events is truncated, deleted or
 * tombstoned, and the checking pass rejects a policy for streams that are not the file's.
 */
#include "client/tool/transfer/import_inside.h"

#include "base/memory.h"
#include "base/mp_tree.h"
#include "base/uuid.h"
#include "client/c/client.h"

enum ending { ENDING_NONE, ENDING_EMPTIED, ENDING_DELETED, ENDING_TOMBSTONED, ENDINGS };

struct state {
	const struct batch_event *event;
	const uint8_t *bytes;
	const char *name;
	enum ending ending;
	json_int_t max_age_s, max_count, snapshot_version;
	json_int_t kept; /* -1: all of the stream's lines count */
	char snapshot_type[LIMIT_TYPE_BYTES + 1];
	uint64_t version; /* the store's, for a line with `kept` */

	/* What is left to do. */
	bool needs_stream, needs_truncation, needs_ending, needs_snapshot, needs_policy;
	bool has_written;
	const char *problem; /* why the line is rejected */
};

static bool read_state(const struct tool_line *line, const uint8_t *bytes, struct state *state)
{
	static const char *const types[ENDINGS] = {"live", "emptied", "deleted", "tombstoned"};
	json_t *json =
		json_loadb((const char *)bytes + line->metadata_at, line->metadata_size, 0, NULL);
	const char *snapshot_type = "";

	*state = (struct state){.bytes = bytes,
				.name = tool_line_subject(line, bytes),
				.kept = -1,
				.version = line->version};
	const bool is_valid =
		json_unpack(json, "{s?I, s?I, s?I, s?I, s?s!}", "kept", &state->kept, "max_age_s",
			    &state->max_age_s, "max_count", &state->max_count, "snapshot_version",
			    &state->snapshot_version, "snapshot_type", &snapshot_type) == 0 &&
		snprintf(state->snapshot_type, sizeof state->snapshot_type, "%s", snapshot_type) <=
			(int)LIMIT_TYPE_BYTES;

	json_decref(json);
	while (state->ending < ENDINGS &&
	       strcmp((const char *)bytes + line->type_at, types[state->ending]) != 0)
		state->ending++;
	return is_valid && state->ending < ENDINGS;
}

const char *import_state_problem(const struct tool_line *line, const uint8_t *bytes)
{
	struct state state;

	if (!read_state(line, bytes, &state) || (uint64_t)state.max_age_s > LIMIT_RETENTION_AGE_S ||
	    (uint64_t)state.max_count > LIMIT_FIRST_VERSION ||
	    (uint64_t)state.snapshot_version > line->version ||
	    (state.kept != -1 &&
	     ((uint64_t)state.kept >= line->version || state.snapshot_version > 0 ||
	      (state.kept == 0) == (state.ending == ENDING_NONE))) ||
	    line->version > LIMIT_FIRST_VERSION ||
	    (line->version == 0 ? state.ending != ENDING_NONE
				: line->kind == TOOL_LINE_CATEGORY_STATE))
		return "this is not a state as `annal export` writes it; restore the line, or "
		       "remove it";
	return NULL;
}

/* ---- the steps: each prepares a call unless it has nothing to do, and then takes the call's result ---- */

static struct buffer *begin(struct tool_call *call, const char *method, const struct state *state,
			    uint32_t more_pairs)
{
	struct buffer *params = tool_call_leader(call, method);

	mp_write_map(params, 1 + more_pairs);
	mp_put_string(params,
		      state->event->line.kind == TOOL_LINE_CATEGORY_STATE ? "category" : "stream",
		      state->name);
	return params;
}

static void get_stream(struct import *, struct state *state, struct tool_call *call)
{
	if (state->ending != ENDING_NONE || state->snapshot_version > 0 || state->kept >= 0)
		(void)begin(call, "stream_info", state, 0);
}

static void take_stream(struct import *import, struct state *state, const struct tool_call *call)
{
	MP_UNPACK(info, buffer_span(&call->result));
	const uint64_t version = tool_call_number(call, "version");
	const bool is_tombstoned = mp_equals(mp_get(info, "state"), "tombstoned");
	const bool is_deleted = mp_equals(mp_get(info, "state"), "deleted");

	state->needs_stream = version == 0 && state->ending != ENDING_NONE;
	state->needs_ending = state->ending == ENDING_TOMBSTONED
				      ? !is_tombstoned
				      : state->ending == ENDING_DELETED && !is_deleted;
	state->needs_snapshot = state->snapshot_version > 0;
	if (state->kept >= 0 && version > 0) {
		state->version = version;
		state->needs_truncation = tool_call_number(call, "count") > (uint64_t)state->kept;
	} else if (state->ending == ENDING_NONE && state->kept < 0) {
		if (version < state->event->line.version ||
		    map_get(&import->renumbered, span_of_string(state->name)) != NULL)
			state->problem = "the store does not have this stream's events at the "
					 "file's versions, so its snapshot would be wrong";
	} else if (version > 0 && !(is_tombstoned && state->ending == ENDING_TOMBSTONED) &&
		   (version != state->event->line.version || tool_call_number(call, "count") > 0)) {
		state->problem = IMPORT_OTHER_EVENTS;
	}
}

static void get_policy(struct import *, struct state *state, struct tool_call *call)
{
	if (state->max_age_s + state->max_count > 0)
		mp_put_bool(begin(call, "retention_get", state, 1), "own", true);
}

static void take_policy(struct import *, struct state *state, const struct tool_call *call)
{
	const uint64_t max_age_s = tool_call_number(call, "max_age_s");
	const uint64_t max_count = tool_call_number(call, "max_count");

	state->needs_policy =
		max_age_s != (uint64_t)state->max_age_s || max_count != (uint64_t)state->max_count;
	if (state->needs_policy && tool_call_number(call, "revision") > 0)
		state->problem = "the store has changed or removed this retention policy, or has "
				 "another. Use --skip-bad to keep it as it is";
}

static void get_snapshot(struct import *, struct state *state, struct tool_call *call)
{
	if (state->needs_snapshot && !state->needs_stream)
		(void)begin(call, "snapshot_get", state, 0);
}

static void take_snapshot(struct import *, struct state *state, const struct tool_call *call)
{
	state->needs_snapshot = call->error.code != ANNAL_OK;
}

static void put_stream(struct import *, struct state *state, struct tool_call *call)
{
	if (!state->needs_stream)
		return;
	struct buffer *params = begin(call, "stream_truncate", state, 3);

	mp_put_u64(params, "before", state->event->line.version + 1);
	mp_put_bool(params, "unwritten", true);
	mp_put_bin(params, "id", span_of(state->event->line.id, ANNAL_ID_BYTES));
}

static void put_truncation(struct import *, struct state *state, struct tool_call *call)
{
	if (!state->needs_truncation)
		return;
	struct buffer *params = begin(call, "stream_truncate", state, 2);

	mp_put_u64(params, "before", state->version + 1 - (uint64_t)state->kept);
	mp_put_u64(params, "expected_version", state->version);
}

static void put_ending(struct import *, struct state *state, struct tool_call *call)
{
	const char *method = state->ending == ENDING_DELETED ? "stream_delete" : "stream_tombstone";

	if (state->needs_ending)
		mp_put_u64(begin(call, method, state, 1), "expected_version", state->version);
}

/* If the store had the stream before, an erasure may be why its snapshot is missing. `head` then keeps the data from coming back. */
static void put_snapshot(struct import *import, struct state *state, struct tool_call *call)
{
	if (!state->needs_snapshot)
		return;
	const struct tool_line *line = &state->event->line;
	const bool is_known = import_check_had_stream(import, state->name);
	struct buffer *params = begin(call, "snapshot_put", state, is_known ? 4 : 3);

	mp_put_i64(params, "version", state->snapshot_version);
	mp_put_string(params, "type", state->snapshot_type);
	mp_put_bin(params, "data", span_of(state->bytes + line->data_at, line->data_size));
	if (is_known)
		mp_put_u64(params, "head", 0);
}

static void put_policy(struct import *, struct state *state, struct tool_call *call)
{
	if (!state->needs_policy)
		return;
	struct buffer *params = begin(call, "retention_put", state,
				      2u + (state->max_age_s > 0) + (state->max_count > 0));
	uint8_t id[ANNAL_ID_BYTES];

	uuid7_generate(id); /* for retries */
	mp_put_bin(params, "id", span_of(id, sizeof id));
	mp_put_u64(params, "if_revision", 0);
	if (state->max_age_s > 0)
		mp_put_i64(params, "max_age_s", state->max_age_s);
	if (state->max_count > 0)
		mp_put_i64(params, "max_count", state->max_count);
}

static const struct step {
	void (*prepare)(struct import *import, struct state *state, struct tool_call *call);
	/* NULL for a write */
	void (*take)(struct import *import, struct state *state, const struct tool_call *call);
} steps[] = {{get_stream, take_stream}, {get_policy, take_policy}, {get_snapshot, take_snapshot},
	     {put_stream, NULL},        {put_truncation, NULL},    {put_ending, NULL},
	     {put_snapshot, NULL},      {put_policy, NULL}};

#define REPORTED "" /* as a problem */

static void take_outcome(struct import *import, const struct step *step, struct state *state,
			 const struct tool_call *call)
{
	const enum annal_code code = call->error.code;

	if (step->take != NULL &&
	    (code == ANNAL_OK || code == ANNAL_NOT_FOUND || code == ANNAL_STREAM_NOT_FOUND)) {
		step->take(import, state, call);
	} else if (code == ANNAL_OK) {
		state->has_written = true;
	} else if (code == ANNAL_CONDITION_FAILED) {
		state->problem =
			"the store lacks this snapshot, and an erasure may have removed it. "
			"Use --skip-bad to leave it out, or store it with `annal snapshot put`";
	} else {
		import_tell_rejected(import, state->event->number, code, call->error.message,
				     state->name);
		state->problem = REPORTED;
	}
	if (state->problem != NULL && state->problem[0] != '\0')
		import_tell_bad(import, state->event->number, "%s: %s", state->name,
				state->problem);
}

static void take_step(struct import *import, const struct step *step, struct state *states,
		      uint32_t count)
{
	uint32_t calls = 0;

	for (uint32_t i = 0; i < count && !import->stop; i++) {
		struct tool_call *call = &import->calls[calls];

		call->is_due = false;
		if (states[i].problem == NULL)
			step->prepare(import, &states[i], call);
		call->index = i;
		calls += call->is_due;
	}
	import_call_all(import, calls);
	for (uint32_t i = 0; i < calls && !import->stop; i++)
		take_outcome(import, step, &states[import->calls[i].index], &import->calls[i]);
}

void import_states(struct import *import)
{
	struct batch *batch = import->sending;
	struct state *states = memory_zeroed(batch->count - batch->done, sizeof *states);
	uint32_t count = 0;

	for (struct batch_event *event = &batch->events[batch->done];
	     event < &batch->events[batch->count] && tool_line_is_state(&event->line); event++) {
		(void)read_state(&event->line, batch->bytes.data, &states[count]);
		states[count++].event = event;
		event->match = MATCH_SETTLED;
	}
	for (size_t i = 0; i < sizeof steps / sizeof steps[0]; i++)
		take_step(import, &steps[i], states, count);
	for (uint32_t i = 0; i < count && !import->stop; i++)
		if (states[i].problem == NULL)
			++*(states[i].has_written ? &import->stored : &import->duplicates);
	memory_free(states);
}

/* ---- the checking pass ---- */

bool import_state_creates_stream(const struct tool_line *line, const uint8_t *bytes)
{
	struct state state;

	return read_state(line, bytes, &state) && state.ending != ENDING_NONE && state.kept < 0;
}

/* Returns a problem if the store has a stream in this category that is not the file's. */
static const char *check_streams(struct import *import, const char *category)
{
	struct annal_list list = {.category = category, .limit = LIMIT_NAMES};
	struct annal_names *page = NULL;
	const char *problem = NULL;

	do {
		struct annal_names *previous = page;

		page = NULL;
		if (annal_list_streams(import->tool->client, &list, &page) != ANNAL_OK)
			problem = annal_client_error(import->tool->client)->message;
		annal_names_free(previous);
		if (problem != NULL)
			break;
		for (size_t i = 0; i < page->count && problem == NULL; i++)
			if (!import_check_is_imported(import, decode_span(page->items[i].name),
						      page->items[i].number))
				problem = IMPORT_OTHER_EVENTS;
		list.after = page->next;
	} while (!page->end && problem == NULL);
	annal_names_free(page);
	return problem;
}

bool import_state_check(struct import *import, const struct batch_event *event,
			const struct tool_probe *probe)
{
	const bool is_stream = event->line.kind == TOOL_LINE_STREAM_STATE;
	struct state state;

	(void)read_state(&event->line, import->filling->bytes.data, &state);
	state.event = event;
	if (is_stream && probe->code == ANNAL_OK &&
	    (probe->version == 0 ||
	     ((state.ending == ENDING_NONE || state.kept >= 0) &&
	      import_check_is_imported(import, span_of_string(state.name), probe->version))))
		return true;
	take_step(import, &steps[0], &state, 1);
	take_step(import, &steps[1], &state, 1);
	if (state.problem != NULL || import->stop)
		return false;
	if (!is_stream && state.needs_policy)
		state.problem = check_streams(import, state.name);
	else if (state.needs_truncation ||
		 (state.ending == ENDING_NONE && (state.needs_policy || state.needs_snapshot)))
		state.problem = IMPORT_OTHER_EVENTS;
	if (state.problem != NULL)
		import_tell_bad(import, event->number, "%s: %s", state.name, state.problem);
	return state.problem == NULL;
}
