/*
 * Appends, as programs make them: with expectations and conditions, to one stream and to several, one at a time
 * and many in flight; what has no outcome is sent again with the same ids, often through another node;
 * what was acknowledged is sent again now and then, and must be answered as before.
 */
#include "tests/sim/whole/whole.h"

#include <string.h>

#define BURST_MAX  12
#define UNSURE_MAX 16
#define COPIES_MAX 3 /* after which an old append is not sent again */

/* ---- making one up ---- */

static void draw_expectation(const struct whole_client *client, struct whole_write *write)
{
	static const unsigned kinds[] = {ANNAL_EXPECT_ANY, ANNAL_EXPECT_VERSION,
					 ANNAL_EXPECT_VERSION, ANNAL_EXPECT_NO_STREAM,
					 ANNAL_EXPECT_STREAM_EXISTS};
	uint64_t guess = client->guess[write->stream];

	write->expect.kind = kinds[os_between(0, 4)];
	if (write->expect.kind == ANNAL_EXPECT_VERSION && guess == 0)
		write->expect.kind = ANNAL_EXPECT_NO_STREAM;
	if (write->expect.kind == ANNAL_EXPECT_NO_STREAM && guess > 0 && os_chance(900))
		write->expect.kind = ANNAL_EXPECT_ANY;
	write->expect.version = write->expect.kind == ANNAL_EXPECT_VERSION ? guess : 0;
}

static void draw_events(uint32_t append, struct whole_write *write)
{
	write->first_event = model.events_count;
	for (uint32_t i = 0; i < write->events; i++) {
		struct whole_event *event = &model.events[model.events_count++];

		ASSERT(model.events_count < WHOLE_EVENTS_MAX);
		annal_new_id(event->id);
		event->append = append;
		event->stream = write->stream;
		event->type = (uint32_t)os_between(0, WHOLE_TYPES - 1);
		event->tag = (uint32_t)os_between(0, WHOLE_TAG_OWNER);
		event->size = (uint32_t)(WHOLE_DATA_BYTES_MIN +
					 os_between(0, whole.limits.payload_bytes));
	}
}

static void draw_check(struct whole_append *append)
{
	uint32_t stream = model_draw_stream(700);
	uint64_t version = model_state(stream, model.floor)->version;

	for (uint32_t i = 0; i < append->writes_count; i++)
		if (append->writes[i].stream == stream)
			return;
	append->check.stream = stream;
	append->check.expect.kind =
		(enum annal_expect_kind)os_between(ANNAL_EXPECT_NO_STREAM, ANNAL_EXPECT_VERSION);
	if (append->check.expect.kind == ANNAL_EXPECT_VERSION)
		append->check.expect.version = version;
}

uint32_t client_draw_append(struct whole_client *client)
{
	uint32_t number = model.appends_count++;
	struct whole_append *append = &model.appends[number];

	ASSERT(model.appends_count < WHOLE_APPENDS_MAX);
	*append = (struct whole_append){.client = client->number, .sent_at = os.now};
	append->writes_count = os_chance(800) ? 1 : (uint32_t)os_between(2, WHOLE_WRITES);
	append->floor = model.acknowledged;
	if (append->writes_count > whole.limits.streams)
		append->writes_count = (uint32_t)whole.limits.streams;
	uint64_t slot = os_between(0, whole.limits.streams - 1);

	for (uint32_t i = 0; i < append->writes_count; i++) {
		struct whole_write *write = &append->writes[i];

		write->stream = append->writes_count == 1
					? model_draw_stream(20)
					: model.slots[(slot + i) % whole.limits.streams];
		write->events = (uint32_t)os_between(1, WHOLE_WRITE_EVENTS);
		draw_expectation(client, write);
		draw_events(number, write);
	}
	if (os_chance(80))
		draw_check(append);
	if (os_chance(250))
		model_draw_condition(append, client->floor);
	return number;
}

uint32_t client_draw_output(struct whole_client *client)
{
	uint32_t number = model.appends_count++;
	struct whole_append *append = &model.appends[number];
	struct whole_write *write = &append->writes[0];

	ASSERT(model.appends_count < WHOLE_APPENDS_MAX);
	*append = (struct whole_append){.client = client->number,
					.sent_at = os.now,
					.floor = model.acknowledged,
					.writes_count = 1};
	*write = (struct whole_write){.stream = model_draw_stream(20), .events = 1};
	if (client->guess[write->stream] > 0 && os_chance(150))
		write->expect =
			(struct annal_expect){ANNAL_EXPECT_VERSION, client->guess[write->stream]};
	draw_events(number, write);
	return number;
}

/* ---- asking for it ---- */

