#include "client/tool/transfer/states.h"

#include "base/limits.h"
#include "base/memory.h"
#include "base/text.h"
#include "client/c/client.h"
#include "client/tool/shared/calls.h"
#include "client/tool/transfer/line.h"
#include <inttypes.h>
#include <sys/param.h>

/* The flags of an exported stream. */
#define LACKS_START (UINT64_C(1) << 63)
#define HAS_GAP     (UINT64_C(1) << 62) /* it lost events before the export reached them */
static_assert(LIMIT_POSITION <= HAS_GAP, "a version leaves room for the flags");

/* What a candidate may have. */
enum { MAY_HAVE_POLICY = 1, MAY_HAVE_SNAPSHOT = 2, MAY_HAVE_ENDED = 4 };

#define NAME_BYTES (LIMIT_STREAM_NAME_BYTES + 64)

bool tool_states_apply_to(const struct annal_query *query)
{
	for (size_t i = 0; i < query->count; i++)
		if (query->items[i].types.count > 0 || query->items[i].tags.count > 0)
			return false;
	return true;
}

void tool_states_include(struct tool_states *states, const struct annal_event *event)
{
	uint64_t *last = map_put(&states->exported, decode_span(event->stream), 0);
	uint64_t flags = *last & (LACKS_START | HAS_GAP);

	if (event->version != (*last & ~flags) + 1)
		flags |= *last == 0 ? LACKS_START : HAS_GAP;
	if (*last != 0 && event->version != (*last & ~flags) + 1)
		*map_put(&states->gaps, decode_span(event->stream), 0) = event->version;
	*last = event->version | flags;
}

void tool_states_close(struct tool_states *states)
{
	map_close(&states->exported);
	map_close(&states->gaps);
	map_close(&states->candidates);
}

/* ---- which streams and categories may have a state ---- */

static void add_candidate(struct tool_states *states, const char *prefix, struct span name,
			  uint64_t may_have)
{
	char key[NAME_BYTES];

	snprintf(key, sizeof key, "%s%.*s", prefix, (int)name.size, (const char *)name.data);
	if (name.size > 0 && name.data[0] != '$')
		*map_put(&states->candidates, span_of_string(key), 0) |= may_have;
}

static bool allows(struct annal_strings names, struct span name)
{
	for (size_t i = 0; i < names.count; i++)
		if (span_equal_string(name, names.items[i]))
			return true;
	return names.count == 0;
}

static bool selects(const struct annal_query_item *item, struct span stream)
{
	return allows(item->streams, stream) && allows(item->categories, text_category(stream)) &&
	       (item->stream_prefix == NULL ||
		span_begins_with(stream, span_of_string(item->stream_prefix)));
}

/* The system streams whose names tell which streams and categories have a state. */
static const struct listing {
	const char *system_prefix, *line_prefix;
	uint64_t may_have;
} of_streams[] = {{"$stream-", TOOL_STREAM_STATE_PREFIX, MAY_HAVE_ENDED},
		  {"$truncated-", TOOL_STREAM_STATE_PREFIX, MAY_HAVE_ENDED},
		  {"$snapshot-", TOOL_STREAM_STATE_PREFIX, MAY_HAVE_SNAPSHOT},
		  {"$retention-stream-", TOOL_STREAM_STATE_PREFIX, MAY_HAVE_POLICY}},
  of_categories = {"$retention-category-", TOOL_CATEGORY_STATE_PREFIX, MAY_HAVE_POLICY};

static enum annal_code add_listed(struct annal_client *client, const struct listing *listing,
				  const char *prefix, const struct annal_query_item *item,
				  struct tool_states *states)
{
	const size_t skipped = strlen(listing->system_prefix);
	char system_prefix[NAME_BYTES];
	struct annal_list list = {.prefix = system_prefix, .limit = LIMIT_NAMES};
	struct annal_names *page = NULL;
	enum annal_code code;

