/* libannal for the cases: a request a line on standard input, an answer a line. See ../README.md. */
#include "tests/clients/c/clock_skip.h"
#include "tests/clients/c/consumers.h"
#include "tests/clients/c/groups.h"
#include "tests/clients/c/request.h"
#include "tests/clients/c/values.h"

#include "base/assert.h"
#include "base/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define PAGE_EVENTS 10000

static const char *url;
static struct annal_client *client;
static struct annal_subscription *followed;

/* ---- append ---- */

static struct annal_new_event new_event(const json_t *event, const char *tag)
{
	const json_t *data = json_object_get(event, "data");
	struct annal_strings tags = strings(json_object_get(event, "tags"));
	struct annal_new_event made = {.type = text(event, "type")};

	if (data != NULL)
		made.data = annal_text(keep(json_dumps(data, JSON_ENCODE_ANY | JSON_COMPACT)));
	if (text(event, "id") != NULL) {
		uint8_t *id = keep(malloc(ANNAL_ID_BYTES));

		ASSERT(annal_id_parse(text(event, "id"), id));
		made.id = id;
	}
	if (tag != NULL) {
		const char **extended = keep(calloc(tags.count + 1, sizeof *extended));

		for (size_t i = 0; i < tags.count; i++)
			extended[i] = tags.items[i];
		extended[tags.count] = tag;
		tags = (struct annal_strings){extended, tags.count + 1};
	}
	made.tags = tags.items;
	made.tags_count = tags.count;
	return made;
}

/* Events of one stream that follow each other make one write, so that the log has all of them in this order. */
static void fill_writes(struct annal_append *append, const json_t *events, const char *tag)
{
	size_t count = json_array_size(events);
	struct annal_write *writes = keep(calloc(count + 1, sizeof *writes));
	struct annal_new_event *made = keep(calloc(count + 1, sizeof *made));
	struct annal_write *last = NULL;

	for (size_t i = 0; i < count; i++) {
		const json_t *event = json_array_get(events, i);
		const char *stream = text(event, "stream");

		if (last == NULL || strcmp(last->stream, stream) != 0) {
			last = &writes[append->writes_count++];
			*last = (struct annal_write){.stream = stream, .events = made + i};
		}
		made[i] = new_event(event, tag);
		last->events_count++;
	}
	append->writes = writes;
}

static struct annal_expect expectation(const json_t *value)
{
	const char *word = json_string_value(value);

	if (word == NULL)
		return (struct annal_expect){ANNAL_EXPECT_VERSION,
					     (uint64_t)json_integer_value(value)};
	if (strcmp(word, "no_stream") == 0)
		return (struct annal_expect){.kind = ANNAL_EXPECT_NO_STREAM};
	ASSERT(strcmp(word, "stream_exists") == 0);
	return (struct annal_expect){.kind = ANNAL_EXPECT_STREAM_EXISTS};
}

/* Of a stream that is written, by its first write; of another one by a check. */
static void expect(struct annal_append *append, struct annal_check *checks, const char *stream,
		   const json_t *value)
{
	struct annal_write *writes = (struct annal_write *)(uintptr_t)append->writes;

	for (size_t i = 0; i < append->writes_count; i++) {
		if (strcmp(writes[i].stream, stream) == 0) {
			writes[i].expect = expectation(value);
			return;
		}
	}
	checks[append->checks_count++] = (struct annal_check){stream, expectation(value)};
}

static void fill_expectations(struct annal_append *append, json_t *wanted)
{
	struct annal_check *checks = keep(calloc(json_object_size(wanted) + 1, sizeof *checks));
	const char *stream;
	json_t *value;

	append->checks = checks;
	if (wanted != NULL && !json_is_object(wanted))
		expect(append, checks, append->writes[0].stream, wanted);
	json_object_foreach(wanted, stream, value) expect(append, checks, stream, value);
}

static json_t *appended(enum annal_code code, const struct annal_append_result *result)
{
	if (code != ANNAL_OK)
		return NULL;
	json_t *versions = json_object();

	for (size_t i = 0; i < result->versions_count; i++) {
		const struct annal_stream_version *one = &result->versions[i];

		json_object_set_new(versions, keep(strndup(one->stream.data, one->stream.size)),
				    json_integer((json_int_t)one->version));
	}
	return json_pack("{s:I, s:I, s:o, s:b}", "first_position",
			 (json_int_t)result->first_position, "position",
			 (json_int_t)result->position, "versions", versions, "duplicate",
			 result->duplicate);
}

