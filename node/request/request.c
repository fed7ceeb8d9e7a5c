/* Makes sure that each request gets one answer, in time, whatever its method does. */
#include "node/request/request.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "base/text.h"
#include "node/core/core.h"
#include "node/net/error_answer.h"
#include "node/net/session.h"
#include "node/request/methods.h"
#include "storage/format/system_record.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#define MESSAGE_BYTES  512  /* of an error, for people */
#define RETRY_AFTER_MS 100u /* about what an election takes, or a queue to become shorter */

/* Requests that are no larger than most, params included, are kept for the next ones. */
#define SMALL_BYTES        2048u
#define SMALL_PARAMS_BYTES (SMALL_BYTES - sizeof(struct request))
#define SMALL_KEPT         1024u
static_assert(sizeof(struct request) < SMALL_BYTES / 4 * 3, "most params fit behind it");

/* The request has its answer, but its method may still work for it and use the session. */
static void link_as_answered(struct request *request)
{
	struct session_requests *requests = session_requests(request->session);

	ASSERT(requests->count > 0 && requests->bytes >= request->params.size);
	requests->count--;
	requests->bytes -= request->params.size;
	LIST_UNLINK(request, in_session);
	LIST_INSERT_HEAD(&requests->answered, request, in_session);
}

static void on_expired(struct deadline *deadline);

/* An answered request may still be worked for; one without a session has nobody to answer. */
static void request_check(const struct request *request)
{
	ASSERT(request->references > 0);
	ASSERT(request->session == NULL ? request->answered : LIST_IS_LINKED(request, in_session));
	ASSERT(!request->answered || !LIST_IS_LINKED(&request->deadline, entry));
}

/* One block: the request and, behind it, its params. */
struct request *request_new(struct node *node, struct session *session, uint32_t msgid,
			    struct span params)
{
	struct session_requests *requests = session_requests(session);
	struct request *request = params.size <= SMALL_PARAMS_BYTES
					  ? free_list_take(&node->free_requests, SMALL_BYTES)
					  : memory_alloc(sizeof *request + params.size);
	uint8_t *copy = (uint8_t *)(request + 1);

	ASSERT(session != NULL && params.size > 0);
	memset(request, 0, offsetof(struct request, arguments));
	memcpy(copy, params.data, params.size);
	request->node = node;
	request->session = session;
	request->activity = activity_hold(session_activity(session));
	request->msgid = msgid;
	request->params = span_of(copy, params.size);
	request->deadline.expired = on_expired;
	request->forward = true;
	request->begun_ns = clock_monotonic_ns();
	request->references = 1;
	bool whole = arguments_index_scanned(&request->arguments, request->params);

	ASSERT(whole || request->arguments.pairs > ARGUMENTS_MAX);
	LIST_INSERT_HEAD(&requests->waiting, request, in_session);
	requests->count++;
	requests->bytes += params.size;
	return request;
}

struct request *request_hold(struct request *request)
{
	request_check(request);
	request->references++;
	return request;
}

void request_release(struct request *request)
{
	request_check(request);
	if (--request->references > 0)
		return;
	ASSERT(request->answered);
	if (request->session != NULL)
		LIST_UNLINK(request, in_session);
	activity_release(request->activity);
	if (request->kept != NULL)
		memory_free(request->kept);
	if (request->params.size > SMALL_PARAMS_BYTES ||
	    !free_list_give(&request->node->free_requests, request, SMALL_KEPT))
		memory_free(request);
}

void requests_free_kept(struct node *node)
{
	struct request *kept;

	while ((kept = free_list_take_kept(&node->free_requests)) != NULL)
		memory_free(kept);
}

int64_t request_left_ms(const struct request *request)
{
	int64_t left = request->deadline.at_ms - clock_monotonic_ms();

	return left > 0 ? left : 0;
}

/* ---- answers ---- */

/* The methods that are called most are the first to be called, so they are found at once. */
static struct method_counters *counters_of(struct node_counters *counters, const char *name)
{
	uint32_t i = 0;

	while (i < COUNTED_METHODS - 1 && counters->methods[i].name != NULL &&
	       counters->methods[i].name != name)
		i++;
	if (counters->methods[i].name == NULL)
		counters->methods[i].name = i < COUNTED_METHODS - 1 ? name : "other";
	return &counters->methods[i];
}

static void count_answer(const struct request *request, enum status_code code)
{
	static const char unknown[] = "unknown";
	struct node_counters *counters = request->node->counters;
	const char *name = request->method != NULL ? request->method->name : unknown;
	struct method_counters *method = counters_of(counters, name);
	int64_t taken_ns = clock_monotonic_ns() - request->begun_ns;

	ASSERT(code < STATUS_COUNT);
	durations_add(&method->times, taken_ns > 0 ? taken_ns : 0);
	if (code != STATUS_OK)
		method->errors[code]++;
	else if (request->decided_here)
		durations_add(&counters->commits, taken_ns > 0 ? taken_ns : 0);
}

