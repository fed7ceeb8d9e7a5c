/*
 * Stores the batches of `annal import` in the order of the file. Only one append is in flight, so
 * neither a retry nor a change of leader can reorder events. The next batch is parsed meanwhile.
 *
 * Usually a batch is one append. The other cases are:
 *
 *   no leader, timeout    The append is repeated. Its IDs prevent duplicates.
 *   some IDs are stored   Probes find those events. They are read and compared with the file,
 *                         because an equal ID does not prove an equal event. The rest are appended.
 *   an event is rejected  The append is halved until it contains only that event.
 */
#include "client/tool/transfer/import_inside.h"

#include "base/clock.h"
#include "client/tool/shared/marked.h"
#include "client/tool/shared/progress.h"
#include "client/tool/transfer/compare.h"
#include "client/tool/transfer/documents.h"
#include "client/tool/transfer/rate_limit.h"
#include <inttypes.h>
#include <stdarg.h>
#include <sys/param.h>
#include <unistd.h>

#define PROGRESS_TERM_MS 200
#define PROGRESS_LINE_MS 5000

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

/* Reports the next event of the batch as bad, and skips it. */
static void reject_next(struct import *import, enum annal_code code, const char *message)
{
	struct batch *batch = import->sending;

	import_tell_rejected(import, batch->events[batch->done].number, code, message,
			     batch_stream(batch, batch->done));
	batch->done++;
}

