/*
 * The events that the `replay` workload appends, loaded from a file that history.py prepares. The file is a sequence of
 * NUL-terminated fields: for each event, its stream's number, its ID as 32 hex digits, the strings of `struct
 * history_event` in order, the number of tags, and the tags.
 */
#ifndef TESTS_BENCH_PEERS_HISTORY_H
#define TESTS_BENCH_PEERS_HISTORY_H

#include "base/limits.h"
#include "base/uuid.h"

#include <stddef.h>
#include <stdint.h>

struct history_event {
	uint32_t stream_number;
	uint8_t id[UUID_BYTES];
	const char *id_hex;
	const char *stream, *type;
	const char *data, *metadata, *tags_json; /* JSON */
	const char *whole; /* a JSON object with all fields, for stores that have no such fields */
	size_t whole_size;
	const char *tags[LIMIT_TAGS];
	uint32_t tags_count;
	const struct history_event *successor; /* in the same stream, or NULL */
	uint64_t version;
};

/* Loads the file, and returns the number of events. They stay valid until the program exits. */
size_t history_load(const char *path, uint32_t streams);
/*
 * Returns the next event to append, or NULL if none is ready. Events come in the order of the file, except that an event
 * waits, without holding up other streams, until its predecessor in the stream is acknowledged.
 */
const struct history_event *history_next(void);
void history_acknowledged(const struct history_event *event);

#endif