	snprintf(system_prefix, sizeof system_prefix, "%s%s", listing->system_prefix, prefix);
	do {
		struct annal_names *previous = page;

		page = NULL;
		code = annal_list_streams(client, &list, &page);
		annal_names_free(previous);
		if (code != ANNAL_OK)
			break;
		for (size_t i = 0; i < page->count; i++) {
			const struct span listed = decode_span(page->items[i].name);
			const struct span name =
				span_of(listed.data + skipped, listed.size - skipped);

			if (selects(item, name))
				add_candidate(states, listing->line_prefix, name,
					      listing->may_have);
		}
		list.after = page->next;
	} while (!page->end);
	annal_names_free(page);
	return code;
}

static enum annal_code add_prefixed(struct annal_client *client, const char *prefix,
				    const struct annal_query_item *item, struct tool_states *states)
{
	enum annal_code code = ANNAL_OK;

	for (size_t i = 0; i < sizeof of_streams / sizeof of_streams[0] && code == ANNAL_OK; i++)
		code = add_listed(client, &of_streams[i], prefix, item, states);
	return code;
}

static void add_named(const struct annal_query_item *item, const char *stream,
		      struct tool_states *states)
{
	if (selects(item, span_of_string(stream)))
		add_candidate(states, TOOL_STREAM_STATE_PREFIX, span_of_string(stream),
			      MAY_HAVE_POLICY | MAY_HAVE_SNAPSHOT | MAY_HAVE_ENDED);
}

/* Lists no more than the item selects, because the account may be unable to read more. */
static enum annal_code add_selected(struct annal_client *client,
				    const struct annal_query_item *item, struct tool_states *states)
{
	enum annal_code code = ANNAL_OK;
	char prefix[NAME_BYTES];

	for (size_t i = 0; i < item->streams.count; i++)
		add_named(item, item->streams.items[i], states);
	if (item->streams.count > 0)
		return code;
	if (item->categories.count == 0 || item->stream_prefix != NULL)
		return add_prefixed(client, item->stream_prefix != NULL ? item->stream_prefix : "",
				    item, states);
	for (size_t i = 0; i < item->categories.count && code == ANNAL_OK; i++) {
		add_named(item, item->categories.items[i], states);
		snprintf(prefix, sizeof prefix, "%s-", item->categories.items[i]);
		code = add_prefixed(client, prefix, item, states);
	}
	return code;
}

enum annal_code tool_states_find(struct annal_client *client, const char *stream,
				 const struct annal_query *query, struct tool_states *states)
{
	const struct annal_query_item all = {0};
	enum annal_code code = ANNAL_OK;

	for (uint32_t i = 0; i < states->gaps.count; i++)
		add_candidate(states, TOOL_STREAM_STATE_PREFIX,
			      map_key(&states->gaps, &states->gaps.entries[i]), 0);
	if (stream != NULL) {
		add_named(&all, stream, states);
		return code;
	}
	if (query->count == 0) {
		code = add_selected(client, &all, states);
		return code == ANNAL_OK ? add_listed(client, &of_categories, "", &all, states)
					: code;
	}
	for (size_t i = 0; i < query->count && code == ANNAL_OK; i++)
		code = add_selected(client, &query->items[i], states);
	/* The categories come last, so that an import knows their streams by then. */
	for (const struct annal_query_item *item = query->items; item < query->items + query->count;
	     item++)
		if (item->streams.count == 0 && item->stream_prefix == NULL)
			for (size_t i = 0; i < item->categories.count; i++)
				add_candidate(states, TOOL_CATEGORY_STATE_PREFIX,
					      span_of_string(item->categories.items[i]),
					      MAY_HAVE_POLICY);
	return code;
}

/* ---- the lines ---- */

enum question {
	ASK_POLICY,
	ASK_EFFECTIVE_POLICY,
	ASK_INFO,
	ASK_SNAPSHOT,
	ASK_LATER_SNAPSHOT,
	QUESTIONS
};

struct state {
	char key[NAME_BYTES];
	const char *name; /* within `key` */
	const char *type;
	uint64_t version, flags;
	uint64_t kept;           /* with HAS_GAP: the exported events after the last gap */
	struct tool_call *calls; /* one for each question */
};

static void ask_about(const struct tool_states *states, const struct map_entry *candidate,
		      struct state *state)
{
	const struct span key = map_key(&states->candidates, candidate);
	const bool is_stream = span_extends(key, TOOL_STREAM_STATE_PREFIX);