static json_t *do_append(json_t *request)
{
	const json_t *wanted = json_object_get(request, "condition");
	const json_t *stored = json_object_get(request, "checkpoint");
	const struct annal_checkpoint checkpoint = {.consumer = text(stored, "consumer"),
						    .position = number(stored, "position"),
						    .epoch = number(stored, "epoch")};
	struct annal_condition condition = {.after = number(wanted, "after")};
	struct annal_append append = {.want_conflict_events = true,
				      .timeout_ms = (uint32_t)number(request, "timeout_ms")};
	struct annal_append_result result;

	fill_writes(&append, json_object_get(request, "events"), NULL);
	fill_expectations(&append, json_object_get(request, "expect"));
	if (wanted != NULL) {
		condition.fail_if = query(json_object_get(wanted, "query"));
		append.conditions = &condition;
		append.conditions_count = 1;
	}
	if (stored != NULL)
		append.checkpoint = &checkpoint;
	const struct annal_group_ack ack = groups_ack_of(json_object_get(request, "ack"));
	const struct annal_append_options options = {.size = sizeof options,
						     .ack = ack.group != NULL ? &ack : NULL};

	return appended(annal_append_with(client, &append, &options, &result), &result);
}

static json_t *do_unique(json_t *request)
{
	const char *const tag = text(request, "tag");
	const struct annal_query_item item = {.tags = {&tag, 1}};
	const struct annal_condition free_yet = {.fail_if = {&item, 1}};
	struct annal_append append = {
		.conditions = &free_yet, .conditions_count = 1, .want_conflict_events = true};
	struct annal_append_result result;

	fill_writes(&append, json_object_get(request, "events"), tag);
	return appended(annal_append(client, &append, &result), &result);
}

static void add_up(void *arg, const struct annal_event *events, size_t count,
		   struct annal_append *append)
{
	(void)events;
	if (count < number(arg, "limit")) {
		json_t *list = json_pack("[O]", json_object_get(arg, "event"));

		fill_writes(append, list, NULL);
		json_decref(list); /* the request has the event, too */
	}
}

static json_t *do_add_up(json_t *request)
{
	const struct annal_query matching = query(json_object_get(request, "query"));
	struct annal_append_result result;
	enum annal_code code = annal_decide(client, &matching, add_up, request, 0, &result);

	return code == ANNAL_OK && result.position == 0 ? json_null() : appended(code, &result);
}

/* ---- read and follow ---- */

static json_t *shown_marked(const struct annal_event *event, bool marks, bool erased)
{
	json_t *object = values_of_event(event);

	if (marks)
		json_object_set_new(object, "erased", json_boolean(erased));
	return object;
}

static json_t *do_load(json_t *request)
{
	const struct annal_read_options options = {.size = sizeof options,
						   .marks = is_set(request, "marks")};
	struct annal_aggregate *loaded;

	if (annal_load_with(client, text(request, "stream"), &options, &loaded) != ANNAL_OK)
		return NULL;
	json_t *events = json_array();

	for (size_t i = 0; i < loaded->count; i++)
		json_array_append_new(events,
				      shown_marked(&loaded->events[i], options.marks,
						   annal_aggregate_is_erased(
							   loaded, loaded->events[i].position)));
	json_t *result = json_pack("{s:I, s:o, s:o}", "version", (json_int_t)loaded->version,
				   "events", events, "snapshot",
				   loaded->snapshot != NULL
					   ? json_integer((json_int_t)loaded->snapshot->version)
					   : json_null());

	annal_aggregate_free(loaded);
	return result;
}

