/*
 * Batches of `annal import`: consecutive lines of one stream become a batch, which is one append. Many appends are in flight. Where a
 * batch ends depends on the file alone, so the same file imported again makes the same appends, each of which is stored
 * already as a whole or not at all.
 *
 *   FREE --line--> FILLING --full, or another stream--> BLOCKED by an earlier batch of its stream
 *     ^                          |                          |
 *     +---acknowledged--- IN FLIGHT <-----------------------+
 *                          |    ^
 *                          +----+ no leader, timeout: again, with the same ids
 *
 * An event may make the node refuse its whole batch: its id comes twice, or is stored elsewhere; it is too large; it has an
 * expectation that fails. Then the events of the batch are sent one by one, and only the bad ones are left out. If a batch is
 * stored already, its events are read and compared (same.h), because an equal id does not prove an equal event.
 *
 * Each stream keeps the order of the file. Events of different streams may change places: a batch that waits for an earlier
 * one of its stream, or is tried again, is overtaken by others. Events that keep their times change no places (history.h).
 */
#include "client/tool/transfer/import_inside.h"

#include "base/assert.h"
#include "base/checksum.h"
#include "base/clock.h"
#include "client/tool/shared/output.h"
#include "client/tool/shared/progress.h"
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#define PENDING_BYTES    (32 * MIB) /* in all batches; above it no line is read */
#define PROGRESS_TERM_MS 200
#define PROGRESS_LINE_MS 5000

/* ---- progress ---- */

void import_show_progress(struct import *import)
{
	bool terminal = isatty(STDERR_FILENO);
	int64_t now_ms = clock_monotonic_ms();
	uint64_t done = import->stored + import->duplicates;
	double seconds = (double)(clock_monotonic_ns() - import->begin_ns) / 1e9;
	char share[16] = "";

	if (now_ms - import->progress_ms < (terminal ? PROGRESS_TERM_MS : PROGRESS_LINE_MS))
		return;
	import->progress_ms = now_ms;
	if (import->source.bytes_all > 0)
		snprintf(share, sizeof share, "%3.0f %%  ",
			 100.0 * (double)import->source.bytes_read /
				 (double)import->source.bytes_all);
	tool_progress_clear();
	fprintf(stderr, "annal: import: %s%" PRIu64 " events, %.0f per second, %zu in flight%s",
		share, done, seconds > 0 ? (double)done / seconds : 0,
		annal_in_flight(import->tool->client), terminal ? "" : "\n");
	fflush(stderr);
}

/* ---- problems ---- */

void import_stop(struct import *import, enum tool_exit outcome)
{
	import->stop = true;
	if (import->outcome == TOOL_DONE)
		import->outcome = outcome;
}

void import_look_for_interruption(struct import *import)
{
	if (!tool_interrupted || import->told_interrupted)
		return;
	import->told_interrupted = true;
	tool_progress_clear();
	tool_complain("import: interrupted: waiting for %zu appends in flight (interrupt again to "
		      "exit now)",
		      annal_in_flight(import->tool->client));
	import_stop(import, TOOL_INTERRUPTED);
}

void import_tell_bad(struct import *import, uint64_t number, const char *message)
{
	tool_progress_clear();
	tool_complain("%s:%" PRIu64 ": %s", import->source.name, number, message);
	import->bad++;
	if (!import->arguments->skip_bad)
		import_stop(import, TOOL_REFUSED);
}

static bool is_over(const struct import *import)
{
	int64_t silence = clock_monotonic_ns() - import->acknowledged_ns;

	return silence / 1000000000 >= (int64_t)import->arguments->give_up_seconds;
}

/* A batch of history has events of many streams. */
static const char *stream_of(const struct batch *batch, uint32_t line)
{
	return (const char *)batch->bytes.data + batch->lines[line].stream_at;
}

static void tell_refused(struct import *import, const struct batch *batch,
			 const struct annal_error *error)
{
	char message[640];
	uint32_t first = batch->single != UINT32_MAX ? batch->single : 0;

	snprintf(message, sizeof message, "%s: %s (stream %.60s)", annal_code_name(error->code),
		 error->message, stream_of(batch, first));
	import_tell_bad(import, batch->numbers[first], message);
	if (batch->single == UINT32_MAX)
		import->bad += batch->count - 1; /* the batch was refused as a whole */
}

/* ---- batches ---- */

static uint32_t stream_slot(const char *stream)
{
	return (uint32_t)(checksum64(stream, strlen(stream)) % BATCHES);
}

static void send_batch(struct import *import, struct batch *batch);
static void begin_compare(struct batch *batch);

