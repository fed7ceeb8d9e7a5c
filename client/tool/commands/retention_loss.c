#include "client/tool/commands/retention_loss.h"

#include "base/clock.h"
#include "base/limits.h"
#include "base/text.h"
#include "client/tool/shared/progress.h"
#include "client/tool/shared/tool.h"

#include <inttypes.h>

/* Counts the events of a stream that are older than `max_age_s`. */
static enum annal_code count_expired(struct annal_client *client, const char *stream,
				     const struct annal_stream_info *info, uint64_t max_age_s,
				     uint64_t *expired)
{
	const struct annal_query_item item = {.streams = {&stream, 1}};
	const struct annal_query query = {&item, 1};
	struct annal_read read = {.query = &query, .limit = 1};
	int64_t now_ns = clock_realtime_ns();
	struct annal_page *page;

	*expired = 0;
	if (max_age_s == 0 || max_age_s >= (uint64_t)now_ns / 1000000000)
		return ANNAL_OK;
	enum annal_code code =
		annal_position_at(client, now_ns - (int64_t)max_age_s * 1000000000, &read.from);

	*expired = info->count;
	for (bool done = false; code == ANNAL_OK && !done;) {
		code = annal_read(client, &read, &page);
		if (code != ANNAL_OK)
			break;
		if (page->count > 0 && page->events[0].version - info->first_version < info->count)
			*expired = page->events[0].version - info->first_version;
		done = page->count > 0 || page->end;
		read.from = page->next;
		annal_page_free(page);
	}
	return code;
}

/* Adds one stream under the limits that would apply to it. */
static enum annal_code add_stream(struct annal_client *client, const char *stream,
				  const struct annal_retention *limits, struct retention_loss *loss)
{
	struct annal_stream_info info;
	uint64_t lost = 0;
	enum annal_code code = annal_stream_info(client, stream, &info);

	if (code == ANNAL_STREAM_NOT_FOUND)
		return ANNAL_OK;
	if (code == ANNAL_OK && info.count > 0)
		code = count_expired(client, stream, &info, limits->max_age_s, &lost);
	if (code != ANNAL_OK)
		return code;
	if (limits->max_count > 0 && info.count - lost > limits->max_count)
		lost = info.count - limits->max_count;
	loss->streams++;
	loss->events += info.count;
	loss->lost += lost;
	return ANNAL_OK;
}

/* A limit that the stream's policy leaves open is inherited from its category. */
static enum annal_code find_for_stream(struct annal_client *client, const char *stream,
				       const struct annal_retention *policy,
				       struct retention_loss *loss)
{
	struct span name = text_category(span_of_string(stream));
	char category[LIMIT_STREAM_NAME_BYTES + 1];
	struct annal_retention limits = {0};

	tool_copy_text(category, sizeof category, (struct annal_bytes){name.data, name.size});
	enum annal_code code =
		name.size > 0 ? annal_retention_get(client, NULL, category, &limits) : ANNAL_OK;

	if (policy->max_age_s > 0)
		limits.max_age_s = policy->max_age_s;
	if (policy->max_count > 0)
		limits.max_count = policy->max_count;
	return code == ANNAL_OK ? add_stream(client, stream, &limits, loss) : code;
}

/* A limit of the stream that differs from the category's `current` one is its own, and stays. */
static enum annal_code add_member(struct annal_client *client, struct annal_bytes name,
				  const struct annal_retention *current,
				  const struct annal_retention *policy, struct retention_loss *loss)
{
	char stream[LIMIT_STREAM_NAME_BYTES + 1];
	struct annal_retention limits;

	tool_copy_text(stream, sizeof stream, name);
	enum annal_code code = annal_retention_get(client, stream, NULL, &limits);

	if (code != ANNAL_OK)
		return code;
	if (limits.max_age_s == current->max_age_s)
		limits.max_age_s = policy->max_age_s;
	if (limits.max_count == current->max_count)
		limits.max_count = policy->max_count;
	return add_stream(client, stream, &limits, loss);
}

static void show_progress(const struct retention_loss *loss)
{
	char text[64];

	snprintf(text, sizeof text, "retention: counted %" PRIu64 " streams", loss->streams);
	tool_progress_show_text(text);
}

static enum annal_code find_for_category(struct annal_client *client, const char *category,
					 const struct annal_retention *policy,
					 struct retention_loss *loss)
{
	struct annal_list list = {.category = category};
	int64_t show_ms = clock_monotonic_ms() + tool_progress_ms();
	struct annal_retention current;
	struct annal_names *names = NULL;
	enum annal_code code = annal_retention_get(client, NULL, category, &current);

	while (code == ANNAL_OK && (names == NULL || !names->end)) {
		struct annal_names *previous = names; /* `list.after` points into it */

		names = NULL;
		code = annal_list_streams(client, &list, &names);
		annal_names_free(previous);
		for (size_t i = 0; code == ANNAL_OK && i < names->count; i++) {
			code = add_member(client, names->items[i].name, &current, policy, loss);
			if (clock_monotonic_ms() >= show_ms) {
				show_progress(loss);
				show_ms = clock_monotonic_ms() + tool_progress_ms();
			}
		}
		if (code == ANNAL_OK)
			list.after = names->next;
	}
	tool_progress_clear();
	annal_names_free(names);
	return code;
}

enum annal_code retention_loss_find(struct annal_client *client, const char *stream,
				    const char *category, const struct annal_retention *policy,
				    struct retention_loss *loss)
{
	*loss = (struct retention_loss){0};
	return stream != NULL ? find_for_stream(client, stream, policy, loss)
			      : find_for_category(client, category, policy, loss);
}
