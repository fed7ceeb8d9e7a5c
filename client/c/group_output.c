/*
 * Links a handler's output to the event that caused it, as the Python and TypeScript clients do. Output number INDEX gets the ID
 * UUIDv5(cause's ID, "GROUP/INDEX"), so it is stored once however often the handler runs. Metadata that is empty or a JSON object
 * gets `correlation_id` and `causation_id`, unless it has them.
 */
#include "client/c/group.h"

#include "base/json/scan.h"
#include "base/memory.h"
#include "base/uuid.h"

#include <stdio.h>

/* Returns the text after the opening brace, or an empty span if the bytes are not a JSON object. */
static struct span object_body(struct span json)
{
	if (json.size == 0 || !scan_is_json(json))
		return span_of(NULL, 0);
	const uint8_t *end = json.data + json.size, *brace = scan_space(json.data, end);

	return *brace == '{' ? span_of(brace + 1, (size_t)(end - brace - 1)) : span_of(NULL, 0);
}

/* Returns the JSON text of a member's value, or an empty span. */
static struct span find_member(struct span body, const char *name)
{
	struct span key, value, found = {0};
	struct scan_problem problem;

	if (body.size == 0)
		return found;
	struct scan_object object = {.at = body.data - 1, .end = body.data + body.size};

	while (scan_member(&object, &key, &value, &problem) == 1)
		if (span_equal_string(key, name))
			found = value;
	return found;
}

static void write_metadata(struct buffer *into, struct span given, const struct annal_event *cause)
{
	struct span body = object_body(given.size > 0 ? given : span_of_string("{}"));
	struct span correlation =
		find_member(object_body(decode_span(cause->metadata)), "correlation_id");
	char id[ANNAL_ID_TEXT_BYTES];

	if (body.size == 0) {
		buffer_append_span(into, given);
		return;
	}
	annal_id_format(cause->id, id);
	buffer_append_string(into, "{");
	if (find_member(body, "correlation_id").size == 0) {
		buffer_append_string(into, "\"correlation_id\":");
		if (correlation.size == 0 || span_equal_string(correlation, "null") ||
		    span_equal_string(correlation, "\"\""))
			buffer_append_format(into, "\"%s\"", id);
		else
			buffer_append_span(into, correlation);
		buffer_append_string(into, ",");
	}
	if (find_member(body, "causation_id").size == 0)
		buffer_append_format(into, "\"causation_id\":\"%s\",", id);
	if (*scan_space(body.data, body.data + body.size) == '}')
		into->size--; /* no member follows the comma */
	buffer_append_span(into, body);
}

static void derive(struct group_output *output, size_t index, const char *group,
		   const struct annal_event *cause)
{
	struct annal_new_event *event = &output->events[index];
	size_t before = output->metadata.size;
	struct buffer name = {0};

	output->has_own_ids |= event->id != NULL;
	if (event->id == NULL) {
		buffer_append_format(&name, "%s/%zu", group, index);
		uuid5_of_name(cause->id, buffer_span(&name), output->ids[index]);
		event->id = output->ids[index];
		buffer_close(&name);
	}
	write_metadata(&output->metadata, decode_span(event->metadata), cause);
	event->metadata.size = output->metadata.size - before;
}

void group_output_init(struct group_output *output, const struct annal_append *append,
		       const char *group, const struct annal_event *cause)
{
	size_t count = 0, index = 0, offset = 0;

	for (size_t i = 0; i < append->writes_count; i++)
		count += append->writes[i].events_count;
	*output = (struct group_output){
		.append = *append,
		.writes = memory_zeroed(append->writes_count, sizeof output->writes[0]),
		.events = memory_zeroed(count, sizeof output->events[0]),
		.ids = memory_zeroed(count, sizeof output->ids[0])};
	output->append.writes = output->writes;
	for (size_t i = 0; i < append->writes_count; i++) {
		const struct annal_write *write = &append->writes[i];

		output->writes[i] = *write;
		output->writes[i].events = &output->events[index];
		for (size_t event = 0; event < write->events_count; event++, index++) {
			output->events[index] = write->events[event];
			derive(output, index, group, cause);
		}
	}
	/* The buffer may have moved while it grew. */
	for (index = 0; index < count; index++) {
		output->events[index].metadata.data = output->metadata.data + offset;
		offset += output->events[index].metadata.size;
	}
}

void group_output_close(struct group_output *output)
{
	memory_free(output->writes);
	memory_free(output->events);
	memory_free(output->ids);
	buffer_close(&output->metadata);
}