/* Frees the batch, and sends the next one of its stream, which has waited for it. */
static void finish_batch(struct import *import, struct batch *batch)
{
	struct batch **at = &import->by_stream[stream_slot(batch->stream)];
	struct batch *next = batch->blocked;

	while (*at != NULL && *at != batch)
		at = &(*at)->same_hash;
	if (*at == batch) /* it was the last of its stream */
		*at = batch->same_hash;
	ASSERT(import->pending_bytes >= batch->bytes.size);
	import->pending_bytes -= batch->bytes.size;
	buffer_clear(&batch->bytes);
	batch->blocked = NULL;
	batch->next_free = import->free;
	import->free = batch;
	if (next != NULL && import->stop)
		finish_batch(import, next);
	else if (next != NULL)
		send_batch(import, next);
}

static void note_acknowledged(struct import *import)
{
	int64_t now = clock_monotonic_ns();

	if (now - import->acknowledged_ns > import->longest_gap_ns)
		import->longest_gap_ns = now - import->acknowledged_ns;
	import->acknowledged_ns = now;
}

static void next_single(struct import *import, struct batch *batch)
{
	if (++batch->single < batch->count && !import->stop)
		send_batch(import, batch);
	else
		finish_batch(import, batch);
}

/* Whether the code blames an event, or one of several streams. The other events of the batch may be good. */
static bool is_about_events(const struct batch *batch, enum annal_code code)
{
	return code == ANNAL_EVENT_ID_CONFLICT || code == ANNAL_INVALID_ARGUMENT ||
	       code == ANNAL_TOO_LARGE || code == ANNAL_WRONG_EXPECTED_VERSION ||
	       (code == ANNAL_STREAM_TOMBSTONED && batch->history);
}

static void end_append(struct import *import, struct batch *batch)
{
	if (batch->single != UINT32_MAX)
		next_single(import, batch);
	else
		finish_batch(import, batch);
}

/* ---- what is there already ---- */

static void compared(void *arg, uint32_t at, const struct annal_event *event, bool same)
{
	struct batch *batch = arg;
	struct import *import = batch->import;
	uint32_t index = at + (batch->single != UINT32_MAX ? batch->single : 0);
	const struct tool_line *line = &batch->lines[index];
	char message[512];

	if (!same) {
		snprintf(message, sizeof message,
			 "the event %.60s@%" PRIu64
			 " has the same id but different content. If \"id\" identifies an entity "
			 "and not the event, use --keep id to move it into the metadata",
			 stream_of(batch, index), event->version);
		import_tell_bad(import, batch->numbers[index], message);
		return;
	}
	import->duplicates++;
	if (!tool_compare_time(line, event->created_ns))
		++*(import->history.kept ? &import->history.placed_anew : &import->placed_anew);
	if (!line->has_id && import->known_without_id++ == 0)
		import->first_of_those = batch->numbers[index];
}

static void compare_done(void *arg, enum annal_code code, const struct annal_error *error)
{
	struct batch *batch = arg;
	struct import *import = batch->import;

	if (code == ANNAL_OK) { /* events that were dropped since had been stored, too */
		import->duplicates += batch->same.count - batch->same.at;
		end_append(import, batch);
	} else if (!import->stop && tool_exit_for(code) == TOOL_UNREACHABLE && !is_over(import)) {
		batch->same.at == 0 ? send_batch(import, batch) : begin_compare(batch);
	} else {
		if (code != ANNAL_MISUSE && error != NULL)
			tell_refused(import, batch, error);
		end_append(import, batch);
	}
}

static void begin_compare(struct batch *batch)
{
	if (tool_compare_read(&batch->same) != ANNAL_OK)
		compare_done(batch, ANNAL_MISUSE, NULL);
}

static void compare(struct batch *batch, uint64_t position)
{
	bool one_by_one = batch->single != UINT32_MAX;

	batch->same = (struct tool_compare){
		.client = batch->import->tool->client,
		.position = position,
		.lines = &batch->lines[one_by_one ? batch->single : 0],
		.bytes = batch->bytes.data,
		.count = one_by_one ? 1 : batch->count,
		.found = compared,
		.done = compare_done,
		.arg = batch,
	};
	begin_compare(batch);
}

static void note_stored(struct import *import, const struct batch *batch,
			const struct annal_append_result *result)
{
	uint32_t first = batch->single != UINT32_MAX ? batch->single : 0;
	uint32_t count = batch->single != UINT32_MAX ? 1 : batch->count;

	import->stored += count;
	if (batch->history)
		tool_history_stored(&import->history, &batch->lines[first], batch->bytes.data,
				    count, result);
	for (uint32_t i = first; i < first + count && !batch->history; i++)
		import->placed_anew += batch->lines[i].exported && batch->lines[i].created_ns != 0;
}

