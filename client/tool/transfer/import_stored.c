/*
 * Handles the events of a batch whose IDs are already stored. An equal ID does not prove an equal
 * event, so they are read and compared with the file: all together, with one request for each run of
 * consecutive positions. They are counted or reported later, when their turn in the file has come.
 */
#include "client/tool/transfer/import_inside.h"

#include "client/tool/transfer/compare.h"
#include <inttypes.h>

static bool is_unread(const struct batch_event *event)
{
	return event->position != 0 && event->match == MATCH_UNKNOWN;
}

static void on_page(struct tool_call *call, const struct annal_page *page)
{
	const struct import *import = call->arg;
	struct batch *batch = import->sending;
	size_t at = 0;
	MP_UNPACK(tag_list, buffer_span(&import->tag_list));

	for (uint32_t i = 0; i < call->read.limit; i++) {
		struct batch_event *event = &batch->events[call->index + i];
		const struct tool_line *line = &event->line;

		if (!page->end && event->position >= page->next)
			return;
		if (at == page->count || page->events[at].position != event->position) {
			bool needs_mark = line->erased && import->arguments->marks_erased;

			event->match =
				call->is_narrowed || needs_mark ? MATCH_ABSENT : MATCH_DELETED;
			continue;
		}
		const struct annal_event *stored = &page->events[at++];

		event->version = stored->version;
		/* Exports of release 0.1 have only microseconds. */
		event->has_other_time =
			line->has_created && line->created_ns / 1000 != stored->created_ns / 1000;
		if (annal_page_is_erased(page, stored->position))
			event->match = MATCH_ERASED;
		else if (tool_compare_content(line, batch->bytes.data, stored,
					      mp_get(tag_list, "rules")))
			event->match = MATCH_SAME;
		else
			event->match = MATCH_DIFFERENT;
	}
}

/* Returns false if nothing was left to read. */
static bool read_runs(struct import *import)
{
	struct batch *batch = import->sending;
	struct tool_call *last = NULL;
	uint32_t count = 0;

	for (uint32_t i = batch->done; i < batch->count; i++) {
		if (!is_unread(&batch->events[i]))
			continue;
		if (last != NULL && i == last->index + last->read.limit &&
		    batch->events[i].position == last->read.from + last->read.limit) {
			last->read.limit++;
			continue;
		}
		last = &import->calls[count++];
		tool_call_read(last,
			       &(struct annal_read){.from = batch->events[i].position, .limit = 1});
		last->on_page = on_page;
		last->arg = import;
		last->index = i;
	}
	import_call_all(import, count);
	for (const struct tool_call *call = import->calls; call < import->calls + count; call++) {
		if (call->is_due || call->error.code == ANNAL_OK)
			continue;
		batch->read_failure = call->error;
		for (uint32_t i = 0; i < call->read.limit; i++)
			batch->events[call->index + i].match = MATCH_FAILED;
	}
	return count > 0;
}

/* Finds out whether the events that the reads omitted are deleted, or only forbidden to this client. */
static void explain_absent(struct import *import)
{
	struct batch *batch = import->sending;
	uint32_t count = 0;

	for (uint32_t i = batch->done; i < batch->count; i++) {
		if (batch->events[i].match != MATCH_ABSENT)
			continue;
		tool_call_stream(&import->calls[count], "stream_info", batch_stream(batch, i));
		import->calls[count++].index = i;
	}
	import_call_all(import, count);
	for (const struct tool_call *call = import->calls; call < import->calls + count; call++) {
		enum annal_code code = call->error.code;
		struct batch_event *event = &batch->events[call->index];

		if (code == ANNAL_ACCESS_DENIED || code == ANNAL_UNAUTHENTICATED)
			event->match = MATCH_FORBIDDEN;
		else if (code != ANNAL_OK || tool_call_number(call, "undelete_until") != 0)
			event->match = MATCH_RECOVERABLE;
		else
			event->match = MATCH_DELETED;
	}
}

/*
 * If events differ, asks for the kept tag rules, which may explain their additional tags. Returns true if it got them;
 * those events must then be read again.
 */
static bool refresh_rules(struct import *import)
{
	struct batch *batch = import->sending;
	struct tool_call *call = &import->calls[0];
	uint32_t first = batch->done;

	while (first < batch->count && batch->events[first].match != MATCH_DIFFERENT)
		first++;
	if (first == batch->count)
		return false;
	mp_write_map(tool_call_leader(call, "tag_list"), 0);
	import_call_all(import, 1);
	if (call->is_due || call->error.code != ANNAL_OK)
		return false;
	buffer_close(&import->tag_list);
	buffer_append(&import->tag_list, call->result.data, call->result.size);
	for (uint32_t i = first; i < batch->count; i++)
		if (batch->events[i].match == MATCH_DIFFERENT)
			batch->events[i].match = MATCH_UNKNOWN;
	return true;
}

static void read_all_runs(struct import *import)
{
	while (!import->stop && read_runs(import))
		continue;
}

void import_stored_compare(struct import *import)
{
	struct batch *batch = import->sending;

	for (uint32_t i = batch->done; i < batch->count; i++) {
		struct batch_event *event = &batch->events[i];

		if (event->position == 0 && event->original != NULL)
			event->position = event->original->position;
	}
	read_all_runs(import);
	if (refresh_rules(import))
		read_all_runs(import);
	explain_absent(import);
}

void import_stored_settle(struct import *import, uint32_t index)
{
	const struct batch *batch = import->sending;
	const struct batch_event *event = &batch->events[index];
	enum import_match match = event->match;

	if (match == MATCH_FAILED) {
		import_tell_rejected(import, event->number, batch->read_failure.code,
				     batch->read_failure.message, batch_stream(batch, index));
		return;
	}
	if (match == MATCH_DIFFERENT && event->line.erased) {
		import_tell_bad(import, event->number,
				"the event %s@%" PRIu64
				" is erased in the file, but this store has different content; "
				"repeat the erasure here with annal erase, and then import again",
				batch_stream(batch, index), event->version);
		return;
	}
	if (match == MATCH_DIFFERENT) {
		import_tell_bad(
			import, event->number,
			"the event %s@%" PRIu64
			" has the same id but different content. If \"id\" identifies an "
			"entity and not the event, use --keep id to move it into the metadata. "
			"If tags were added to the stored events, import only the new lines "
			"instead",
			batch_stream(batch, index), event->version);
		return;
	}
	import->duplicates++;
	import->deleted += match == MATCH_DELETED || match == MATCH_RECOVERABLE;
	import->adjusted += match == MATCH_SAME && event->has_other_time;
	if (event->line.erased && match == MATCH_SAME)
		import_erased_add(import, index, event->position, event->version);
	if (event->line.erased && import->arguments->marks_erased)
		import->unreadable_marks += match == MATCH_RECOVERABLE || match == MATCH_FORBIDDEN;
	if (!event->line.has_id && import->known_without_id++ == 0)
		import->first_of_those = event->number;
}
