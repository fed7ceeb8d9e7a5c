/* The model's names, events and streams: what each event must contain, and at which heads it can be read. */
#include "base/checksum.h"
#include "tests/sim/whole/whole.h"

#include <stdio.h>
#include <string.h>

#define MARKER_SECOND 0x5e
#define NUMBER_DIGITS 4 /* of six bits */
#define BEFORE_MARKER "{\"m\":\""
#define PATTERN_SHIFT 256

struct whole_model model;

static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/* Event data after the marker is a part of this pattern, which contains no marker. */
static uint8_t pattern[PATTERN_SHIFT + WHOLE_DATA_BYTES];

void model_begin(void)
{
	static const struct whole_state absent = {.kept_from = 1};

	model = (struct whole_model){
		.events = memory_zeroed(WHOLE_EVENTS_MAX, sizeof *model.events),
		.appends = memory_zeroed(WHOLE_APPENDS_MAX, sizeof *model.appends),
		.records = memory_zeroed(WHOLE_RECORDS_MAX, sizeof *model.records),
		.streams_count = (uint32_t)whole.limits.streams,
	};
	for (uint32_t i = 0; i < WHOLE_STREAMS_MAX; i++) {
		struct whole_stream *stream = &model.streams[i];

		snprintf(stream->name, sizeof stream->name, "%s-%u",
			 model_category_name(i % WHOLE_CATEGORIES), i);
		snprintf(stream->owner_tag, sizeof stream->owner_tag, "owner:%02u", i);
		buffer_append(&stream->states, &absent, sizeof absent);
	}
	for (uint32_t i = 0; i < model.streams_count; i++)
		model.slots[i] = i;
	for (size_t i = 0; i < sizeof pattern; i++)
		pattern[i] = (uint8_t)digits[(i * 7 + i / 64 % 4 * i) % 64];
}

/* ---- names ---- */

const char *model_category_name(uint32_t category)
{
	static const char *const names[WHOLE_CATEGORIES] = {"Order", "User"};

	return names[category];
}

const char *model_type_name(uint32_t type)
{
	static const char *const names[WHOLE_TYPES] = {"Opened", "Changed", "Closed"};

	return names[type];
}

const char *model_tag_name(const struct whole_event *event)
{
	static const char *const names[WHOLE_TAGS + 1] = {"k:0", "k:1", "k:2", "k:3", NULL};

	return event->tag == WHOLE_TAG_OWNER ? model.streams[event->stream].owner_tag
					     : names[event->tag];
}

const char *model_life_name(enum whole_life life)
{
	static const char *const names[] = {"none", "live", "deleted", "tombstoned"};

	return names[life];
}

uint32_t model_find_stream(struct span name)
{
	uint32_t stream = 0;

	while (stream < WHOLE_STREAMS_MAX && !span_equal_string(name, model.streams[stream].name))
		stream++;
	return stream;
}

uint32_t model_draw_stream(unsigned any)
{
	if (os_chance(any))
		return (uint32_t)os_between(0, model.streams_count - 1);
	return model.slots[os_between(0, whole.limits.streams - 1)];
}

bool model_retire_stream(uint32_t stream)
{
	for (uint32_t i = 0; i < whole.limits.streams; i++) {
		if (model.slots[i] != stream)
			continue;
		if (model.streams_count == WHOLE_STREAMS_MAX)
			return false;
		model.slots[i] = model.streams_count++;
	}
	return true;
}

/* ---- event data ---- */

void model_write_marker(uint32_t number, uint8_t into[WHOLE_MARKER_BYTES])
{
	uint64_t check = checksum64_seeded(&number, sizeof number, 1);

	into[0] = WHOLE_MARKER_FIRST;
	into[1] = MARKER_SECOND;
	for (unsigned i = 0; i < NUMBER_DIGITS; i++) {
		into[2 + i] = (uint8_t)digits[number >> 6 * i & 63];
		into[2 + NUMBER_DIGITS + i] = (uint8_t)digits[check >> 6 * i & 63];
	}
}