/* Returns false if the response must not be sent: the request has been answered, or its session has gone. */
static bool take_answer(struct request *request, enum status_code code, struct span response)
{
	bool (*withhold)(struct request *, bool, struct span) = request->withhold;

	request_check(request);
	request->withhold = NULL;
	if (request->answered ||
	    (withhold != NULL && withhold(request, code == STATUS_OK, response)))
		return false;
	if (request->told != NULL)
		request->told(request, status_name(code), response);
	request->answered = true;
	count_answer(request, code);
	deadlines_remove(request->node->deadlines, &request->deadline);
	if (request->session == NULL)
		return false;
	link_as_answered(request);
	return true;
}

void request_answer_result(struct request *request, struct span result)
{
	ASSERT(result.size > 0);
	if (take_answer(request, STATUS_OK, result))
		session_answer_result(request->session, request->msgid, result);
}

void request_answer_page(struct request *request, struct buffer *page)
{
	ASSERT(page->size > SESSION_PAGE_HEADROOM);
	if (take_answer(request, STATUS_OK, span_of(NULL, 0)))
		session_answer_page(request->session, request->msgid, page);
}

void request_answer_error_map(struct request *request, struct span error)
{
	struct buffer hidden;

	ASSERT(error.size > 0);
	if (!take_answer(request, error_answer_code(error), error))
		return;
	request->node->counters->errors++;
	buffer_init(&hidden);
	if (request->hide != NULL && request->hide(request, error, &hidden))
		error = buffer_span(&hidden);
	session_answer_error(request->session, request->msgid, error);
	buffer_close(&hidden);
}

/* Messages quote names that clients gave. A name that was cut, or was never UTF-8, must not go out. */
static void make_printable(char *message)
{
	if (text_is_utf8(span_of_string(message)))
		return;
	for (char *at = message; *at != '\0'; at++)
		if ((unsigned char)*at >= 0x80)
			*at = '?';
}

static void answer_error(struct request *request, enum status_code code, const char *argument,
			 char *message)
{
	struct buffer error;

	if (request->answered)
		return;
	make_printable(message);
	buffer_init(&error);
	error_answer_begin(&error, argument != NULL ? 1 : 0, code, message);
	if (argument != NULL) {
		mp_put_string(&error, "argument", argument);
	}
	request_answer_error_map(request, buffer_span(&error));
	buffer_close(&error);
}

void request_answer_error(struct request *request, enum status_code code, const char *format, ...)
{
	char message[MESSAGE_BYTES];
	va_list list;

	va_start(list, format);
	vsnprintf(message, sizeof message, format, list);
	va_end(list);
	answer_error(request, code, NULL, message);
}

void request_answer_invalid(struct request *request, const char *argument, const char *format, ...)
{
	char message[MESSAGE_BYTES];
	va_list list;

	ASSERT(argument != NULL);
	va_start(list, format);
	vsnprintf(message, sizeof message, format, list);
	va_end(list);
	answer_error(request, STATUS_INVALID_ARGUMENT, argument, message);
}

void request_answer_retry(struct request *request, enum status_code code, const char *reason,
			  const char *message)
{
	struct buffer error;

	buffer_init(&error);
	error_answer_begin(&error, reason != NULL ? 2 : 1, code, message);
	mp_put_u64(&error, "retry_after_ms", RETRY_AFTER_MS);
	if (reason != NULL) {
		mp_put_string(&error, "reason", reason);
	}
	request_answer_error_map(request, buffer_span(&error));
	buffer_close(&error);
}

void request_answer_too_large(struct request *request, uint64_t limit, uint64_t size,
			      const char *message)
{
	struct buffer error;

	buffer_init(&error);
	error_answer_too_large(&error, limit, size, message);
	request_answer_error_map(request, buffer_span(&error));
	buffer_close(&error);
}

void request_answer_error_about(struct request *request, enum status_code code, const char *message,
				const char *field, struct span value)
{
	struct buffer error;

	buffer_init(&error);
	error_answer_begin(&error, 1, code, message);
	mp_put_str(&error, field, value);
	request_answer_error_map(request, buffer_span(&error));
	buffer_close(&error);
}

void request_answer_not_found(struct request *request, const char *what, const char *message)
{
	request_answer_error_about(request, STATUS_NOT_FOUND, message, "what",
				   span_of_string(what));
}

