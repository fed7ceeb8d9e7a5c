/*
 * Reads the matching events, lets the caller decide, and appends on the condition that no other
 * event matches. After a conflict, a decision on a query reads only the later events, unless the node
 * reports that earlier ones may have changed. No attempt starts after the timeout, but each
 * request gets the full timeout, so that a slow decision is not sent without time for its response.
 *
 * A decision that appends nothing has no condition, so its input is read again linearizably instead.
 * If the callback has sent a write of its own, it is not repeated, because it would write twice.
 */
#include "client/c/page.h"

#include "base/clock.h"
#include "base/memory.h"
#include "base/random.h"
#include "base/text.h"
#include "client/c/require.h"
#include <inttypes.h>
#include <time.h>

#define PAGE_EVENTS  10000u
#define BACKOFF_MAX  1024
#define PAUSE_MS_MAX 999

struct decision {
	struct annal_client *client;
	const char *stream; /* NULL: use the query */
	const struct annal_query *query;
	uint32_t timeout_ms;
	bool accepts_partial;
	enum annal_consistency consistency; /* linearizable once a read has proved stale */
	uint64_t seen; /* `events` is complete up to this version of the stream, or position */
	uint64_t first_head; /* of the first page of a query; 0: the events cannot be kept */
	typeof(((struct annal_client *)NULL)->cluster_id) cluster_id; /* of that page */
	bool is_deleted;      /* the stream was deleted or tombstoned when it was read */
	struct buffer events; /* struct annal_event */
	struct buffer pages;  /* struct page *, which the events point into */
	struct marks erased;
};

/* ---- reading ---- */

static void forget_events(struct decision *decision)
{
	struct page **pages = (void *)decision->pages.data;

	for (size_t i = 0; i < decision->pages.size / sizeof(struct page *); i++)
		page_free(pages[i]);
	buffer_close(&decision->pages);
	buffer_close(&decision->events);
	marks_close(&decision->erased);
	decision->seen = decision->first_head = 0;
	decision->is_deleted = false;
}

/* Drops the events of earlier pages that were deleted before a later page was read. */
static void drop_before(struct decision *decision, uint64_t first_version)
{
	const struct annal_event *events = (const void *)decision->events.data;
	size_t gone = 0;

	while (gone < decision->events.size / sizeof *events &&
	       events[gone].version < first_version)
		gone++;
	if (gone > 0)
		buffer_consume(&decision->events, gone * sizeof *events);
}

/*
 * Fails if a stream lacks events, other than those from before it was recreated. `first_version` is
 * that of the page that was read, or 0 to take the current one.
 */
static enum annal_code check_complete(struct decision *decision, const char *stream,
				      uint64_t first_version)
{
	struct annal_client *client = decision->client;
	uint64_t recreated = 1, current = 1;
	struct annal_bytes state = {0};
	const struct decode_field fields[] = {{"recreated_version", DECODE_U64, &recreated},
					      {"first_version", DECODE_U64, &current},
					      {"state", DECODE_TEXT, &state}};
	struct call *call = call_new_read(client);
	struct span info;
	char name[128];

	if (call == NULL)
		return ANNAL_MISUSE;
	read_begin(client, call, "stream_info", 1);
	wire_write_text(&call->request.bytes, "stream", stream);
	enum annal_code code = call_run(client, call, decision->timeout_ms, &info);

	if (code != ANNAL_OK)
		return code == ANNAL_STREAM_NOT_FOUND ? ANNAL_OK : code;
	if (!DECODE_FIELDS(info, fields))
		return call_bad_answer(client, "stream_info");
	if (first_version == 0)
		first_version = span_equal_string(decode_span(state), "live") ? current : 1;
	if (recreated >= first_version)
		return ANNAL_OK;
	text_copy_printable(span_of_string(stream), name, sizeof name);
	return client_fail(client, ANNAL_STREAM_TRUNCATED,
			   "the events of %s before version %" PRIu64 " were truncated; if the "
			   "decision does not need them, set `partial` in annal_decide_options",
			   name, first_version);
}

/* A page is read at one moment, so a stream whose first event it has was complete then. */
static bool has_first_event(const struct annal_page *page, const char *stream)
{
	for (size_t i = 0; i < page->count; i++)
		if (page->events[i].version == 1 &&
		    span_equal_string(decode_span(page->events[i].stream), stream))
			return true;
	return false;
}

/* Checks the streams that the decision names. `last` is the last page that it has read. */
static enum annal_code check_streams(struct decision *decision, const struct annal_page *last)
{
	const struct annal_query *query = decision->query;
	enum annal_code code = ANNAL_OK;

