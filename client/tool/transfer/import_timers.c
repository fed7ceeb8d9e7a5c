/*
 * Keeps the leader from firing an imported timer that a later line cancels, moves or records as fired. The append with a
 * category's first timer also stores a checkpoint that holds the category (base/format/timer.h). Only a complete import deletes
 * it, so an interrupted one can be resumed.
 */
#include "client/tool/transfer/import_inside.h"

#include "base/format/timer.h"
#include "base/mp.h"
#include "base/text.h"

bool import_timers_are_valid(const struct tool_line *line, const uint8_t *bytes)
{
	const char *names[LIMIT_TAGS];
	struct span tags[LIMIT_TAGS];
	struct annal_new_event event;
	uint32_t count;

	if (line->erased || strcmp((const char *)bytes + line->type_at, TIMER_SET) != 0)
		return true;
	tool_line_event(line, bytes, &event, names);
	/* The exports of early releases do not mark erased events. */
	if (event.tags_count == 0 && (line->exported || line->data_size == 0))
		return true;
	for (size_t i = 0; i < event.tags_count; i++)
		tags[i] = span_of_string(event.tags[i]);
	return timer_parse_tags(tags, (uint32_t)event.tags_count, &count) >= 0;
}

struct span import_timers_note(struct import *import, const struct batch *batch,
			       const struct batch_event *event)
{
	const char *bytes = (const char *)batch->bytes.data;

	if (event->line.kind != TOOL_LINE_EVENT ||
	    strcmp(bytes + event->line.type_at, TIMER_SET) != 0)
		return (struct span){0};
	const struct span stream = span_of_string(bytes + event->line.stream_at);
	const struct span category = span_of(stream.data, text_category(stream).size);

	return *map_put(&import->timer_categories, category, false) ? (struct span){0} : category;
}

const char *import_timers_hold_name(struct span category, struct buffer *name)
{
	buffer_clear(name);
	buffer_append_span(name, category);
	buffer_append(name, TIMER_HOLD_SUFFIX, sizeof TIMER_HOLD_SUFFIX);
	return (const char *)name->data;
}

/* Returns false if the hold remains. */
static bool release(struct import *import, const char *consumer)
{
	struct tool_call *call = &import->calls[0];
	struct buffer *params = tool_call_leader(call, "checkpoint_delete");

	mp_write_map(params, 1);
	mp_put_string(params, "consumer", consumer);
	import_call_all(import, 1);
	return !call->is_due &&
	       (call->error.code == ANNAL_OK || call->error.code == ANNAL_NOT_FOUND);
}

void import_timers_release(struct import *import)
{
	const struct map *categories = &import->timer_categories;
	struct buffer name = {0};

	for (uint32_t i = 0; i < categories->count; i++) {
		const struct span category = map_key(categories, &categories->entries[i]);
		const char *consumer = import_timers_hold_name(category, &name);

		if ((!import->stop && release(import, consumer)) || !categories->entries[i].value)
			continue;
		tool_complain(
			"import: no timer of the category '%.*s' fires until this import is "
			"complete; run it again, or give it up with `annal checkpoint delete %s`",
			(int)category.size, (const char *)category.data, consumer);
		if (import->outcome == TOOL_DONE)
			import->outcome = TOOL_REFUSED;
	}
	buffer_close(&name);
}
