#include "client/tool/commands/timer_batch.h"

#include "base/assert.h"
#include "base/memory.h"
#include "client/c/group.h"

#include <jansson.h>
#include <stdio.h>
#include <time.h>

#define TIME_FORMAT        "%Y-%m-%dT%H:%M:%SZ"
#define METADATA_BYTES_MAX 2048u /* that a TimerDue inherits */

/* ---- the due tag ---- */

void timer_format_tag(int64_t second, char tag[TIMER_TAG_BYTES])
{
	time_t time = (time_t)second;
	struct tm parts;

	if (gmtime_r(&time, &parts) == NULL ||
	    strftime(tag, TIMER_TAG_BYTES, TIMER_TAG_PREFIX TIME_FORMAT, &parts) == 0)
		tag[0] = '\0';
}

static bool parse_tag(struct span tag, int64_t *second)
{
	char text[TIMER_TAG_BYTES] = "", spelled[TIMER_TAG_BYTES];
	struct tm parts = {0};

	if (tag.size != sizeof text - 1)
		return false;
	memcpy(text, tag.data, tag.size);
	if (strptime(text, TIMER_TAG_PREFIX TIME_FORMAT, &parts) == NULL)
		return false;
	*second = timegm(&parts);
	timer_format_tag(*second, spelled);
	return *second >= 0 && strcmp(text, spelled) == 0;
}

bool timer_get_due(const struct annal_event *event, int64_t *second)
{
	const struct span prefix = span_of_string(TIMER_TAG_PREFIX);
	struct span due = {0};
	size_t count = 0;

	for (size_t i = 0; i < event->tags_count; i++) {
		struct span tag = decode_span(event->tags[i]);

		if (tag.size >= prefix.size && memcmp(tag.data, prefix.data, prefix.size) == 0) {
			due = tag;
			count++;
		}
	}
	return span_equal_string(decode_span(event->type), TIMER_SET) && count == 1 &&
	       parse_tag(due, second);
}

/* ---- collecting ---- */

static char *copy_text(struct annal_bytes bytes)
{
	char *text = memory_zeroed(1, bytes.size + 1);

	if (bytes.size > 0)
		memcpy(text, bytes.data, bytes.size);
	return text;
}

/* Writes the timer's trace context as a JSON object, so that its handler continues the trace. Writes nothing if it has none. */
static void write_trace_context(struct buffer *into, const struct annal_event *timer)
{
	static const char *const keys[] = {"traceparent", "tracestate"};

	if (timer->metadata.size == 0 ||
	    memmem(timer->metadata.data, timer->metadata.size, keys[0], strlen(keys[0])) == NULL)
		return;
	json_t *metadata = json_loadb(timer->metadata.data, timer->metadata.size, 0, NULL);
	json_t *context = json_object();

	for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++)
		if (json_is_string(json_object_get(metadata, keys[i])))
			json_object_set(context, keys[i], json_object_get(metadata, keys[i]));
	char text[METADATA_BYTES_MAX / 2];
	size_t size = json_dumpb(context, text, sizeof text, JSON_COMPACT);

	buffer_append(into, text, size <= sizeof text ? size : 0);
	json_decref(context);
	json_decref(metadata);
}

/* Returns the metadata that links an event to its cause, as for the output of a group's handler. */
static char *derive_metadata(const struct annal_event *cause)
{
	struct buffer context = {0};
	struct group_output output;

	write_trace_context(&context, cause);
	const struct annal_new_event event = {.id = cause->id,
					      .metadata = decode_bytes(buffer_span(&context))};
	const struct annal_write write = {.events = &event, .events_count = 1};

	group_output_init(&output, &(struct annal_append){.writes = &write, .writes_count = 1}, "",
			  cause);
	char *metadata = copy_text(output.events[0].metadata);

	group_output_close(&output);
	buffer_close(&context);
	return metadata;
}

/* A correlation ID that cannot be stored again must not block the timers. */
static char *due_metadata_of(const struct annal_event *timer)
{
	char *metadata = derive_metadata(timer);
	struct annal_event bare = *timer;

	if (strlen(metadata) <= METADATA_BYTES_MAX)
		return metadata;
	memory_free(metadata);
	bare.metadata = (struct annal_bytes){0};
	return derive_metadata(&bare);
}

static void free_timer(struct timer *timer)
{
	memory_free(timer->stream);
	memory_free(timer->metadata);
	*timer = (struct timer){0};
}

