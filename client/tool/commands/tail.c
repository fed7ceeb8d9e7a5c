/* `annal tail`: follow a stream or the store, across the loss of nodes. */
#include "client/tool/commands/commands.h"

#include "base/clock.h"
#include "client/tool/shared/output.h"
#include "client/tool/shared/place.h"

#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#define FOLLOW_LAST 10
#define SILENCE_MS  3000 /* a change of the node takes less */

struct arguments {
	const char *stream;
	bool all, life, skip_erased;
	struct tool_place after, from;
	bool from_end, follow, has_from, has_since, has_last;
	uint64_t limit, last;
	struct tool_stream_query of_stream; /* used if a stream is followed from a time on */
};

static void check(struct argp_state *state, struct arguments *arguments)
{
	const struct tool *tool = state->input;
	bool chosen = !tool_query_is_empty(tool->query);

	if (arguments->stream == NULL && (arguments->follow || arguments->has_last))
		arguments->all = true;
	if (chosen && arguments->stream != NULL)
		argp_error(state, "a stream argument cannot be combined with filters; use --query "
				  "'stream=NAME type=...' instead");
	if (arguments->life && arguments->stream != NULL)
		argp_error(state, "--life requires --all or a query; to follow a single stream, "
				  "use --query 'stream=NAME'");
	if (arguments->skip_erased && arguments->stream != NULL)
		argp_error(state, "--skip-erased requires --all or a query; to follow a single "
				  "stream, use --query 'stream=NAME'");
	if ((arguments->all || chosen) == (arguments->stream != NULL))
		argp_error(
			state,
			"missing arguments: specify a stream, --all, or a filter such as --type");
	int starts = arguments->after.given + arguments->from_end + arguments->has_from +
		     arguments->has_since + arguments->has_last;

	if (starts > 1)
		argp_error(state, "use only one of --after, --from, --since and --last");
	if (starts == 0 && arguments->follow)
		arguments->last = FOLLOW_LAST;
	if (arguments->has_last && arguments->last == 0)
		arguments->from_end = true;
}

static void take_after(struct argp_state *state, struct arguments *arguments, char *text)
{
	arguments->from_end = strcmp(text, "end") == 0;
	if (!arguments->from_end)
		tool_take_place(state, "--after", text, 0, &arguments->after);
}

static const struct tool_option options[] = {
	{NULL, 0, "STREAM", TOOL_TEXT(stream)},
	{"all", 'a', NULL, "Use the whole log instead of one stream", TOOL_FLAG(all)},
	{"after", 'f', "N",
	 "Start after this version (for the whole log: position), or `end` for only new events",
	 .take = take_after},
	{"from", 0, "N", "Start at this version or position, or at a TIME as for `annal at`",
	 TOOL_PLACE(from), TOOL_GIVEN(has_from)},
	{"since", 0, "TIME", "Start at this time, such as 1h", TOOL_TIME(from),
	 TOOL_GIVEN(has_since)},
	{"last", 'l', "N", "Start with the last N existing events", TOOL_NUMBER(last, 0, INT64_MAX),
	 TOOL_GIVEN(has_last)},
	{"follow", 0, NULL,
	 "Behave like tail(1): start with the last 10 events, and let -n mean --last. -f without a "
	 "value means --follow",
	 TOOL_FLAG(follow)},
	{"limit", 'n', "N", "Exit after N events", TOOL_NUMBER(limit, 1, INT64_MAX)},
	{"life", 0, NULL,
	 "Also report erasures, and streams that are truncated (with the first remaining version), "
	 "deleted, undeleted or tombstoned (with the last version)",
	 TOOL_FLAG(life)},
	{"skip-erased", 0, NULL, "Omit erased events", TOOL_FLAG(skip_erased)},
	{0},
};

/* Without this, `annal tail S | head -n 1` would stay until the next event comes. */
static bool reader_has_gone(void)
{
	struct pollfd out = {.fd = STDOUT_FILENO};

	return poll(&out, 1, 0) > 0 && (out.revents & (POLLERR | POLLHUP | POLLNVAL)) != 0;
}

/* A quiet stream and a cluster that is gone would look the same. Says so once each time. */
static void tell_of_silence(struct annal_subscription *subscription, int64_t *since_ms)
{
	const char *problem = annal_subscription_problem(subscription);
	int64_t now_ms = clock_monotonic_ms();

	if (problem[0] == '\0') {
		if (*since_ms < 0)
			tool_complain("tail: resuming on node %s",
				      annal_subscription_node(subscription));
		*since_ms = 0;
	} else if (*since_ms == 0) {
		*since_ms = now_ms;
	} else if (*since_ms > 0 && now_ms - *since_ms >= SILENCE_MS) {
		tool_complain("tail: waiting for a node to become available: %s", problem);
		*since_ms = -1;
	}
}