bool import_has_responded(struct import *import, const struct annal_error *outcome)
{
	uint64_t limit = import->arguments->give_up_seconds;
	int64_t now_ns = clock_monotonic_ns();

	if (tool_exit_for(outcome->code) != TOOL_UNREACHABLE) {
		import->longest_gap_ns =
			MAX(import->longest_gap_ns, now_ns - import->acknowledged_ns);
		import->acknowledged_ns = import->waiting_since_ns = now_ns;
		return true;
	}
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

bool import_must_repeat(struct import *import, enum annal_code code)
{
	struct annal_error outcome = *annal_client_error(import->tool->client);

	outcome.code = code;
	if (code == ANNAL_OVERLOADED)
		(void)tool_rate_limit_hit(&outcome);
	if (import_has_responded(import, &outcome))
		return false;
	import_poll(import, 0);
	return true;
}

/* ---- events that are already stored ---- */

/* Finds the positions of the stored events before `end`. Returns false if it must be repeated. */
static bool probe_until(struct import *import, uint32_t end)
{
	struct batch *batch = import->sending;
	struct annal_error failure;

	for (uint32_t i = batch->done; i < end; i++)
		import->probes[i] = (struct tool_probe){.stream = batch_stream(batch, i),
							.id = batch->events[i].line.id};
	tool_probe_all(import->tool->client, &import->probes[batch->done], end - batch->done,
		       &failure);
	/* Any other failure recurs when its event is appended. */
	if (!import_has_responded(import, &failure))
		return false;
	for (uint32_t i = batch->done; i < end; i++)
		batch->events[i].position = import->probes[i].position;
	batch->probed_until = MAX(batch->probed_until, end);
	return true;
}

/* Compares the next event of the batch with `stored`, which is NULL if it was deleted or erased. */
static void compare_next(struct import *import, const struct annal_event *stored, bool is_deleted)
{
	struct batch *batch = import->sending;
	const struct batch_event *event = &batch->events[batch->done++];
	const struct tool_line *line = &event->line;

	if (stored != NULL && !tool_compare_content(line, batch->bytes.data, stored)) {
		import_tell_bad(
			import, event->number,
			"the event %s@%" PRIu64
			" has the same id but different content. If \"id\" identifies an entity "
			"and not the event, use --keep id to move it into the metadata",
			batch_stream(batch, batch->done - 1), stored->version);
		return;
	}
	import->duplicates++;
	import->deleted += is_deleted;
	if (line->erased && stored != NULL)
		import_erased_add(import, batch->done - 1, stored->position, stored->version);
	/* Exports of release 0.1 have only microseconds. */
	import->adjusted += stored != NULL && line->created_ns != 0 &&
			    line->created_ns / 1000 != stored->created_ns / 1000;
	if (!line->has_id && import->known_without_id++ == 0)
		import->first_of_those = event->number;
}

/* Returns whether the client may read the next event's stream. If so, a narrowed read omits that event only if it was deleted. */
static bool may_read_next(struct import *import)
{
	const char *stream = batch_stream(import->sending, import->sending->done);
	const uint64_t *known = map_get(&import->readable, span_of_string(stream));
	const struct annal_read read = {.stream = stream, .limit = 1};
	struct annal_page *page = NULL;

	if (known != NULL)
		return *known != 0;
	enum annal_code code = annal_read(import->tool->client, &read, &page);

	annal_page_free(page);
	if (tool_exit_for(code) == TOOL_UNREACHABLE || code == ANNAL_UNAUTHENTICATED)
		return false;
	return *map_put(&import->readable, span_of_string(stream), code != ANNAL_ACCESS_DENIED) !=
	       0;
}

/* Reads and compares the next events, as far as they are stored at consecutive positions. */
static void compare_run(struct import *import)
{
	struct annal_client *client = import->tool->client;
	struct batch *batch = import->sending;
	const struct batch_event *events = batch->events;
	struct annal_read read = {.from = events[batch->done].position, .limit = 1};
	struct annal_iterator *iterator;
	const struct annal_event *stored;
	uint32_t end = batch->done + 1;

	for (; end < batch->count && events[end].position == read.from + read.limit; end++)
		read.limit++;
	enum annal_code code = tool_iterate_marked(client, &read, false, &iterator, &stored);

	while (code == ANNAL_OK && batch->done < end && !import->stop) {
		bool found = stored != NULL && stored->position == events[batch->done].position;

		if (!found && events[batch->done].line.erased)
			import_erased_miss(import, batch_stream(batch, batch->done));
		compare_next(
			import, found && !annal_iterator_is_erased(iterator) ? stored : NULL,
			!found && (!annal_iterator_is_narrowed(iterator) || may_read_next(import)));
		if (found && batch->done < end)
			code = annal_iterator_next(iterator, &stored);
	}
	struct annal_error outcome = {0};

	if (code != ANNAL_OK)
		outcome = *annal_client_error(client);
	annal_iterator_free(iterator);
	if (import_has_responded(import, &outcome) && code != ANNAL_OK)
		reject_next(import, code, outcome.message);
}

/* ---- batches ---- */

static void finish_append(struct import *import)
{
	struct import_append *append = &import->append;
	struct batch *batch = import->sending;
	uint32_t count = append->count;

	while (annal_in_flight(import->tool->client) > 0)
		import_poll(import, 100);
	append->count = 0;
	enum annal_code code = append->outcome.code;

	if (!import_has_responded(import, &append->outcome) || append->retry || import->stop)
		return;
	if (code == ANNAL_OK)
		import->append_limit = MIN(2 * import->append_limit, BATCH_EVENTS);
	else if (code == ANNAL_EVENT_ID_CONFLICT && batch->probed_until < batch->done + count)
		probe_until(import, batch->count);
	else if (count > 1)
		import->append_limit = count / 2;
	else
		reject_next(import, code, append->outcome.message);
}

/* A held event is acceptable only if it is stored by now. */
static void check_held(struct import *import)
{
	struct batch *batch = import->sending;
	uint32_t end = batch->done;

	while (end < batch->count && batch->events[end].is_held)
		end++;
	if (batch->rechecked_until < end) {
		if (probe_until(import, batch->probed_until < end ? batch->count : end))
			batch->rechecked_until = end;
		return;
	}
	import_check_reject_held(import, batch->events[batch->done].number,
				 batch_stream(batch, batch->done));
	batch->done++;
}

/* Makes progress with the next event of the batch that is being sent. */
static void step(struct import *import)
{
	const struct batch_event *next = &import->sending->events[import->sending->done];

	if (next->position != 0)
		compare_run(import);
	else if (next->is_held)
		check_held(import);
	else
		import_append_start(import);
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
	finished->count = finished->done = finished->probed_until = finished->rechecked_until = 0;
	buffer_clear(&finished->bytes);
	import->sending = import->filling;
	import->filling = finished;
	if (import->sending->count == 0)
		return;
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

void import_document(struct import *import)
{
	const struct batch *batch = import->filling; /* it keeps its bytes until the next flush */
	const struct batch_event *document = &batch->events[batch->count];
	struct annal_error outcome;
	bool is_duplicate;

	import_flush(import);
	import->waiting_since_ns = clock_monotonic_ns();
	do {
		import_poll(import, 0);
		if (import->stop)
			return;
		tool_documents_import(import->tool->client, &document->line, batch->bytes.data,
				      &is_duplicate, &outcome);
		if (outcome.code == ANNAL_OVERLOADED)
			(void)tool_rate_limit_hit(annal_client_error(import->tool->client));
	} while (!import_has_responded(import, &outcome));
	if (outcome.code == ANNAL_OK) {
		import->duplicates += is_duplicate;
		import->stored += !is_duplicate;
		return;
	}
	import_tell_rejected(import, document->number, outcome.code, outcome.message,
			     (const char *)batch->bytes.data + document->line.stream_at);
}
