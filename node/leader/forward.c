/* The params of a request that is sent on, and the meaning of the answer. */
#include "node/leader/forward.h"

#include "base/assert.h"
#include "node/access/access.h"
#include "node/net/session.h"
#include "node/request/methods.h"

void forward_write(struct buffer *into, const struct request *request, uint64_t epoch,
		   uint64_t term)
{
	struct mp_reader reader = mp_reader_of(request->params);
	int64_t left_ms = request_left_ms(request);
	uint32_t pairs;
	bool is_map = mp_read_map(&reader, &pairs);

	ASSERT(is_map);
	buffer_clear(into);
	bool names_who = request->session != NULL && session_principal(request->session) != NULL;

	mp_write_map(into, pairs + 4u + request->arguments.strict + (request->session != NULL));
	buffer_append(into, reader.at, (size_t)(reader.end - reader.at));
	mp_put_bool(into, "forward", false);
	mp_put_u64(into, "timeout_ms", left_ms > 0 ? (uint64_t)left_ms : 1);
	mp_put_u64(into, "forward_turn", epoch);
	mp_put_u64(into, "forward_term", term);
	if (request->arguments.strict) {
		mp_put_bool(into, "strict", true);
	}
	if (names_who) {
		mp_write_string(into, "forward_by");
		access_write_client(into, request);
	} else if (request->session != NULL) {
		mp_put_u64(into, "forward_by", session_requests(request->session)->number);
	}
	ASSERT(into->size <= request->params.size + LIMIT_FORWARD_BYTES);
}

static uint64_t number_at(const struct request *request, enum common_argument argument)
{
	uint64_t number = 0;
	struct span raw;

	if (!arguments_has(&request->arguments, argument))
		return 0;
	arguments_values(&request->arguments, argument, 1, &raw);
	struct mp_reader reader = mp_reader_of(raw);

	(void)mp_read_u64(&reader, &number);
	return number;
}

uint64_t forward_epoch_of(const struct request *request)
{
	return number_at(request, ARGUMENT_FORWARD_TURN);
}

uint64_t forward_term_of(const struct request *request)
{
	return number_at(request, ARGUMENT_FORWARD_TERM);
}

uint64_t forward_origin_of(const struct request *request)
{
	uint64_t number = 0;
	uint32_t count = 0;
	struct span raw;

	arguments_values(&request->arguments, ARGUMENT_FORWARD_BY, 1, &raw);
	struct mp_reader reader = mp_reader_of(raw);

	if (mp_read_type(&reader) == MP_TYPE_ARRAY &&
	    !(mp_read_array(&reader, &count) && count > 2 && mp_read_raw(&reader, &raw) &&
	      mp_read_raw(&reader, &raw)))
		return 0;
	(void)mp_read_u64(&reader, &number);
	return number;
}

enum forward_verdict forward_verdict_of(struct span error)
{
	static const struct {
		enum status_code code;
		enum forward_verdict verdict;
	} verdicts[] = {
		{STATUS_WRONG_EXPECTED_VERSION, FORWARD_DECIDED},
		{STATUS_CONDITION_FAILED, FORWARD_DECIDED},
		{STATUS_EVENT_ID_CONFLICT, FORWARD_DECIDED},
		{STATUS_CHECKPOINT_CONFLICT, FORWARD_DECIDED},
		{STATUS_CLAIM_HELD, FORWARD_DECIDED},
		{STATUS_LEASE_LOST, FORWARD_DECIDED},
		{STATUS_STREAM_DELETED, FORWARD_DECIDED},
		{STATUS_STREAM_TOMBSTONED, FORWARD_DECIDED},
		{STATUS_NOT_LEADER, FORWARD_REFUSED},
		{STATUS_NO_LEADER, FORWARD_REFUSED},
		{STATUS_SHUTTING_DOWN, FORWARD_REFUSED},
	};
	MP_UNPACK(map, error);
	const msgpack_object *code = mp_get(map, "code");

	if (mp_equals(code, status_name(STATUS_TIMEOUT)))
		return mp_equals(mp_get(map, "outcome"), "none") ? FORWARD_OTHER : FORWARD_UNKNOWN;
	for (size_t i = 0; i < sizeof verdicts / sizeof verdicts[0]; i++)
		if (mp_equals(code, status_name(verdicts[i].code)))
			return verdicts[i].verdict;
	return FORWARD_OTHER;
}

/* ---- whether a write may be sent again ---- */

/* Returns whether the write has events, and each has an ID. */
static bool have_ids(const struct arguments *write)
{
	struct argument_maps events = arguments_maps(write, "events");
	struct arguments event;
	bool all = events.left > 0;

	while (all && arguments_next_map(&events, &event))
		all = arguments_given(&event, "id");
	return all;
}

bool forward_has_ids(const struct arguments *arguments)
{
	struct argument_maps writes = arguments_maps(arguments, "writes");
	struct arguments write;
	bool all = writes.left > 0;

	if (arguments_given(arguments, "id")) /* of the only record that it writes */
		return true;
	/* It would be refused for what it has done itself. */
	if (arguments_given(arguments, "on_duplicate"))
		return false;
	if (!arguments_given(arguments, "writes"))
		return have_ids(arguments);
	while (all && arguments_next_map(&writes, &write))
		all = have_ids(&write);
	return all;
}
