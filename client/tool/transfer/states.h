/*
 * The states in an export: what the events alone do not tell about a stream or a category. They follow the metadata documents, one
 * line for each:
 *
 *   stream      $state-STREAM, or $category-CATEGORY
 *   type        live, emptied (all of its events were truncated), deleted or tombstoned
 *   version     the stream's last version; absent if the line has only a policy
 *   data        the snapshot of a stream that is truncated or has a retention policy
 *   metadata    {"max_age_s", "max_count"}: its own retention policy. {"snapshot_version", "snapshot_type"}: about `data`.
 *               {"kept"}: the stream lost events before the export reached them, so only that many of its last lines still count
 *
 * Only an export of whole streams has them. They are read after the events, but describe each stream as of its last exported event.
 */
#ifndef CLIENT_TOOL_TRANSFER_STATES_H
#define CLIENT_TOOL_TRANSFER_STATES_H

#include "base/map.h"
#include "client/tool/shared/output.h"

#define TOOL_STATE_STREAMS 100u /* each can have a snapshot of several MiB */

/* Starts zeroed. */
struct tool_states {
	struct map exported;   /* stream -> its last exported version, and flags */
	struct map gaps;       /* stream -> the version after its last gap */
	struct map candidates; /* the `stream` of each possible line -> what it may have */
	const struct map *
		documented; /* the streams whose policy is already in the export; set it before the lines are made */
};

/* Returns whether the query selects streams with all of their events. */
bool tool_states_apply_to(const struct annal_query *query);
/* Notes that an event is being exported. */
void tool_states_include(struct tool_states *states, const struct annal_event *event);
/* Sets `candidates`, after the last event. `stream` is the only one to export, or NULL. */
enum annal_code tool_states_find(struct annal_client *client, const char *stream,
				 const struct annal_query *query, struct tool_states *states);
/* Appends the lines for up to TOOL_STATE_STREAMS candidates, from `first` on, and adds their number to `count`. */
enum annal_code tool_states_export(struct annal_client *client, const struct tool_states *states,
				   uint32_t first, enum tool_payload how, struct buffer *into,
				   uint64_t *count);
void tool_states_close(struct tool_states *states);

#endif