static void batch_done(void *arg, enum annal_code code, const struct annal_append_result *result,
		       const struct annal_error *error)
{
	struct batch *batch = arg;
	struct import *import = batch->import;
	bool one_by_one = batch->single != UINT32_MAX;

	if (code == ANNAL_OK && result->duplicate) {
		note_acknowledged(import);
		compare(batch, result->first_position);
		return;
	}
	if (code == ANNAL_OK) {
		note_stored(import, batch, result);
		note_acknowledged(import);
	} else if (tool_exit_for(code) == TOOL_UNREACHABLE) {
		if (!import->stop && !is_over(import)) {
			send_batch(import,
				   batch); /* the ids are the same, so nothing is stored twice */
			return;
		}
		if (!import->stop) {
			tool_progress_clear();
			tool_complain("import: nothing was acknowledged for %" PRIu64
				      " s: %s: %s; run the command again to resume",
				      import->arguments->give_up_seconds, annal_code_name(code),
				      error->message);
			import_stop(import, TOOL_UNREACHABLE);
		}
	} else if (batch->history && !import->stop &&
		   tool_history_learn(&import->history,
				      &batch->lines[one_by_one ? batch->single : 0], error)) {
		send_batch(import, batch);
		return;
	} else if (is_about_events(batch, code) && !one_by_one && batch->count > 1 &&
		   !import->stop) {
		batch->single = 0;
		send_batch(import, batch);
		return;
	} else if (code != ANNAL_MISUSE) {
		tell_refused(import, batch, error);
		note_acknowledged(import);
	}
	end_append(import, batch);
}

static void send_batch(struct import *import, struct batch *batch)
{
	uint32_t first = batch->single != UINT32_MAX ? batch->single : 0;
	uint32_t count = batch->single != UINT32_MAX ? 1 : batch->count;
	const struct annal_write write = {.stream = batch->stream,
					  .expect = batch->lines[first].expect,
					  .events = import->events,
					  .events_count = count};
	struct annal_append append = {.writes = &write, .writes_count = 1};
	struct annal_append_options more = {.size = sizeof more};

	for (uint32_t i = 0; i < count; i++)
		tool_line_event(&batch->lines[first + i], batch->bytes.data, &import->events[i],
				&import->tags[i * LIMIT_TAGS]);
	if (batch->history)
		tool_history_append(&import->history, &batch->lines[first], import->events,
				    batch->bytes.data, count, &append, &more);
	if (annal_append_async_with(import->tool->client, &append, &more, batch_done, batch) ==
	    ANNAL_OK)
		return;
	tell_refused(import, batch, annal_client_error(import->tool->client));
	import_stop(import, TOOL_REFUSED);
	finish_batch(import, batch);
}

/* Waits until nothing is in flight any more. */
void import_wait_for_all(struct import *import)
{
	while (annal_in_flight(import->tool->client) > 0) {
		annal_poll(import->tool->client, 100);
		import_look_for_interruption(import);
		import_show_progress(import);
	}
}

void import_submit(struct import *import)
{
	struct batch *batch = import->filling;
	struct batch **at;

	import->filling = NULL;
	if (batch == NULL)
		return;
	if (batch->history || import->sent_history)
		import_wait_for_all(import);
	import->sent_history = batch->history;
	batch->stream = (const char *)batch->bytes.data + batch->lines[0].stream_at;
	batch->single = UINT32_MAX;
	import->pending_bytes += batch->bytes.size;
	import->sent += batch->count;
	at = &import->by_stream[stream_slot(batch->stream)];
	while (*at != NULL && strcmp((*at)->stream, batch->stream) != 0)
		at = &(*at)->same_hash;
	struct batch *before = *at;

	batch->same_hash = before != NULL ? before->same_hash : NULL;
	*at = batch;
	if (before != NULL)
		before->blocked = batch;
	else
		send_batch(import, batch);
}

void import_wait_for_room(struct import *import)
{
	struct annal_client *client = import->tool->client;

	while (!import->stop && (import->free == NULL || import->pending_bytes > PENDING_BYTES)) {
		annal_poll(client, 100);
		import_look_for_interruption(import);
		import_show_progress(import);
	}
	while (!import->stop && import->arguments->rate > 0) {
		int64_t due_ns =
			(int64_t)((double)import->sent * 1e9 / (double)import->arguments->rate);
		int64_t left_ms = (import->begin_ns + due_ns - clock_monotonic_ns()) / 1000000;

		if (left_ms <= 0)
			break;
		annal_poll(client, left_ms < 100 ? (uint32_t)left_ms : 100);
		import_look_for_interruption(import);
		import_show_progress(import);
	}
}