static json_t *do_read(json_t *request)
{
	const struct annal_query matching = query(json_object_get(request, "query"));
	bool backward = json_is_true(json_object_get(request, "backward"));
	uint64_t after = number(request, "after"), limit = number(request, "limit");
	uint64_t to = json_object_get(request, "to") ? number(request, "to") : UINT64_MAX;
	const struct annal_read read = {.stream = text(request, "stream"),
					.query = &matching,
					.backward = backward,
					.from = !backward         ? after + 1
						: to < UINT64_MAX ? to
								  : 0,
					.limit = (uint32_t)(limit < PAGE_EVENTS ? limit : 0),
					.timeout_ms = (uint32_t)number(request, "timeout_ms")};
	const struct annal_read_options options = {.size = sizeof options,
						   .marks = is_set(request, "marks"),
						   .skip_erased = is_set(request, "skip_erased")};
	struct annal_iterator *iterator = annal_iterate_with(client, &read, &options);
	json_t *events = json_array();
	const struct annal_event *event;
	enum annal_code code;

	while ((code = annal_iterator_next(iterator, &event)) == ANNAL_OK && event != NULL) {
		uint64_t place = read.stream != NULL ? event->version : event->position;

		if (place <= after || place > to)
			break;
		json_array_append_new(events, shown_marked(event, options.marks,
							   annal_iterator_is_erased(iterator)));
		if (json_array_size(events) == limit)
			break;
	}
	annal_iterator_free(iterator);
	if (code == ANNAL_OK || code == ANNAL_STREAM_NOT_FOUND)
		return events;
	json_decref(events);
	return NULL;
}

static json_t *do_event(json_t *request)
{
	struct annal_page *page;

	if (annal_read_version(client, text(request, "stream"), number(request, "version"),
			       &page) != ANNAL_OK)
		return NULL;
	json_t *event = shown_marked(&page->events[0], true,
				     annal_page_is_erased(page, page->events[0].position));

	annal_page_free(page);
	return event;
}

static json_t *do_info(json_t *request)
{
	const char *stream = text(request, "stream");
	struct annal_stream_info info;
	int64_t until_ns;

	if (annal_stream_undelete_until(client, stream, &until_ns) != ANNAL_OK ||
	    annal_stream_info(client, stream, &info) != ANNAL_OK)
		return NULL;
	return json_pack("{s:s%, s:I, s:I, s:I, s:b}", "state", info.state.data, info.state.size,
			 "version", (json_int_t)info.version, "first_version",
			 (json_int_t)info.first_version, "events", (json_int_t)info.count,
			 "undelete", until_ns > 0);
}

static json_t *do_names(json_t *request)
{
	const struct annal_list list = {.prefix = text(request, "prefix")};
	const char *of = text(request, "of");
	struct annal_names *names;
	enum annal_code code;

	if (is_set(request, "deleted"))
		code = annal_list_streams_deleted(client, &list, &names);
	else if (strcmp(of, "streams") == 0)
		code = annal_list_streams(client, &list, &names);
	else if (strcmp(of, "types") == 0)
		code = annal_list_types(client, &list, &names);
	else
		code = annal_list_categories(client, &list, &names);
	if (code != ANNAL_OK)
		return NULL;
	json_t *found = json_array();

	for (size_t i = 0; i < names->count; i++)
		json_array_append_new(found, json_pack("[s%, I]", names->items[i].name.data,
						       names->items[i].name.size,
						       (json_int_t)names->items[i].number));
	annal_names_free(names);
	return found;
}

static json_t *do_count(json_t *request)
{
	const struct annal_query matching = query(json_object_get(request, "query"));
	uint64_t count;

	return annal_count(client, &matching, &count) == ANNAL_OK ? json_integer((json_int_t)count)
								  : NULL;
}

static json_t *do_snapshot(json_t *request)
{
	char *data = keep(json_dumps(json_object_get(request, "data"), JSON_ENCODE_ANY));
	const struct annal_snapshot snapshot = {.version = number(request, "version"),
						.data = annal_text(data)};

	return annal_snapshot_put(client, text(request, "stream"), &snapshot) == ANNAL_OK
		       ? json_null()
		       : NULL;
}

static json_t *do_follow(json_t *request)
{
	const struct annal_query matching = query(json_object_get(request, "query"));
	const struct annal_subscribe subscribe = {.stream = text(request, "stream"),
						  .query = &matching,
						  .after = number(request, "after")};

	const struct annal_subscribe_options options = {.size = sizeof options,
							.life = is_set(request, "life"),
							.skip_erased =
								is_set(request, "skip_erased")};

	annal_subscription_free(followed);
	followed = NULL;
	return annal_subscribe_with(client, &subscribe, &options, &followed) == ANNAL_OK
		       ? json_null()
		       : NULL;
}