struct request {
	struct annal_append append;
	struct annal_write writes[WHOLE_WRITES];
	struct annal_new_event events[WHOLE_WRITES * WHOLE_WRITE_EVENTS];
	const char *tags[WHOLE_WRITES * WHOLE_WRITE_EVENTS];
	uint8_t data[WHOLE_WRITES * WHOLE_WRITE_EVENTS][WHOLE_DATA_BYTES];
	struct annal_check check;
	struct annal_condition condition;
};

static void make_event(struct request *request, uint32_t at, uint32_t number)
{
	const struct whole_event *event = &model.events[number];
	struct annal_new_event *made = &request->events[at];

	*made = (struct annal_new_event){.id = event->id, .type = model_type_name(event->type)};
	made->data.data = request->data[at];
	made->data.size = model_fill_data(event, request->data[at]);
	if (event->tag == WHOLE_TAG_NONE)
		return;
	request->tags[at] = model_tag_name(event);
	made->tags = &request->tags[at];
	made->tags_count = 1;
}

struct annal_append *client_make_request(const struct whole_append *append, unsigned writer)
{
	static struct request requests[WHOLE_WRITERS];
	struct request *request = &requests[writer];
	uint32_t at = 0;

	request->append = (struct annal_append){.writes = request->writes,
						.writes_count = append->writes_count};
	for (uint32_t i = 0; i < append->writes_count; i++) {
		const struct whole_write *write = &append->writes[i];

		request->writes[i] =
			(struct annal_write){.stream = model.streams[write->stream].name,
					     .expect = write->expect,
					     .events = &request->events[at],
					     .events_count = write->events};
		for (uint32_t j = 0; j < write->events; j++)
			make_event(request, at++, write->first_event + j);
	}
	request->check = (struct annal_check){model.streams[append->check.stream].name,
					      append->check.expect};
	request->append.checks = &request->check;
	request->append.checks_count = append->check.expect.kind != ANNAL_EXPECT_ANY;
	if (append->query == 0)
		return &request->append;
	request->condition =
		(struct annal_condition){.fail_if = *model_query(append->query, append->query_name),
					 .after = append->query_after};
	request->append.conditions = &request->condition;
	request->append.conditions_count = 1;
	return &request->append;
}

/* ---- what came of it ---- */

static void learn_version(struct whole_client *client, uint32_t stream, uint64_t version)
{
	uint64_t *floors[] = {&model.stream_floor[stream], &client->stream_floor[stream],
			      &client->guess[stream]};

	for (size_t i = 0; i < sizeof floors / sizeof floors[0]; i++)
		if (*floors[i] < version)
			*floors[i] = version;
}

/* Checks the version that a response reports for a stream, and remembers it. */
static void take_version(struct whole_client *client, uint32_t stream, uint64_t version,
			 uint64_t position)
{
	if (stream == WHOLE_STREAMS_MAX || version != model_state(stream, position)->version)
		os_violation("an append at position %" PRIu64
			     " was acknowledged with the wrong version %" PRIu64,
			     position, version);
	else
		learn_version(client, stream, version);
}

static bool is_stored_at(const struct whole_append *append,
			 const struct annal_append_result *result)
{
	const struct whole_write *last = &append->writes[append->writes_count - 1];
	uint64_t events = last->first_event + last->events - append->writes[0].first_event;

	for (uint32_t i = 0; i < append->copies_count; i++)
		if (append->copies[i] == result->first_position)
			return result->position == result->first_position + events - 1;
	return false;
}

static void acknowledged(struct whole_client *client, uint32_t number,
			 const struct annal_append_result *result)
{
	struct whole_append *append = &model.appends[number];

	if (!is_stored_at(append, result)) {
		os_violation("append %u was acknowledged at position %" PRIu64 " and is not there",
			     number, result->position);
		return;
	}
	if (append->result == WHOLE_OK && append->copies_count == 1 && !result->duplicate)
		os_violation("append %u was acknowledged twice as new", number);
	append->result = WHOLE_OK;
	if (append->writes_count == 1)
		take_version(client, append->writes[0].stream, result->version, result->position);
	for (size_t i = 0; i < result->versions_count; i++) {
		const struct annal_stream_version *version = &result->versions[i];

		take_version(client,
			     model_find_stream(span_of(version->stream.data, version->stream.size)),
			     version->version, result->position);
	}
	whole_raise(&model.floor, result->position);
	whole_raise(&model.acknowledged, result->position);
	whole_raise(&client->floor, result->position);
	whole_saw(WHOLE_SEEN_ACKNOWLEDGED);
	whole_sick_note_progress();
	if (result->duplicate)
		whole_saw(WHOLE_SEEN_DUPLICATE);
	if (!client->calm && append->sent_at > whole.calm_at) {
		client->calm = true;
		whole.calm_clients++;
	}
}