	if (decision->stream != NULL)
		return last->first_version > 1 &&
				       span_equal_string(decode_span(last->state), "live")
			       ? check_complete(decision, decision->stream, last->first_version)
			       : ANNAL_OK;
	for (size_t i = 0; query != NULL && i < query->count; i++) {
		const struct annal_strings *streams = &query->items[i].streams;

		for (size_t k = 0; code == ANNAL_OK && k < streams->count; k++)
			if (!has_first_event(last, streams->items[k]))
				code = check_complete(decision, streams->items[k], 0);
	}
	return code;
}

static bool is_deleted(const struct annal_page *page)
{
	return page->state.size > 0 && !span_equal_string(decode_span(page->state), "live");
}

static enum annal_code read_events(struct decision *decision)
{
	struct annal_read read = {.stream = decision->stream,
				  .query = decision->query,
				  .limit = PAGE_EVENTS,
				  .consistency = decision->consistency,
				  .timeout_ms = decision->timeout_ms};
	const struct wire_read_more more = {.marks = true};
	const uint64_t kept_head = decision->first_head;
	struct page *page;

	if (kept_head == 0)
		forget_events(decision);
	read.from = decision->seen + 1;
	do {
		page = page_new();
		buffer_append(&decision->pages, &page, sizeof(struct page *));
		enum annal_code code =
			page_read(decision->client, &read, (struct span){0}, &more, page);

		if (code != ANNAL_OK)
			return code == ANNAL_STREAM_NOT_FOUND ? ANNAL_OK : code;
		if (page->narrowed)
			return client_fail(
				decision->client, ANNAL_ACCESS_DENIED,
				"annal_decide() requires read access to all events that match the "
				"query, but this account is not allowed to read some of them");
		if (kept_head > 0 &&
		    (page->last_rewrite > kept_head ||
		     strcmp(decision->cluster_id, decision->client->cluster_id) != 0)) {
			decision->first_head = 0;
			return read_events(decision);
		}
		if (read.from == 1 && page->last_rewrite != UINT64_MAX) {
			decision->first_head = page->public.head;
			memcpy(decision->cluster_id, decision->client->cluster_id,
			       sizeof decision->cluster_id);
		}
		if (page->public.head <
		    read.from - 1) /* a lagging node's head is no place to continue from */
			decision->first_head = 0;
		drop_before(decision, page->public.first_version);
		buffer_append_span(&decision->events,
				   span_of(page->public.events,
					   page->public.count * sizeof(struct annal_event)));
		buffer_append_span(&decision->erased.positions,
				   buffer_span(&page->erased.positions));
		read.from = page->public.next;
	} while (!page->public.end);
	decision->seen = decision->stream != NULL ? page->public.version : page->public.head;
	decision->is_deleted = is_deleted(&page->public);
	struct annal_page current = page->public;

	if (kept_head > 0) { /* the kept events were still valid at the last page */
		current.events = (const void *)decision->events.data;
		current.count = decision->events.size / sizeof(struct annal_event);
	}
	return decision->accepts_partial ? ANNAL_OK : check_streams(decision, &current);
}

static bool has_same_events(const struct decision *a, const struct decision *b)
{
	const struct annal_event *first = (const void *)a->events.data;
	const struct annal_event *second = (const void *)b->events.data;

	if (a->events.size != b->events.size ||
	    !span_equal(buffer_span(&a->erased.positions), buffer_span(&b->erased.positions)))
		return false;
	for (size_t i = 0; i < a->events.size / sizeof *first; i++)
		if (first[i].position != second[i].position)
			return false;
	return true;
}

/*
 * Sets *is_stale if the events that were read lack an acknowledged change, as they can on a follower
 * or a deposed leader. The next attempt's read is then linearizable, so it needs no such check.
 */
static enum annal_code check_current(struct decision *decision, bool *is_stale)
{
	struct decision current = {.client = decision->client,
				   .stream = decision->stream,
				   .query = decision->query,
				   .timeout_ms = decision->timeout_ms,
				   .accepts_partial = true,
				   .consistency = ANNAL_CONSISTENCY_LINEARIZABLE};

	if (decision->consistency == ANNAL_CONSISTENCY_LINEARIZABLE)
		return ANNAL_OK;
	enum annal_code code = read_events(&current);

	*is_stale =
		code == ANNAL_OK && (!has_same_events(decision, &current) ||
				     current.is_deleted != decision->is_deleted ||
				     (decision->stream != NULL && current.seen != decision->seen));
	forget_events(&current);
	if (*is_stale)
		decision->consistency = ANNAL_CONSISTENCY_LINEARIZABLE;
	return code;
}

