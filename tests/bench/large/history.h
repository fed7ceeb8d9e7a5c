/*
 * The events of the large-store benchmark. Each event is a function of its number, so a fill can be resumed, and
 * readers know which streams exist.
 *
 * A thousand streams with random names take turns to receive two events, until each has 20. Then the next thousand
 * begin. All events of a stream have the same one of 10,000 tags. Every second event has a random ID.
 */
#ifndef TESTS_BENCH_LARGE_HISTORY_H
#define TESTS_BENCH_LARGE_HISTORY_H

#include "base/uuid.h"

#define HISTORY_STREAMS       1000u
#define HISTORY_STREAM_EVENTS 20u
#define HISTORY_RUN_EVENTS    2u
#define HISTORY_NAME_BYTES    24u

struct history_event {
	uint8_t id[UUID_BYTES], data[16];
	const char *type;
	char stream[HISTORY_NAME_BYTES], tag[HISTORY_NAME_BYTES];
};

/* Returns a pseudorandom number that is different for each input (SplitMix64). */
uint64_t history_mix(uint64_t value);
void history_name_stream(uint64_t stream, char name[HISTORY_NAME_BYTES]);
void history_name_tag(uint64_t stream, char name[HISTORY_NAME_BYTES]);
/* Makes an event like those of the history, for any stream. */
void history_make_event(struct history_event *event, uint64_t number, uint64_t stream,
			bool random_id);
/* Makes the history's event with this number, counted from 0. */
void history_get(struct history_event *event, uint64_t number);

#endif
