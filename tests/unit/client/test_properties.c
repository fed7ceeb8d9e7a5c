/*
 * Seeded properties of connection URLs and of the encoding of arguments. Requests are decoded with
 * msgpack-c and compared with a model in JSON.
 */
#include "client/c/uri.h"
#include "client/c/wire.h"
#include "client/tool/shared/json.h"
#include "tests/unit/unit.h"
#include <stdio.h>
#include <string.h>

#define PARTS 4 /* the most elements in any generated list */

static uint64_t chance;
static struct buffer blocks; /* void *: the memory of one round */

static uint64_t below(uint64_t limit)
{
	return unit_random(&chance) % limit;
}

static void *block(size_t size)
{
	void *made = memory_zeroed(1, size + 1);

	buffer_append(&blocks, &made, sizeof made);
	return made;
}

static void free_blocks(void)
{
	for (size_t i = 0; i < blocks.size / sizeof(void *); i++)
		memory_free(((void **)(void *)blocks.data)[i]);
	buffer_close(&blocks);
}

static char *text_from(const char *letters, size_t size)
{
	char *text = block(size);

	for (size_t i = 0; i < size; i++)
		text[i] = letters[below(strlen(letters))];
	return text;
}

/* ---- URLs ---- */

#define SECRET_LETTERS "QZ/?&@:=%#,+ '\"\xc3\xa4"

static void append_escaped(struct buffer *url, const char *text)
{
	for (const unsigned char *at = (const unsigned char *)text; *at != '\0'; at++)
		buffer_append_format(url,
				     *at == 'Q'      ? "%c"
				     : below(2) == 0 ? "%%%02x"
						     : "%%%02X",
				     *at);
}

static void append_addresses(struct buffer *url, struct uri *model)
{
	static const char *const hosts[] = {"localhost", "10.0.0.1", "::1", "a-b.example.org"};

	model->count = 1 + (uint32_t)below(ANNAL_NODES_MAX);
	for (uint32_t i = 0; i < model->count; i++) {
		struct address *address = &model->addresses[i];

		snprintf(address->host, sizeof address->host, "%s", hosts[below(COUNT_OF(hosts))]);
		address->port = (uint16_t)(1 + below(UINT16_MAX));
		buffer_append_format(url, address->host[0] == ':' ? "%s[%s]:%u" : "%s%s:%u",
				     i > 0 ? "," : "", address->host, address->port);
	}
}

static void an_escaped_url_yields_the_values_that_it_was_built_from(void **state)
{
	(void)state;
	for (uint32_t seed = 1; seed <= unit_rounds(2000); seed++) {
		chance = seed;
		const char *user = text_from(SECRET_LETTERS, 1 + below(40));
		const char *password = text_from(SECRET_LETTERS, 1 + below(40));
		bool as_options = below(2) == 0, session = below(2) == 0;
		uint32_t timeout_ms = 1 + (uint32_t)below(LIMIT_TIMEOUT_MS_MAX);
		struct buffer url = {0};
		struct uri model, uri;
		struct error error;

		buffer_append_format(&url, "annals://");
		for (int i = 0; i < 2 && !as_options; i++) {
			append_escaped(&url, i == 0 ? user : password);
			buffer_append_format(&url, i == 0 ? ":" : "@");
		}
		append_addresses(&url, &model);
		buffer_append_format(&url, "%s?timeout_ms=%u", below(2) == 0 ? "/" : "",
				     timeout_ms);
		for (int i = 0; i < 2 && as_options; i++) {
			buffer_append_format(&url, i == 0 ? "&user=" : "&password=");
			append_escaped(&url, i == 0 ? user : password);
		}
		buffer_append_format(&url, "&session=%s%c", session ? "on" : "off", 0);
		if (uri_parse((const char *)url.data, &uri, &error) != 0)
			fail_msg("seed %u: %s: %s", seed, url.data, error.message);
		assert_string_equal(uri.user, user);
		assert_string_equal(uri.password, password);
		assert_true(uri.timeout_ms == timeout_ms && uri.session == session);
		assert_int_equal(uri.count, model.count);
		for (uint32_t i = 0; i < uri.count; i++) {
			assert_string_equal(uri.addresses[i].host, model.addresses[i].host);
			assert_int_equal(uri.addresses[i].port, model.addresses[i].port);
		}
		buffer_close(&url);
		free_blocks();
	}
}

