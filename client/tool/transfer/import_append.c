/*
 * Builds one append of `annal import` from the next new events of many streams, and records its
 * result. A new stream starts at the version in the file. If the stream has other events, or the
 * file skips versions, its events get the next free versions and are counted as adjusted.
 */
#include "client/tool/transfer/import_inside.h"

#include "base/clock.h"
#include "client/c/client.h"
#include "client/tool/shared/json.h"
#include "client/tool/transfer/rate_limit.h"
#include <sys/param.h>

/* Returns the cluster's time minus this process's monotonic clock, or 0 if it is unknown. */
static int64_t ask_clock(struct annal_client *client)
{
	json_t *pong = tool_ask(client, "ping");
	json_t *agreed = json_object_get(pong, "cluster_time");
	int64_t time_ns =
		json_integer_value(agreed != NULL ? agreed : json_object_get(pong, "time"));

	json_decref(pong);
	return time_ns > 0 ? time_ns - clock_monotonic_ns() : 0;
}

int64_t import_now_ns(const struct import *import)
{
	return import->clock_ns != 0 ? import->clock_ns + clock_monotonic_ns()
				     : clock_realtime_ns();
}

int64_t import_ahead_ns(const struct import *import, int64_t time_ns)
{
	int64_t now_ns = import->clock_ns + clock_monotonic_ns();

	return import->clock_ns != 0 && time_ns > now_ns ? time_ns - now_ns : 0;
}

/* A store whose clock was ahead exports future timestamps. Such events get the current time. */
bool import_keeps_time(const struct import *import, const struct tool_line *line)
{
	return line->has_created &&
	       !(line->exported && import_ahead_ns(import, line->created_ns) > 0);
}

/* Returns the timestamp of the log's last record, or 0 if there is none or it cannot be read. */
static int64_t read_latest(struct annal_client *client)
{
	const struct annal_read last = {.backward = true,
					.system = true,
					.limit = 1,
					.consistency = ANNAL_CONSISTENCY_LINEARIZABLE};
	struct annal_page *page = NULL;
	bool found = annal_read(client, &last, &page) == ANNAL_OK && page->count > 0;
	int64_t latest_ns = found ? page->events[0].created_ns : 0;

	annal_page_free(page);
	return latest_ns;
}

void import_inspect_cluster(struct import *import)
{
	struct annal_client *client = import->tool->client;
	struct annal_server server;
	const enum annal_code code = annal_hello(client, &server);

	import->max_event = code == ANNAL_OK ? server.max_event : LIMIT_EVENT_BYTES;
	if (code == ANNAL_UNKNOWN_METHOD) { /* all nodes are too old, which is no line's fault */
		import_stop(import, tool_failed(client, "import"));
		return;
	}
	import->clock_ns = ask_clock(client);
	/* A secure cluster is about to record this login in its log, if it has not yet. */
	import->latest_ns = client->trust != NULL ? import_now_ns(import) : read_latest(client);
}

static void note_appended(struct import *import, const struct annal_append_result *result)
{
	struct import_append *append = &import->append;
	struct batch *batch = import->sending;
	int64_t highest_ns = 0;

	/* Replaces each stream's number of events with its version before the append. */
	for (size_t i = 0; i < result->versions_count; i++) {
		struct annal_bytes name = result->versions[i].stream;
		const uint64_t *write = map_get(&append->streams, span_of(name.data, name.size));

		if (write != NULL)
			append->counts[*write] =
				result->versions[i].version - append->counts[*write];
	}
	for (uint32_t i = 0; i < append->count; i++)
		highest_ns = MAX(highest_ns, append->created_ns[i]);
	if (result->created_ns > highest_ns) /* the log was already later than all of them */
		import->latest_ns = result->created_ns;
	for (uint32_t i = 0; i < append->count; i++) {
		uint32_t index = append->indexes[i];
		const struct tool_line *line = &batch->events[index].line;
		struct span stream = span_of_string(batch_stream(batch, index));
		uint64_t version = ++append->counts[*map_get(&append->streams, stream)];

		batch->events[index].match = MATCH_SETTLED;
		import->adjusted += line->from_zero ||
				    (line->version != 0 && line->version != version) ||
				    (line->has_created &&
				     (!append->has_times || line->created_ns < import->latest_ns));
		if (append->has_times)
			import_times_check_appended(import, &batch->events[index]);
		if (line->erased)
			import_erased_add(import, index, result->first_position + i, version);
		import->latest_ns = MAX(import->latest_ns, append->created_ns[i]);
	}
	if (import->first_appended == 0)
		import->first_appended = result->first_position;
	if (append->held.data != NULL)
		*map_put(&import->timer_categories, append->held, 0) = true;
	import->stored += append->count;
}

/* Notes the streams that are not at the file's versions. Returns true if that was the only cause. */
static bool learn_renumbered(struct import *import, const struct annal_error *error)
{
	const struct import_append *append = &import->append;
	size_t learned = 0;

	for (size_t i = 0; i < error->violations_count; i++) {
		uint64_t write = error->violations[i].index;

		if (write >= append->writes_count || append->first_versions[write] == 0)
			continue;
		map_put(&import->renumbered, span_of_string(append->writes[write].stream), 0);
		learned++;
	}
	return learned > 0 && learned == error->violations_count;
}

static void on_response(void *arg, enum annal_code code, const struct annal_append_result *result,
			const struct annal_error *error)
{
	struct import *import = arg;
	struct import_append *append = &import->append;
	struct batch *batch = import->sending;

	append->outcome.code = code;
	if (code != ANNAL_OK) {
		snprintf(append->outcome.message, sizeof append->outcome.message, "%s",
			 error->message);
		append->retry =
			tool_rate_limit_hit(error) ||
			(code == ANNAL_WRONG_EXPECTED_VERSION && learn_renumbered(import, error));
		return;
	}
	for (uint32_t i = 0; i < append->count; i++)
		batch->events[append->indexes[i]].position = result->first_position + i;
	if (!result->duplicate)
		note_appended(import, result);
}

