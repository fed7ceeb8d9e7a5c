/* The reads that return no page: counts, single events, stream metadata, lists and times. Each must agree with the model. */
#include "tests/sim/whole/whole_call.h"

#include <string.h>

static uint64_t head_of(const struct call *call)
{
	return field_number(call->result, "head");
}

/* Sends a read that nothing in the store can make fail. */
static bool read_result(struct call *call)
{
	if (!call_read(call))
		return false;
	if (call->code != ANNAL_OK)
		os_violation("%s fails: %.200s", call->method, call->error->message);
	return call->code == ANNAL_OK;
}

/* ---- counts ---- */

static uint64_t count_matches(unsigned kind, uint32_t name, uint64_t head)
{
	uint64_t count = 0;

	for (uint64_t position = 1; position <= head; position++)
		count += model_matches(kind, name, position, head) &&
			 model_is_visible(position, head);
	return count;
}

/* Returns how many of those events have lost the tag that they match by to an erasure after `head`. */
static uint64_t count_erased_later(unsigned kind, uint32_t name, uint64_t head)
{
	uint64_t count = 0;

	for (uint64_t position = 1; position <= head; position++)
		count += model_matches(kind, name, position, head) &&
			 !model_matches(kind, name, position, model.head) &&
			 model_is_visible(position, head);
	return count;
}

static uint64_t count_with_later_tags(unsigned kind, uint32_t name, uint64_t head)
{
	uint64_t count = 0;

	for (uint64_t position = 1; position <= head; position++)
		count += model_may_match(kind, name, position, head) &&
			 model_is_visible(position, head);
	return count;
}

static void get_count(struct whole_client *client, uint32_t stream)
{
	unsigned kind = (unsigned)os_between(0, WHOLE_QUERIES - 1);
	struct call call;

	call_init(&call, client, "count");
	call_add_query(&call, kind, stream);
	if (!read_result(&call))
		return;
	uint64_t wanted = count_matches(kind, stream, head_of(&call));
	uint64_t got = field_number(call.result, "count");

	if ((got > wanted && got > count_with_later_tags(kind, stream, head_of(&call))) ||
	    (got < wanted && wanted - got > count_erased_later(kind, stream, head_of(&call))))
		call_expect(&call, "count", wanted);
}

/* Returns the number beside a name in a list of pairs, or UINT64_MAX if the name is not listed. */
static uint64_t listed_number(struct span list, const char *wanted)
{
	struct mp_reader reader = mp_reader_of(list);
	struct span name;
	uint64_t number = 0;
	uint32_t count = 0;

	(void)mp_read_array(&reader, &count);
	while (mp_read_array(&reader, &count) && mp_read_str(&reader, &name) &&
	       mp_read_u64(&reader, &number))
		if (span_equal_string(name, wanted))
			return number;
	return UINT64_MAX;
}

static void check_listed(const struct call *call, const char *list, const char *name,
			 uint64_t wanted)
{
	uint64_t got = listed_number(field_raw(call->result, list), name);

	if (got != wanted)
		os_violation("%s has %" PRId64 " for %s at head %" PRIu64 ", the model %" PRId64,
			     call->method, (int64_t)got, name, head_of(call), (int64_t)wanted);
}

static void get_names(struct whole_client *client, uint32_t any)
{
	bool types = any % 2 == 0;
	struct call call;

	call_init(&call, client, types ? "type_list" : "category_list");
	if (!read_result(&call))
		return;
	for (uint32_t i = 0; i < (types ? WHOLE_TYPES : WHOLE_CATEGORIES); i++) {
		uint64_t count = count_matches(types ? WHOLE_QUERY_TYPE : WHOLE_QUERY_CATEGORY, i,
					       head_of(&call));

		check_listed(&call, types ? "types" : "categories",
			     types ? model_type_name(i) : model_category_name(i),
			     count > 0 ? count : UINT64_MAX);
	}
}

/* ---- streams ---- */

static void get_streams(struct whole_client *client, uint32_t any)
{
	struct call call;

	(void)any;
	call_init(&call, client, "stream_list");
	if (!read_result(&call))
		return;
	for (uint32_t i = 0; i < model.streams_count; i++) {
		const struct whole_state *state = model_state(i, head_of(&call));

		check_listed(&call, "streams", model.streams[i].name,
			     state->life == WHOLE_LIVE ? state->version : UINT64_MAX);
	}
}

static bool is_stream_absent(const struct call *call, const void *arg, uint64_t head)
{
	return call->code == ANNAL_STREAM_NOT_FOUND &&
	       model_state(*(const uint32_t *)arg, head)->life == WHOLE_ABSENT;
}

static uint64_t created_of(uint32_t stream, uint64_t version)
{
	return (uint64_t)model.records[model_position(stream, version)].created;
}