/* No message has a Q or a Z of its own. */
static void no_error_shows_a_part_of_an_unescaped_password(void **state)
{
	static const char *const shapes[][2] = {{"annals://user:", "@host:7001"},
						{"annals://user:", "@host:7001?timeout_ms=0"},
						{"annal://user:", "@host:7001"},
						{"anals://user:", "@host:7001"},
						{"annals://host:7001?user=a&password=", ""}};

	(void)state;
	for (uint32_t seed = 1; seed <= unit_rounds(20000); seed++) {
		chance = seed;
		const char *const *shape = shapes[below(COUNT_OF(shapes))];
		char url[128];
		struct uri uri;
		struct error error;

		snprintf(url, sizeof url, "%s%s%s", shape[0],
			 text_from("QZQZ" SECRET_LETTERS, 1 + below(12)), shape[1]);
		if (uri_parse(url, &uri, &error) != 0 && strpbrk(error.message, "QZ") != NULL)
			fail_msg("seed %u: %s: %s", seed, url, error.message);
		free_blocks();
	}
}

/* ---- arguments ---- */

/* Returns a size on either side of a boundary between MessagePack formats. */
static size_t any_size(void)
{
	static const size_t sizes[] = {1, 2, 31, 32, 255, 256};

	return below(200) == 0 ? 65535 + below(2) : sizes[below(COUNT_OF(sizes))];
}

static const char *any_text(json_t *model, const char *key)
{
	const char *text = text_from("ab-$: \"\\\n", any_size());

	assert_int_equal(key != NULL ? json_object_set_new(model, key, json_string(text))
				     : json_array_append_new(model, json_string(text)),
			 0);
	return text;
}

static uint64_t any_number(json_t *model, const char *key)
{
	uint64_t number = (UINT64_C(1) << below(63)) + below(2);

	json_object_set_new(model, key, json_integer((json_int_t)number));
	return number;
}

static struct annal_bytes any_bytes(json_t *model, const char *key, size_t size)
{
	uint8_t *bytes = block(size);
	char *hex = block(2 * size);

	for (size_t i = 0; i < size; i++) {
		bytes[i] = (uint8_t)below(256);
		snprintf(hex + 2 * i, 3, "%02x", bytes[i]);
	}
	json_object_set_new(model, key, json_string(hex));
	return (struct annal_bytes){size > 0 ? bytes : NULL, size};
}

static json_t *add(json_t *model, const char *key, json_t *child)
{
	assert_int_equal(key != NULL ? json_object_set_new(model, key, child)
				     : json_array_append_new(model, child),
			 0);
	return child;
}

static struct annal_strings any_strings(json_t *model, const char *key)
{
	size_t count = below(2) * below(18);
	const char **items = block(count * sizeof *items);
	json_t *list = count > 0 ? add(model, key, json_array()) : NULL;

	for (size_t i = 0; i < count; i++)
		items[i] = any_text(list, NULL);
	return (struct annal_strings){count > 0 ? items : NULL, count};
}

static struct annal_query any_query(json_t *list)
{
	size_t count = 1 + below(PARTS);
	struct annal_query_item *items = block(count * sizeof *items);

	for (size_t i = 0; i < count; i++) {
		json_t *model = add(list, NULL, json_object());

		items[i].types = any_strings(model, "types");
		items[i].tags = any_strings(model, "tags");
		items[i].categories = any_strings(model, "categories");
		items[i].streams = any_strings(model, "streams");
		items[i].stream_prefix = below(2) == 0 ? any_text(model, "stream_prefix") : NULL;
	}
	return (struct annal_query){items, count};
}

static struct annal_write any_write(json_t *model)
{
	size_t count = 1 + below(PARTS);
	struct annal_new_event *events = block(count * sizeof *events);
	json_t *list = add(model, "events", json_array());
	struct annal_write write = {
		.stream = any_text(model, "stream"), .events = events, .events_count = count};

	if (below(2) == 0)
		write.expect = (struct annal_expect){ANNAL_EXPECT_VERSION,
						     any_number(model, "expected_version")};
	for (size_t i = 0; i < count; i++) {
		json_t *event = add(list, NULL, json_object());
		struct annal_strings tags = any_strings(event, "tags");

		events[i] = (struct annal_new_event){.tags = tags.items, .tags_count = tags.count};
		events[i].id = any_bytes(event, "id", ANNAL_ID_BYTES).data;
		events[i].type = any_text(event, "type");
		events[i].data = any_bytes(event, "data", any_size() - 1);
		if (below(2) == 0)
			events[i].metadata = any_bytes(event, "metadata", any_size());
	}
	return write;
}

static struct annal_append any_append(json_t *model)
{
	struct annal_write *writes = block(PARTS * sizeof *writes);
	struct annal_condition *condition = block(sizeof *condition);
	struct annal_checkpoint *checkpoint = block(sizeof *checkpoint);
	struct annal_append append = {.writes = writes,
				      .writes_count = 1 + below(PARTS),
				      .conditions = condition,
				      .conditions_count = below(2),
				      .checkpoint = below(2) == 0 ? checkpoint : NULL};
	bool is_short = append.writes_count + append.conditions_count == 1 && !append.checkpoint;
	json_t *list = is_short ? NULL : add(model, "writes", json_array());

