/* The place where a command begins or ends, as people give it: a position, a version, or a time. */
#ifndef CLIENT_TOOL_PLACE_H
#define CLIENT_TOOL_PLACE_H

#include "client/tool/shared/tool.h"

struct tool_place {
	bool given;
	bool is_time;
	uint64_t number;
	int64_t time_ns;
};

/*
 * Reads a number of at least `min`, a time (see `annal at --help`), or an age such as 1h. Ends the
 * program with a message if it is none of these.
 */
void tool_take_place(struct argp_state *state, const char *option, const char *text, uint64_t min,
		     struct tool_place *into);
/* Returns true if tool_take_place() would accept the form of `text`. */
bool tool_is_place(const char *text);
/* Like tool_take_place(), but rejects a number. */
void tool_take_time(struct argp_state *state, const char *option, const char *text,
		    struct tool_place *into);
/* Turns a time into the first position at that time or later. A number stays as it is. */
enum annal_code tool_place_find(struct annal_client *client, const struct tool_place *place,
				uint64_t *position);

/* The last position of all that was acknowledged, once the node that is asked has it. `timeout_ms` 0: that of the client. */
enum annal_code tool_find_end(struct annal_client *client, uint32_t timeout_ms, uint64_t *position);

/* No event of a stream was printed. Says so if they are gone: that should not look like a mistake. */
void tool_tell_why_empty(const struct tool *tool, const char *command, const char *stream);
/* Says so when the user may read a part alone of what the query means. */
void tool_tell_narrowed(const struct tool *tool);
#define TOOL_NARROWED                                                                              \
	"note: this account is not allowed to read all matching events, so some are left out"

/*
 * Versions cannot be found by time. So a stream that is read from a time on is read as a query over
 * all positions.
 */
struct tool_stream_query {
	const char *name;
	struct annal_query_item item;
	struct annal_query query;
};

/* ANNAL_STREAM_NOT_FOUND when there is no such stream. */
enum annal_code tool_stream_query(struct annal_client *client, const char *stream,
				  struct tool_stream_query *into);

#endif
