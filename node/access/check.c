/*
 * Whether a session may do what a request asks for. The verb comes from the table of methods, the names from the
 * arguments, which are read here as the method reads them later.
 */
#include "node/access/access_inside.h"

#include "base/assert.h"
#include "base/memory.h"
#include "base/text.h"
#include "node/net/error_answer.h"
#include "node/net/session.h"
#include "node/request/query_decode.h"

#include <stdio.h>

#define NAME_SHOWN_BYTES 64

static const char *verb_name(enum method_needs verb)
{
	static const char *const names[] = {
		[NEEDS_NOTHING] = "nothing",       [NEEDS_READ] = "read",
		[NEEDS_APPEND] = "append",         [NEEDS_DELETE] = "delete",
		[NEEDS_ERASE] = "erase",           [NEEDS_SNAPSHOT] = "snapshot",
		[NEEDS_CHECKPOINT] = "checkpoint", [NEEDS_OPERATE] = "operate",
		[NEEDS_USERS] = "users",           [NEEDS_NODE] = "node",
	};

	ASSERT((size_t)verb < sizeof names / sizeof names[0] && names[verb] != NULL);
	return names[verb];
}

/* ---- refusals ---- */

/* `field` says what the name is of; NULL: the verb has no scope. */
static bool deny(struct request *request, enum method_needs verb, const char *field,
		 struct span name)
{
	if (verb == NEEDS_READ && name.size > 0 && name.data[0] == '$') {
		verb = NEEDS_USERS; /* no scope has such a stream */
		field = NULL;
	}
	const char *needs = verb_name(verb);
	char message[320], shown[NAME_SHOWN_BYTES];
	struct buffer error;

	text_copy_printable(name, shown, sizeof shown);
	if (verb == NEEDS_NODE)
		snprintf(message, sizeof message, "this is for the nodes of the cluster alone");
	else if (field == NULL)
		snprintf(message, sizeof message, "%s may not do that: it takes the grant '%s'",
			 access_who(request->session), needs);
	else
		snprintf(message, sizeof message,
			 "%s may not do that: it takes the grant '%s' for the %s '%s'",
			 access_who(request->session), needs, field, shown);
	buffer_init(&error);
	audit_refusal(request, ANSWER_ACCESS_DENIED);
	error_answer_begin(&error, field != NULL ? 2 : 1, ANSWER_ACCESS_DENIED, message);
	msgpack_write_string(&error, "needs");
	msgpack_write_string(&error, needs);
	if (field != NULL) {
		msgpack_write_string(&error, field);
		msgpack_write_str(&error, name);
	}
	request_answer_error_map(request, buffer_span(&error));
	buffer_close(&error);
	return true;
}

/* ---- names ---- */

/* Text as all methods read it. False: there is none, or the method refuses it. */
static bool find_text(const struct arguments *arguments, const char *key, struct span *text)
{
	struct span raw;

	if (!arguments_find(arguments, key, &raw))
		return false;
	struct msgpack_reader reader = msgpack_reader_of(raw);

	return msgpack_read_bytes(&reader, text);
}

static bool is_true(const struct arguments *arguments, const char *key)
{
	struct span raw;
	bool value = false;

	if (!arguments_find(arguments, key, &raw))
		return false;
	struct msgpack_reader reader = msgpack_reader_of(raw);

	return msgpack_read_bool(&reader, &value) && value;
}

/* True: it was refused. `arguments` are those of the request, or of a map in it. */
static bool refuse_named(struct request *request, const struct arguments *arguments,
			 enum method_needs verb, const char *field)
{
	const struct grants *grants = &session_principal(request->session)->grants;
	struct span name;

	return find_text(arguments, field, &name) && !grants_allow(grants, verb, name) &&
	       deny(request, verb, field, name);
}

/* The same for all streams of a category. */
static bool refuse_category(struct request *request, enum method_needs verb)
{
	const struct grants *grants = &session_principal(request->session)->grants;
	char scope[LIMIT_STREAM_NAME_BYTES + 3];
	struct span category;

	if (!find_text(&request->arguments, "category", &category) ||
	    grants_allow_category(grants, verb, category))
		return false;
	if (category.size > LIMIT_STREAM_NAME_BYTES)
		category.size = LIMIT_STREAM_NAME_BYTES;
	snprintf(scope, sizeof scope, "%.*s-*", (int)category.size, (const char *)category.data);
	return deny(request, verb, "stream", span_of_string(scope));
}

