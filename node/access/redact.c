/*
 * Removes from errors what the client may not read. Conditions and IDs are decided over all events, so the error of any write
 * can name a stream or a position outside the client's grants.
 *
 * This is one filter on the encoded error, just before it is sent. A follower has nothing else of an error that it relays.
 */
#include "node/access/access_inside.h"

#include "node/net/error_answer.h"
#include "node/net/session.h"
#include "node/request/query_decode.h"

/* Returns whether the client may read everything that the failed condition can match. */
static bool may_read_condition(const struct request *request, const struct grants *grants,
			       const struct arguments *error)
{
	struct span raw = {0};
	struct query query;
	struct query_problem problem;
	uint64_t index = 0;

	(void)arguments_find_u64(error, "index", &index);
	(void)arguments_find(&request->arguments, "condition", &raw);
	MP_UNPACK(given, raw);
	const msgpack_object *condition =
		mp_count(given) > 0 ? mp_at(given, (uint32_t)index) : given;
	const msgpack_object *fail_if = mp_get(condition, "fail_if");

	query_init(&query);
	bool may = fail_if != NULL &&
		   query_decode_tree(fail_if, "fail_if", false, &query, &problem) &&
		   grants_allow_query(grants, &query);

	query_close(&query);
	return may;
}

static bool code_is(const struct arguments *error, enum status_code code)
{
	struct span text;

	return arguments_find_bytes(error, "code", &text) &&
	       span_equal_string(text, status_name(code));
}

/* With `on_conflict`, the events behind an expected version are sent along: not to who appends alone. */
static bool may_read_events(const struct grants *grants, const struct arguments *error)
{
	struct mp_reader reader = arguments_reader(error, "events");
	struct span record;
	uint32_t count;

	if (!arguments_given(error, "events"))
		return true;
	if (!mp_read_array(&reader, &count))
		return false;
	for (uint32_t i = 0; i < count; i++)
		if (!mp_read_raw(&reader, &record) || record.size <= RECORD_STREAM_OFFSET ||
		    !grants_allow(grants, NEEDS_READ, record_stream(record.data)))
			return false;
	return true;
}

static bool may_read_conflict(const struct grants *grants, const struct arguments *error)
{
	struct span stream;

	if (arguments_find_bytes(error, "stream", &stream))
		return grants_allow(grants, NEEDS_READ, stream);
	return grants_allow_beginning(grants, NEEDS_READ, span_of(NULL, 0));
}

/* Returns the client's grants as of now, which can be narrower than when the request was authorized. */
static const struct grants *current_grants(const struct request *request)
{
	static const struct grants none;
	struct access *access = request->node->access;

	access_update(access);
	if (!session_is_peer(request->session))
		return &session_principal(request->session)->grants;
	struct account_entry *entry = forwarded_account(request);

	return entry != NULL ? &principal_of_account(access, entry)->grants : &none;
}

/* Writes an error with only one field of the original. */
static void keep_only(const struct arguments *error, const char *field, enum status_code code,
		      const char *message, struct buffer *into)
{
	struct span value;
	bool found = arguments_find(error, field, &value);

	error_answer_begin(into, found, code, message);
	if (found) {
		mp_write_string(into, field);
		buffer_append_span(into, value);
	}
}

bool redact_error(const struct request *request, struct span answer, struct buffer *into)
{
	struct arguments error;

	if (!arguments_index(&error, answer))
		return false;
	const struct grants *grants = current_grants(request);

	if (code_is(&error, STATUS_CONDITION_FAILED) &&
	    !may_read_condition(request, grants, &error))
		keep_only(&error, "index", STATUS_CONDITION_FAILED,
			  "an event matches the condition; details are withheld because this user "
			  "may not read everything that could match",
			  into);
	else if (code_is(&error, STATUS_WRONG_EXPECTED_VERSION) && !may_read_events(grants, &error))
		keep_only(&error, "violations", STATUS_WRONG_EXPECTED_VERSION,
			  status_meaning(STATUS_WRONG_EXPECTED_VERSION), into);
	else if (code_is(&error, STATUS_EVENT_ID_CONFLICT) && !may_read_conflict(grants, &error))
		keep_only(&error, "id", STATUS_EVENT_ID_CONFLICT,
			  "an event ID in this request is already used in a stream that you may "
			  "not read",
			  into);
	else
		return false;
	return true;
}
