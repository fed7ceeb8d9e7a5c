/*
 * Checks on `$query-` views, which become the append's conditions. A view's revisions are positions, so the expected revision is
 * the condition's `after`.
 *
 * The method `append` names only the first condition that fails, with its first match, but clients expect every failed check with
 * its current revision. After a failure, each view is therefore searched backward for its last event.
 *
 * The same search helps if a condition is too costly. A view's last revision can be far behind the end of the log, and `append`
 * limits its work, because other appends wait for it. If the search finds no later match, the append is submitted again with
 * conditions that begin where the search did.
 */
#include "node/kurrent/append.h"

#include "base/mp_tree.h"
#include "node/access/access.h"
#include "node/kurrent/metadata.h"
#include "node/kurrent/source.h"
#include "node/request/query_decode.h"

static struct span query_of(const struct kurrent_append *append, const struct append_stream *view)
{
	return span_of(append->bytes.data + view->name_at + view->name_size, view->query_size);
}

static bool is_condition(const struct append_stream *stream)
{
	return stream->query_size > 0 && stream->expected != KURRENT_ANY;
}

static uint64_t after_of(const struct append_stream *view)
{
	return view->checked > 0 ? (uint64_t)view->checked : 0;
}

/* ---- input ---- */

static bool may_read_all_of(struct grpc_call *call, struct span encoded)
{
	struct query_problem problem;
	struct query query;

	query_init(&query);
	bool may =
		query_decode(encoded, "query", false, &query, &problem) &&
		access_follow_problem(grpc_session(call), (struct span){0}, &query, false) == NULL;

	query_close(&query);
	return may;
}

void append_add_view(struct grpc_call *call, struct kurrent_append *append, struct span name,
		     int64_t expected)
{
	struct kurrent_source source;
	struct error error;

	if (kurrent_source_init_stream(&source, name, &error) != 0)
		append_fail(append, STATUS_INVALID_ARGUMENT, "check %u: %s", append->stream_count,
			    error.message);
	else if (expected < KURRENT_ANY)
		append_fail(
			append, STATUS_INVALID_ARGUMENT,
			"check %u: a check on a $query- view must expect a revision or no stream",
			append->stream_count);
	else if (++append->view_count > LIMIT_CONDITIONS)
		append_fail(append, STATUS_INVALID_ARGUMENT,
			    "an append can check at most %u $query- views", LIMIT_CONDITIONS);
	else if (!may_read_all_of(call, buffer_span(&source.query)))
		append_fail(append, STATUS_ACCESS_DENIED, KURRENT_QUERY_DENIED);
	struct append_stream *view = append_add_name(append, name, expected);

	if (view != NULL) {
		view->query_size = (uint32_t)source.query.size;
		buffer_append_span(&append->bytes, buffer_span(&source.query));
	}
	kurrent_source_close(&source);
}

/* ---- parameters ---- */

uint32_t append_count_conditions(const struct kurrent_append *append)
{
	uint32_t count = 0;

	for (uint32_t i = 0; i < append->stream_count; i++)
		count += is_condition(&append_streams(append)[i]);
	return count;
}

void append_put_conditions(const struct kurrent_append *append, struct buffer *params)
{
	mp_put_array(params, "condition", append_count_conditions(append));
	for (uint32_t i = 0; i < append->stream_count; i++) {
		const struct append_stream *view = &append_streams(append)[i];

		if (!is_condition(view))
			continue;
		mp_write_map(params, 2);
		mp_put_u64(params, "after", after_of(view));
		mp_write_string(params, "fail_if");
		buffer_append_span(params, query_of(append, view));
	}
}

/* ---- the search ---- */

static grpc_answered on_page;

/* Reads a page of the view `waiting`. A `from` of 0 is the end of the log. */
static void read_page(struct grpc_call *call, struct kurrent_append *append, uint64_t from)
{
	const struct append_stream *view = &append_streams(append)[append->waiting];
	struct buffer params = {0};

	append_begin_params(append, &params, 6);
	mp_write_string(&params, "query");
	buffer_append_span(&params, query_of(append, view));
	mp_put_string(&params, "direction", "backward");
	mp_put_u64(&params, "from", from);
	mp_put_u64(&params, "to", after_of(view) + 1);
	mp_put_u64(&params, "limit", 1);
	mp_put_string(&params, "consistency", from == 0 ? "linearizable" : "local");
	grpc_invoke(call, "read_all", buffer_span(&params), on_page, append);
	buffer_close(&params);
}

static void conclude(struct grpc_call *call, struct kurrent_append *append)
{
	for (uint32_t i = 0; i < append->stream_count; i++)
		if (append_streams(append)[i].is_violated)
			append->code = STATUS_WRONG_EXPECTED_VERSION;
	if (append->code == STATUS_OK)
		append_submit(call, append);
	else
		append->finished(call, append);
}

static void search_from(struct grpc_call *call, struct kurrent_append *append, uint32_t index)
{
	struct append_stream *streams = append_streams(append);

	while (index < append->stream_count && !is_condition(&streams[index]))
		index++;
	append->waiting = index;
	if (index == append->stream_count) {
		conclude(call, append);
		return;
	}
	streams[index].version = 0;
	read_page(call, append, 0);
}

static void on_page(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct kurrent_append *append = arg;
	struct append_stream *view = &append_streams(append)[append->waiting];
	MP_UNPACK(page, answer);
	struct record last;
	uint64_t next = 0;
	bool is_end = false;

	if (failed || mp_get(page, "narrowed") != NULL) {
		if (failed)
			append_fail_with(append, answer);
		append_fail(append, STATUS_ACCESS_DENIED, KURRENT_QUERY_DENIED);
		conclude(call, append);
		return;
	}
	if (view->version == 0)
		(void)mp_u64(mp_get(page, "head"), &view->version);
	(void)mp_u64(mp_get(page, "next"), &next);
	(void)mp_bool(mp_get(page, "end"), &is_end);
	if (kurrent_metadata_parse(answer, &last)) {
		view->is_violated = true;
		view->state = (int64_t)last.position;
	} else if (!is_end && next > 0) {
		read_page(call, append, next);
		return;
	} else if (view->version > after_of(view)) {
		view->checked = (int64_t)view->version;
	}
	search_from(call, append, append->waiting + 1);
}

void append_search_views(struct grpc_call *call, struct kurrent_append *append)
{
	append->views_are_searched = true;
	search_from(call, append, 0);
}

void append_take_failed_condition(struct kurrent_append *append, const msgpack_object *error)
{
	uint64_t index = 0;

	(void)mp_u64(mp_get(error, "index"), &index);
	for (uint32_t i = 0; i < append->stream_count; i++) {
		struct append_stream *view = &append_streams(append)[i];

		if (!is_condition(view) || index-- > 0)
			continue;
		/* The position is withheld from a user who has just lost a grant. */
		if (!mp_i64(mp_get(error, "position"), &view->state))
			view->state = KURRENT_STREAM_EXISTS;
		view->is_violated = true;
		break;
	}
	append->code = STATUS_WRONG_EXPECTED_VERSION;
}
