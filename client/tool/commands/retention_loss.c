#include "client/tool/commands/retention_loss.h"

#include "base/clock.h"
#include "base/limits.h"
#include "base/map.h"
#include "base/memory.h"
#include "base/text.h"
#include "client/tool/shared/calls.h"
#include "client/tool/shared/progress.h"
#include "client/tool/shared/tool.h"

#include <inttypes.h>

/* One stream, under the limits that would apply to it. */
struct member {
	char name[LIMIT_STREAM_NAME_BYTES + 1];
	uint64_t max_age_s, max_count;
	uint64_t first_version, count;
	uint64_t expired; /* events that are older than `max_age_s` */
	uint64_t from;    /* where to look for the first event that is not; 0: it is known */
	const char *names[1];
	struct annal_query_item item;
	struct annal_query query;
};

/* Sets `from` for each stream that has events and an age limit. Most of them have the same limit. */
static enum annal_code find_cutoffs(struct annal_client *client, struct member *members,
				    size_t count)
{
	int64_t now_ns = clock_realtime_ns();
	enum annal_code code = ANNAL_OK;
	struct map cutoffs = {0};

	for (struct member *member = members; member < members + count && code == ANNAL_OK;
	     member++) {
		if (member->count == 0 || member->max_age_s == 0 ||
		    member->max_age_s >= (uint64_t)now_ns / 1000000000)
			continue;
		uint64_t *cutoff =
			map_put(&cutoffs, span_of(&member->max_age_s, sizeof member->max_age_s), 0);

		if (*cutoff == 0)
			code = annal_position_at(
				client, now_ns - (int64_t)member->max_age_s * 1000000000, cutoff);
		member->from = *cutoff;
		member->expired = member->count;
		member->names[0] = member->name;
		member->item.streams = (struct annal_strings){member->names, 1};
		member->query = (struct annal_query){&member->item, 1};
	}
	map_close(&cutoffs);
	return code;
}

static void note_first_kept(struct tool_call *call, const struct annal_page *page)
{
	struct member *member = call->arg;

	if (page->count > 0 && page->events[0].version - member->first_version < member->count)
		member->expired = page->events[0].version - member->first_version;
	member->from = page->count > 0 || page->end ? 0 : page->next;
}

static enum annal_code count_expired(struct annal_client *client, struct member *members,
				     struct tool_call *calls, size_t count)
{
	enum annal_code code = find_cutoffs(client, members, count);

	for (bool has_more = true; has_more && code == ANNAL_OK;) {
		for (size_t i = 0; i < count; i++) {
			if (members[i].from == 0)
				continue;
			tool_call_read(&calls[i], &(struct annal_read){.query = &members[i].query,
								       .from = members[i].from,
								       .limit = 1});
			calls[i].on_page = note_first_kept;
			calls[i].arg = &members[i];
		}
		tool_calls_run(client, calls, count);
		has_more = false;
		for (size_t i = 0; i < count && code == ANNAL_OK; i++) {
			has_more |= members[i].from != 0;
			code = members[i].from != 0 ? tool_call_code(&calls[i]) : ANNAL_OK;
		}
	}
	return code;
}

static enum annal_code add_streams(struct annal_client *client, struct member *members,
				   struct tool_call *calls, size_t count,
				   struct retention_loss *loss)
{
	for (size_t i = 0; i < count; i++)
		tool_call_stream(&calls[i], "stream_info", members[i].name);
	tool_calls_run(client, calls, count);
	for (size_t i = 0; i < count; i++) {
		if (calls[i].error.code == ANNAL_STREAM_NOT_FOUND)
			continue;
		if (calls[i].error.code != ANNAL_OK)
			return tool_call_code(&calls[i]);
		members[i].first_version = tool_call_number(&calls[i], "first_version");
		members[i].count = tool_call_number(&calls[i], "count");
		loss->streams++;
	}
	enum annal_code code = count_expired(client, members, calls, count);

	for (const struct member *member = members; member < members + count; member++) {
		bool is_too_long = member->max_count > 0 &&
				   member->count - member->expired > member->max_count;

		loss->events += member->count;
		loss->lost += is_too_long ? member->count - member->max_count : member->expired;
	}
	return code;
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

	struct member member = {
		.max_age_s = policy->max_age_s > 0 ? policy->max_age_s : limits.max_age_s,
		.max_count = policy->max_count > 0 ? policy->max_count : limits.max_count};
	struct tool_call *call = memory_zeroed(1, sizeof *call);

	snprintf(member.name, sizeof member.name, "%s", stream);
	if (code == ANNAL_OK)
		code = add_streams(client, &member, call, 1, loss);
	tool_calls_free(call, 1);
	return code;
}

/* A limit of a stream that differs from the category's `current` one is its own, and stays. */
static enum annal_code add_page(struct annal_client *client, const struct annal_names *names,
				const struct annal_retention *current,
				const struct annal_retention *policy, struct retention_loss *loss)
{
	struct member *members = memory_zeroed(names->count, sizeof *members);
	struct tool_call *calls = memory_zeroed(names->count, sizeof *calls);
	enum annal_code code = ANNAL_OK;

	for (size_t i = 0; i < names->count; i++) {
		tool_copy_text(members[i].name, sizeof members[i].name, names->items[i].name);
		tool_call_stream(&calls[i], "retention_get", members[i].name);
	}
	tool_calls_run(client, calls, names->count);
	for (size_t i = 0; i < names->count && code == ANNAL_OK; i++) {
		uint64_t max_age_s = tool_call_number(&calls[i], "max_age_s");
		uint64_t max_count = tool_call_number(&calls[i], "max_count");

		members[i].max_age_s =
			max_age_s == current->max_age_s ? policy->max_age_s : max_age_s;
		members[i].max_count =
			max_count == current->max_count ? policy->max_count : max_count;
		code = tool_call_code(&calls[i]);
	}
	if (code == ANNAL_OK)
		code = add_streams(client, members, calls, names->count, loss);
	tool_calls_free(calls, names->count);
	memory_free(members);
	return code;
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
		if (code == ANNAL_OK && names->count > 0)
			code = add_page(client, names, &current, policy, loss);
		if (clock_monotonic_ms() >= show_ms) {
			show_progress(loss);
			show_ms = clock_monotonic_ms() + tool_progress_ms();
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