static json_t *do_next(json_t *request)
{
	json_t *events = json_array();
	struct annal_item item;

	while (json_array_size(events) < number(request, "count")) {
		if (annal_subscription_next(followed, 1000, &item) != ANNAL_OK) {
			json_decref(events);
			return NULL;
		}
		if (item.kind == ANNAL_ITEM_EVENT)
			json_array_append_new(
				events, shown_marked(&item.event, is_set(request, "marks"),
						     annal_subscription_is_erased(followed,
										  item.position)));
		if (item.kind == ANNAL_ITEM_LIFE)
			json_array_append_new(
				events, json_pack("{s:s%, s:s%, s:I}", "life", item.event.type.data,
						  item.event.type.size, "stream",
						  item.event.stream.data, item.event.stream.size,
						  "version", (json_int_t)item.event.version));
	}
	return events;
}

static json_t *do_follow_problem(json_t *request)
{
	struct annal_item item;

	if (annal_subscribe_async(client, &(struct annal_subscribe){0}, &followed) != ANNAL_OK ||
	    annal_subscription_next(followed, (uint32_t)number(request, "timeout_ms"), &item) !=
		    ANNAL_OK)
		return json_string(annal_client_error(client)->message);
	return item.kind == ANNAL_ITEM_FELL_BEHIND
		       ? json_string(annal_subscription_problem(followed))
		       : json_null();
}

/* ---- consumers and decisions ---- */

static json_t *do_process(json_t *request)
{
	json_t *copy = json_deep_copy(request);

	consumers_start(url, copy, query(json_object_get(copy, "query")));
	keep_forever(); /* the consumer uses the query */
	return json_null();
}

static json_t *do_group(json_t *request)
{
	json_t *copy = json_deep_copy(request);
	const struct annal_group group = groups_definition_of(copy, text(copy, "name"));

	consumers_start_group(url, copy, group);
	keep_forever(); /* the consumer uses the query */
	return json_null();
}

static json_t *do_handled(json_t *request)
{
	return consumers_report(text(request, "name"));
}

static json_t *do_stop(json_t *request)
{
	(void)request;
	consumers_stop();
	return json_null();
}

static json_t *answer(json_t *request);

/* Records `calls` and `seen` in the request. */
static void decide(void *request, const struct annal_event *events, size_t count,
		   struct annal_append *append)
{
	json_t *meanwhile = json_object_get(request, "meanwhile"), *seen = json_array();
	json_t *event = json_object_get(request, "event");
	json_t *list = event != NULL ? json_pack("[O]", event) : json_array();
	uint64_t calls = number(request, "calls");

	for (size_t i = 0; i < count; i++)
		json_array_append_new(
			seen, shown_marked(&events[i], true,
					   annal_decision_is_erased(client, events[i].position)));
	json_object_set_new(request, "seen", seen);
	json_object_set_new(request, "calls", json_integer((json_int_t)calls + 1));
	for (size_t i = 0; calls == 0 && i < json_array_size(meanwhile); i++)
		json_decref(answer(json_array_get(meanwhile, i)));
	clock_skip_ms(number(request, "skip_ms"));
	fill_writes(append, list, NULL);
	json_decref(list);
}

static json_t *do_decide(json_t *request)
{
	const struct annal_query matching = query(json_object_get(request, "query"));
	const char *stream = text(request, "stream");
	const struct annal_decide_options options = {sizeof options,
						     (uint32_t)number(request, "timeout_ms"),
						     is_set(request, "partial")};
	struct annal_append_result result;
	json_t *told = appended(
		stream != NULL
			? annal_update_with(client, stream, decide, request, &options, &result)
			: annal_decide_with(client, &matching, decide, request, &options, &result),
		&result);

	if (told != NULL)
		json_object_update(told, request);
	return told;
}

/* ---- checkpoints, and any method ---- */

static json_t *do_checkpoint_get(json_t *request)
{
	struct annal_checkpoint_info info;
	enum annal_code code = annal_checkpoint_get(client, text(request, "consumer"), &info);

	if (code != ANNAL_OK)
		return code == ANNAL_NOT_FOUND ? json_null() : NULL;
	return json_pack("{s:I, s:I}", "position", (json_int_t)info.position, "epoch",
			 (json_int_t)info.epoch);
}

