/*
 * Finds the streams in which a file lists a new event before a stored one. Appending that event
 * would reorder the stream permanently, and the two can be any distance apart, so this takes a
 * separate pass over the file. The pass reports no invalid lines or rejected events: the import
 * does that when it reaches them. It ignores --rate, which would delay the first event for as long
 * as the whole import takes.
 */
#include "client/tool/transfer/import_inside.h"

#include "base/checksum.h"
#include "base/clock.h"
#include "base/memory.h"
#include "client/tool/shared/progress.h"

struct scanned_event {
	uint8_t id[ANNAL_ID_BYTES];
	char stream[LIMIT_STREAM_NAME_BYTES + 1];
	uint64_t index; /* counted like `lines` in struct import */
	uint64_t line;
};

struct scan {
	struct import *import;
	struct tool_order order;
	struct map with_new; /* hashes of the names of streams that have had a new event */
	struct buffer bytes;
	uint64_t lines;
	uint32_t count;
	struct scanned_event events[TOOL_PROBES_TOGETHER];
};

/* Also returns true if the client may not read. */
static bool may_have_events(struct import *import)
{
	const struct annal_read read = {.from = LIMIT_POSITION - 1,
					.consistency = ANNAL_CONSISTENCY_LINEARIZABLE};
	struct annal_page *page = NULL;
	bool is_empty =
		annal_read(import->tool->client, &read, &page) == ANNAL_OK && page->head == 0;

	annal_page_free(page);
	return !is_empty;
}

static void fail(struct import *import, const char *message)
{
	tool_progress_clear();
	tool_complain("import: %s; nothing was stored", message);
	import_stop(import, TOOL_REFUSED);
}

static void note_result(struct scan *scan, const struct tool_probe *probe,
			const struct scanned_event *event)
{
	struct import *import = scan->import;
	struct span stream = span_of_string(probe->stream);
	uint64_t hash = checksum64(stream.data, stream.size);
	struct span key = span_of(&hash, sizeof hash);

	if (probe->has_failed) {
		if (import->rejected_index == 0 && !import->arguments->skip_bad)
			import->rejected_index = event->index;
	} else if (probe->position == 0) {
		map_put(&scan->with_new, key, 0);
	} else if (!tool_order_repeats(&scan->order, probe->position) &&
		   map_get(&scan->with_new, key) != NULL) {
		*map_put(&import->successors, stream, 0) = event->index;
		*map_put(&import->successor_lines, stream, 0) = event->line;
	}
}

static void send_probes(struct scan *scan)
{
	struct import *import = scan->import;
	struct annal_client *client = import->tool->client;
	struct annal_error failure = {0};

	import->waiting_since_ns = clock_monotonic_ns();
	while (!import->stop && !tool_interrupted) {
		if (tool_probe_together(client, import->probes, scan->count))
			break;
		tool_probe_all(client, import->probes, scan->count, &failure);
		if (import_has_responded(import, &failure))
			break;
	}
	if (failure.code == ANNAL_UNAUTHENTICATED)
		fail(import, failure.message);
	for (uint32_t i = 0; i < scan->count; i++)
		note_result(scan, &import->probes[i], &scan->events[i]);
	scan->count = 0;
}

static void scan_line(struct scan *scan, struct span text)
{
	struct import *import = scan->import;
	struct scanned_event *event = &scan->events[scan->count];
	struct tool_line line;
	struct error error;

	event->index = ++scan->lines;
	buffer_clear(&scan->bytes);
	if (tool_line_parse(text, &import->fields, &line, &scan->bytes, &error) != 0 ||
	    line.is_document)
		return;
	const char *stream = (const char *)scan->bytes.data + line.stream_at;
	uint64_t hash = checksum64(stream, strlen(stream));

	/* The import stops at a rejected event, so later lines matter only as successors. */
	if (import->rejected_index != 0 &&
	    map_get(&scan->with_new, span_of(&hash, sizeof hash)) == NULL)
		return;
	if (!line.has_id)
		tool_prescan_derive_id(&import->look, &line, scan->bytes.data, text,
				       tool_order_number(&scan->order, stream));
	event->line = import->source.line;
	memcpy(event->id, line.id, ANNAL_ID_BYTES);
	snprintf(event->stream, sizeof event->stream, "%s", stream);
	import->probes[scan->count++] =
		(struct tool_probe){.stream = event->stream, .id = event->id};
	if (scan->count == TOOL_PROBES_TOGETHER)
		send_probes(scan);
}

static void scan_file(struct import *import)
{
	struct scan *scan = memory_zeroed(1, sizeof *scan);
	struct error error;
	struct span text;
	int status = 0;

	scan->import = import;
	tool_order_init(&scan->order);
	while (!import->stop && !tool_interrupted &&
	       (status = tool_source_next(&import->source, &text, &error)) == 1) {
		tool_prescan_show_progress(&import->look);
		if (text.size > 0)
			scan_line(scan, text);
	}
	if (status < 0 && !tool_interrupted && !import->arguments->skip_bad)
		fail(import, error.message);
	else if (scan->count > 0)
		send_probes(scan);
	tool_progress_clear();
	tool_order_close(&scan->order);
	map_close(&scan->with_new);
	buffer_close(&scan->bytes);
	memory_free(scan);
}

void import_find_insertions(struct import *import)
{
	struct error error;

	if (import->look.has_probed_all || !tool_source_look_to_end(&import->source) ||
	    !may_have_events(import))
		return;
	scan_file(import);
	if (tool_source_begin_again(&import->source, &error) != 0)
		fail(import, error.message);
}

bool import_precedes_stored(const struct import *import, const char *stream)
{
	const uint64_t *last = map_get(&import->successors, span_of_string(stream));

	return last != NULL && import->lines < *last;
}