bool model_read_marker(struct span bytes, uint32_t *number)
{
	uint8_t marker[WHOLE_MARKER_BYTES];

	if (bytes.size < sizeof marker || bytes.data[1] != MARKER_SECOND)
		return false;
	*number = 0;
	for (unsigned i = 0; i < NUMBER_DIGITS; i++) {
		const char *digit = memchr(digits, bytes.data[2 + i], 64);

		if (digit == NULL)
			return false;
		*number |= (uint32_t)(digit - digits) << 6 * i;
	}
	model_write_marker(*number, marker);
	return memcmp(marker, bytes.data, sizeof marker) == 0;
}

bool model_read_event_marker(struct span data, uint32_t *number)
{
	const size_t offset = strlen(BEFORE_MARKER);

	return data.size > offset &&
	       model_read_marker(span_of(data.data + offset, data.size - offset), number);
}

static uint8_t *put(uint8_t *at, struct span bytes)
{
	memcpy(at, bytes.data, bytes.size);
	return at + bytes.size;
}

static size_t fill_data(const struct whole_event *event, bool is_masked, uint8_t *into)
{
	uint32_t number = (uint32_t)(event - model.events);
	uint8_t *at = put(into, span_of_string(is_masked ? "{\"m\":null" : BEFORE_MARKER));

	ASSERT(event->size >= WHOLE_DATA_BYTES_MIN && event->size <= WHOLE_DATA_BYTES);
	if (!is_masked) {
		model_write_marker(number, at);
		at = put(at + WHOLE_MARKER_BYTES, span_of_string("\""));
	}
	at = put(at, span_of_string(", \"o\":\""));
	at = put(at, span_of_string(model.streams[event->stream].owner_tag + strlen("owner:")));
	at = put(at, span_of_string("\", \"p\":\""));
	at = put(at, span_of(pattern + number % PATTERN_SHIFT, event->size - WHOLE_DATA_BYTES_MIN));
	return (size_t)(put(at, span_of_string("\"}")) - into);
}

size_t model_fill_data(const struct whole_event *event, uint8_t into[WHOLE_DATA_BYTES])
{
	return fill_data(event, false, into);
}

/* ---- streams ---- */

const struct whole_state *model_state(uint32_t stream, uint64_t head)
{
	struct whole_stream *of = &model.streams[stream];
	const struct whole_state *states = WHOLE_ITEMS(of->states, struct whole_state);
	size_t count = WHOLE_COUNT(of->states, struct whole_state);
	size_t at = of->last_found;

	/* Almost all lookups are for the same head as the one before, or one close to it. */
	while (states[at].since > head)
		at--;
	while (at + 1 < count && states[at + 1].since <= head)
		at++;
	of->last_found = at;
	return &states[at];
}

uint64_t model_first_visible(const struct whole_state *state)
{
	return state->life == WHOLE_LIVE ? state->kept_from : state->version + 1;
}

uint64_t model_position(uint32_t stream, uint64_t version)
{
	ASSERT(version >= 1 && version <= WHOLE_COUNT(model.streams[stream].positions, uint64_t));
	return WHOLE_ITEMS(model.streams[stream].positions, uint64_t)[version - 1];
}

void model_change_state(uint32_t stream, const struct whole_state *state)
{
	const struct whole_state before = *model_state(stream, state->since);

	if (state->version > before.version)
		buffer_append(&model.streams[stream].positions, &state->since, sizeof state->since);
	buffer_append(&model.streams[stream].states, state, sizeof *state);
	for (uint64_t version = model_first_visible(&before); version < model_first_visible(state);
	     version++) {
		struct whole_record *record = &model.records[model_position(stream, version)];

		if (record->hidden_at == 0)
			record->hidden_at = state->since;
	}
}

bool model_is_visible(uint64_t position, uint64_t head)
{
	const struct whole_record *record = &model.records[position];

	if (position > head || record->event == NULL)
		return false;
	return record->hidden_at == 0 || record->hidden_at > head ||
	       record->version >= model_first_visible(model_state(record->event->stream, head));
}

bool model_was_visible(uint64_t position, uint64_t floor)
{
	for (uint64_t head = floor; head <= model.head; head++)
		if (model_is_visible(position, head))
			return true;
	return false;
}