static enum annal_code follow(struct tool *tool, struct annal_subscription *subscription,
			      uint64_t limit)
{
	enum tool_format format = tool_format(tool);
	struct tool_printer printer;
	struct annal_item item;
	enum annal_code code = ANNAL_OK;
	uint32_t wait_ms = 0;
	int64_t silent_since_ms = 0; /* -1: the user was told */

	/* An array that never ends is no JSON. */
	tool_printer_begin(&printer, format == TOOL_FORMAT_JSON ? TOOL_FORMAT_NDJSON : format);
	while (!tool_interrupted && (limit == 0 || printer.count < limit)) {
		code = annal_subscription_next(subscription, wait_ms, &item);
		if (code != ANNAL_OK)
			break;
		if (item.kind == ANNAL_ITEM_LIFE && !tool_print_life(&printer, &item.event))
			break;
		printer.erased = item.kind == ANNAL_ITEM_EVENT &&
				 annal_subscription_is_erased(subscription, item.position);
		/*
		 * The reader of stdout gets all events before this waits. If the reader has gone,
		 * this ends.
		 */
		if (item.kind == ANNAL_ITEM_EVENT ? !tool_print_event(&printer, &item.event)
						  : fflush(stdout) != 0 || reader_has_gone())
			break;
		tell_of_silence(subscription, &silent_since_ms);
		wait_ms = item.kind == ANNAL_ITEM_EVENT ? 0 : 200;
	}
	tool_printer_end(&printer);
	return code;
}

/* ---- where it begins ---- */

/*
 * Makes the subscription start before the last N events. The subscription delivers those events too, so there is no gap or
 * duplicate between them and the new ones.
 */
static enum annal_code find_last(struct annal_client *client, uint64_t count, bool skip_erased,
				 struct annal_subscribe *subscribe)
{
	const struct annal_read read = {.stream = subscribe->stream,
					.query = subscribe->query,
					.limit = count < 1000 ? (uint32_t)count : 1000,
					.backward = true};
	struct annal_iterator *iterator;
	const struct annal_event *event;
	enum annal_code code = tool_iterate(client, &read, skip_erased, &iterator, &event);

	for (; code == ANNAL_OK && event != NULL; code = annal_iterator_next(iterator, &event)) {
		subscribe->after =
			(subscribe->stream != NULL ? event->version : event->position) - 1;
		if (--count == 0)
			break;
	}
	annal_iterator_free(iterator);
	return code == ANNAL_STREAM_NOT_FOUND ? ANNAL_OK : code; /* waits for its first event */
}

/*
 * Nobody can have seen an event that is not there yet. So a position right behind the end, as
 * `annal at now` or the end of a read gives it, names the first event that is wanted, not the last
 * one that was seen.
 */
static enum annal_code step_back(struct annal_client *client, struct annal_subscribe *subscribe)
{
	struct annal_stream_info info = {0};
	struct annal_pong pong = {0};
	bool of_stream = subscribe->stream != NULL;
	enum annal_code code = of_stream ? annal_stream_info(client, subscribe->stream, &info)
					 : annal_ping(client, &pong);
	uint64_t end = of_stream ? info.version : pong.head;

	subscribe->after -= code == ANNAL_OK && subscribe->after == end + 1;
	return code == ANNAL_STREAM_NOT_FOUND ? ANNAL_OK : code;
}

static enum annal_code find_begin(struct annal_client *client, struct arguments *arguments,
				  struct annal_subscribe *subscribe)
{
	const struct tool_place *place =
		arguments->from.given ? &arguments->from : &arguments->after;
	enum annal_code code = ANNAL_OK;

	if (arguments->last > 0)
		return find_last(client, arguments->last, arguments->skip_erased, subscribe);
	if (!place->given)
		return code;
	if (subscribe->stream != NULL && place->is_time) {
		code = tool_stream_query(client, subscribe->stream, &arguments->of_stream);
		subscribe->stream = NULL;
		subscribe->query = &arguments->of_stream.query;
	}
	if (code == ANNAL_OK)
		code = tool_place_find(client, place, &subscribe->after);
	if (code == ANNAL_OK && (arguments->from.given || place->is_time))
		subscribe->after--; /* the first one wanted, not the last one seen */
	else if (code == ANNAL_OK && subscribe->after > 0)
		code = step_back(client, subscribe);
	return code;
}

static enum tool_exit run(struct tool *tool)
{
	struct arguments *arguments = tool->arguments;
	struct annal_subscribe subscribe = {.stream = arguments->stream,
					    .query = &tool->built_query,
					    .from_end = arguments->from_end};
	const struct annal_subscribe_options more = {.size = sizeof more,
						     .life = arguments->life,
						     .skip_erased = arguments->skip_erased,
						     .partial = true};
	struct annal_subscription *subscription;

	tool_catch_interruption_after_writes();
	if (find_begin(tool->client, arguments, &subscribe) != ANNAL_OK ||
	    annal_subscribe_with(tool->client, &subscribe, &more, &subscription) != ANNAL_OK)
		return tool_failed(tool->client, "tail");
	if (annal_subscription_is_narrowed(subscription))
		tool_complain(TOOL_NARROWED);
	enum annal_code code = follow(tool, subscription, arguments->limit);

	annal_subscription_free(subscription);
	return code == ANNAL_OK ? TOOL_DONE : tool_failed(tool->client, "tail");
}

const struct tool_command tool_tail = {
	.name = "tail",
	.operands = "STREAM\n--all\n--type TYPE ...",
	.summary = "Follow a stream or the whole log until interrupted.",
	.details = "Examples:\n"
		   "  annal tail --all --after end\n"
		   "  annal tail Order-42 --last 10\n"
		   "  annal tail -n 20 -f --type OrderPlaced\n"
		   "  annal tail --category Order --after end",
	.option_table = options,
	.check = check,
	.arguments_size = sizeof(struct arguments),
	.takes_query = true,
	.run = run,
};