/* Frees the timer of this stream, and leaves a gap. Returns false if there is none. */
static bool drop(struct timer *timers, uint32_t count, struct annal_bytes stream)
{
	for (uint32_t i = 0; i < count; i++) {
		if (timers[i].stream != NULL &&
		    span_equal_string(decode_span(stream), timers[i].stream)) {
			free_timer(&timers[i]);
			return true;
		}
	}
	return false;
}

void timer_batch_add(struct timer_batch *batch, const struct annal_event *event)
{
	int64_t due_s;

	ASSERT(batch->count < TIMER_BATCH_EVENTS);
	(void)drop(batch->timers, batch->count, event->stream);
	if (timer_get_due(event, &due_s))
		batch->timers[batch->count++] = (struct timer){.stream = copy_text(event->stream),
							       .metadata = due_metadata_of(event),
							       .version = event->version,
							       .due_s = due_s};
}

void timer_batch_clear(struct timer_batch *batch)
{
	while (batch->count > 0)
		free_timer(&batch->timers[--batch->count]);
}

/* ---- firing ---- */

struct firing {
	struct annal_write writes[TIMER_BATCH_EVENTS];
	struct annal_check checks[TIMER_BATCH_EVENTS];
	struct annal_new_event events[TIMER_BATCH_EVENTS];
	char data[TIMER_BATCH_EVENTS][sizeof "{\"due\":\"\"}" + TIMER_TAG_BYTES];
};

/* The events get fresh IDs, because derived ones would make a partly repeated append fail. */
static enum annal_code append(struct annal_client *client, const struct timer *timers,
			      uint32_t count)
{
	struct firing *firing = memory_alloc(sizeof *firing);
	char tag[TIMER_TAG_BYTES];
	size_t n = 0;

	for (const struct timer *timer = timers; timer < timers + count; timer++) {
		if (timer->stream == NULL)
			continue;
		timer_format_tag(timer->due_s, tag);
		snprintf(firing->data[n], sizeof firing->data[n], "{\"due\":\"%s\"}",
			 tag + strlen(TIMER_TAG_PREFIX));
		firing->events[n] =
			(struct annal_new_event){.type = TIMER_DUE,
						 .data = annal_text(firing->data[n]),
						 .metadata = annal_text(timer->metadata)};
		firing->writes[n] =
			(struct annal_write){.stream = timer->stream,
					     .expect = {ANNAL_EXPECT_VERSION, timer->version},
					     .events = &firing->events[n],
					     .events_count = 1};
		/* The expected version alone also matches a deleted stream. */
		firing->checks[n++] = (struct annal_check){
			.stream = timer->stream, .expect.kind = ANNAL_EXPECT_STREAM_EXISTS};
	}
	const struct annal_append request = {.writes = firing->writes,
					     .writes_count = n,
					     .checks = firing->checks,
					     .checks_count = n};
	enum annal_code code = n > 0 ? annal_append(client, &request, NULL) : ANNAL_OK;

	memory_free(firing);
	return code;
}

/* Drops the timers whose version or deletion has caused the error. Returns false if there are none. */
static bool drop_changed(struct timer *timers, uint32_t count, const struct annal_error *error)
{
	bool has_dropped = false;

	if (error->code == ANNAL_STREAM_DELETED || error->code == ANNAL_STREAM_TOMBSTONED)
		return drop(timers, count, error->stream);
	for (size_t i = 0; i < error->violations_count; i++)
		has_dropped |= drop(timers, count, error->violations[i].stream);
	return has_dropped;
}

enum annal_code timer_batch_fire(struct timer_batch *batch, struct annal_client *client,
				 int64_t after_s, int64_t until_s)
{
	enum annal_code code = ANNAL_OK;
	uint32_t most = batch->count; /* in one append */

	for (struct timer *timer = batch->timers; timer < batch->timers + batch->count; timer++)
		if (timer->due_s <= after_s || timer->due_s > until_s)
			free_timer(timer);
	for (uint32_t first = 0; first < batch->count;) {
		uint32_t count = batch->count - first < most ? batch->count - first : most;

		code = append(client, batch->timers + first, count);
		if (code == ANNAL_OK)
			while (count-- > 0)
				free_timer(&batch->timers[first++]);
		else if (code == ANNAL_TOO_LARGE && count > 1)
			most = count / 2;
		else if (!drop_changed(batch->timers + first, count, annal_client_error(client)))
			break;
	}
	return code;
}
