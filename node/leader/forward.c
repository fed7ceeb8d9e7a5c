/* The params of a request that is sent on, and the meaning of the answer. */
#include "node/leader/forward.h"

#include "base/assert.h"
#include "node/access/access.h"
#include "node/net/session.h"
#include "node/request/methods.h"

void forward_write(struct buffer *into, const struct request *request, uint64_t epoch,
		   uint64_t term)
{
	struct msgpack_reader reader = msgpack_reader_of(request->params);
	int64_t left_ms = request_left_ms(request);
	uint32_t pairs;
	bool is_map = msgpack_read_map(&reader, &pairs);

	ASSERT(is_map);
	buffer_clear(into);
	bool names_who = request->session != NULL && session_principal(request->session) != NULL;

	msgpack_write_map(into, pairs + 4u + request->arguments.strict + names_who);
	buffer_append(into, reader.at, (size_t)(reader.end - reader.at));
	msgpack_write_string(into, "forward");
	msgpack_write_bool(into, false);
	msgpack_write_string(into, "timeout_ms");
	msgpack_write_u64(into, left_ms > 0 ? (uint64_t)left_ms : 1);
	msgpack_write_string(into, "forward_turn");
	msgpack_write_u64(into, epoch);
	msgpack_write_string(into, "forward_term");
	msgpack_write_u64(into, term);
	if (request->arguments.strict) {
		msgpack_write_string(into, "strict");
		msgpack_write_bool(into, true);
	}
	if (names_who) {
		msgpack_write_string(into, "forward_by");
		access_write_client(into, request);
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
	struct msgpack_reader reader = msgpack_reader_of(raw);

	(void)msgpack_read_u64(&reader, &number);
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

static bool text_is(const struct arguments *fields, const char *name, const char *wanted)
{
	struct span raw, text;

	if (!arguments_find(fields, name, &raw))
		return false;
	struct msgpack_reader reader = msgpack_reader_of(raw);

	return msgpack_read_str(&reader, &text) && span_equal_string(text, wanted);
}

enum forward_verdict forward_verdict_of(struct span error)
{
	static const struct {
		enum answer_code code;
		enum forward_verdict verdict;
	} verdicts[] = {
		{ANSWER_WRONG_EXPECTED_VERSION, FORWARD_DECIDED},
		{ANSWER_CONDITION_FAILED, FORWARD_DECIDED},
		{ANSWER_EVENT_ID_CONFLICT, FORWARD_DECIDED},
		{ANSWER_CHECKPOINT_CONFLICT, FORWARD_DECIDED},
		{ANSWER_CLAIM_HELD, FORWARD_DECIDED},
		{ANSWER_STREAM_DELETED, FORWARD_DECIDED},
		{ANSWER_STREAM_TOMBSTONED, FORWARD_DECIDED},
		{ANSWER_INVALID_ARGUMENT, FORWARD_DECIDED},
		{ANSWER_TOO_LARGE, FORWARD_DECIDED},
		{ANSWER_NOT_LEADER, FORWARD_REFUSED},
		{ANSWER_NO_LEADER, FORWARD_REFUSED},
		{ANSWER_SHUTTING_DOWN, FORWARD_REFUSED},
	};
	struct arguments fields;

	if (!arguments_index(&fields, error))
		return FORWARD_OTHER;
	if (text_is(&fields, "code", answer_name(ANSWER_TIMEOUT)))
		return text_is(&fields, "outcome", "none") ? FORWARD_OTHER : FORWARD_UNKNOWN;
	for (size_t i = 0; i < sizeof verdicts / sizeof verdicts[0]; i++)
		if (text_is(&fields, "code", answer_name(verdicts[i].code)))
			return verdicts[i].verdict;
	return FORWARD_OTHER;
}

/* ---- whether a write may be sent again ---- */

static bool has_id(struct msgpack_reader *reader)
{
	struct arguments event;
	struct span raw, id;

	return msgpack_read_raw(reader, &raw) && arguments_index(&event, raw) &&
	       arguments_find(&event, "id", &id);
}

static bool have_ids(struct span raw)
{
	struct msgpack_reader reader = msgpack_reader_of(raw);
	uint32_t count;

	if (!msgpack_read_array(&reader, &count) || count == 0)
		return false;
	for (uint32_t i = 0; i < count; i++)
		if (!has_id(&reader))
			return false;
	return true;
}

bool forward_has_ids(const struct arguments *arguments)
{
	struct arguments write;
	struct span raw, events;
	uint32_t count;

	if (arguments_find(arguments, "id", &raw)) /* of the only record that it writes */
		return true;
	/* It would be refused for what it has done itself. */
	if (arguments_find(arguments, "on_duplicate", &raw))
		return false;
	if (!arguments_find(arguments, "writes", &raw))
		return arguments_find(arguments, "events", &events) && have_ids(events);
	struct msgpack_reader reader = msgpack_reader_of(raw);

	if (!msgpack_read_array(&reader, &count) || count == 0)
		return false;
	for (uint32_t i = 0; i < count; i++)
		if (!msgpack_read_raw(&reader, &raw) || !arguments_index(&write, raw) ||
		    !arguments_find(&write, "events", &events) || !have_ids(events))
			return false;
	return true;
}
