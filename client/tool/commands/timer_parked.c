#include "client/tool/commands/timer_parked.h"

#include "base/clock.h"
#include "base/hash.h"
#include "client/c/decode.h"
#include "client/tool/commands/timer_batch.h"
#include "client/tool/shared/tool.h"

#define FIRST_DUE_VERSION 2u
#define PAGE_EVENTS       1000u

/* The limits of one call, so that due timers and the claim's renewal do not wait for long. */
#define CHECKS_MAX 100u
#define CHECKS_MS  1000

struct current_event {
	uint64_t position; /* 0: its timer has changed since */
	uint64_t stream_hash;
};

/* The findings of one call. */
struct survey {
	struct buffer current; /* struct current_event */
	uint64_t obsolete[CHECKS_MAX];
	size_t obsolete_count, checks;
	int64_t until_ms; /* set by the first check */
	bool is_complete; /* every parked event is known, and the group has nothing else that it could park */
};

static struct current_event *current_events(const struct buffer *current, size_t *count)
{
	*count = current->size / sizeof(struct current_event);
	return (struct current_event *)(void *)current->data;
}

void timer_parked_note(struct timer_parked *parked, const struct annal_event *event)
{
	size_t count;
	struct current_event *events = current_events(&parked->current, &count);
	uint64_t hash = hash64(event->stream.data, event->stream.size);

	if (event->version <= FIRST_DUE_VERSION)
		return;
	parked->is_settled = false;
	for (size_t i = 0; i < count; i++)
		if (events[i].stream_hash == hash)
			events[i].position = 0;
}

static enum annal_code check_event(struct survey *survey, struct annal_client *client,
				   uint64_t position)
{
	struct current_event found = {.position = position};
	struct annal_stream_info info = {0};
	struct annal_page *page = NULL;
	char stream[LIMIT_STREAM_NAME_BYTES + 1];
	bool is_obsolete = false;

	annal_client_observe(client, position);
	enum annal_code code = annal_read_position(client, position, &page);

	if (code == ANNAL_OK) {
		const struct annal_event *event = &page->events[0];

		tool_copy_text(stream, sizeof stream, event->stream);
		found.stream_hash = hash64(event->stream.data, event->stream.size);
		code = annal_stream_info(client, stream, &info);
		is_obsolete = code == ANNAL_OK && info.version > event->version &&
			      span_equal_string(decode_span(event->type), TIMER_DUE);
	}
	annal_page_free(page);
	if (is_obsolete)
		survey->obsolete[survey->obsolete_count++] = position;
	else
		buffer_append(&survey->current, &found, sizeof found);
	return tool_exit_for(code) == TOOL_UNREACHABLE ? code : ANNAL_OK;
}

static enum annal_code visit(struct survey *survey, const struct timer_parked *parked,
			     struct annal_client *client, uint64_t position)
{
	size_t count;
	const struct current_event *known = current_events(&parked->current, &count);

	for (size_t i = 0; i < count; i++) {
		if (known[i].position == position) {
			buffer_append(&survey->current, &known[i], sizeof known[i]);
			return ANNAL_OK;
		}
	}
	if (survey->checks == 0)
		survey->until_ms = clock_monotonic_ms() + CHECKS_MS;
	if (survey->checks++ < CHECKS_MAX && clock_monotonic_ms() < survey->until_ms)
		return check_event(survey, client, position);
	survey->is_complete = false;
	return ANNAL_OK;
}

static enum annal_code survey_group(struct survey *survey, const struct timer_parked *parked,
				    struct annal_client *client, const char *group)
{
	enum annal_code code = ANNAL_OK;
	uint64_t after = 0;

	for (size_t count = PAGE_EVENTS; code == ANNAL_OK && count == PAGE_EVENTS;) {
		struct annal_groups *page;

		code = annal_group_get(client, group, after, PAGE_EVENTS, &page);
		if (code != ANNAL_OK)
			break;
		const struct annal_group_info *info = &page->items[0];

		if (after == 0)
			survey->is_complete = info->waiting + info->leased == 0;
		count = info->parked_events_count;
		for (size_t i = 0; code == ANNAL_OK && i < count; i++) {
			after = info->parked_events[i].position;
			code = visit(survey, parked, client, after);
		}
		annal_groups_free(page);
	}
	return code;
}

void timer_parked_skip_obsolete(struct timer_parked *parked, struct annal_client *client,
				const char *group)
{
	struct survey survey = {0};

	if (parked->is_settled)
		return;
	enum annal_code code = survey_group(&survey, parked, client, group);

	if (code == ANNAL_OK && survey.obsolete_count > 0) {
		code = annal_group_skip(client, group, survey.obsolete, survey.obsolete_count,
					NULL);
		if (code == ANNAL_OK)
			tool_complain(
				"group '%s' skipped %zu parked timer(s) that were canceled or "
				"set again",
				group, survey.obsolete_count);
	}
	parked->is_settled =
		code == ANNAL_OK ? survey.is_complete : tool_exit_for(code) != TOOL_UNREACHABLE;
	buffer_close(&parked->current);
	if (code == ANNAL_OK)
		parked->current = survey.current;
	else
		buffer_close(&survey.current);
}

void timer_parked_close(struct timer_parked *parked)
{
	buffer_close(&parked->current);
	*parked = (struct timer_parked){0};
}
