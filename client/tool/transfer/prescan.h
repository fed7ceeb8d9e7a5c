/*
 * Validates the input of an import before anything is stored. It stops at an invalid event, at versions in the wrong order and
 * at a reused ID. It reads the first 16 MiB, and the whole of a regular file if those include stored events without IDs.
 *
 * An event without an id gets one that depends on its content and on its place among such events of its stream (line.h). So
 * the same file meets its events again, and a file that was cut short, or has grown, goes on behind them. If only some events
 * of a stream are stored and something else follows them there, this is another file that begins alike, or the same one with
 * a line changed. The tool cannot know which, so it asks.
 */
#ifndef CLIENT_TOOL_TRANSFER_PRESCAN_H
#define CLIENT_TOOL_TRANSFER_PRESCAN_H

#include "client/tool/shared/tool.h"
#include "client/tool/transfer/line.h"
#include "client/tool/transfer/source.h"

struct tool_prescan {
	struct tool *tool;
	struct tool_source *source;
	const struct tool_fields *fields;
	const char *from; /* the name of the source, for events without ids; "": any file */
	bool skip_bad;    /* lines that are no events are reported later */
	bool released_ids; /* found out: the file was imported by 0.1.0, whose ids came from line numbers */
	uint64_t bad_events; /* found */
	bool has_probed_all; /* the whole input was read, and no event has an ID */
	int64_t progress_ms; /* when progress is shown next */
};

/*
 * TOOL_DONE: the file may be imported. Otherwise the reason was reported. The source is back at its
 * beginning.
 */
enum tool_exit tool_prescan_run(struct tool_prescan *look);
void tool_prescan_show_progress(struct tool_prescan *look);

/* Gives an event without an id the one that the look has found to be right. */
void tool_prescan_derive_id(const struct tool_prescan *look, struct tool_line *line,
			    const uint8_t *bytes, struct span text, uint64_t number);

#endif