/* ---- what takes no verb of its own ---- */

static bool asks_how_far_the_store_is(const struct request *request)
{
	const struct arguments *arguments = &request->arguments;
	struct span prefix, raw;

	return request->method->needs == NEEDS_READ &&
	       (request->method->flags & METHOD_LISTS) != 0 &&
	       find_text(arguments, "prefix", &prefix) &&
	       span_equal_string(prefix, TEXT_READY_STREAM) &&
	       !arguments_find(arguments, "category", &raw);
}

static bool asks_whether_appends_are_taken(const struct arguments *arguments)
{
	static const char *const others[] = {"stream", "events", "writes", "condition",
					     "checkpoint"};
	struct arguments check;
	struct span raw, map, stream;
	uint32_t count;

	for (size_t i = 0; i < sizeof others / sizeof others[0]; i++)
		if (arguments_find(arguments, others[i], &raw))
			return false;
	if (!arguments_find(arguments, "checks", &raw))
		return false;
	struct msgpack_reader reader = msgpack_reader_of(raw);

	return msgpack_read_array(&reader, &count) && count == 1 &&
	       msgpack_read_raw(&reader, &map) && arguments_index(&check, map) &&
	       find_text(&check, "stream", &stream) && span_equal_string(stream, TEXT_READY_STREAM);
}

/* Or ends a subscription to one, which has a number alone. */
static bool names_system_streams(const struct arguments *arguments)
{
	struct span name, raw;

	if (arguments_find(arguments, "subscription", &raw))
		return true;
	return (find_text(arguments, "stream", &name) || find_text(arguments, "prefix", &name)) &&
	       name.size > 0 && name.data[0] == '$';
}

/* Operators may ask whether appends are taken; those with `users` read what no scope covers. */
static bool is_free_of_verb(const struct request *request)
{
	const struct grants *grants = &session_principal(request->session)->grants;

	switch (request->method->needs) {
	case NEEDS_APPEND:
		return grants_have(grants, NEEDS_OPERATE) &&
		       asks_whether_appends_are_taken(&request->arguments);
	case NEEDS_READ:
		return asks_how_far_the_store_is(request) ||
		       (grants_have(grants, NEEDS_USERS) &&
			names_system_streams(&request->arguments));
	default:
		return false;
	}
}

/* ---- lists: of names that begin so ---- */

static bool refuse_list(struct request *request, enum method_needs verb, const char *field)
{
	const struct grants *grants = &session_principal(request->session)->grants;
	struct span prefix = {0}, category;
	char beginning[LIMIT_STREAM_NAME_BYTES + 2];

	(void)find_text(&request->arguments, "prefix", &prefix);
	if (grants_allow_beginning(grants, verb, prefix) || asks_how_far_the_store_is(request))
		return false;
	if (find_text(&request->arguments, "category", &category) && category.size > 0 &&
	    grants_allow_category(grants, verb, category) &&
	    (prefix.size == 0 || prefix.data[0] != '$'))
		return false;
	if (prefix.size == 0 && verb == NEEDS_READ && refuse_category(request, verb))
		return true;
	if (prefix.size > LIMIT_STREAM_NAME_BYTES)
		prefix.size = LIMIT_STREAM_NAME_BYTES;
	snprintf(beginning, sizeof beginning, "%.*s*", (int)prefix.size,
		 prefix.size > 0 ? (const char *)prefix.data : "");
	return deny(request, verb, field, span_of_string(beginning));
}

/* ---- append ---- */

/* Each map of `list` names a stream. */
static bool refuse_list_of(struct request *request, const char *list, enum method_needs verb)
{
	struct span raw, map;
	struct arguments write;
	uint32_t count;

	if (!arguments_find(&request->arguments, list, &raw))
		return false;
	struct msgpack_reader reader = msgpack_reader_of(raw);

	if (!msgpack_read_array(&reader, &count))
		return false;
	for (uint32_t i = 0; i < count && msgpack_read_raw(&reader, &map); i++)
		if (arguments_index(&write, map) && refuse_named(request, &write, verb, "stream"))
			return true;
	return false;
}

static bool refuse_checkpoint(struct request *request)
{
	struct arguments checkpoint;
	struct span raw;

	return arguments_find(&request->arguments, "checkpoint", &raw) &&
	       arguments_index(&checkpoint, raw) &&
	       refuse_named(request, &checkpoint, NEEDS_CHECKPOINT, "consumer");
}