static void check_violation(uint32_t number, const struct annal_violation *violation,
			    const uint64_t *floors)
{
	const struct whole_append *append = &model.appends[number];

	ASSERT(violation->index < append->writes_count);
	const struct whole_write *write = &append->writes[violation->index];

	if (violation->actual < floors[violation->index])
		os_violation("append %u was refused since stream %u had version %" PRIu64
			     ", but %" PRIu64 " was acknowledged before",
			     number, write->stream, violation->actual, floors[violation->index]);
	if (write->expect.kind == ANNAL_EXPECT_VERSION &&
	    write->expect.version == violation->actual)
		os_violation("append %u expected version %" PRIu64 " and was refused for it",
			     number, violation->actual);
}

/* Returns whether some node has decided the append with this code. The model has checked that decision. */
static bool was_decided(const struct whole_append *append, enum annal_code code)
{
	for (unsigned i = 0; i < STATUS_COUNT; i++)
		if ((append->rejections >> i & 1) != 0 &&
		    strcmp(status_name((enum status_code)i), annal_code_name(code)) == 0)
			return true;
	return false;
}

static void refused(struct whole_client *client, uint32_t number, const struct annal_error *error,
		    const uint64_t *floors)
{
	struct whole_append *append = &model.appends[number];

	if (append->result == WHOLE_OK && !append->retry_rejected)
		os_violation("append %u was stored, and refused when sent again: %s", number,
			     annal_code_name(error->code));
	append->once_unknown |= error->outcome_unknown;
	if (append->result != WHOLE_OK)
		append->result = WHOLE_REFUSED;
	for (size_t i = 0; i < error->violations_count; i++) {
		struct annal_bytes stream = error->violations[i].stream;

		if (append->check.expect.kind != ANNAL_EXPECT_ANY &&
		    model_find_stream(span_of(stream.data, stream.size)) == append->check.stream)
			continue;
		check_violation(number, &error->violations[i], floors);
		client->guess[append->writes[error->violations[i].index].stream] =
			error->violations[i].actual;
	}
	if (error->code == ANNAL_CONDITION_FAILED &&
	    (error->position <= append->query_after || error->position > model.head ||
	     !model_may_match(append->query, append->query_name, error->position, 0)))
		os_violation("append %u was refused for position %" PRIu64
			     ", which does not meet its condition",
			     number, error->position);
	if (error->code == ANNAL_INVALID_ARGUMENT)
		whole_saw(WHOLE_SEEN_TOO_COSTLY);
	else
		whole_saw(error->code == ANNAL_CONDITION_FAILED ? WHOLE_SEEN_CONDITION
								: WHOLE_SEEN_REFUSED);
}

static void keep_unsure(struct whole_client *client, uint32_t number)
{
	if (client->unsure != NULL && client->unsure_count < UNSURE_MAX)
		client->unsure[client->unsure_count++] = number;
}

/* No answer of the store: whether it happened, the client says. */
static void failed(struct whole_client *client, uint32_t number, const struct annal_error *error)
{
	struct whole_append *append = &model.appends[number];

	if (strstr(error->message, "too little free space") != NULL)
		whole_saw(WHOLE_SEEN_NO_SPACE);
	if (!whole_is_transient(error->code))
		os_violation("append %u failed with %s: %.200s", number,
			     annal_code_name(error->code), error->message);
	if (append->result == WHOLE_OK)
		return;
	append->once_unknown |= error->outcome_unknown;
	append->result = append->once_unknown ? WHOLE_UNKNOWN : WHOLE_REFUSED;
	/* What is said not to have happened is not sent again: it must never be there. */
	if (!append->once_unknown)
		return;
	whole_saw(WHOLE_SEEN_UNKNOWN);
	keep_unsure(client, number);
}

void client_take_outcome(struct whole_client *client, uint32_t number, enum annal_code code,
			 const struct annal_append_result *result, const struct annal_error *error,
			 const uint64_t *floors)
{
	os_trace("append %u: %s, position %" PRIu64 "%s", number, annal_code_name(code),
		 code == ANNAL_OK ? result->position : 0,
		 code != ANNAL_OK && error->outcome_unknown ? " (unknown)" : "");
	os_record(code == ANNAL_OK ? result->position : (uint64_t)code << 32);
	model.appends[number].active_head = model.head;
	if (code == ANNAL_OK)
		acknowledged(client, number, result);
	else if (was_decided(&model.appends[number], code))
		refused(client, number, error, floors);
	else
		failed(client, number, error);
}

void client_note_floors(const struct whole_append *append, uint64_t floors[WHOLE_WRITES])
{
	for (uint32_t i = 0; i < append->writes_count; i++)
		floors[i] = model.stream_floor[append->writes[i].stream];
}

/* ---- one at a time ---- */

