/*
 * Stores the batches of `annal import` in the order of the file. Only one append is in flight, so
 * neither a retry nor a change of leader can reorder events. The next batch is parsed meanwhile.
 *
 * Usually a batch is one append. The other cases are:
 *
 *   no leader, timeout    The append is repeated. Its IDs prevent duplicates. After a timeout, it
 *                         gets more time, or is halved if --timeout is set.
 *   some IDs are stored   Probes find those events, and import_stored.c compares them with the file.
 *                         The rest are appended together.
 *   an event is rejected  The append is halved until it contains only that event.
 */
#include "client/tool/transfer/import_inside.h"

#include "base/clock.h"
#include "client/c/client.h"
#include "client/tool/shared/progress.h"
#include "client/tool/transfer/rate_limit.h"
#include <inttypes.h>
#include <stdarg.h>
#include <sys/param.h>
#include <unistd.h>

#define PROGRESS_TERM_MS  200
#define PROGRESS_LINE_MS  5000
#define SLOW_BYTES_PER_MS 64u /* a first attempt has enough time for a link this slow */
#define DOUBLINGS_MAX     6u

static void show_progress(struct import *import)
{
	int64_t now_ms = clock_monotonic_ms();

	if (now_ms - import->progress_ms < PROGRESS_TERM_MS)
		return;
	bool terminal = isatty(STDERR_FILENO);
	uint64_t done = import->stored + import->duplicates;
	double seconds = (double)(clock_monotonic_ns() - import->begin_ns) / 1e9;
	char share[16] = "";

	if (!terminal && now_ms - import->progress_ms < PROGRESS_LINE_MS)
		return;
	import->progress_ms = now_ms;
	if (import->source.bytes_all > 0)
		snprintf(share, sizeof share, "%3.0f %%  ",
			 100.0 * (double)import->source.bytes_read /
				 (double)import->source.bytes_all);
	tool_progress_clear();
	fprintf(stderr, "annal: import: %s%" PRIu64 " events, %.0f per second%s", share, done,
		(double)done / seconds, terminal ? "" : "\n");
	fflush(stderr);
}

void import_stop(struct import *import, enum tool_exit outcome)
{
	import->stop = true;
	if (import->outcome == TOOL_DONE)
		import->outcome = outcome;
}

void import_poll(struct import *import, uint32_t timeout_ms)
{
	annal_poll(import->tool->client, timeout_ms);
	show_progress(import);
	if (!tool_interrupted || import->told_interrupted)
		return;
	import->told_interrupted = true;
	tool_progress_clear();
	tool_complain("import: interrupted; waiting for the current append to finish (press Ctrl-C "
		      "again to exit immediately)");
	import_stop(import, TOOL_INTERRUPTED);
}

void import_fail(struct import *import, const char *message)
{
	tool_progress_clear();
	tool_complain("import: %s%s", message,
		      import->submitted == 0 ? "; nothing was stored" : "");
	import_stop(import, TOOL_REFUSED);
}

void import_tell_bad(struct import *import, uint64_t number, const char *format, ...)
{
	char message[ERROR_MESSAGE_BYTES + 256 + LIMIT_STREAM_NAME_BYTES];
	va_list values;

	va_start(values, format);
	vsnprintf(message, sizeof message, format, values);
	va_end(values);
	tool_progress_clear();
	tool_complain("%s:%" PRIu64 ": %s", import->source.name, number, message);
	import->bad++;
	if (!import->arguments->skip_bad)
		import_stop(import, TOOL_REFUSED);
}

void import_tell_rejected(struct import *import, uint64_t number, enum annal_code code,
			  const char *message, const char *stream)
{
	import_tell_bad(import, number, "%s: %s (stream %s)", annal_code_name(code), message,
			stream);
}

uint32_t import_timeout_ms(const struct import *import)
{
	uint64_t usual_ms = import->tool->client->options.timeout_ms;
	uint64_t transfer_ms = (uint64_t)(import->sending->bytes.size / SLOW_BYTES_PER_MS)
			       << MIN(import->timeouts, DOUBLINGS_MAX);

	if (import->tool->timeout_ms > 0)
		return import->tool->timeout_ms;
	if (transfer_ms / 1000 >= import->arguments->give_up_seconds)
		transfer_ms = import->arguments->give_up_seconds * 1000;
	return (uint32_t)MIN(usual_ms + transfer_ms, LIMIT_TIMEOUT_MS_MAX);
}

bool import_has_responded(struct import *import, const struct annal_error *outcome)
{
	uint64_t limit = import->arguments->give_up_seconds;
	int64_t now_ns = clock_monotonic_ns();

	if (tool_exit_for(outcome->code) != TOOL_UNREACHABLE) {
		import->longest_gap_ns =
			MAX(import->longest_gap_ns, now_ns - import->acknowledged_ns);
		import->acknowledged_ns = import->waiting_since_ns = now_ns;
		import->timeouts = 0;
		return true;
	}
	import->timeouts += outcome->code == ANNAL_TIMEOUT;
	import->waiting_since_ns = MAX(import->waiting_since_ns, tool_rate_limit_hit_ns());
	if (!import->stop && (now_ns - import->waiting_since_ns) / 1000000000 >= (int64_t)limit) {
		tool_progress_clear();
		tool_complain("import: stopped because no append was acknowledged for %" PRIu64
			      " s: %s: %s; run the command again to resume",
			      limit, annal_code_name(outcome->code), outcome->message);
		import_stop(import, TOOL_UNREACHABLE);
	}
	return false;
}