	memcpy(state->key, key.data, key.size);
	state->name = strchr(state->key, '-') + 1;
	state->type = "live";
	if ((candidate->value & MAY_HAVE_SNAPSHOT) != 0)
		tool_call_stream(&state->calls[ASK_EFFECTIVE_POLICY], "retention_get", state->name);
	if ((candidate->value & MAY_HAVE_POLICY) != 0 &&
	    (!is_stream || map_get(states->documented, span_of_string(state->name)) == NULL)) {
		struct buffer *params =
			tool_call_session(&state->calls[ASK_POLICY], "retention_get", 2);

		mp_put_string(params, is_stream ? "stream" : "category", state->name);
		mp_put_bool(params, "own", true);
	}
	const uint64_t *last = map_get(&states->exported, span_of_string(state->name));

	if (is_stream && (last == NULL || (candidate->value & MAY_HAVE_ENDED) != 0))
		tool_call_stream(&state->calls[ASK_INFO], "stream_info", state->name);
	if (is_stream && last != NULL) {
		state->flags = *last & (LACKS_START | HAS_GAP);
		state->version = *last & ~state->flags;
	}
	if ((state->flags & HAS_GAP) != 0)
		state->kept =
			state->version + 1 - *map_get(&states->gaps, span_of_string(state->name));
}

/* A stream may have gained events since it was read, so its state is that before its first readable version. */
static void take_info(struct state *state)
{
	const struct tool_call *call = &state->calls[ASK_INFO];
	MP_UNPACK(info, buffer_span(&call->result));
	const uint64_t first = tool_call_number(call, "first_version");
	const bool is_gone = mp_equals(mp_get(info, "state"), "deleted") ||
			     mp_equals(mp_get(info, "state"), "tombstoned");
	const uint64_t exported = state->version;

	/* The exported events stand, unless the one after them is gone too. */
	if (exported > 0 &&
	    (is_gone ? tool_call_number(call, "version") + 1 : first) <= exported + 1)
		return;
	if (is_gone) {
		state->type =
			mp_equals(mp_get(info, "state"), "deleted") ? "deleted" : "tombstoned";
		state->version = tool_call_number(call, "version");
	} else if (first > 1) {
		/* What preceded a deletion is no part of the stream's state. */
		const bool was_deleted = tool_call_number(call, "recreated_version") == first;

		state->type = was_deleted ? "deleted" : "emptied";
		state->version = first - 1;
		state->flags = was_deleted ? 0 : LACKS_START;
	}
	if (exported > 0) {
		state->flags |= HAS_GAP;
		state->kept = 0;
	}
}

static void ask_for_snapshot(struct state *state)
{
	struct buffer *params = tool_call_session(&state->calls[ASK_SNAPSHOT], "snapshot_get", 2);

	mp_put_string(params, "stream", state->name);
	mp_put_u64(params, "max_version", state->version);
}

static bool has_result(const struct state *state, enum question question)
{
	return state->calls[question].method != NULL &&
	       state->calls[question].error.code == ANNAL_OK;
}

/* A snapshot is only a cache, unless some of the stream's events are gone, or a retention policy will remove them. */
static bool needs_snapshot(const struct state *state)
{
	const struct tool_call *policy = &state->calls[ASK_EFFECTIVE_POLICY];

	return has_result(state, ASK_EFFECTIVE_POLICY) && strcmp(state->type, "deleted") != 0 &&
	       strcmp(state->type, "tombstoned") != 0 &&
	       (state->flags != 0 ||
		(state->version > 0 &&
		 tool_call_number(policy, "max_age_s") + tool_call_number(policy, "max_count") >
			 0));
}

/* Returns whether a truncation during the export has removed events that no exported snapshot covers. */
static bool has_lost_state(const struct state *state)
{
	return has_result(state, ASK_LATER_SNAPSHOT) ||
	       (has_result(state, ASK_SNAPSHOT) && (state->flags & HAS_GAP) != 0);
}