void request_answer_not_ready(struct request *request, uint64_t wanted, const char *message)
{
	struct buffer error;

	buffer_init(&error);
	error_answer_begin(&error, 2, STATUS_NOT_READY, message);
	mp_put_u64(&error, "head", store_head(request->node->store));
	mp_put_u64(&error, "wanted", wanted);
	request_answer_error_map(request, buffer_span(&error));
	buffer_close(&error);
}

static void answer_timeout(struct request *request)
{
	bool is_queued = request->kept_until_ms != 0;
	struct buffer error = {0};

	request->node->counters->timeouts++;
	error_answer_begin(&error, 1u + is_queued, STATUS_TIMEOUT,
			   request->maybe_proposed ? "the request timed out: it may still happen; "
						     "retrying with the same event IDs is safe"
						   : "the request timed out; nothing has happened");
	mp_put_string(&error, "outcome", request->maybe_proposed ? "unknown" : "none");
	if (is_queued)
		mp_put_bool(&error, "queued", true);
	request_answer_error_map(request, buffer_span(&error));
	buffer_close(&error);
}

void request_answer_timeout(struct request *request)
{
	request->maybe_proposed |= request->unsure_term != 0;
	if (!request->answered)
		answer_timeout(request);
}

void request_answer_unknown(struct request *request)
{
	request->maybe_proposed = true;
	request_answer_timeout(request);
}

bool request_answer_if_unsure(struct request *request)
{
	if (request->unsure_term == 0)
		return false;
	request_answer_unknown(request);
	return true;
}

bool request_answer_if_stale(struct request *request)
{
	int64_t now_ms = clock_monotonic_ms();

	if ((now_ms <= request->deadline.at_ms || now_ms <= request->kept_until_ms) &&
	    (request->input_ended_ms == 0 ||
	     now_ms - request->input_ended_ms < REQUEST_CLOSED_GRACE_MS))
		return false;
	request_answer_timeout(request);
	return true;
}

/* Tells the method that works for the request, which may release its reference. */
static void tell_owner(struct request *request)
{
	if (request->ended != NULL)
		request->ended(request);
}

/* Answers TIMEOUT {outcome}, unless ended() has given another answer. */
static void on_expired(struct deadline *deadline)
{
	struct request *request = CONTAINER_OF(deadline, struct request, deadline);

	ASSERT(!request->answered);
	request_hold(request);
	tell_owner(request);
	if (!request->answered)
		answer_timeout(request);
	request_release(request);
}

static void cut_short(struct request *request)
{
	ASSERT(!request->answered && request->node->stopping);
	request_hold(request);
	if (request->maybe_proposed || request->unsure_term != 0)
		request_answer_unknown(request);
	else
		request_answer_error(request, STATUS_SHUTTING_DOWN,
				     "this node is stopping; retry on another node");
	tell_owner(request);
	request_release(request);
}

static void abandon(struct request *request)
{
	ASSERT(!request->answered && request->session != NULL);
	if (request->told != NULL)
		request->told(request, "UNKNOWN", span_of(NULL, 0));
	request_hold(request);
	deadlines_remove(request->node->deadlines, &request->deadline);
	link_as_answered(request);
	LIST_UNLINK(request, in_session);
	request->session = NULL;
	request->answered = true;
	tell_owner(request);
	request_release(request);
}

void request_end_early(struct request *request, struct span result)
{
	request_hold(request);
	request_answer_result(request, result);
	tell_owner(request);
	request_release(request);
}

void requests_end_input(struct session *session)
{
	struct request *request = LIST_FIRST(&session_requests(session)->waiting);

	while (request != NULL) {
		void (*input_ended)(struct request *) = request->input_ended;

		if (request->input_ended_ms == 0)
			request->input_ended_ms = clock_monotonic_ms();
		if (input_ended == NULL) {
			request = LIST_NEXT(request, in_session);
			continue;
		}
		request->input_ended = NULL;
		input_ended(request);
		request =
			LIST_FIRST(&session_requests(session)->waiting); /* the list has changed */
	}
}

void requests_cut_short(struct session *session)
{
	while (!LIST_EMPTY(&session_requests(session)->waiting))
		cut_short(LIST_FIRST(&session_requests(session)->waiting));
}

void requests_abandon(struct session *session)
{
	struct session_requests *requests = session_requests(session);
	struct request *request;

	while (!LIST_EMPTY(&requests->waiting))
		abandon(LIST_FIRST(&requests->waiting));
	while ((request = LIST_FIRST(&requests->answered)) != NULL) {
		request->session = NULL;
		LIST_UNLINK(request, in_session);
		if (request->left != NULL)
			request->left(request);
	}
}

/* ---- arguments ---- */

