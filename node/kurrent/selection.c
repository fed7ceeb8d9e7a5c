/*
 * Lets a filtered read of $all, or a subscription that is catching up, use the indexes.
 *
 * A reader begins by scanning, which is cheapest if its filter accepts most events or little of the log remains. Once the filter
 * has mostly rejected events, the reader makes a selection: a query that finds every event that the filter accepts, up to some
 * position. For a filter by type, a worker lists the types, and the query names those that the filter does not reject. For a
 * pattern of stream names, it has the pattern's literal prefixes.
 *
 * A type can first appear at any position, so the reader scans again after the selection's last position, and may make another
 * selection there. That also serves a node whose own log was behind. The filter still tests each event. If no query fits the limits
 * or the client's grants, the reader continues to scan.
 */
#include "node/kurrent/reader.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "node/access/access.h"
#include "node/core/core.h"
#include "node/net/session.h"
#include "node/request/query_decode.h"
#include "storage/store/store.h"

#define REJECTED_MIN  256u /* more events than were accepted */
#define REMAINING_MIN 1024u

/* The types of the log, a page at a time. */
struct type_listing {
	struct work work;
	struct node_post post;
	struct node *node;
	struct activity *activity;
	struct grpc_call *call; /* NULL once the call has ended */
	bool is_on_worker;

	/* The worker owns these while it runs. */
	struct buffer after;
	struct name_page page;
	uint64_t allowance; /* how many more types are cheaper to test than the remaining events */
	int status;
	int64_t busy_ns;

	uint32_t tested; /* of the page */
	uint64_t head;   /* of the first page */
	struct buffer names;
	uint32_t name_count;
};

static uint64_t remaining_positions(const struct reader *reader)
{
	uint64_t head = store_head(reader->style.store);

	if (reader->backward)
		return reader->from;
	return head >= reader->from ? head - reader->from + 1 : 0;
}

bool selection_applies(const struct reader *reader)
{
	return reader->from > 0 && reader->from <= reader->selection.last;
}

bool selection_is_due(const struct reader *reader)
{
	const struct selection *selection = &reader->selection;

	return selection->rejected >= REJECTED_MIN && reader->source.filter != NULL &&
	       reader->source.selects == KURRENT_SOURCE_ALL && !selection_applies(reader) &&
	       remaining_positions(reader) >= REMAINING_MIN &&
	       remaining_positions(reader) > selection->futile;
}

void selection_write_query(const struct reader *reader, struct buffer *into)
{
	if (selection_applies(reader))
		buffer_append_span(into, buffer_span(&reader->selection.query));
	else
		kurrent_source_write_query(&reader->source, into);
}

/* Adopts the query that has been written, if there is one that the client may use. A rejected query would end the call. */
static void adopt(struct grpc_call *call, uint64_t last)
{
	struct selection *selection = &((struct reader *)grpc_state(call))->selection;
	struct query_problem problem;
	struct query query;

	query_init(&query);
	if (selection->query.size > 0 &&
	    query_decode(buffer_span(&selection->query), "query", true, &query, &problem) &&
	    access_can_narrow(grpc_session(call), &query))
		selection->last = last;
	else
		selection->futile = UINT64_MAX;
	query_close(&query);
}

/* ---- types ---- */

static void free_listing(struct type_listing *listing)
{
	activity_release(listing->activity);
	buffer_close(&listing->after);
	buffer_close(&listing->page.entries);
	buffer_close(&listing->page.text);
	buffer_close(&listing->names);
	memory_free(listing);
}

/* Includes types whose events are all deleted, because an undelete can bring those back. */
static void run_listing(struct work *work)
{
	struct type_listing *listing = CONTAINER_OF(work, struct type_listing, work);
	const struct name_range range = {.kind = NAMES_TYPES,
					 .after = buffer_span(&listing->after),
					 .with_ended = true,
					 .limit = listing->allowance < LIMIT_NAMES
							  ? (uint32_t)listing->allowance
							  : LIMIT_NAMES};
	int64_t begun_ns = clock_monotonic_ns();
	struct error error;

	buffer_clear(&listing->page.entries);
	buffer_clear(&listing->page.text);
	listing->status = store_list_names(listing->node->store, &range, &listing->page, &error);
	listing->busy_ns = clock_monotonic_ns() - begun_ns;
	node_post(listing->node, &listing->post);
}