bool annal_decision_is_erased(const struct annal_client *client, uint64_t position)
{
	return client != NULL && client->decision_erased != NULL &&
	       marks_has(client->decision_erased, position);
}

/* ---- appending ---- */

/* A copy with room for one more, which the caller fills and frees. */
static void *copy_with_room(const void *items, size_t count, size_t size)
{
	uint8_t *copy = memory_zeroed(count + 1, size);

	if (count > 0)
		memcpy(copy, items, count * size);
	return copy;
}

/* On condition that no other event matches the query. It stands behind the conditions that the caller made. */
static enum annal_code append_to_store(struct decision *decision, struct annal_append *append,
				       struct annal_append_result *result)
{
	size_t count = append->conditions_count;
	struct annal_condition *conditions =
		copy_with_room(append->conditions, count, sizeof conditions[0]);

	if (decision->query != NULL)
		conditions[count].fail_if = *decision->query;
	conditions[count].after = decision->seen;
	append->conditions = conditions;
	append->conditions_count = count + 1;
	enum annal_code code = annal_append(decision->client, append, result);

	memory_free(conditions);
	return code;
}

/* Adds a check of the stream's state, because a deletion and an undelete keep the version. */
static enum annal_code append_checked(struct decision *decision, const struct annal_append *append,
				      struct annal_append_result *result)
{
	struct annal_client *client = decision->client;

	if (decision->seen == 0)
		return annal_append(client, append, result);
	struct annal_append checked = *append;
	struct annal_check *checks =
		copy_with_room(append->checks, append->checks_count, sizeof checks[0]);

	checks[checked.checks_count++] = (struct annal_check){
		.stream = decision->stream,
		.expect = {.kind = decision->is_deleted ? ANNAL_EXPECT_NO_STREAM
							: ANNAL_EXPECT_STREAM_EXISTS}};
	checked.checks = checks;
	enum annal_code code = annal_append(client, &checked, result);

	memory_free(checks);
	return code;
}

/* On condition that the stream is at the version that was seen, whether the append writes it or not. */
static enum annal_code append_to_stream(struct decision *decision, struct annal_append *append,
					struct annal_append_result *result)
{
	const struct annal_expect unchanged = {.kind = ANNAL_EXPECT_VERSION,
					       .version = decision->seen};
	struct annal_write *writes =
		copy_with_room(append->writes, append->writes_count, sizeof writes[0]);
	struct annal_check *checks =
		copy_with_room(append->checks, append->checks_count, sizeof checks[0]);
	size_t at = 0;

	while (at < append->writes_count && strcmp(writes[at].stream, decision->stream) != 0)
		at++;
	if (at < append->writes_count)
		writes[at].expect = unchanged;
	else
		checks[append->checks_count++] =
			(struct annal_check){.stream = decision->stream, .expect = unchanged};
	append->writes = writes;
	append->checks = checks;
	enum annal_code code = append_checked(decision, append, result);

	memory_free(writes);
	memory_free(checks);
	return code;
}

/* Whether the append failed for an event that was not seen, and for nothing else. */
static bool is_overtaken(const struct decision *decision, enum annal_code code, size_t conditions)
{
	const struct annal_error *error = annal_client_error(decision->client);

	if (error->outcome_unknown) /* a second decision could be stored in addition to the first */
		return false;
	if (decision->stream == NULL)
		return code == ANNAL_CONDITION_FAILED && error->index == conditions;
	if (code != ANNAL_WRONG_EXPECTED_VERSION)
		return false;
	for (size_t i = 0; i < error->violations_count; i++)
		if (!span_equal_string(decode_span(error->violations[i].stream), decision->stream))
			return false;
	return error->violations_count > 0;
}

/* The next read must find it, whichever node answers. */
static void observe_conflict(const struct decision *decision)
{
	const struct annal_error *error = annal_client_error(decision->client);

	client_observe(decision->client, error->position);
	if (error->events_count > 0)
		client_observe(decision->client, error->events[error->events_count - 1].position);
}