static bool refuse_append(struct request *request)
{
	if (is_free_of_verb(request))
		return false;
	return refuse_named(request, &request->arguments, NEEDS_APPEND, "stream") ||
	       refuse_list_of(request, "writes", NEEDS_APPEND) ||
	       refuse_list_of(request, "checks", NEEDS_READ) || refuse_checkpoint(request);
}

/* ---- what an append may tell of others' events ---- */

/* Whether all that the condition with this number can match may be read. */
static bool may_read_condition(const struct request *request, uint64_t index)
{
	const struct grants *grants = &session_principal(request->session)->grants;
	struct span raw = {0}, condition = {0}, fail_if;
	struct arguments parts;
	struct query query, left;
	struct query_problem problem;
	uint32_t count = 1;

	(void)arguments_find(&request->arguments, "condition", &raw);
	struct msgpack_reader reader = msgpack_reader_of(raw);

	if (msgpack_read_type(&reader) == MSGPACK_TYPE_ARRAY)
		(void)msgpack_read_array(&reader, &count);
	for (uint64_t i = 0; i <= index && i < count; i++)
		if (!msgpack_read_raw(&reader, &condition))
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

static bool code_is(const struct arguments *error, enum answer_code code)
{
	struct span text;

	return find_text(error, "code", &text) && span_equal_string(text, answer_name(code));
}

static void hide_position(const struct arguments *error, struct buffer *into)
{
	struct span index;

	error_answer_begin(into, 1, ANSWER_CONDITION_FAILED,
			   "an event matches the condition; this user may not read all that it "
			   "could be, so its place is not told");
	msgpack_write_string(into, "index");
	if (arguments_find(error, "index", &index))
		buffer_append_span(into, index);
	else
		msgpack_write_u64(into, 0);
}

static void hide_stream(const struct arguments *error, struct buffer *into)
{
	struct span id;

	error_answer_begin(into, 1, ANSWER_EVENT_ID_CONFLICT,
			   "an id of this append is stored already, where this user does not read");
	msgpack_write_string(into, "id");
	if (arguments_find(error, "id", &id))
		buffer_append_span(into, id);
	else
		msgpack_write_nil(into);
}

/* With `on_conflict`, the events behind an expected version are sent along: not to who appends alone. */
static bool may_read_events(const struct request *request, const struct arguments *error)
{
	const struct grants *grants = &session_principal(request->session)->grants;
	struct span raw, record;
	uint32_t count;

	if (!arguments_find(error, "events", &raw))
		return true;
	struct msgpack_reader reader = msgpack_reader_of(raw);

	if (!msgpack_read_array(&reader, &count))
		return false;
	for (uint32_t i = 0; i < count; i++)
		if (!msgpack_read_raw(&reader, &record) || record.size <= RECORD_STREAM_OFFSET ||
		    !grants_allow(grants, NEEDS_READ, record_stream(record.data)))
			return false;
	return true;
}

static void hide_events(const struct arguments *error, struct buffer *into)
{
	struct span violations;

	error_answer_begin(into, 1, ANSWER_WRONG_EXPECTED_VERSION,
			   answer_meaning(ANSWER_WRONG_EXPECTED_VERSION));
	msgpack_write_string(into, "violations");
	if (arguments_find(error, "violations", &violations))
		buffer_append_span(into, violations);
	else
		msgpack_write_array(into, 0);
}

/* Conditions and ids are decided over all events, also those that the user may not read. */
static bool hide_in_append(const struct request *request, struct span answer, struct buffer *into)
{
	struct arguments error;
	struct span raw, stream;
	uint64_t index = 0;

	if (session_principal(request->session) == NULL || !arguments_index(&error, answer))
		return false;
	if (code_is(&error, ANSWER_CONDITION_FAILED)) {
		struct msgpack_reader reader = msgpack_reader_of(
			arguments_find(&error, "index", &raw) ? raw : (struct span){0});

		(void)msgpack_read_u64(&reader, &index);
		if (may_read_condition(request, index))
			return false;
		hide_position(&error, into);
		return true;
	}
	if (code_is(&error, ANSWER_WRONG_EXPECTED_VERSION) && !may_read_events(request, &error)) {
		hide_events(&error, into);
		return true;
	}
	if (!code_is(&error, ANSWER_EVENT_ID_CONFLICT) || !find_text(&error, "stream", &stream) ||
	    grants_allow(&session_principal(request->session)->grants, NEEDS_READ, stream))
		return false;
	hide_stream(&error, into);
	return true;
}

/* ---- by names ---- */

static bool refuse_unless_all(struct request *request)
{
	const struct grants *grants = &session_principal(request->session)->grants;

	return !grants_allow_beginning(grants, NEEDS_READ, span_of(NULL, 0)) &&
	       deny(request, NEEDS_READ, "stream", span_of_string("*"));
}

/* Pages that show more than events: all records as other nodes get them, or those of the system. */
static bool refuse_system(struct request *request)
{
	const struct arguments *arguments = &request->arguments;
	const struct grants *grants = &session_principal(request->session)->grants;

	if (!is_true(arguments, "raw") && !is_true(arguments, "system"))
		return false;
	if (!grants_have(grants, NEEDS_USERS))
		return deny(request, NEEDS_USERS, NULL, span_of(NULL, 0));
	return refuse_unless_all(request);
}

static bool refuse_read(struct request *request)
{
	const struct method *method = request->method;

	if (refuse_named(request, &request->arguments, NEEDS_READ, "stream") ||
	    refuse_system(request))
		return true;
	if ((method->flags & METHOD_OF_ALL) != 0)
		return refuse_unless_all(request);
	return (method->flags & METHOD_LISTS) != 0 ? refuse_list(request, NEEDS_READ, "stream")
						   : refuse_category(request, NEEDS_READ);
}

/* Without the name of a stream, it may be any event's. */
static bool refuse_erase(struct request *request)
{
	const struct grants *grants = &session_principal(request->session)->grants;
	struct span stream;

	if (find_text(&request->arguments, "stream", &stream))
		return refuse_named(request, &request->arguments, NEEDS_ERASE, "stream");
	return !grants_allow_beginning(grants, NEEDS_ERASE, span_of(NULL, 0)) &&
	       deny(request, NEEDS_ERASE, "stream", span_of_string("*"));
}

static bool refuse_by_names(struct request *request)
{
	const struct method *method = request->method;

	switch (method->needs) {
	case NEEDS_READ:
		return refuse_read(request);
	case NEEDS_APPEND:
		request->hide = hide_in_append;
		return refuse_append(request);
	case NEEDS_CHECKPOINT:
		return (method->flags & METHOD_LISTS) != 0
			       ? refuse_list(request, NEEDS_CHECKPOINT, "consumer")
			       : refuse_named(request, &request->arguments, NEEDS_CHECKPOINT,
					      "consumer");
	case NEEDS_ERASE:
		return refuse_erase(request);
	case NEEDS_DELETE:
	case NEEDS_SNAPSHOT:
		return refuse_named(request, &request->arguments, method->needs, "stream") ||
		       refuse_category(request, method->needs);
	case NEEDS_USERS:
		return (method->flags & METHOD_OF_ALL) != 0 && refuse_unless_all(request);
	default:
		return false;
	}
}

/* Names are asked first, since the refusal says them, too. */
static bool refuse_without_verb(struct request *request)
{
	enum method_needs needs = request->method->needs;
	bool has_scope = needs != NEEDS_OPERATE && needs != NEEDS_USERS && needs != NEEDS_NODE;

	return (has_scope && refuse_by_names(request)) ||
	       (!is_free_of_verb(request) && deny(request, needs, NULL, span_of(NULL, 0)));
}

/* ---- the door ---- */

static bool refuse_stranger(struct request *request)
{
	const struct principal *principal = session_principal(request->session);

	audit_refusal(request, ANSWER_UNAUTHENTICATED);
	if (principal == NULL)
		request_answer_error(
			request, ANSWER_UNAUTHENTICATED,
			"log in first: give a token, or user and password, in the address that "
			"the client connects to, or in hello; by HTTP a token, in the header "
			"Authorization: Bearer TOKEN");
	else
		request_answer_error(request, ANSWER_UNAUTHENTICATED, "%s %s", principal->who,
				     principal->ended);
	return true;
}

static bool refuse_by_rights(struct request *request)
{
	const struct access *access = request->node->access;
	const struct principal *principal = session_principal(request->session);
	enum method_needs needs = request->method->needs;

	if (principal == NULL && access->options.open)
		return false;
	if (principal == NULL || principal->ended != NULL)
		return refuse_stranger(request);
	if (needs == NEEDS_NODE || !grants_have(&principal->grants, needs))
		return refuse_without_verb(request);
	return refuse_by_names(request);
}

/* What is refused is told by audit_refusal alone, which has a limit: who has not logged in must not fill the disk. */
bool access_refuses(struct request *request)
{
	const struct method *method = request->method;

	ASSERT(request->node->access != NULL && method->needs >= NEEDS_NOTHING);
	if (method->needs == NEEDS_NOTHING || session_is_peer(request->session))
		return false;
	if (refuse_by_rights(request))
		return true;
	if ((method->flags & METHOD_AUDITED) != 0)
		audit_request(request);
	return false;
}

/* ---- queries and records ---- */

/* Moves the names of a query into one block that the request keeps. */
static void keep_names(struct request *request, struct query *query)
{
	struct span *names = (struct span *)(void *)query->names.data;
	struct query_item *items = (struct query_item *)(void *)query->items.data;
	size_t count = query->names.size / sizeof *names, bytes = 0;

	for (size_t i = 0; i < count; i++)
		bytes += names[i].size;
	for (uint32_t i = 0; i < query_item_count(query); i++)
		bytes += items[i].prefix.size;
	memory_free(request->kept);
	uint8_t *at = request->kept = memory_alloc(bytes);

	for (size_t i = 0; i < count + query_item_count(query); i++) {
		struct span *name = i < count ? &names[i] : &items[i - count].prefix;

		if (name->size > 0)
			memcpy(at, name->data, name->size);
		*name = span_of(at, name->size);
		at += name->size;
	}
}

/* The narrowest grant that helps, as long as one does. */
static void deny_query(struct request *request, const struct query *query)
{
	const struct query_item *item = query_item_count(query) == 1 ? query_item(query, 0) : NULL;
	uint32_t streams = item != NULL ? item->count[QUERY_STREAMS] : 0;
	uint32_t categories = item != NULL ? item->count[QUERY_CATEGORIES] : 0;
	char scope[LIMIT_STREAM_NAME_BYTES + 3] = "*";
	struct span name = item != NULL ? item->prefix : span_of(NULL, 0);
	const char *end = "*";

	if (streams == 1) {
		name = query_item_names(query, item, QUERY_STREAMS)[0];
		end = "";
	} else if (streams == 0 && categories == 1) {
		name = query_item_names(query, item, QUERY_CATEGORIES)[0];
		end = "-*";
	}
	if (streams <= 1 && categories <= 1 && name.size > 0 &&
	    name.size <= LIMIT_STREAM_NAME_BYTES)
		snprintf(scope, sizeof scope, "%.*s%s", (int)name.size, (const char *)name.data,
			 end);
	deny(request, NEEDS_READ, "stream", span_of_string(scope));
}

bool access_narrow(struct request *request, struct query *query, bool *narrowed)
{
	const struct principal *principal = session_principal(request->session);
	struct query left;

	*narrowed = false;
	if (principal == NULL) /* nobody has to log in, or a node asks */
		return true;
	query_init(&left);
	enum narrowing narrowing = grants_narrow(&principal->grants, query, &left);

	if (narrowing == NARROWING_NARROWED) {
		keep_names(request, &left);
		query_close(query);
		*query = left;
		*narrowed = true;
		return true;
	}
	query_close(&left);
	if (narrowing == NARROWING_NOTHING)
		deny_query(request, query);
	else if (narrowing == NARROWING_TOO_WIDE)
		request_answer_invalid(request, "query",
				       "the query, cut down to what this user may read, has more "
				       "than %u items or %u names: ask for less at a time",
				       LIMIT_QUERY_ITEMS, LIMIT_QUERY_NAMES);
	return narrowing == NARROWING_NONE;
}

bool access_may_read_record(const struct request *request, const uint8_t *record)
{
	const struct principal *principal =
		request->session != NULL ? session_principal(request->session) : NULL;

	return principal == NULL ||
	       grants_allow(&principal->grants, NEEDS_READ, record_stream(record));
}

bool access_may_follow(const struct session *session, struct span stream, const struct query *query,
		       bool with_system)
{
	const struct principal *principal = session_principal(session);
	struct query left;

	if (principal == NULL)
		return true;
	if (principal->ended != NULL ||
	    (with_system && !grants_have(&principal->grants, NEEDS_USERS)))
		return false;
	if (stream.size > 0)
		return grants_allow(&principal->grants, NEEDS_READ, stream);
	query_init(&left);
	bool may = grants_narrow(&principal->grants, query, &left) == NARROWING_NONE;

	query_close(&left);
	return may;
}
