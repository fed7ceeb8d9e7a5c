#include "client/tool/shared/place.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/mp.h"
#include "base/text.h"
#include "base/time_text.h"
#include "client/tool/shared/arguments.h"
#include "client/tool/shared/json.h"
#include <inttypes.h>
#include <strings.h>

static bool is_number(const char *text)
{
	return text[0] != '\0' && text[strspn(text, "0123456789")] == '\0';
}

static bool read_time(const char *text, struct tool_place *into)
{
	int64_t now_ns = clock_realtime_ns();
	char ago[64];

	snprintf(ago, sizeof ago, "-%s", text);
	*into = (struct tool_place){.given = true, .is_time = true};
	return time_text_parse(text, now_ns, &into->time_ns) ||
	       (strlen(text) < sizeof ago - 1 && time_text_parse(ago, now_ns, &into->time_ns));
}

bool tool_is_place(const char *text)
{
	struct tool_place place;

	return is_number(text) || read_time(text, &place);
}

void tool_take_place(struct argp_state *state, const char *option, const char *text, uint64_t min,
		     struct tool_place *into)
{
	if (is_number(text))
		*into = (struct tool_place){
			.given = true, .number = tool_number(state, option, text, min, INT64_MAX)};
	else if (!read_time(text, into))
		argp_error(state, "%s: '%s' is not a number or a valid time: " TIME_TEXT_EXPECTED,
			   option, text);
}

void tool_take_time(struct argp_state *state, const char *option, const char *text,
		    struct tool_place *into)
{
	if (!read_time(text, into))
		argp_error(state, "%s: '%s' is not a valid time: " TIME_TEXT_EXPECTED, option,
			   text);
}

enum annal_code tool_place_find(struct annal_client *client, const struct tool_place *place,
				uint64_t *position)
{
	ASSERT(place->given);
	if (place->is_time)
		return annal_position_at(client, place->time_ns, position);
	*position = place->number;
	return ANNAL_OK;
}

enum annal_code tool_find_end(struct annal_client *client, uint32_t timeout_ms, uint64_t *position)
{
	struct buffer params;
	struct annal_bytes result;

	buffer_init(&params);
	mp_write_map(&params, timeout_ms > 0 ? 4 : 3);
	mp_put_string(&params, "prefix", TEXT_READY_STREAM);
	mp_put_u64(&params, "limit", 1);
	mp_put_string(&params, "consistency", "linearizable");
	if (timeout_ms > 0) {
		mp_put_u64(&params, "timeout_ms", timeout_ms);
	}
	enum annal_code code = annal_call(client, ANNAL_TARGET_READ, "stream_list",
					  (struct annal_bytes){params.data, params.size}, &result);

	buffer_close(&params);
	if (code != ANNAL_OK)
		return code;
	json_t *list = tool_json_from_msgpack(span_of(result.data, result.size));

	*position = (uint64_t)json_integer_value(json_object_get(list, "head"));
	json_decref(list);
	return ANNAL_OK;
}

void tool_tell_why_empty(const struct tool *tool, const char *command, const char *stream)
{
	struct annal_stream_info info;

	if (annal_stream_info(tool->client, stream, &info) != ANNAL_OK || info.count > 0)
		return;
	if (info.state.size == strlen("deleted") && memcmp(info.state.data, "deleted", 7) == 0)
		tool_complain("%s: the stream is deleted; `annal stream undelete` may restore it",
			      command);
	else if (info.state.size == strlen("tombstoned"))
		tool_complain("%s: the stream is tombstoned (permanently deleted)", command);
	else
		tool_complain("%s: all events of the stream were truncated or have expired. The "
			      "next event will have version %" PRIu64,
			      command, info.version + 1);
}

void tool_tell_narrowed(const struct tool *tool)
{
	const struct annal_read first = {.query = &tool->built_query, .limit = 1};
	struct annal_page *page;

	if (strncasecmp(tool->url, "annals:", strlen("annals:")) != 0 || /* nobody logs in */
	    annal_read(tool->client, &first, &page) != ANNAL_OK)
		return;
	if (annal_page_is_narrowed(page))
		tool_complain(TOOL_NARROWED);
	annal_page_free(page);
}

enum annal_code tool_stream_query(struct annal_client *client, const char *stream,
				  struct tool_stream_query *into)
{
	struct annal_stream_info info;

	into->name = stream;
	into->item = (struct annal_query_item){.streams = {&into->name, 1}};
	into->query = (struct annal_query){&into->item, 1};
	return annal_stream_info(client, stream, &info);
}