/* Returns false if the state is that of an ordinary stream or category, which needs no line. */
static bool write_line(const struct state *state, enum tool_payload how, struct buffer *into)
{
	const uint64_t max_age_s = tool_call_number(&state->calls[ASK_POLICY], "max_age_s");
	const uint64_t max_count = tool_call_number(&state->calls[ASK_POLICY], "max_count");
	const bool has_snapshot = has_result(state, ASK_SNAPSHOT);
	MP_UNPACK(snapshot, buffer_span(&state->calls[ASK_SNAPSHOT].result));
	struct span type = {0}, data = {0};
	const bool has_gap = (state->flags & HAS_GAP) != 0;

	if (strcmp(state->type, "live") == 0 && !has_snapshot && !has_gap &&
	    max_age_s + max_count == 0)
		return false;
	buffer_append_string(into, "{\"stream\":");
	json_write_string(into, span_of_string(state->key));
	buffer_append_format(into, ",\"type\":\"%s\",", state->type);
	if (state->version > 0)
		buffer_append_format(into, "\"version\":%" PRIu64 ",", state->version);
	if (has_snapshot && mp_bytes(mp_get(snapshot, "data"), &data) && data.size > 0) {
		tool_json_payload(into, "data", decode_bytes(data), how);
		buffer_append_string(into, ",");
	}
	buffer_append_format(into, "\"metadata\":{\"max_age_s\":%" PRIu64 ",\"max_count\":%" PRIu64,
			     max_age_s, max_count);
	if (has_gap)
		buffer_append_format(into, ",\"kept\":%" PRIu64, state->kept);
	if (has_snapshot) {
		(void)mp_str(mp_get(snapshot, "type"), &type);
		buffer_append_format(into, ",\"snapshot_version\":%" PRIu64 ",\"snapshot_type\":",
				     tool_call_number(&state->calls[ASK_SNAPSHOT], "version"));
		json_write_string(into, type);
	}
	buffer_append_string(into, "}}\n");
	return true;
}

/* Returns the first failure. A stream or a snapshot that does not exist is none. */
static enum annal_code run_calls(struct annal_client *client, struct tool_call *calls, size_t count)
{
	tool_calls_run(client, calls, count);
	for (size_t i = 0; i < count; i++)
		if (calls[i].error.code != ANNAL_OK && calls[i].error.code != ANNAL_NOT_FOUND &&
		    calls[i].error.code != ANNAL_STREAM_NOT_FOUND)
			return tool_call_code(&calls[i]);
	return ANNAL_OK;
}

enum annal_code tool_states_export(struct annal_client *client, const struct tool_states *states,
				   uint32_t first, enum tool_payload how, struct buffer *into,
				   uint64_t *count)
{
	const size_t entries = MIN(states->candidates.count - first, TOOL_STATE_STREAMS);
	struct tool_call *calls = memory_zeroed(entries * QUESTIONS, sizeof *calls);
	struct state *list = memory_zeroed(entries, sizeof *list), *end = list + entries;

	for (size_t i = 0; i < entries; i++) {
		list[i].calls = &calls[i * QUESTIONS];
		ask_about(states, &states->candidates.entries[first + i], &list[i]);
	}
	enum annal_code code = run_calls(client, calls, entries * QUESTIONS);

	for (struct state *state = list; state < end; state++) {
		if (has_result(state, ASK_INFO))
			take_info(state);
		if (needs_snapshot(state))
			ask_for_snapshot(state);
	}
	if (code == ANNAL_OK)
		code = run_calls(client, calls, entries * QUESTIONS);
	for (struct state *state = list; state < end; state++)
		if (state->flags != 0 && needs_snapshot(state) && !has_result(state, ASK_SNAPSHOT))
			tool_call_stream(&state->calls[ASK_LATER_SNAPSHOT], "snapshot_get",
					 state->name);
	if (code == ANNAL_OK)
		code = run_calls(client, calls, entries * QUESTIONS);
	for (const struct state *state = list; state < end && code == ANNAL_OK; state++)
		if (has_lost_state(state))
			code = client_fail(client, ANNAL_STREAM_TRUNCATED,
					   "the stream '%.200s' got a snapshot or was truncated "
					   "during the export, so the file would lack its state; "
					   "export from a restored backup, or pass --events-only",
					   state->name);
		else
			*count += write_line(state, how, into);
	tool_calls_free(calls, entries * QUESTIONS);
	memory_free(list);
	return code;
}
