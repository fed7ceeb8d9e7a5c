/*
 * Removes from errors what the client may not read. Conditions and IDs are decided over all events, so the error of any write
 * can name a stream or a position outside the client's grants.
 */
#include "node/access/access_inside.h"

#include "node/net/error_answer.h"
#include "node/net/session.h"
#include "node/request/query_decode.h"

/* Whether all that the condition with this number can match may be read. */
static bool may_read_condition(const struct request *request, const struct grants *grants,
			       uint64_t index)
{
	struct span raw = {0}, condition = {0}, fail_if;
	struct arguments parts;
	struct query query, left;
	struct query_problem problem;
	uint32_t count = 1;

	(void)arguments_find(&request->arguments, "condition", &raw);
	struct mp_reader reader = mp_reader_of(raw);

	if (mp_read_type(&reader) == MP_TYPE_ARRAY)
		(void)mp_read_array(&reader, &count);
	for (uint64_t i = 0; i <= index && i < count; i++)
		if (!mp_read_raw(&reader, &condition))
			return false;
	query_init(&query);
	query_init(&left);
	bool may = arguments_index(&parts, condition) &&
		   arguments_find(&parts, "fail_if", &fail_if) &&
		   query_decode(fail_if, "fail_if", false, &query, &problem) &&
		   grants_narrow(grants, &query, &left) == NARROWING_NONE;

	query_close(&query);
	query_close(&left);
	return may;
}

static bool code_is(const struct arguments *error, enum status_code code)
{
	struct span text;

	return access_find_text(error, "code", &text) && span_equal_string(text, status_name(code));
}

static void hide_position(const struct arguments *error, struct buffer *into)
{
	struct span index;

	error_answer_begin(into, 1, STATUS_CONDITION_FAILED,
			   "an event matches the condition; details are withheld because this user "
			   "may not read everything that could match");
	mp_write_string(into, "index");
	if (arguments_find(error, "index", &index))
		buffer_append_span(into, index);
	else
		mp_write_u64(into, 0);
}

static void hide_stream(const struct arguments *error, struct buffer *into)
{
	struct span id;

	error_answer_begin(
		into, 1, STATUS_EVENT_ID_CONFLICT,
		"an ID of this request is already used in a stream that you may not read");
	mp_write_string(into, "id");
	if (arguments_find(error, "id", &id))
		buffer_append_span(into, id);
	else
		mp_write_nil(into);
}

/* With `on_conflict`, the events behind an expected version are sent along: not to who appends alone. */
static bool may_read_events(const struct grants *grants, const struct arguments *error)
{
	struct span raw, record;
	uint32_t count;

	if (!arguments_find(error, "events", &raw))
		return true;
	struct mp_reader reader = mp_reader_of(raw);

	if (!mp_read_array(&reader, &count))
		return false;
	for (uint32_t i = 0; i < count; i++)
		if (!mp_read_raw(&reader, &record) || record.size <= RECORD_STREAM_OFFSET ||
		    !grants_allow(grants, NEEDS_READ, record_stream(record.data)))
			return false;
	return true;
}

static void hide_events(const struct arguments *error, struct buffer *into)
{
	struct span violations;

	error_answer_begin(into, 1, STATUS_WRONG_EXPECTED_VERSION,
			   status_meaning(STATUS_WRONG_EXPECTED_VERSION));
	mp_write_string(into, "violations");
	if (arguments_find(error, "violations", &violations))
		buffer_append_span(into, violations);
	else
		mp_write_array(into, 0);
}

static bool may_read_conflict(const struct grants *grants, const struct arguments *error)
{
	struct span stream;

	if (access_find_text(error, "stream", &stream))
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

bool redact_error(const struct request *request, struct span answer, struct buffer *into)
{
	struct arguments error;
	struct span raw;
	uint64_t index = 0;

	if (!arguments_index(&error, answer))
		return false;
	const struct grants *grants = current_grants(request);

	if (code_is(&error, STATUS_CONDITION_FAILED)) {
		struct mp_reader reader = mp_reader_of(
			arguments_find(&error, "index", &raw) ? raw : (struct span){0});

		(void)mp_read_u64(&reader, &index);
		if (may_read_condition(request, grants, index))
			return false;
		hide_position(&error, into);
		return true;
	}
	if (code_is(&error, STATUS_WRONG_EXPECTED_VERSION) && !may_read_events(grants, &error)) {
		hide_events(&error, into);
		return true;
	}
	if (!code_is(&error, STATUS_EVENT_ID_CONFLICT) || may_read_conflict(grants, &error))
		return false;
	hide_stream(&error, into);
	return true;
}
