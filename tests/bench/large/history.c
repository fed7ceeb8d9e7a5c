#include "tests/bench/large/history.h"

#include "base/bytes.h"

#include <inttypes.h>
#include <stdio.h>

#define TAGS 10000u

uint64_t history_mix(uint64_t value)
{
	value = (value + 1) * UINT64_C(0x9e3779b97f4a7c15);
	value = (value ^ (value >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
	value = (value ^ (value >> 27)) * UINT64_C(0x94d049bb133111eb);
	return value ^ (value >> 31);
}

void history_name_stream(uint64_t stream, char name[HISTORY_NAME_BYTES])
{
	snprintf(name, HISTORY_NAME_BYTES, "order-%014" PRIx64, history_mix(stream) >> 8);
}

void history_name_tag(uint64_t stream, char name[HISTORY_NAME_BYTES])
{
	snprintf(name, HISTORY_NAME_BYTES, "c:%" PRIu64, history_mix(stream) % TAGS);
}

static void make_id(uint64_t number, bool random, uint8_t id[UUID_BYTES])
{
	uint64_t ordered = (UINT64_C(1700000000000) + number / 500) << 16 | number % 500;

	bytes_set_be64(id, random ? history_mix(number) : ordered);
	bytes_set_be64(id + 8, history_mix(~number));
	id[6] = (uint8_t)((random ? 0x40 : 0x70) | (id[6] & 0x0f));
	id[8] = (uint8_t)(0x80 | (id[8] & 0x3f));
}

void history_make_event(struct history_event *event, uint64_t number, uint64_t stream,
			bool random_id)
{
	static const char *const types[] = {"placed", "paid", "packed", "sent"};

	make_id(number, random_id, event->id);
	bytes_set_be64(event->data, history_mix(number + 1));
	bytes_set_be64(event->data + 8, number);
	event->type = types[history_mix(number) % 4];
	history_name_stream(stream, event->stream);
	history_name_tag(stream, event->tag);
}

void history_get(struct history_event *event, uint64_t number)
{
	uint64_t stream = number / HISTORY_STREAMS / HISTORY_STREAM_EVENTS * HISTORY_STREAMS +
			  number / HISTORY_RUN_EVENTS % HISTORY_STREAMS;

	history_make_event(event, number, stream, number % 2 == 1);
}