	for (size_t i = 0; i < append.writes_count; i++)
		writes[i] = any_write(is_short ? model : add(list, NULL, json_object()));
	if (append.conditions_count > 0) {
		json_t *part = add(add(model, "condition", json_array()), NULL, json_object());

		condition->fail_if = any_query(add(part, "fail_if", json_array()));
		condition->after = any_number(part, "after");
	}
	if (append.checkpoint != NULL) {
		json_t *part = add(model, "checkpoint", json_object());

		checkpoint->consumer = any_text(part, "consumer");
		checkpoint->position = any_number(part, "position");
		checkpoint->epoch = below(2) == 0 ? any_number(part, "epoch") : 0;
	}
	return append;
}

static void assert_params(struct wire_request *request, json_t *model, uint32_t seed)
{
	json_t *sent = tool_json_from_msgpack(buffer_span(&request->bytes));
	json_t *params = json_array_get(json_array_get(sent, 3), 0);

	json_object_del(params, "timeout_ms");
	json_object_del(params, "forward");
	if (!json_equal(params, model))
		fail_msg("seed %u: the request differs from its model", seed);
	json_decref(sent);
	json_decref(model);
	wire_request_close(request);
	free_blocks();
}

static void an_append_decodes_to_its_arguments(void **state)
{
	(void)state;
	for (uint32_t seed = 1; seed <= unit_rounds(300); seed++) {
		struct wire_request request = {0};
		json_t *model = json_object();

		chance = seed;
		const struct annal_append append = any_append(model);

		assert_null(wire_append_problem(&append));
		wire_append(&request, &append);
		assert_params(&request, model, seed);
	}
}

/* A NULL name must stay in the query as nil, which nodes reject. Omitting it would widen the query. */
static void a_query_decodes_to_its_arguments_even_with_null_names(void **state)
{
	(void)state;
	for (uint32_t seed = 1; seed <= unit_rounds(300); seed++) {
		struct wire_request request = {0};
		json_t *model = json_object(), *items = add(model, "query", json_array());

		chance = seed;
		const struct annal_query query = any_query(items);
		const struct annal_read read = {.query = &query, .from = any_number(model, "from")};

		if (query.items[0].tags.count > 0 && below(2) == 0) {
			((const char **)(uintptr_t)query.items[0].tags.items)[0] = NULL;
			json_array_set_new(json_object_get(json_array_get(items, 0), "tags"), 0,
					   json_null());
		}
		wire_read_with(&request, &read, (struct span){0}, 0, NULL);
		assert_params(&request, model, seed);
	}
}

/* The client has no node to ask, so any other code would take its whole timeout. */
static void arguments_that_cannot_be_encoded_fail_without_a_node(void **state)
{
	const struct annal_bytes bad[] = {{NULL, 1}, {"x", SIZE_MAX}};
	const struct annal_bytes huge = {block(LIMIT_MESSAGE_BYTES), LIMIT_MESSAGE_BYTES};
	struct annal_client *client = annal_client_new("annal://127.0.0.1:12999", NULL, 0);

	(void)state;
	for (size_t i = 0; i <= COUNT_OF(bad); i++) {
		struct annal_bytes bytes = i < COUNT_OF(bad) ? bad[i] : huge;
		enum annal_code code = i < COUNT_OF(bad) ? ANNAL_INVALID_ARGUMENT : ANNAL_TOO_LARGE;
		const struct annal_new_event events[] = {{.type = "T", .data = bytes},
							 {.type = "T", .metadata = bytes}};
		const struct annal_snapshot snapshot = {.version = 1, .data = bytes};
		const uint64_t position = 1;
		const struct annal_erase erase = {
			.positions = &position, .count = 1, .replacement = bytes};
		struct annal_erasure erasure;

		for (size_t j = 0; j < COUNT_OF(events); j++)
			assert_int_equal(annal_append_stream(client, "S", (struct annal_expect){0},
							     &events[j], 1, NULL),
					 code);
		assert_int_equal(annal_snapshot_put(client, "S", &snapshot), code);
		assert_int_equal(annal_erase(client, &erase, &erasure), code);
		assert_false(annal_client_error(client)->outcome_unknown);
	}
	assert_int_equal(annal_append(client, &(struct annal_append){.writes_count = 1}, NULL),
			 ANNAL_INVALID_ARGUMENT);
	assert_int_equal(annal_update(client, NULL, NULL, NULL, 0, NULL), ANNAL_INVALID_ARGUMENT);
	assert_int_equal(annal_in_flight(client), 0);
	annal_client_free(client);
	free_blocks();
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(an_escaped_url_yields_the_values_that_it_was_built_from),
		cmocka_unit_test(no_error_shows_a_part_of_an_unescaped_password),
		cmocka_unit_test(an_append_decodes_to_its_arguments),
		cmocka_unit_test(a_query_decodes_to_its_arguments_even_with_null_names),
		cmocka_unit_test(arguments_that_cannot_be_encoded_fail_without_a_node),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