void import_call_all(struct import *import, uint32_t count)
{
	for (bool is_due = count > 0; is_due && !import->stop; import_poll(import, 0)) {
		const struct annal_error *failure = NULL, success = {0};

		for (uint32_t i = 0; i < count; i++)
			import->calls[i].read.timeout_ms = import_timeout_ms(import);
		tool_calls_run(import->tool->client, import->calls, count);
		for (uint32_t i = 0; i < count; i++)
			if (import->calls[i].is_due &&
			    !tool_rate_limit_hit(failure = &import->calls[i].error))
				break;
		is_due = !import_has_responded(import, failure != NULL ? failure : &success);
	}
}

/* ---- batches ---- */

/* Finds the positions of the stored events, up to the next line of another kind. */
static void probe_batch(struct import *import)
{
	struct batch *batch = import->sending;
	struct annal_error failure;
	uint32_t end = batch->done;

	for (; end < batch->count && batch->events[end].line.kind == TOOL_LINE_EVENT; end++)
		import->probes[end] = (struct tool_probe){.stream = batch_stream(batch, end),
							  .id = batch->events[end].line.id};
	tool_probe_all(import->tool->client, &import->probes[batch->done], end - batch->done,
		       &failure);
	/* Any other failure recurs when its event is appended. */
	if (!import_has_responded(import, &failure))
		return;
	for (uint32_t i = batch->done; i < end; i++)
		if (batch->events[i].position == 0)
			batch->events[i].position = import->probes[i].position;
	batch->probed_until = end;
	batch->has_new_positions = true;
}

static void finish_append(struct import *import)
{
	struct import_append *append = &import->append;
	struct batch *batch = import->sending;
	uint32_t count = append->count;

	while (annal_in_flight(import->tool->client) > 0)
		import_poll(import, 100);
	append->count = 0;
	enum annal_code code = append->outcome.code;

	if (code == ANNAL_TIMEOUT && import->tool->timeout_ms > 0)
		import->append_limit = MAX(count / 2, 1);
	if (!import_has_responded(import, &append->outcome) || append->retry || import->stop)
		return;
	if (code == ANNAL_OK) {
		import->append_limit = MIN(2 * import->append_limit, BATCH_EVENTS);
		batch->has_new_positions = true;
	} else if (code == ANNAL_EVENT_ID_CONFLICT &&
		   batch->probed_until <= append->indexes[count - 1]) {
		probe_batch(import);
	} else if (count > 1) {
		import->append_limit = count / 2;
	} else {
		import_tell_rejected(import, batch->events[batch->done].number, code,
				     append->outcome.message, batch_stream(batch, batch->done));
		batch->done++;
	}
}

/* Passes the next events as far as their outcome is known, in the order of the file. */
static void settle(struct import *import)
{
	struct batch *batch = import->sending;

	for (; batch->done < batch->count && !import->stop; batch->done++) {
		const struct batch_event *event = &batch->events[batch->done];

		if (event->match == MATCH_SETTLED)
			continue;
		if (event->match != MATCH_UNKNOWN)
			import_stored_settle(import, batch->done);
		else if (event->is_held && batch->done < batch->probed_until)
			import_check_reject_held(import, event->number,
						 batch_stream(batch, batch->done));
		else
			return;
	}
}

/* Makes progress with the batch that is being sent. */
static void step(struct import *import)
{
	struct batch *batch = import->sending;

	if (batch->has_new_positions)
		import_stored_compare(import);
	batch->has_new_positions = false;
	settle(import);
	if (batch->done == batch->count || import->stop)
		return;
	if (batch->events[batch->done].line.kind == TOOL_LINE_DOCUMENT)
		import_documents(import);
	else if (tool_line_is_state(&batch->events[batch->done].line))
		import_states(import);
	else if (batch->has_held && batch->probed_until <= batch->done)
		probe_batch(import);
	else
		import_append_start(import);
}

/* An append must not contain an ID twice, so a repeated event takes the position of its original. */
static void find_originals(struct import *import)
{
	struct batch *batch = import->sending;

	map_clear(&import->ids);
	for (uint32_t i = 0; i < batch->count; i++) {
		struct batch_event *event = &batch->events[i];
		uint32_t first = (uint32_t)*map_put(&import->ids,
						    span_of(event->line.id, ANNAL_ID_BYTES), i);

		if (first != i && event->line.kind == TOOL_LINE_EVENT &&
		    strcmp(batch_stream(batch, first), batch_stream(batch, i)) == 0)
			event->original = &batch->events[first];
	}
}

static void finish_batch(struct import *import)
{
	const struct batch *batch = import->sending;

	while (import->append.count > 0 || (!import->stop && batch->done < batch->count)) {
		if (import->append.count > 0)
			finish_append(import);
		else
			step(import);
		import_poll(import, 0);
	}
}

static void wait_for_rate(struct import *import)
{
	double rate = (double)import->arguments->rate;

	while (!import->stop && rate > 0) {
		int64_t due_ns = (int64_t)((double)import->submitted * 1e9 / rate);
		int64_t left_ms =
			(import->storing_since_ns + due_ns - clock_monotonic_ns()) / 1000000;

		if (left_ms <= 0)
			break;
		import_poll(import, (uint32_t)MIN(left_ms, 100));
	}
}

void import_submit(struct import *import)
{
	struct batch *finished = import->sending;

	finish_batch(import);
	finished->count = finished->done = finished->probed_until = 0;
	finished->has_held = finished->has_new_positions = false;
	buffer_clear(&finished->bytes);
	import->sending = import->filling;
	import->filling = finished;
	if (import->sending->count == 0)
		return;
	find_originals(import);
	wait_for_rate(import);
	import->submitted += import->sending->count;
	import->waiting_since_ns = clock_monotonic_ns();
	if (!import->stop)
		step(import);
}

void import_flush(struct import *import)
{
	import_submit(import);
	finish_batch(import);
}
