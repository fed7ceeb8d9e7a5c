/*
 * An iterator reads page by page. While the user looks at the events of one page, the next one is
 * on its way. Nothing is read ahead of a linearizable read, whose pages must show the moment in
 * which they are asked for. A page that was read ahead is read again if the session has learnt of a
 * later position meanwhile (by a write of its own) that could matter to it: to any page of a
 * stream, which may have been deleted, and to the last page of the store. A failure to read ahead
 * is not reported: the page is read again when it is wanted, and that reports what is wrong.
 */
#include "client/c/page.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/limits.h"
#include "base/memory.h"

/* Unless the user chooses their size, pages fit into the CPU's cache at first, and grow if the node is far away. */
#define PAGE_BYTES      (512 * KIB)
#define PAGE_EVENTS     1000u
#define PAGE_GROWTH_MAX 8u
#define DISTANT_MS      5 /* of waiting for a page */
/* So many free calls are left to the user. */
#define CALLS_LEFT 16u

/* The page that is read ahead. It outlives its iterator while the call is on its way. */
struct ahead {
	struct page *page;
	struct span answer; /* in page->raw */
	uint64_t position;  /* of the session, when it was asked for */
	bool runs, good, abandoned;
};

struct annal_iterator {
	struct annal_client *client;
	struct annal_read read; /* of the next page; its pointers lead to the two fields below */
	struct wire_read_more more;
	char *stream;
	struct buffer query; /* encoded */
	struct page *page;
	struct ahead *ahead;
	size_t at;
	uint32_t growth; /* of the pages so far; 0: the user has chosen their size */
	bool has_limit, end, narrowed;
};

static void ahead_free(struct ahead *ahead)
{
	ASSERT(!ahead->runs);
	page_free(ahead->page);
	memory_free(ahead);
}

static void ahead_done(struct annal_client *client, struct call *call, enum annal_code code,
		       struct span answer)
{
	struct ahead *ahead = call->arg;

	ASSERT(ahead->runs);
	ahead->runs = false;
	if (ahead->abandoned) {
		ahead_free(ahead);
		return;
	}
	ahead->good = code == ANNAL_OK;
	if (!ahead->good)
		return;
	ahead->answer = answer;
	call_keep_answer(client, &ahead->answer, &ahead->page->raw);
}

static void ahead_start(struct annal_iterator *iterator)
{
	struct annal_client *client = iterator->client;
	struct ahead *ahead = iterator->ahead;

	if (iterator->end || iterator->read.consistency == ANNAL_CONSISTENCY_LINEARIZABLE ||
	    call_count(client) + CALLS_LEFT > CLIENT_CALLS_MAX)
		return;
	ahead->position = client_session_position(client);
	struct call *call =
		page_call(client, &iterator->read, buffer_span(&iterator->query), &iterator->more);

	ASSERT(call != NULL && !ahead->runs);
	ahead->runs = true;
	call->done = ahead_done;
	call->arg = ahead;
	call_start(client, call, iterator->read.timeout_ms);
	client_send(client);
}

/* Takes the page that was read ahead. False: a page must be read now. */
static bool ahead_take(struct annal_iterator *iterator)
{
	struct annal_client *client = iterator->client;
	struct ahead *ahead = iterator->ahead;
	struct page *page = ahead->page;

	while (ahead->runs && !wake_is_interrupted(&client->wake))
		client_turn_for_call(client);
	if (ahead->runs || !ahead->good)
		return false;
	ahead->good = false;
	if (!page_decode(page, ahead->answer))
		return false;
	uint64_t position = client_session_position(client);
	bool matters = iterator->read.stream != NULL || page->public.end;

	client_observe(client, page->public.head);
	if (matters && position > ahead->position && position > page->public.head)
		return false;
	ahead->page = iterator->page;
	iterator->page = page;
	return true;
}

