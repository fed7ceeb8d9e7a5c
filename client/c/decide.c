/*
 * Read, decide, append unless something new stands in the way; then decide again.
 *
 *   read on behind what was seen --> let the caller make events --> append on condition that nothing is new --> done
 *        ^                                                                       |
 *        +--refused by an event that was not seen, while there is time ----------+
 */
#include "client/c/page.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/memory.h"

#define PAGE_EVENTS 10000u
#define LAST_ATTEMPT_SHARE                                                                         \
	10 /* of the time: with less left there is no other attempt, which might end without an outcome */

struct decision {
	struct annal_client *client;
	const char *stream; /* NULL: the whole store */
	const struct annal_query *query;
	int64_t deadline_ms;
	uint64_t seen; /* all events up to that position, or version of the stream, are there */
	struct annal_event *events;
	size_t count, capacity;
	struct page **pages; /* that the events point into */
	size_t pages_count, pages_capacity;
};

/* ---- what there is ---- */

static uint32_t left_ms(const struct decision *decision)
{
	int64_t left = decision->deadline_ms - clock_monotonic_ms();

	return left > 0 ? (uint32_t)left : 1;
}

static void keep_page(struct decision *decision, struct page *page)
{
	decision->pages = decode_make_room(decision->pages, decision->pages_count,
					   &decision->pages_capacity, sizeof(struct page *));
	decision->pages[decision->pages_count++] = page;
	for (size_t i = 0; i < page->public.count; i++) {
		decision->events =
			decode_make_room(decision->events, decision->count, &decision->capacity,
					 sizeof decision->events[0]);
		decision->events[decision->count++] = page->public.events[i];
	}
}

static enum annal_code read_on(struct decision *decision)
{
	struct annal_read read = {.stream = decision->stream,
				  .query = decision->query,
				  .from = decision->seen + 1,
				  .limit = PAGE_EVENTS};
	const struct annal_page *last;

	do {
		struct page *page = page_new();

		read.timeout_ms = left_ms(decision);
		enum annal_code code =
			page_read(decision->client, &read, (struct span){0}, NULL, page);

		if (code != ANNAL_OK) {
			page_free(page);
			return code == ANNAL_STREAM_NOT_FOUND ? ANNAL_OK : code;
		}
		if (page->narrowed) {
			page_free(page);
			return client_fail(decision->client, ANNAL_ACCESS_DENIED,
					   "annal_decide needs all matching events, but this "
					   "account may not read some of them");
		}
		keep_page(decision, page);
		last = &page->public;
		read.from = last->next;
	} while (!last->end);
	uint64_t end = decision->stream != NULL ? last->version : last->head;

	if (end > decision->seen)
		decision->seen = end;
	return ANNAL_OK;
}

/* ---- what is made of it ---- */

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

	while (at < append->writes_count &&
	       (writes[at].stream == NULL || strcmp(writes[at].stream, decision->stream) != 0))
		at++;
	if (at < append->writes_count)
		writes[at].expect = unchanged;
	else
		checks[append->checks_count++] =
			(struct annal_check){.stream = decision->stream, .expect = unchanged};
	append->writes = writes;
	append->checks = checks;
	enum annal_code code = annal_append(decision->client, append, result);

	memory_free(writes);
	memory_free(checks);
	return code;
}

/* Whether the append failed for an event that was not seen, and for nothing else. */
static bool is_overtaken(const struct decision *decision, enum annal_code code, size_t conditions)
{
	const struct annal_error *error = annal_client_error(decision->client);

	if (decision->stream == NULL)
		return code == ANNAL_CONDITION_FAILED && error->index == conditions;
	return code == ANNAL_WRONG_EXPECTED_VERSION && error->violations_count == 1 &&
	       span_equal_string(decode_span(error->violations[0].stream), decision->stream);
}

/* The next read must find it, whichever node answers. */
static void observe_conflict(const struct decision *decision)
{
	const struct annal_error *error = annal_client_error(decision->client);

	client_observe(decision->client, error->position);
	if (error->events_count > 0)
		client_observe(decision->client, error->events[error->events_count - 1].position);
}

static enum annal_code decide(struct decision *decision, uint32_t timeout_ms,
			      annal_decision *decide_now, void *arg,
			      struct annal_append_result *result)
{
	struct annal_client *client = decision->client;
	uint32_t time_ms = timeout_ms > 0 ? timeout_ms : client->options.timeout_ms;
	enum annal_code code;
	bool again;

	decision->deadline_ms = clock_monotonic_ms() + time_ms;
	do {
		struct annal_append append = {0};

		code = read_on(decision);
		if (code != ANNAL_OK)
			return code;
		decide_now(arg, decision->events, decision->count, &append);
		if (append.writes_count == 0 && append.checks_count == 0 &&
		    append.checkpoint == NULL) {
			if (result != NULL)
				*result = (struct annal_append_result){0};
			return ANNAL_OK;
		}
		size_t conditions = append.conditions_count;

		append.want_conflict_events = true;
		append.timeout_ms = left_ms(decision);
		code = decision->stream != NULL ? append_to_stream(decision, &append, result)
						: append_to_store(decision, &append, result);
		again = is_overtaken(decision, code, conditions) &&
			left_ms(decision) > time_ms / LAST_ATTEMPT_SHARE;
		if (again)
			observe_conflict(decision);
	} while (again);
	return code;
}

static enum annal_code decide_and_forget(struct decision *decision, uint32_t timeout_ms,
					 annal_decision *decide_now, void *arg,
					 struct annal_append_result *result)
{
	enum annal_code code = decide(decision, timeout_ms, decide_now, arg, result);

	for (size_t i = 0; i < decision->pages_count; i++)
		page_free(decision->pages[i]);
	memory_free(decision->pages);
	memory_free(decision->events);
	return code;
}

enum annal_code annal_decide(struct annal_client *client, const struct annal_query *query,
			     annal_decision *decide_now, void *arg, uint32_t timeout_ms,
			     struct annal_append_result *result)
{
	struct decision decision = {.client = client, .query = query};

	return decide_and_forget(&decision, timeout_ms, decide_now, arg, result);
}

enum annal_code annal_update(struct annal_client *client, const char *stream,
			     annal_decision *decide_now, void *arg, uint32_t timeout_ms,
			     struct annal_append_result *result)
{
	struct decision decision = {.client = client, .stream = stream};

	ASSERT(stream != NULL);
	return decide_and_forget(&decision, timeout_ms, decide_now, arg, result);
}