bool model_was_deliverable(uint64_t position, uint64_t floor)
{
	const struct whole_record *record = &model.records[position];

	return model_was_visible(position, floor) ||
	       (record->is_counted && (record->withheld_at == 0 || record->withheld_at > floor));
}

bool model_is_collectable(uint64_t position, uint64_t head)
{
	const struct whole_record *record = &model.records[position];

	if (record->event == NULL)
		return false;
	const struct whole_state *state = model_state(record->event->stream, head);
	int64_t now = model.records[head].created;

	if (record->written >= now - WHOLE_HOUR_NS)
		return false;
	return record->version < state->kept_from ||
	       (state->life != WHOLE_LIVE && state->undelete_until < now);
}

/* ---- what a program received ---- */

static bool is_text(struct annal_bytes bytes, const char *text)
{
	return span_equal_string(span_of(bytes.data, bytes.size), text);
}

static bool is_same_event(const struct whole_record *record, const struct annal_event *event)
{
	static const uint8_t no_id[ANNAL_ID_BYTES];
	const struct whole_event *wanted = record->event;

	return event->version == record->version && event->created_ns == record->created &&
	       is_text(event->stream, model.streams[wanted->stream].name) &&
	       is_text(event->type, model_type_name(wanted->type)) &&
	       (memcmp(wanted->id, no_id, sizeof no_id) == 0 ||
		memcmp(wanted->id, event->id, sizeof event->id) == 0);
}

/* A node may apply an erasure that is after the head of a response, but it must apply all up to that head. */
static const char *data_problem(const struct whole_record *record, const struct annal_event *event,
				uint64_t floor)
{
	uint8_t data[WHOLE_DATA_BYTES];

	if (event->data.size == 0)
		return record->emptied_at != 0 ? NULL : "lacks data that nobody erased";
	bool is_masked = record->masked_at != 0 && event->data.size != record->event->size;
	uint64_t gone_at = is_masked ? record->emptied_at : record->data_erased_at;

	if (gone_at != 0 && gone_at <= floor)
		return "has data that was erased";
	if (is_masked)
		whole_saw(WHOLE_SEEN_READ_ERASED);
	size_t size = fill_data(record->event, is_masked, data);

	return event->data.size == size && memcmp(event->data.data, data, size) == 0
		       ? NULL
		       : "has data that nobody appended";
}

static const char *tags_problem(const struct whole_record *record, const struct annal_event *event,
				uint64_t floor)
{
	const char *tag = model_tag_name(record->event);
	const size_t own = tag != NULL;
	const size_t least =
		own + (record->tagged_at != 0 &&
		       (record->tagged_at <= floor || record->tagged_at == event->position));

	if (event->tags_count == 0 && record->tags_erased_at != 0)
		return NULL;
	if (event->tags_count < least)
		return "lacks a tag that nobody erased";
	if (record->tags_erased_at != 0 && record->tags_erased_at <= floor)
		return "has a tag that was erased";
	if (event->tags_count > own + (record->tagged_at != 0) ||
	    (tag != NULL && !is_text(event->tags[0], tag)))
		return "has a tag that nobody appended";
	if (event->tags_count == own)
		return NULL;
	whole_saw(WHOLE_SEEN_READ_TAGGED);
	return is_text(event->tags[own], model.streams[record->event->stream].owner_tag)
		       ? NULL
		       : "has gained a wrong tag";
}

const struct whole_record *model_check_event(const char *who, const struct annal_event *event,
					     uint64_t floor)
{
	const struct whole_record *record =
		&model.records[event->position <= model.head ? event->position : 0];
	const char *problem = NULL;

	if (record->event == NULL || !is_same_event(record, event))
		problem = "is not the event that the log has there";
	if (problem == NULL)
		problem = data_problem(record, event, floor);
	if (problem == NULL)
		problem = tags_problem(record, event, floor);
	if (problem != NULL) {
		os_violation("%s got an event at position %" PRIu64 " that %s", who,
			     event->position, problem);
		return NULL;
	}
	if (event->data.size == 0)
		whole_saw(WHOLE_SEEN_READ_ERASED);
	return record;
}