static const char *found_type(struct span value)
{
	struct mp_reader reader = mp_reader_of(value);

	return mp_type_name(mp_read_type(&reader));
}

bool request_arg_raw(struct request *request, const char *name, struct span *value)
{
	arguments_find(&request->arguments, name, value);
	return true;
}

bool request_arg_u64(struct request *request, const char *name, uint64_t min, uint64_t max,
		     uint64_t *value)
{
	struct span raw;
	uint64_t number;

	ASSERT(min <= max);
	if (!arguments_find(&request->arguments, name, &raw))
		return true;
	struct mp_reader reader = mp_reader_of(raw);
	enum mp_type type = mp_read_type(&reader);

	if (mp_read_whole(&reader, &number) && number >= min && number <= max) {
		*value = number;
		return true;
	}
	if (type != MP_TYPE_INT)
		request_answer_invalid(request, name, "%s must be an integer, not %s", name,
				       mp_type_name(type));
	else if (max == UINT64_MAX)
		request_answer_invalid(request, name, "%s must be at least %" PRIu64, name, min);
	else
		request_answer_invalid(request, name, "%s must be between %" PRIu64 " and %" PRIu64,
				       name, min, max);
	return false;
}

bool request_arg_bool(struct request *request, const char *name, bool *value)
{
	struct span raw;

	if (!arguments_find(&request->arguments, name, &raw))
		return true;
	struct mp_reader reader = mp_reader_of(raw);

	if (mp_read_bool(&reader, value))
		return true;
	request_answer_invalid(request, name, "%s must be true or false, not %s", name,
			       found_type(raw));
	return false;
}

bool request_arg_str(struct request *request, const char *name, struct span *value)
{
	struct span raw, text;

	if (!arguments_find(&request->arguments, name, &raw))
		return true;
	struct mp_reader reader = mp_reader_of(raw);

	if (!mp_read_bytes(&reader, &text)) {
		request_answer_invalid(request, name, "%s must be a string, not %s", name,
				       found_type(raw));
		return false;
	}
	if (!text_is_utf8(text)) {
		request_answer_invalid(request, name, "%s must be UTF-8", name);
		return false;
	}
	*value = text;
	return true;
}

bool request_arg_name(struct request *request, const char *name, size_t bytes_max,
		      struct span *value)
{
	struct span given = {0};

	if (!request_arg_str(request, name, &given))
		return false;
	if (given.size > bytes_max) {
		request_answer_invalid(request, name, "%s must be at most %zu bytes long, not %zu",
				       name, bytes_max, given.size);
		return false;
	}
	*value = given;
	return true;
}

bool request_arg_id(struct request *request, uint8_t id[UUID_BYTES])
{
	struct span raw;

	if (!arguments_find(&request->arguments, "id", &raw)) {
		uuid7_generate(id);
		return true;
	}
	if (!arguments_read_id(raw, id))
		request_answer_invalid(
			request, "id",
			"the 'id' parameter must be 16 bytes of binary data or a UUID string");
	else if (uuid_compare(id, (const uint8_t[UUID_BYTES]){0}) == 0)
		request_answer_invalid(request, "id",
				       "id must not be the zero UUID; generate an ID, or omit it");
	else
		return true;
	return false;
}

bool request_arg_stream(struct request *request, struct span *name)
{
	struct span given = {0};

	if (!request_arg_str(request, "stream", &given))
		return false;
	/* A stream with the longest name can have metadata too. */
	size_t prefix =
		span_extends(given, SYSTEM_METADATA_PREFIX) ? strlen(SYSTEM_METADATA_PREFIX) : 0;

	if (given.size >= 1 && given.size - prefix <= LIMIT_STREAM_NAME_BYTES) {
		*name = given;
		return true;
	}
	if (given.data == NULL)
		request_answer_invalid(request, "stream", "missing required parameter 'stream'");
	else
		request_answer_invalid(request, "stream",
				       "the stream name must be 1 to %u bytes long, not %zu",
				       LIMIT_STREAM_NAME_BYTES, given.size - prefix);
	return false;
}

bool request_arg_writable_stream(struct request *request, struct span *name)
{
	return request_arg_stream(request, name) &&
	       request_arg_check(request, "stream", text_stream_name_problem(*name));
}

bool request_arg_required(struct request *request, const char *name, const char *expected)
{
	if (arguments_given(&request->arguments, name))
		return true;
	request_answer_invalid(request, name, "required parameter %s is missing: expected %s", name,
			       expected);
	return false;
}

bool request_arg_check(struct request *request, const char *name, const char *problem)
{
	if (problem != NULL)
		request_answer_invalid(request, name, "%s %s", name, problem);
	return problem == NULL;
}
