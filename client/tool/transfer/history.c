#include "client/tool/transfer/history.h"

#include "base/assert.h"
#include "base/checksum.h"
#include "base/clock.h"
#include "base/format/feature_level.h"
#include "base/limits.h"
#include "client/tool/shared/tool.h"
#include <inttypes.h>

#define LEVEL_WAIT_MS 3000 /* a new cluster raises its level within moments */

void tool_history_open(struct tool_history *history, struct annal_client *client)
{
	struct annal_cluster_identity identity = {0};
	int64_t deadline_ms = clock_monotonic_ms() + LEVEL_WAIT_MS;
	enum annal_code code;

	map_init(&history->others);
	do {
		code = annal_cluster_identity(client, &identity);
		if (code != ANNAL_OK || identity.level == 0 || identity.level >= LEVEL_HISTORY)
			break;
		annal_poll(client, 50);
	} while (clock_monotonic_ms() < deadline_ms);
	history->kept = code == ANNAL_OK && identity.level >= LEVEL_HISTORY;
}

void tool_history_close(struct tool_history *history)
{
	map_close(&history->others);
}

enum tool_history_kind tool_history_of(const struct tool_history *history,
				       const struct tool_line *line)
{
	if (!history->kept)
		return HISTORY_NONE;
	return line->created_ns != 0                   ? HISTORY_TIME
	       : line->version != 0 || line->from_zero ? HISTORY_VERSION
						       : HISTORY_NONE;
}

/* ---- the append ---- */

static struct span hash_of(const char *stream, size_t size, uint64_t *hash)
{
	*hash = checksum64(stream, size);
	return span_of(hash, sizeof *hash);
}

static bool is_written_before(const struct tool_history *history, uint32_t write)
{
	for (uint32_t i = 0; i < write; i++)
		if (strcmp(history->writes[i].stream, history->writes[write].stream) == 0)
			return true;
	return false;
}

/* What the file says of the stream's versions counts at its first place in the append. */
static uint64_t first_version(const struct tool_history *history, uint32_t write,
			      const struct tool_line *line)
{
	const char *stream = history->writes[write].stream;
	uint64_t hash;

	if (line->version == 0 || line->version > LIMIT_FIRST_VERSION || line->has_expect ||
	    map_get(&history->others, hash_of(stream, strlen(stream), &hash)) != NULL ||
	    is_written_before(history, write))
		return 0;
	return line->version;
}

void tool_history_append(struct tool_history *history, const struct tool_line *lines,
			 const struct annal_new_event *events, const uint8_t *bytes, uint32_t count,
			 struct annal_append *append, struct annal_append_options *options)
{
	uint32_t writes = 0;

	ASSERT(count >= 1 && count <= HISTORY_EVENTS);
	for (uint32_t i = 0; i < count; i++) {
		const char *stream = (const char *)bytes + lines[i].stream_at;

		history->created_ns[i] = lines[i].created_ns;
		if (writes > 0 && strcmp(history->writes[writes - 1].stream, stream) == 0) {
			history->writes[writes - 1].events_count++;
			continue;
		}
		history->writes[writes] = (struct annal_write){.stream = stream,
							       .expect = lines[i].expect,
							       .events = &events[i],
							       .events_count = 1};
		history->first_versions[writes] = first_version(history, writes, &lines[i]);
		writes++;
	}
	*append = (struct annal_append){.writes = history->writes, .writes_count = writes};
	*options = (struct annal_append_options){
		.size = sizeof *options,
		.each_created_ns = lines[0].created_ns != 0 ? history->created_ns : NULL,
		.first_versions = history->first_versions};
}

/* ---- what came of it ---- */

bool tool_history_learn(struct tool_history *history, const struct tool_line *lines,
			const struct annal_error *error)
{
	bool learned = false;

	if (error->code != ANNAL_WRONG_EXPECTED_VERSION)
		return false;
	for (size_t i = 0; i < error->violations_count; i++) {
		const struct annal_violation *violation = &error->violations[i];
		uint64_t hash;

		if (violation->index == 0 && lines[0].has_expect)
			return false;
		map_put(&history->others,
			hash_of(violation->stream.data, violation->stream.size, &hash), 1);
		learned = true;
	}
	return learned;
}

/* By the last line of that stream. *events: how many it has. */
static bool has_other_versions(const struct annal_stream_version *stored,
			       const struct tool_line *lines, const uint8_t *bytes, uint32_t count,
			       uint32_t *events)
{
	uint64_t last = 0;
	bool from_zero = false;

	*events = 0;
	for (uint32_t i = 0; i < count; i++) {
		const char *stream = (const char *)bytes + lines[i].stream_at;

		if (!span_equal_string(span_of(stored->stream.data, stored->stream.size), stream))
			continue;
		++*events;
		last = lines[i].version;
		from_zero |= lines[i].from_zero;
	}
	return from_zero || (last != 0 && last != stored->version);
}

void tool_history_stored(struct tool_history *history, const struct tool_line *lines,
			 const uint8_t *bytes, uint32_t count,
			 const struct annal_append_result *result)
{
	int64_t latest = 0;
	uint32_t events;

	for (uint32_t i = 0; i < count; i++)
		latest = lines[i].created_ns > latest ? lines[i].created_ns : latest;
	if (latest != 0 &&
	    result->created_ns != latest) { /* all of them are earlier than what was there */
		history->placed_anew += count;
		return;
	}
	for (size_t i = 0; i < result->versions_count; i++)
		if (has_other_versions(&result->versions[i], lines, bytes, count, &events))
			history->placed_anew += events;
}

void tool_history_tell(const struct tool_history *history)
{
	if (history->erased > 0)
		tool_complain("import: %" PRIu64 " events had been erased before the export, and "
			      "were imported without their erased fields",
			      history->erased);
	if (history->placed_anew > 0)
		tool_complain("import: %" PRIu64
			      " events got a different \"created\" or version than in the file, "
			      "because the store had later events, or the file skips versions or "
			      "counts them from 0",
			      history->placed_anew);
}