static void list_page(struct type_listing *listing)
{
	listing->is_on_worker = true;
	listing->tested = 0;
	workers_submit(listing->node->workers, &listing->activity->lanes[LANE_READS],
		       &listing->work);
}

static void write_types(const struct type_listing *listing, struct buffer *into)
{
	mp_write_array(into, 1);
	mp_write_map(into, 1);
	mp_put_array(into, "types", listing->name_count > 0 ? listing->name_count : 1);
	buffer_append_span(into, buffer_span(&listing->names));
	/* A query needs a name. Any will do, because the filter rejects whatever it finds. */
	if (listing->name_count == 0)
		mp_write_string(into, "$none");
}

/* A type that is too costly to test is selected, so that the call fails only if it reaches such an event. */
static void test_types(struct grpc_call *call)
{
	struct reader *reader = grpc_state(call);
	struct selection *selection = &reader->selection;
	struct type_listing *listing = selection->listing;
	const struct name_page *page = &listing->page;

	while (listing->status == 0 && listing->tested < page->count &&
	       listing->name_count <= LIMIT_QUERY_NAMES) {
		if (kurrent_filter_should_yield(reader->source.filter)) {
			grpc_when_drained(call, test_types);
			return;
		}
		const struct record record = {.type = name_page_name(page, listing->tested++)};

		if (kurrent_filter_test(reader->source.filter, &record) != KURRENT_REJECTED) {
			mp_write_str(&listing->names, record.type);
			listing->name_count++;
		}
	}
	if (listing->status != 0 || listing->name_count > LIMIT_QUERY_NAMES) {
		selection->futile = UINT64_MAX;
	} else if (page->end) {
		write_types(listing, &selection->query);
		adopt(call, listing->head);
	} else if (listing->allowance <= page->count) {
		selection->futile = 2 * remaining_positions(reader);
	} else {
		listing->allowance -= page->count;
		buffer_clear(&listing->after);
		buffer_append_span(&listing->after, name_page_name(page, page->count - 1));
		list_page(listing);
		return;
	}
	free_listing(listing);
	selection->listing = NULL;
	reader_fetch(call);
}

static void on_listed(struct node_post *post)
{
	struct type_listing *listing = CONTAINER_OF(post, struct type_listing, post);

	listing->is_on_worker = false;
	listing->activity->used.read_ns += (uint64_t)listing->busy_ns;
	if (listing->after.size == 0)
		listing->head = listing->page.head;
	if (listing->call != NULL)
		grpc_when_drained(listing->call, test_types);
	else
		free_listing(listing);
}

/* ---- beginning and end ---- */

bool selection_make(struct grpc_call *call)
{
	struct reader *reader = grpc_state(call);
	struct selection *selection = &reader->selection;

	selection_close(selection);
	if (!kurrent_filter_is_by_type(reader->source.filter)) {
		(void)kurrent_write_prefix_query(
			kurrent_filter_pattern_prefixes(reader->source.filter), &selection->query);
		adopt(call, store_head(reader->style.store));
		return true;
	}
	selection->listing = memory_alloc(sizeof *selection->listing);
	*selection->listing = (struct type_listing){
		.work.run = run_listing,
		.post.run = on_listed,
		.node = grpc_node(call),
		.activity = activity_hold(session_activity(grpc_session(call))),
		.call = call,
		.allowance = remaining_positions(reader)};
	list_page(selection->listing);
	return false;
}

void selection_close(struct selection *selection)
{
	if (selection->listing != NULL && selection->listing->is_on_worker)
		selection->listing->call = NULL;
	else if (selection->listing != NULL)
		free_listing(selection->listing);
	buffer_close(&selection->query);
	*selection = (struct selection){.futile = selection->futile};
}
