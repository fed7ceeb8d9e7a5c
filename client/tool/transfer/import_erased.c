/*
 * Marks the events that a file lists as erased, by erasing a field that they lack. Only events that
 * this run appended, or found unmarked with the file's content, are marked. This requires
 * --mark-erased, because an erasure advances the log's time beyond the timestamps of later files.
 *
 * An erasure by position covers many streams but requires `erase:*`. If it is denied, each stream
 * gets its own erasure. Any other rejection fails the import.
 */
#include "client/tool/transfer/import_inside.h"

#include "client/tool/shared/progress.h"
#include <stdlib.h>

#define ERASURE_EVENTS 4096u /* the limit of the `erase` method */

struct mark {
	uint64_t position, version;
	uint32_t field;
	uint32_t stream; /* an entry of `mark_streams` */
};

/*
 * Returns 0 if no field is absent. The data cannot then serve as a replacement, because that is stored permanently. Metadata
 * comes last because it may hold `original_created`.
 */
static uint32_t choose_field(const struct tool_line *line)
{
	if (line->data_size == 0)
		return ANNAL_ERASE_DATA;
	if (line->tags_count == 0)
		return ANNAL_ERASE_TAGS;
	return line->metadata_size == 0 ? ANNAL_ERASE_METADATA : 0;
}

void import_erased_add(struct import *import, uint32_t index, uint64_t position, uint64_t version)
{
	const struct batch *batch = import->sending;
	const struct tool_line *line = &batch->events[index].line;
	const char *stream = batch_stream(batch, index);
	struct mark mark = {.position = position, .version = version, .field = choose_field(line)};

	if (mark.field == 0) {
		import->unmarkable++;
		return;
	}
	import->unmarked++;
	if (!import->arguments->marks_erased)
		return;
	mark.stream = (uint32_t)*map_put(&import->mark_streams, span_of(stream, strlen(stream) + 1),
					 import->mark_streams.count);
	buffer_append(&import->marks, &mark, sizeof mark);
}

void import_erased_miss(struct import *import, const char *stream)
{
	int64_t until_ns = 0;

	if (!import->arguments->marks_erased)
		return;
	while (!import->stop) {
		enum annal_code code =
			annal_stream_undelete_until(import->tool->client, stream, &until_ns);

		if (!import_must_repeat(import, code)) {
			import->unreadable_marks += code != ANNAL_OK || until_ns != 0;
			return;
		}
	}
}

/* Puts the marks that can share an erasure next to each other. */
static int compare(const void *left, const void *right)
{
	const struct mark *a = left, *b = right;

	if (a->field != b->field)
		return a->field < b->field ? -1 : 1;
	return (a->stream > b->stream) - (a->stream < b->stream);
}

/* Sends one erasure for the first of the remaining marks, and sets `count` to the number that it covers. */
static enum annal_code erase_next(struct import *import, const struct mark *marks, bool by_stream,
				  size_t *count)
{
	const struct map *streams = &import->mark_streams;
	uint64_t numbers[ERASURE_EVENTS];
	struct annal_erase erase = {
		.fields = marks->field, .reason = "imported as erased", .keep_snapshots = true};
	struct annal_erasure erasure;

	while (erase.count < import->unmarked && erase.count < ERASURE_EVENTS) {
		const struct mark *mark = &marks[erase.count];

		if (mark->field != marks->field || (by_stream && mark->stream != marks->stream))
			break;
		numbers[erase.count++] = by_stream ? mark->version : mark->position;
	}
	if (by_stream) {
		erase.stream =
			(const char *)map_key(streams, &streams->entries[marks->stream]).data;
		erase.versions = numbers;
	} else {
		erase.positions = numbers;
	}
	*count = erase.count;
	enum annal_code code = annal_erase(import->tool->client, &erase, &erasure);

	if (code == ANNAL_OK)
		import->marked += erasure.events;
	return code;
}

void import_erased_mark(struct import *import)
{
	struct mark *marks = (void *)import->marks.data;
	bool by_stream = false;

	if (import->unmarked > 0)
		qsort(marks, import->unmarked, sizeof *marks, compare);
	while (import->unmarked > 0 && !import->stop) {
		size_t count;
		enum annal_code code = erase_next(import, marks, by_stream, &count);

		if (import_must_repeat(import, code))
			continue;
		if (code == ANNAL_OK || code == ANNAL_NOT_FOUND) {
			marks += count;
			import->unmarked -= count;
		} else if (code == ANNAL_ACCESS_DENIED && !by_stream) {
			by_stream = true;
		} else {
			tool_progress_clear();
			tool_complain("import: cannot mark events as erased: %s: %s",
				      annal_code_name(code),
				      annal_client_error(import->tool->client)->message);
			import_stop(import, TOOL_REFUSED);
		}
		import_poll(import, 0);
	}
	if (import->unmarkable + import->unreadable_marks > 0 && !import->stop)
		import_stop(import, TOOL_REFUSED);
}