static json_t *do_checkpoint_advance(json_t *request)
{
	const struct annal_checkpoint checkpoint = {.consumer = text(request, "consumer"),
						    .position = number(request, "position")};
	uint64_t stored;

	if (annal_checkpoint_advance(client, &checkpoint, &stored) != ANNAL_OK)
		return NULL;
	return json_pack("{s:I}", "position", (json_int_t)stored);
}

static json_t *do_checkpoint_wait(json_t *request)
{
	uint64_t reached;

	if (annal_checkpoint_wait(client, text(request, "consumer"), number(request, "position"),
				  (uint32_t)number(request, "timeout_ms"), &reached) != ANNAL_OK)
		return NULL;
	return json_pack("{s:I}", "position", (json_int_t)reached);
}

static json_t *do_end(json_t *request)
{
	const char *how = text(request, "how"), *stream = text(request, "stream");
	uint64_t expect = number(request, "expect");
	const uint64_t *expected = json_object_get(request, "expect") != NULL ? &expect : NULL;
	struct annal_stream_life life;
	enum annal_code code;

	if (strcmp(how, "truncate") == 0)
		code = annal_stream_truncate(client, stream, number(request, "before"), expected,
					     &life);
	else if (strcmp(how, "delete") == 0)
		code = annal_stream_delete(client, stream, expected, &life);
	else if (strcmp(how, "undelete") == 0)
		code = annal_stream_undelete(client, stream, &life);
	else
		code = annal_stream_tombstone(client, stream, expected, &life);
	if (code != ANNAL_OK)
		return NULL;
	return json_pack("{s:I}", "version",
			 (json_int_t)(life.version > 0 ? life.version : life.first_version));
}

static json_t *number_or_null(uint64_t value)
{
	return value > 0 ? json_integer((json_int_t)value) : json_null();
}

static json_t *do_retain(json_t *request)
{
	const char *stream = text(request, "stream"), *category = text(request, "category");
	struct annal_retention retention = {.max_age_s = number(request, "max_age_s"),
					    .max_count = number(request, "max_count")};
	uint64_t revision = number(request, "if_revision");
	bool guarded = json_object_get(request, "if_revision") != NULL;

	if (annal_retention_put(client, stream, category, &retention, guarded ? &revision : NULL,
				NULL) != ANNAL_OK ||
	    annal_retention_get(client, stream, category, &retention) != ANNAL_OK)
		return NULL;
	return json_pack("{s:o, s:o, s:I, s:s%}", "max_age_s", number_or_null(retention.max_age_s),
			 "max_count", number_or_null(retention.max_count), "revision",
			 (json_int_t)retention.revision, "from", retention.from.data,
			 retention.from.size);
}

/* Whether all nodes hide the last erasure. */
static json_t *all_hide_it(void)
{
	struct annal_erasures *erasures;
	bool hidden = true;

	if (annal_erasure_status(client, 0, 0, 1, &erasures) != ANNAL_OK)
		return json_null();
	for (size_t i = 0; i < erasures->items[0].nodes_count; i++)
		hidden = hidden && erasures->items[0].nodes[i].hidden;
	annal_erasures_free(erasures);
	return json_boolean(hidden);
}

static json_t *do_erase(json_t *request)
{
	json_t *positions = json_object_get(request, "positions");
	json_t *versions = json_object_get(request, "versions");
	json_t *items = json_object_get(request, "query");
	json_t *mask = json_object_get(request, "mask");
	json_t *replacement = mask != NULL ? mask : json_object_get(request, "replacement");
	struct annal_query which = query(items);
	struct annal_erase erase = {
		.positions = numbers(positions),
		.stream = text(request, "stream"),
		.versions = numbers(versions),
		.count = json_array_size(positions != NULL ? positions : versions),
		.query = items != NULL ? &which : NULL,
		.until = number(request, "until"),
		.fields = mask != NULL ? ANNAL_ERASE_MASK : 0,
		.replacement = replacement != NULL
				       ? annal_text(keep(json_dumps(replacement, JSON_ENCODE_ANY)))
				       : annal_text(""),
		.reason = "a test",
		.dry_run = json_is_true(json_object_get(request, "dry_run"))};
	struct annal_erasure erasure;

	if (json_is_true(json_object_get(request, "allow_absent")))
		erase.fields |= ANNAL_ERASE_ALLOW_ABSENT;
	if (json_is_true(json_object_get(request, "allow_state_loss")))
		erase.fields |= ANNAL_ERASE_ALLOW_STATE_LOSS;
	if (json_is_true(json_object_get(request, "allow_tag_copies")))
		erase.fields |= ANNAL_ERASE_ALLOW_TAG_COPIES;
	if (annal_erase(client, &erase, &erasure) != ANNAL_OK)
		return NULL;
	json_t *remains = values_from_wire(span_of(erasure.remains.data, erasure.remains.size));
	json_t *missing =
		erasure.missing.size == 0
			? json_array()
			: values_from_wire(span_of(erasure.missing.data, erasure.missing.size));
	json_t *result =
		json_pack("{s:I, s:O, s:o, s:o}", "events", (json_int_t)erasure.events, "streams",
			  json_object_get(remains, "streams"), "missing", missing, "hidden",
			  erasure.erasure > 0 ? all_hide_it() : json_null());

	json_decref(remains);
	return result;
}

