#include "client/tool/transfer/batch.h"

#include "base/limits.h"
#include "base/map.h"
#include "base/memory.h"
#include "client/tool/transfer/line.h"
#include "client/tool/transfer/source.h"
#include <errno.h>

struct tool_batch {
	struct buffer bytes; /* of all lines */
	struct tool_line lines[LIMIT_APPEND_EVENTS];
	size_t count;
	struct annal_new_event events[LIMIT_APPEND_EVENTS];
	const char **tags; /* of all events */
	struct annal_write writes[LIMIT_APPEND_EVENTS];
	size_t writes_count;
	struct map versions; /* stream name -> the state of tool_line_check_version() */
};

void tool_batch_free(struct tool_batch *batch)
{
	if (batch == NULL)
		return;
	buffer_close(&batch->bytes);
	map_close(&batch->versions);
	memory_free(batch->tags);
	memory_free(batch);
}

static int take_line(struct tool_batch *batch, struct span text, struct error *error)
{
	struct tool_line *line = &batch->lines[batch->count++];
	int status = tool_line_parse(text, NULL, line, &batch->bytes, error);

	if (status != 0)
		return status;
	const char *stream = (const char *)batch->bytes.data + line->stream_at;

	return tool_line_check_version(line, stream,
				       map_put(&batch->versions, span_of_string(stream), 0), error);
}

static int read_lines(struct tool_batch *batch, struct tool_source *source, struct error *error)
{
	struct error problem;
	struct span text;
	int status;

	while ((status = tool_source_next(source, &text, error)) == 1) {
		if (text.size == 0)
			continue;
		if (batch->count == LIMIT_APPEND_EVENTS)
			return error_set(error, -EINVAL,
					 "%s exceeds the limit of %u events per append; use `annal "
					 "import` instead",
					 source->name, LIMIT_APPEND_EVENTS);
		if (take_line(batch, text, &problem) != 0)
			return error_set(error, -EINVAL, "%s:%llu: %s", source->name,
					 (unsigned long long)source->line, problem.message);
		if (batch->bytes.size > LIMIT_MESSAGE_BYTES)
			return error_set(error, -EINVAL,
					 "batch file %s is too large for one append; use `annal "
					 "import` instead",
					 source->name);
	}
	if (status == 0 && batch->count == 0)
		return error_set(error, -EINVAL, "nothing to append: %s has no events",
				 source->name);
	return status;
}

/*
 * All lines are read, so their bytes no longer move and pointers into them are safe. Lines become
 * events, and consecutive events of one stream become a write.
 */
static void make_writes(struct tool_batch *batch)
{
	const char *bytes = (const char *)batch->bytes.data;
	size_t tags = 0;

	for (size_t i = 0; i < batch->count; i++)
		tags += batch->lines[i].tags_count;
	batch->tags = memory_zeroed(tags + 1, sizeof batch->tags[0]);
	tags = 0;
	for (size_t i = 0; i < batch->count; i++) {
		struct tool_line *line = &batch->lines[i];
		const char *stream = bytes + line->stream_at;
		struct annal_write *last =
			batch->writes_count > 0 ? &batch->writes[batch->writes_count - 1] : NULL;

		if (!line->has_id) /* a derived id would make a second, equal event look like the same one */
			annal_new_id(line->id);
		tool_line_event(line, batch->bytes.data, &batch->events[i], &batch->tags[tags]);
		tags += line->tags_count;
		/*
		 * A line with an expectation begins a write of its own, so that the node checks it
		 * at that place.
		 */
		if (last != NULL && line->expect.kind == ANNAL_EXPECT_ANY &&
		    strcmp(last->stream, stream) == 0)
			last->events_count++;
		else
			batch->writes[batch->writes_count++] =
				(struct annal_write){.stream = stream,
						     .expect = line->expect,
						     .events = &batch->events[i],
						     .events_count = 1};
	}
}

int tool_batch_read(struct tool_batch **into, const char *path, struct error *error)
{
	struct tool_batch *batch = memory_zeroed(1, sizeof *batch);
	struct tool_source source;
	int status = tool_source_open(&source, path, error);

	buffer_init(&batch->bytes);
	if (status == 0)
		status = read_lines(batch, &source, error);
	tool_source_close(&source);
	if (status != 0) {
		tool_batch_free(batch);
		return status;
	}
	make_writes(batch);
	*into = batch;
	return 0;
}

const struct annal_write *tool_batch_writes(const struct tool_batch *batch, size_t *count)
{
	*count = batch->writes_count;
	return batch->writes;
}

size_t tool_batch_events(const struct tool_batch *batch)
{
	return batch->count;
}