static enum annal_code decide_once(struct decision *decision, annal_decision *decide_now, void *arg,
				   struct annal_append_result *result, bool *overtaken,
				   bool *is_stale)
{
	struct annal_client *client = decision->client;
	const struct marks *outer = client->decision_erased; /* the callback may decide too */
	struct annal_append append = {0};
	enum annal_code code = read_events(decision);

	*overtaken = *is_stale = false;
	if (code != ANNAL_OK)
		return code;
	const uint64_t writes_before = client->writes_started;

	client->decision_erased = &decision->erased;
	decide_now(arg, (const void *)decision->events.data,
		   decision->events.size / sizeof(struct annal_event), &append);
	client->decision_erased = outer;
	if (append.writes_count == 0 && append.checks_count == 0 && append.checkpoint == NULL) {
		if (result != NULL)
			*result = (struct annal_append_result){0};
		return client->writes_started == writes_before ? check_current(decision, is_stale)
							       : ANNAL_OK;
	}
	const char *problem = wire_append_problem(&append);
	size_t conditions = append.conditions_count;

	if (problem != NULL)
		return client_fail(client, ANNAL_INVALID_ARGUMENT, "%s", problem);
	append.want_conflict_events = true;
	append.timeout_ms = decision->timeout_ms;
	code = decision->stream != NULL ? append_to_stream(decision, &append, result)
					: append_to_store(decision, &append, result);
	*overtaken = is_overtaken(decision, code, conditions);
	return code;
}

/*
 * Pauses for a random time of up to `longest_ms`, a tenth of the timeout, and half of the time left. If all losers of a conflict
 * retried at once, N clients would need N * N / 2 attempts.
 */
static void back_off(const struct decision *decision, int64_t longest_ms, int64_t left_ms)
{
	const int64_t limits_ms[] = {decision->timeout_ms / 10, left_ms / 2, PAUSE_MS_MAX};

	for (size_t i = 0; i < sizeof limits_ms / sizeof limits_ms[0]; i++)
		if (longest_ms > limits_ms[i])
			longest_ms = limits_ms[i];
	if (longest_ms <= 0)
		return;
	const struct timespec pause = {
		.tv_nsec = (long)(random_u64() % ((uint64_t)longest_ms * 1000000))};

	(void)nanosleep(&pause, NULL);
}

static enum annal_code decide(struct decision decision, annal_decision *decide_now, void *arg,
			      const struct annal_decide_options *options,
			      struct annal_append_result *result)
{
	enum annal_code code;
	bool overtaken, is_stale;

	if (options != NULL && options->size < sizeof *options)
		return client_fail(decision.client, ANNAL_INVALID_ARGUMENT,
				   "set annal_decide_options.size to the size of the struct");
	decision.accepts_partial = options != NULL && options->partial;
	decision.timeout_ms = options != NULL ? options->timeout_ms : 0;
	if (decision.timeout_ms == 0)
		decision.timeout_ms = decision.client->options.timeout_ms;
	int64_t deadline_ms = clock_monotonic_ms() + decision.timeout_ms;

	/* The backoff is in multiples of the time that an attempt takes. The first retry needs none. */
	for (int64_t backoff = 1;; backoff = backoff < BACKOFF_MAX ? 4 * backoff : backoff) {
		int64_t begun_ms = clock_monotonic_ms();

		code = decide_once(&decision, decide_now, arg, result, &overtaken, &is_stale);
		if (is_stale)
			continue;
		if (!overtaken)
			break;
		observe_conflict(&decision);
		int64_t now_ms = clock_monotonic_ms();

		if (now_ms >= deadline_ms)
			break;
		if (backoff > 1)
			back_off(&decision, (now_ms - begun_ms + 1) * backoff,
				 deadline_ms - now_ms);
	}
	forget_events(&decision);
	return code;
}

enum annal_code annal_decide_with(struct annal_client *client, const struct annal_query *query,
				  annal_decision *decide_now, void *arg,
				  const struct annal_decide_options *options,
				  struct annal_append_result *result)
{
	REQUIRE(client, decide_now);
	return decide((struct decision){.client = client, .query = query}, decide_now, arg, options,
		      result);
}

enum annal_code annal_update_with(struct annal_client *client, const char *stream,
				  annal_decision *decide_now, void *arg,
				  const struct annal_decide_options *options,
				  struct annal_append_result *result)
{
	REQUIRE(client, decide_now);
	if (stream == NULL)
		return client_fail(client, ANNAL_INVALID_ARGUMENT,
				   "annal_update requires a stream name");
	return decide((struct decision){.client = client, .stream = stream}, decide_now, arg,
		      options, result);
}

enum annal_code annal_decide(struct annal_client *client, const struct annal_query *query,
			     annal_decision *decide_now, void *arg, uint32_t timeout_ms,
			     struct annal_append_result *result)
{
	const struct annal_decide_options options = {sizeof options, timeout_ms, false};

	return annal_decide_with(client, query, decide_now, arg, &options, result);
}

enum annal_code annal_update(struct annal_client *client, const char *stream,
			     annal_decision *decide_now, void *arg, uint32_t timeout_ms,
			     struct annal_append_result *result)
{
	const struct annal_decide_options options = {sizeof options, timeout_ms, false};

	return annal_update_with(client, stream, decide_now, arg, &options, result);
}