static json_t *do_call(json_t *request)
{
	json_t *params = json_object_get(request, "params");
	json_t *timeout = json_object_get(request, "timeout_ms");
	bool writes = json_is_true(json_object_get(request, "write"));
	struct annal_bytes result;
	struct buffer sent;

	if (timeout != NULL)
		json_object_set(params, "timeout_ms", timeout);
	buffer_init(&sent);
	values_to_wire(&sent, params);
	enum annal_code code = annal_call(client, writes ? ANNAL_TARGET_LEADER : ANNAL_TARGET_READ,
					  text(request, "method"),
					  (struct annal_bytes){sent.data, sent.size}, &result);

	buffer_close(&sent);
	return code == ANNAL_OK ? values_from_wire(span_of(result.data, result.size)) : NULL;
}

/* ---- errors ---- */

static json_t *failed(const json_t *request)
{
	const struct annal_error *error = annal_client_error(client);
	bool as_sent = strcmp(text(request, "do"), "call") == 0 && error->fields.size > 0;
	json_t *told = as_sent ? values_from_wire(span_of(error->fields.data, error->fields.size))
			       : values_of_error(error);

	json_object_set_new(told, "outcome_unknown", json_boolean(error->outcome_unknown));
	return json_pack("{s:o}", "error", told);
}

/* ---- requests ---- */

static const struct {
	const char *name;
	json_t *(*run)(json_t *request); /* NULL: annal_client_error() says why */
} methods[] = {
	{"append", do_append},
	{"unique", do_unique},
	{"add_up", do_add_up},
	{"read", do_read},
	{"load", do_load},
	{"event", do_event},
	{"info", do_info},
	{"names", do_names},
	{"count", do_count},
	{"snapshot", do_snapshot},
	{"follow", do_follow},
	{"next", do_next},
	{"follow_problem", do_follow_problem},
	{"process", do_process},
	{"group", do_group},
	{"handled", do_handled},
	{"stop", do_stop},
	{"decide", do_decide},
	{"checkpoint_get", do_checkpoint_get},
	{"checkpoint_advance", do_checkpoint_advance},
	{"checkpoint_wait", do_checkpoint_wait},
	{"end", do_end},
	{"retain", do_retain},
	{"erase", do_erase},
	{"call", do_call},
};

static json_t *answer(json_t *request)
{
	const char *wanted = text(request, "do");
	size_t at = 0;

	while (at < sizeof methods / sizeof methods[0] && strcmp(methods[at].name, wanted) != 0)
		at++;
	json_t *result = at < sizeof methods / sizeof methods[0] ? methods[at].run(request)
								 : groups_answer(client, request);

	return result != NULL ? json_pack("{s:o}", "result", result) : failed(request);
}

int main(int argc, char **argv)
{
	char *line = NULL, message[512];
	size_t capacity = 0;

	url = argc > 1 ? argv[1] : "";
	client = annal_client_new(url, message, sizeof message);
	if (client == NULL) {
		fprintf(stderr, "client: %s\n", message);
		return 2;
	}
	while (getline(&line, &capacity, stdin) > 0) {
		json_t *request = json_loads(line, 0, NULL);
		json_t *told = answer(request);

		json_dumpf(told, stdout, JSON_COMPACT);
		putchar('\n');
		fflush(stdout);
		json_decref(told);
		json_decref(request);
		forget_all();
	}
	free(line);
	annal_subscription_free(followed);
	annal_client_free(client);
	return 0;
}
