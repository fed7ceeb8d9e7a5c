/*
 * Marks the events that a file lists as erased, with an erasure that removes nothing. Only events that
 * this run appended, or found unmarked with the file's content, are marked. This requires
 * --mark-erased, because an erasure advances the log's time beyond the timestamps of later files.
 *
 * An erasure by position covers many streams but requires `erase:*`. If it is denied, each stream
 * gets its own erasure. Any other rejection fails the import.
 */
#include "client/tool/transfer/import_inside.h"

#include "base/mp.h"
#include "client/tool/shared/progress.h"
#include <stdlib.h>
#include <string.h>

#define ERASURE_EVENTS    4096u /* the limit of the `erase` method */
#define ERASURES_TOGETHER 256u

struct mark {
	uint64_t position, version;
	bool lacks_data; /* erasing its data marks it at any feature level */
	uint32_t stream; /* an entry of `mark_streams` */
};

void import_erased_add(struct import *import, uint32_t index, uint64_t position, uint64_t version)
{
	const struct batch *batch = import->sending;
	const struct tool_line *line = &batch->events[index].line;
	const char *stream = batch_stream(batch, index);
	struct mark mark = {
		.position = position, .version = version, .lacks_data = line->data_size == 0};

	import->unmarked++;
	if (!import->arguments->marks_erased)
		return;
	mark.stream = (uint32_t)*map_put(&import->mark_streams, span_of(stream, strlen(stream) + 1),
					 import->mark_streams.count);
	buffer_append(&import->marks, &mark, sizeof mark);
}

/* Puts the marks that can share an erasure next to each other. */
static int compare(const void *left, const void *right)
{
	const struct mark *a = left, *b = right;
	const int order = a->lacks_data - b->lacks_data;

	return order != 0 ? order : (a->stream > b->stream) - (a->stream < b->stream);
}

/* Prepares one erasure for the first of `count` marks. Returns the number that it covers. */
static uint32_t prepare_erasure(const struct import *import, const struct mark *marks,
				uint64_t count, bool by_stream, struct tool_call *call)
{
	const struct map *streams = &import->mark_streams;
	struct buffer *params = tool_call_leader(call, "erase");
	uint32_t covered = 1;

	while (covered < count && covered < ERASURE_EVENTS &&
	       marks[covered].lacks_data == marks->lacks_data &&
	       (!by_stream || marks[covered].stream == marks->stream))
		covered++;
	mp_write_map(params, by_stream ? 5 : 4);
	mp_put_string(params, "reason", "imported as erased");
	mp_put_bool(params, "keep_snapshots", true);
	mp_put_array(params, "fields", 1);
	mp_write_string(params, marks->lacks_data ? "data" : "none");
	if (by_stream)
		mp_put_string(
			params, "stream",
			(const char *)map_key(streams, &streams->entries[marks->stream]).data);
	mp_put_array(params, by_stream ? "versions" : "positions", covered);
	for (uint32_t i = 0; i < covered; i++)
		mp_write_u64(params, by_stream ? marks[i].version : marks[i].position);
	return call->index = covered;
}

static void settle_erasure(struct import *import, const struct tool_call *call)
{
	if (call->error.code == ANNAL_OK || call->error.code == ANNAL_NOT_FOUND) {
		import->marked += tool_call_number(call, "events");
		import->unmarked -= call->index;
	} else if (!import->stop) {
		tool_progress_clear();
		tool_complain("import: cannot mark events as erased: %s: %s",
			      annal_code_name(call->error.code), call->error.message);
		import_stop(import, TOOL_REFUSED);
	}
}

void import_erased_mark(struct import *import)
{
	struct mark *marks = (void *)import->marks.data;
	uint64_t all = import->unmarked;
	bool by_stream = false;

	if (all > 0)
		qsort(marks, all, sizeof *marks, compare);
	while (import->unmarked > 0 && !import->stop) {
		uint64_t at = all - import->unmarked;
		uint32_t count = 0;

		while (at < all && count < (by_stream ? ERASURES_TOGETHER : 1))
			at += prepare_erasure(import, &marks[at], all - at, by_stream,
					      &import->calls[count++]);
		import_call_all(import, count);
		if (import->calls[0].error.code == ANNAL_ACCESS_DENIED && !by_stream) {
			by_stream = true;
			continue;
		}
		for (uint32_t i = 0; i < count; i++)
			if (!import->calls[i].is_due)
				settle_erasure(import, &import->calls[i]);
	}
	if (import->unreadable_marks > 0 && !import->stop)
		import_stop(import, TOOL_REFUSED);
}