static void get_stream_info(struct whole_client *client, uint32_t stream)
{
	struct call call;

	call_init(&call, client, "stream_info");
	call_add_text(&call, "stream", model.streams[stream].name);
	if (!call_read(&call))
		return;
	if (call.code != ANNAL_OK) {
		call_check_rejection(&call, is_stream_absent, &stream);
		return;
	}
	const struct whole_state *state = model_state(stream, head_of(&call));
	uint64_t first = model_first_visible(state);

	if (!span_equal_string(field_bytes(call.result, "state"), model_life_name(state->life))) {
		os_violation("stream_info does not say that %s is %s at head %" PRIu64,
			     model.streams[stream].name, model_life_name(state->life),
			     head_of(&call));
		return;
	}
	call_expect(&call, "version", state->version);
	call_expect(&call, "first_version", first);
	call_expect(&call, "count", state->version + 1 - first);
	call_expect(&call, "updated", created_of(stream, state->version));
	call_expect(&call, "created",
		    created_of(stream, first <= state->version ? first : state->version));
}

/* ---- single events ---- */

static bool is_unreadable(const struct call *call, const void *arg, uint64_t head)
{
	return call->code == ANNAL_NOT_FOUND && !model_is_visible(*(const uint64_t *)arg, head);
}

static void get_event(struct whole_client *client, uint32_t stream)
{
	uint64_t last = model_state(stream, model.head)->version;
	struct call call;

	if (last == 0)
		return;
	uint64_t version = os_between(1, last);
	uint64_t position = model_position(stream, version);

	call_init(&call, client, "read_event");
	if (os_chance(500)) {
		call_add_number(&call, "position", position);
	} else {
		call_add_text(&call, "stream", model.streams[stream].name);
		call_add_number(&call, "version", version);
	}
	if (!call_read(&call))
		return;
	if (call.code != ANNAL_OK) {
		call_check_rejection(&call, is_unreadable, &position);
		return;
	}
	struct span event = field_raw(call.result, "event");
	struct mp_reader reader = mp_reader_of(event);
	uint64_t erased_at = model.records[position].data_erased_at;
	uint8_t marker[WHOLE_MARKER_BYTES];
	uint32_t count = 0;
	uint64_t got = 0;

	model_write_marker((uint32_t)(model.records[position].event - model.events), marker);
	bool has_data = memmem(event.data, event.size, marker, sizeof marker) != NULL;

	if (!mp_read_array(&reader, &count) || !mp_read_u64(&reader, &got) || got != position ||
	    !model_is_visible(position, head_of(&call)) ||
	    (has_data ? erased_at != 0 && erased_at <= head_of(&call) : erased_at == 0))
		os_violation("read_event returns something else than position %" PRIu64
			     " has at head %" PRIu64,
			     position, head_of(&call));
}

/* ---- times ---- */

static void get_position_at(struct whole_client *client, uint32_t any)
{
	struct call call;

	(void)any;
	if (model.head == 0)
		return;
	int64_t time = model.records[os_between(1, model.head)].created;

	call_init(&call, client, "position_at");
	call_add_number(&call, "time", (uint64_t)time);
	if (!read_result(&call))
		return;
	uint64_t head = head_of(&call);
	uint64_t got = field_number(call.result, "position");

	/*
	 * The node may search at a later head than it reports. The model does not know which system records are readable, so it
	 * accepts any but a checkpoint.
	 */
	for (uint64_t position = 1; position <= head; position++) {
		const struct whole_record *record = &model.records[position];

		if (record->created < time || record->is_checkpoint)
			continue;
		if (position == got ? record->event == NULL || model_was_visible(position, head)
				    : record->event != NULL && record->hidden_at == 0) {
			call_expect(&call, "position", position);
			return;
		}
	}
	call_expect(&call, "position", head + 1);
}

/* ---- the workload ---- */

static void (*const lookups[])(struct whole_client *client, uint32_t stream) = {
	get_stream_info, client_get_snapshot, client_get_retention,  get_event,       get_count,
	get_names,       get_streams,         client_get_checkpoint, get_position_at,
};

#define LOOKUPS_COUNT      (sizeof lookups / sizeof lookups[0])
#define LOOKUPS_PER_STREAM 4 /* the first ones */

void client_look_up(struct whole_client *client)
{
	unsigned kind = (unsigned)os_between(0, LOOKUPS_COUNT - 1);

	lookups[kind](client, model_draw_stream(400));
}

void client_look_up_all(struct whole_client *client)
{
	for (unsigned kind = 0; kind < LOOKUPS_COUNT; kind++) {
		uint32_t count = kind < LOOKUPS_PER_STREAM ? model.streams_count : WHOLE_TYPES;

		for (uint32_t i = 0; i < count && !os.violated; i++)
			lookups[kind](client, i % model.streams_count);
	}
}