/* Doubles the pages while round trips are slow, but still far from the timeout. */
static void grow_pages(struct annal_iterator *iterator, int64_t waited_ms)
{
	struct annal_read *read = &iterator->read;
	uint32_t timeout_ms =
		read->timeout_ms > 0 ? read->timeout_ms : iterator->client->options.timeout_ms;

	if (iterator->growth == 0 || iterator->growth == PAGE_GROWTH_MAX ||
	    waited_ms < DISTANT_MS || waited_ms > timeout_ms / 10)
		return;
	iterator->growth *= 2;
	read->max_bytes = iterator->growth * PAGE_BYTES;
	if (!iterator->has_limit)
		read->limit = iterator->growth * PAGE_EVENTS;
}

static enum annal_code next_page(struct annal_iterator *iterator)
{
	const struct annal_page *page;
	int64_t began_ms = clock_monotonic_ms();

	if (!call_may_block(iterator->client))
		return ANNAL_MISUSE;
	if (!ahead_take(iterator)) {
		iterator->page->public.count = 0; /* its memory is used again */
		iterator->at = 0;
		enum annal_code code =
			page_read(iterator->client, &iterator->read, buffer_span(&iterator->query),
				  &iterator->more, iterator->page);

		if (code != ANNAL_OK)
			return code;
	}
	page = &iterator->page->public;
	iterator->at = 0;
	iterator->end = page->end;
	iterator->narrowed |= iterator->page->narrowed;
	/* A node must not make the iterator read the same page for ever. */
	if (!page->end && page->next == iterator->read.from && page->count == 0)
		return call_bad_answer(iterator->client, "a read");
	iterator->read.from = page->next;
	grow_pages(iterator, clock_monotonic_ms() - began_ms);
	ahead_start(iterator);
	return ANNAL_OK;
}

/* Copies the parameters: those of the caller may be gone when the second page is read. */
static void keep_what_is_read(struct annal_iterator *iterator, const struct annal_read *read)
{
	buffer_init(&iterator->query);
	if (read->stream != NULL)
		iterator->stream = memory_copy_string(read->stream);
	else if (read->query != NULL && read->query->count > 0)
		wire_write_query(&iterator->query, read->query);
	iterator->read.stream = iterator->stream;
	iterator->read.query = NULL;
}

struct annal_iterator *annal_iterate(struct annal_client *client, const struct annal_read *read)
{
	return annal_iterate_with(client, read, NULL);
}

struct annal_iterator *annal_iterate_with(struct annal_client *client,
					  const struct annal_read *read,
					  const struct annal_read_options *options)
{
	struct wire_read_more more;

	ASSERT(client != NULL && read != NULL);
	if (!read_options_take(client, options, read->stream != NULL, &more))
		return NULL;
	struct annal_iterator *iterator = memory_zeroed(1, sizeof *iterator);

	iterator->client = client;
	iterator->read = *read;
	iterator->more = more;
	keep_what_is_read(iterator, read);
	iterator->growth = read->max_bytes == 0;
	iterator->has_limit = read->limit > 0;
	if (iterator->read.max_bytes == 0)
		iterator->read.max_bytes = PAGE_BYTES;
	iterator->page = page_new();
	iterator->ahead = memory_zeroed(1, sizeof *iterator->ahead);
	iterator->ahead->page = page_new();
	return iterator;
}

void annal_iterator_free(struct annal_iterator *iterator)
{
	if (iterator == NULL)
		return;
	page_free(iterator->page);
	if (iterator->ahead->runs)
		iterator->ahead->abandoned = true;
	else
		ahead_free(iterator->ahead);
	buffer_close(&iterator->query);
	memory_free(iterator->stream);
	memory_free(iterator);
}

enum annal_code annal_iterator_next(struct annal_iterator *iterator,
				    const struct annal_event **event)
{
	*event = NULL;
	while (iterator->at == iterator->page->public.count) {
		if (iterator->end)
			return ANNAL_OK;
		enum annal_code code = next_page(iterator);

		if (code != ANNAL_OK)
			return code;
	}
	*event = &iterator->page->public.events[iterator->at++];
	return ANNAL_OK;
}

bool annal_iterator_is_narrowed(const struct annal_iterator *iterator)
{
	return iterator->narrowed;
}

bool annal_iterator_is_erased(const struct annal_iterator *iterator)
{
	const struct page *page = iterator->page;

	return iterator->at > 0 &&
	       marks_has(&page->erased, page->public.events[iterator->at - 1].position);
}