/*
 * The node checks only the first expectation of a stream. Returns whether the expectation of a later
 * event follows from that one, after narrowing it to a version if necessary.
 */
static bool merge_expectation(struct import_append *append, struct annal_expect later,
			      const char *stream)
{
	const uint64_t *write = later.kind == ANNAL_EXPECT_ANY
					? NULL
					: map_get(&append->streams, span_of_string(stream));

	if (write == NULL || later.kind == ANNAL_EXPECT_STREAM_EXISTS)
		return true;
	if (later.kind == ANNAL_EXPECT_NO_STREAM || later.version < append->counts[*write])
		return false;
	struct annal_expect *first = &append->writes[*write].expect;
	uint64_t before = later.version - append->counts[*write];

	if (append->first_versions[*write] != 0)
		return append->first_versions[*write] == before + 1;
	if (first->kind == ANNAL_EXPECT_ANY ||
	    (first->kind == ANNAL_EXPECT_NO_STREAM && before == 0))
		*first = (struct annal_expect){ANNAL_EXPECT_VERSION, before};
	return first->kind == ANNAL_EXPECT_VERSION && first->version == before;
}

/* The node takes timestamps for all events of an append or for none, and one checkpoint. */
static bool try_to_fit(struct import *import, uint32_t index)
{
	struct import_append *append = &import->append;
	const struct batch_event *event = &import->sending->events[index];
	const struct span unheld = import_timers_note(import, import->sending, event);

	if (unheld.data != NULL && append->held.data != NULL && !span_equal(unheld, append->held))
		return false;
	return append->count < import->append_limit && event->position == 0 && !event->is_held &&
	       event->original == NULL && event->line.kind == TOOL_LINE_EVENT &&
	       import_keeps_time(import, &event->line) == append->has_times &&
	       merge_expectation(append, event->line.expect, batch_stream(import->sending, index));
}

/* Returns whether this event needs no append and cannot stop the import, so that later ones need not wait for it. */
static bool can_pass(const struct import *import, const struct batch_event *event)
{
	const struct batch *batch = import->sending;
	const struct batch_event *original = event->original;
	bool skip_bad = import->arguments->skip_bad;

	if (event->position != 0)
		return skip_bad ||
		       (event->match != MATCH_DIFFERENT && event->match != MATCH_FAILED);
	if (original == NULL || original->is_held || original < &batch->events[batch->done])
		return event->is_held && skip_bad;
	return event->size == original->size &&
	       memcmp(batch->bytes.data + event->line.stream_at,
		      batch->bytes.data + original->line.stream_at, event->size) == 0;
}

static void add_event(struct import *import, uint32_t at)
{
	struct import_append *append = &import->append;
	const struct tool_line *line = &import->sending->events[at].line;
	const char *stream = batch_stream(import->sending, at);
	uint32_t index = append->count++, write = append->writes_count;
	uint64_t first = *map_put(&append->streams, span_of_string(stream), write);
	bool is_first = first == write;

	if (append->held.data == NULL)
		append->held =
			import_timers_note(import, import->sending, &import->sending->events[at]);
	append->counts[first] = is_first ? 1 : append->counts[first] + 1;
	append->indexes[index] = at;
	tool_line_event(line, import->sending->bytes.data, &append->events[index],
			&append->tags[(size_t)index * LIMIT_TAGS]);
	append->created_ns[index] = append->has_times ? line->created_ns : 0;
	if (write > 0 && strcmp(append->writes[write - 1].stream, stream) == 0) {
		append->writes[write - 1].events_count++;
		return;
	}
	bool keeps_version = is_first && !line->has_expect &&
			     line->version <= LIMIT_FIRST_VERSION &&
			     map_get(&import->renumbered, span_of_string(stream)) == NULL;

	append->writes[write] =
		(struct annal_write){.stream = stream,
				     .expect = is_first ? line->expect : (struct annal_expect){0},
				     .events = &append->events[index],
				     .events_count = 1};
	append->first_versions[write] = keeps_version ? line->version : 0;
	append->writes_count++;
}

void import_append_start(struct import *import)
{
	struct annal_client *client = import->tool->client;
	struct import_append *append = &import->append;
	const struct batch *batch = import->sending;
	struct annal_append_options options = {.size = sizeof options};

	append->count = append->writes_count = 0;
	append->retry = false;
	append->held = (struct span){0};
	append->has_times = import_keeps_time(import, &batch->events[batch->done].line);
	map_clear(&append->streams);
	add_event(import, batch->done);
	for (uint32_t at = batch->done + 1; at < batch->count; at++) {
		if (can_pass(import, &batch->events[at]))
			continue;
		if (!try_to_fit(import, at))
			break;
		add_event(import, at);
	}
	options.each_created_ns = append->has_times ? append->created_ns : NULL;
	options.first_versions = append->first_versions;
	struct buffer name = {0};
	const struct annal_checkpoint hold = {.consumer =
						      import_timers_hold_name(append->held, &name)};
	const struct annal_append request = {.writes = append->writes,
					     .checkpoint = append->held.data != NULL ? &hold : NULL,
					     .writes_count = append->writes_count,
					     .timeout_ms = import_timeout_ms(import)};
	enum annal_code code =
		annal_append_async_with(client, &request, &options, on_response, import);

	buffer_close(&name);
	if (code != ANNAL_OK)
		on_response(import, code, NULL, annal_client_error(client));
}