/* Some ask for an error instead of the answer of then: it takes no draw of the seed, whose faults stay where they are. */
static bool refuses_duplicate(uint32_t number)
{
	return number % 4 == 3;
}

/* With the error that it is stored already. */
static void refused_as_stored(uint32_t number)
{
	struct whole_append *append = &model.appends[number];

	if (append->copies_count == 0 || (append->result != WHOLE_OK && !append->once_unknown))
		os_violation("append %u was refused as stored, but no earlier attempt stored it",
			     number);
	whole_saw(WHOLE_SEEN_REFUSED_DUPLICATE);
}

static void run_once(struct whole_client *client, uint32_t number, bool refuse_duplicate)
{
	const struct annal_append_options options = {.size = sizeof options,
						     .refuse_duplicate = refuse_duplicate,
						     .created_ns = model.appends[number].created};
	struct annal_append *append = client_make_request(&model.appends[number], client->number);
	struct annal_client *handle = client_handle(client);
	struct annal_append_result result;
	uint64_t floors[WHOLE_WRITES], began = os.now;
	uint32_t timeout_ms = client_draw_timeout(client);

	client_note_floors(&model.appends[number], floors);
	append->timeout_ms = timeout_ms;
	enum annal_code code = annal_append_with(handle, append, &options, &result);

	whole_check_time("an append", began, timeout_ms);
	if (refuse_duplicate && code == ANNAL_EVENT_ID_CONFLICT) {
		refused_as_stored(number);
		run_once(client, number, false);
		return;
	}
	if (refuse_duplicate && code == ANNAL_OK && result.duplicate)
		os_violation("append %u asked for an error, and got that it is a duplicate",
			     number);
	client_take_outcome(client, number, code, &result, annal_client_error(handle), floors);
}

static void run_append(struct whole_client *client, uint32_t number)
{
	run_once(client, number, refuses_duplicate(number));
}

/* Sends an old append again, whose events may have been deleted and whose ids may have expired since. */
static void repeat_old_append(struct whole_client *client)
{
	uint32_t number = os_chance(400) ? model.last_backdated
					 : (uint32_t)os_between(0, model.appends_count - 1);
	struct whole_append *append = &model.appends[number];

	if (append->result != WHOLE_OK || append->connection != 0 || append->ack_lease != 0 ||
	    append->copies_count >= COPIES_MAX)
		return;
	append->once_unknown = true;
	run_append(client, number);
}

void client_append(struct whole_client *client)
{
	if (model.appends_count > 0 && os_chance(150))
		repeat_old_append(client);
	if (client->unsure_count > 0 && os_chance(600)) {
		uint32_t number = client->unsure[--client->unsure_count];

		whole_saw(WHOLE_SEEN_AGAIN);
		run_append(client, number);
		return;
	}
	uint32_t number = client_draw_append(client);

	if (model.latest_ns > 0 && os_chance((unsigned)whole.limits.imports))
		model.appends[number].created = model.latest_ns - 2 * WHOLE_HOUR_NS;
	run_append(client, number);
	if (model.appends[number].result == WHOLE_OK && os_chance(30))
		run_append(client, number);
}

/* ---- many in flight ---- */

struct flight {
	struct whole_client *client;
	uint32_t number, timeout_ms;
	uint64_t began, floors[WHOLE_WRITES];
	bool done;
};

static void on_done(void *arg, enum annal_code code, const struct annal_append_result *result,
		    const struct annal_error *error)
{
	struct flight *flight = arg;

	ASSERT(!flight->done);
	flight->done = true;
	whole_check_time("an append in flight", flight->began, flight->timeout_ms);
	client_take_outcome(flight->client, flight->number, code, result, error, flight->floors);
}

void client_append_burst(struct whole_client *client)
{
	struct flight flights[BURST_MAX];
	struct annal_client *handle = client_handle(client);
	unsigned count = (unsigned)os_between(2, BURST_MAX);

	for (unsigned i = 0; i < count; i++) {
		struct flight *flight = &flights[i];

		*flight = (struct flight){.client = client,
					  .number = client_draw_append(client),
					  .timeout_ms = client_draw_timeout(client),
					  .began = os.now};
		client_note_floors(&model.appends[flight->number], flight->floors);
		struct annal_append *append =
			client_make_request(&model.appends[flight->number], client->number);

		append->timeout_ms = flight->timeout_ms;
		enum annal_code code = annal_append_async(handle, append, on_done, flight);

		if (code != ANNAL_OK)
			os_violation("append %u cannot be started: %s", flight->number,
				     annal_client_error(handle)->message);
	}
	while (annal_in_flight(handle) > 0 && !os.violated)
		annal_poll(handle, 100);
	for (unsigned i = 0; i < count; i++)
		if (!flights[i].done)
			os_violation("append %u ends without an outcome", flights[i].number);
}
