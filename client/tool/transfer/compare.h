/* Compares events that are stored with those of a file that have the same ids. */
#ifndef CLIENT_TOOL_TRANSFER_COMPARE_H
#define CLIENT_TOOL_TRANSFER_COMPARE_H

#include "client/tool/transfer/line.h"

/* Callbacks run inside annal_poll(). */
struct tool_compare {
	struct annal_client *client;
	uint64_t position; /* of the first event; the others follow it */
	const struct tool_line *lines;
	const uint8_t *bytes; /* of the lines */
	uint32_t count;
	uint32_t at; /* how many lines were compared */
	enum {
		TOOL_SAME_PLAIN,
		TOOL_SAME_MARKED, /* an event is different: it may have been erased since, which marks tell */
		TOOL_SAME_UNMARKED, /* the nodes are of an earlier version, and have no marks */
	} marks;
	/* Called for each event, in order. One that was erased is the same, whatever it has said. */
	void (*found)(void *arg, uint32_t line, const struct annal_event *event, bool same);
	/* Called once, after all events or when one cannot be read. */
	void (*done)(void *arg, enum annal_code code, const struct annal_error *error);
	void *arg;
};

/*
 * Begins, or goes on. The fields above must be set and stay as they are until `done`. Unless it
 * returns ANNAL_OK, it has not begun and `done` is not called.
 */
enum annal_code tool_compare_read(struct tool_compare *same);

/* Whether an event has the time that an exported line says. Those of earlier versions have microseconds. */
bool tool_compare_time(const struct tool_line *line, int64_t created_ns);

#endif
