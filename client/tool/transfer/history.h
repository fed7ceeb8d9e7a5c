/*
 * Events that keep the times and versions that they have in a file. Time never goes back in the log, so these events are
 * appended in the order of the file, one append after the other, each with events of many streams.
 *
 * A stream that is new begins at the version that the file says. Where it has other events already, or the file leaves some
 * out, its events get the next versions, and are counted.
 */
#ifndef CLIENT_TOOL_TRANSFER_HISTORY_H
#define CLIENT_TOOL_TRANSFER_HISTORY_H

#include "base/map.h"
#include "client/tool/transfer/line.h"

#define HISTORY_EVENTS 256u /* in one append */

struct tool_history {
	bool kept; /* the cluster can keep them */
	struct map
		others; /* hashes of the names of streams that have other versions than in the file */
	uint64_t placed_anew; /* events that got another time or version */
	/* What an append points to. */
	struct annal_write writes[HISTORY_EVENTS];
	int64_t created_ns[HISTORY_EVENTS];
	uint64_t first_versions[HISTORY_EVENTS];
	uint64_t erased; /* events, before they were exported */
};

/* Asks the cluster whether it can keep them. */
void tool_history_open(struct tool_history *history, struct annal_client *client);
void tool_history_close(struct tool_history *history);

/* What of a line is kept. All lines of an append have the same. */
enum tool_history_kind { HISTORY_NONE, HISTORY_VERSION, HISTORY_TIME };
enum tool_history_kind tool_history_of(const struct tool_history *history,
				       const struct tool_line *line);

/* The append of these lines, whose events have been made. Valid until the next one. */
void tool_history_append(struct tool_history *history, const struct tool_line *lines,
			 const struct annal_new_event *events, const uint8_t *bytes, uint32_t count,
			 struct annal_append *append, struct annal_append_options *options);
/* True: it was refused for versions that the file says. Made again, the append leaves these out. */
bool tool_history_learn(struct tool_history *history, const struct tool_line *lines,
			const struct annal_error *error);
/* Counts what got another place. */
void tool_history_stored(struct tool_history *history, const struct tool_line *lines,
			 const uint8_t *bytes, uint32_t count,
			 const struct annal_append_result *result);
/* Tells how many these were, if any. */
void tool_history_tell(const struct tool_history *history);

#endif
