/* Loads a history of events, and hands them out in an order that respects each stream's versions. */
#include "tests/bench/peers/history.h"

#include "base/buffer.h"
#include "base/memory.h"
#include "tests/bench/peers/work.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define READ_BYTES 65536u

static struct buffer file;
static size_t file_used;
static struct history_event *events;
static size_t events_count;
static size_t cursor; /* earlier events were handed out, or had to wait for a predecessor */
static uint64_t *acknowledged; /* the number of events, by stream */
/* Events before the cursor that no longer have to wait. Each takes the place of an append that has ended. */
static const struct history_event *ready[WORK_OPERATIONS_MAX];
static size_t ready_count;

static void read_file(const char *path)
{
	FILE *input = fopen(path, "rb");

	if (input == NULL)
		work_fail("cannot open %s: %s", path, strerror(errno));
	while (!feof(input) && !ferror(input))
		file.size += fread(buffer_reserve(&file, READ_BYTES), 1, READ_BYTES, input);
	if (ferror(input) || fclose(input) != 0)
		work_fail("cannot read %s", path);
}

static const char *take_text(void)
{
	const char *text = (const char *)file.data + file_used;
	const char *end = memchr(text, '\0', file.size - file_used);

	if (end == NULL)
		work_fail("the history is truncated; history.py prepares it");
	file_used += (size_t)(end - text) + 1;
	return text;
}

static uint32_t take_number(uint32_t limit)
{
	unsigned long number = strtoul(take_text(), NULL, 10);

	if (number >= limit)
		work_fail("the history has the number %lu where less than %u is expected", number,
			  limit);
	return (uint32_t)number;
}

static void take_event(struct history_event *event, uint32_t streams)
{
	*event = (struct history_event){.stream_number = take_number(streams)};
	event->id_hex = take_text();
	if (strlen(event->id_hex) != 2 * sizeof event->id)
		work_fail("the history has an invalid ID: %s", event->id_hex);
	for (size_t i = 0; i < sizeof event->id; i++) {
		const char digits[] = {event->id_hex[2 * i], event->id_hex[2 * i + 1], '\0'};

		event->id[i] = (uint8_t)strtoul(digits, NULL, 16);
	}
	event->stream = take_text();
	event->type = take_text();
	event->data = take_text();
	event->metadata = take_text();
	event->tags_json = take_text();
	event->whole = take_text();
	event->whole_size = strlen(event->whole);
	event->tags_count = take_number(LIMIT_TAGS + 1);
	for (uint32_t i = 0; i < event->tags_count; i++)
		event->tags[i] = take_text();
}

static void link_streams(uint32_t streams)
{
	size_t *after_last = memory_zeroed(streams, sizeof after_last[0]);

	for (size_t i = 0; i < events_count; i++) {
		size_t *seen = &after_last[events[i].stream_number];

		if (*seen > 0) {
			events[*seen - 1].successor = &events[i];
			events[i].version = events[*seen - 1].version + 1;
		}
		*seen = i + 1;
	}
	free(after_last);
}

size_t history_load(const char *path, uint32_t streams)
{
	size_t capacity = 0;

	read_file(path);
	while (file_used < file.size) {
		if (events_count == capacity) {
			capacity = 2 * capacity + 1024;
			events = memory_resize(events, capacity * sizeof events[0]);
		}
		take_event(&events[events_count++], streams);
	}
	link_streams(streams);
	acknowledged = memory_zeroed(streams, sizeof acknowledged[0]);
	return events_count;
}

const struct history_event *history_next(void)
{
	if (ready_count > 0)
		return ready[--ready_count];
	while (cursor < events_count) {
		const struct history_event *event = &events[cursor++];

		if (event->version == acknowledged[event->stream_number])
			return event;
	}
	return NULL;
}

void history_acknowledged(const struct history_event *event)
{
	acknowledged[event->stream_number]++;
	if (event->successor != NULL && event->successor < events + cursor)
		ready[ready_count++] = event->successor;
}
