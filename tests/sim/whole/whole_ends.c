/*
 * In the end some streams are truncated, deleted, brought back, begun anew and tombstoned
 * (docs/guides/deletion-and-retention.md). After all nodes have started again, each of them shows what is left, and no
 * more.
 */
#include "tests/sim/whole/whole.h"

#define CALL_MS 20000u
#define EVENTS  5u

enum how { TRUNCATED, DELETED, BROUGHT_BACK, BEGUN_ANEW, TOMBSTONED, HOWS };

static const struct {
	const char *stream, *state;
	uint64_t version, first_version;
} ends[HOWS] = {
	[TRUNCATED] = {"Ended-0", "live", EVENTS, 3},
	[DELETED] = {"Ended-1", "deleted", EVENTS, EVENTS + 1},
	[BROUGHT_BACK] = {"Ended-2", "live", EVENTS, 1},
	[BEGUN_ANEW] = {"Ended-3", "live", EVENTS + 1, EVENTS + 1},
	[TOMBSTONED] = {"Ended-4", "tombstoned", EVENTS, EVENTS + 1},
};
static bool ended; /* else some node still runs an older program */

static enum annal_code append(struct annal_client *client, const char *stream, size_t count)
{
	const struct annal_new_event events[EVENTS] = {{.type = "Kept"},
						       {.type = "Kept"},
						       {.type = "Kept"},
						       {.type = "Kept"},
						       {.type = "Kept"}};
	const struct annal_write write = {
		.stream = stream, .events = events, .events_count = count};
	const struct annal_append append = {
		.writes = &write, .writes_count = 1, .timeout_ms = CALL_MS};

	return annal_append(client, &append, NULL);
}

static enum annal_code end(struct annal_client *client, enum how how)
{
	const char *stream = ends[how].stream;
	enum annal_code code = append(client, stream, EVENTS);

	if (code != ANNAL_OK)
		return code;
	if (how == TRUNCATED)
		return annal_stream_truncate(client, stream, ends[how].first_version, NULL, NULL);
	if (how == TOMBSTONED)
		return annal_stream_tombstone(client, stream, NULL, NULL);
	code = annal_stream_delete(client, stream, NULL, NULL);
	if (code == ANNAL_OK && how == BROUGHT_BACK)
		code = annal_stream_undelete(client, stream, NULL);
	if (code == ANNAL_OK && how == BEGUN_ANEW)
		code = append(client, stream, 1);
	return code;
}

void whole_end_streams(struct annal_client *client)
{
	enum annal_code code = ANNAL_OK;

	for (unsigned how = 0; how < HOWS && code == ANNAL_OK; how++)
		code = end(client, (enum how)how);
	ended = code == ANNAL_OK;
	if (code != ANNAL_OK && code != ANNAL_UNKNOWN_METHOD)
		os_violation("a stream cannot be ended: %.200s",
			     annal_client_error(client)->message);
}

static void check_info(struct annal_client *client, unsigned node, enum how how)
{
	struct annal_stream_info info;
	uint64_t count = ends[how].version + 1 - ends[how].first_version;

	if (annal_stream_info(client, ends[how].stream, &info) != ANNAL_OK)
		os_violation("node %u does not know %s: %.200s", node, ends[how].stream,
			     annal_client_error(client)->message);
	else if (info.version != ends[how].version ||
		 info.first_version != ends[how].first_version || info.count != count ||
		 info.state.size != strlen(ends[how].state) ||
		 memcmp(info.state.data, ends[how].state, info.state.size) != 0)
		os_violation("%s is %.*s on node %u, with events %" PRIu64 " to %" PRIu64,
			     ends[how].stream, (int)info.state.size, (const char *)info.state.data,
			     node, info.first_version, info.version);
}

static void check_events(struct annal_client *client, unsigned node, enum how how, bool by_query)
{
	const struct annal_query_item item = {.streams = {.items = &ends[how].stream, .count = 1}};
	const struct annal_query query = {.items = &item, .count = 1};
	const struct annal_read read = {.stream = by_query ? NULL : ends[how].stream,
					.query = by_query ? &query : NULL,
					.timeout_ms = CALL_MS};
	uint64_t next = ends[how].first_version;
	struct annal_page *page;

	if (annal_read(client, &read, &page) != ANNAL_OK) {
		os_violation("%s cannot be read from node %u: %.200s", ends[how].stream, node,
			     annal_client_error(client)->message);
		return;
	}
	for (size_t i = 0; i < page->count; i++)
		next += page->events[i].version == next;
	if (next != ends[how].version + 1 || page->count != next - ends[how].first_version)
		os_violation("node %u shows %zu events of %s, which are others than are left", node,
			     page->count, ends[how].stream);
	annal_page_free(page);
}

void whole_check_ended(struct annal_client *client, unsigned node)
{
	for (unsigned how = 0; ended && how < HOWS && !os.violated; how++) {
		check_info(client, node, (enum how)how);
		check_events(client, node, (enum how)how, false);
		check_events(client, node, (enum how)how, true);
	}
}
