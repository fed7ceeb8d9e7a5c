/* Calls of methods by name, and the checks that apply to all of them. */
#include "tests/sim/whole/whole_call.h"

#define TIMEOUT_LOW_MS  100
#define TIMEOUT_HIGH_MS 1500
#define TIMEOUT_CALM_MS 20000

/* ---- fields ---- */

struct span field_raw(struct span map, const char *name)
{
	struct mp_reader reader = mp_reader_of(map);
	struct span key;
	struct span value;
	uint32_t pairs = 0;

	if (!mp_read_map(&reader, &pairs))
		return (struct span){0};
	for (; pairs > 0 && mp_read_str(&reader, &key); pairs--)
		if (!mp_read_nil(&reader) && mp_read_raw(&reader, &value) &&
		    span_equal_string(key, name))
			return value;
	return (struct span){0};
}

struct span field_bytes(struct span map, const char *name)
{
	struct mp_reader reader = mp_reader_of(field_raw(map, name));
	struct span bytes = {0};

	return mp_read_bytes(&reader, &bytes) ? bytes : (struct span){0};
}

uint64_t field_number(struct span map, const char *name)
{
	struct mp_reader reader = mp_reader_of(field_raw(map, name));
	uint64_t number = 0;

	return mp_read_u64(&reader, &number) ? number : 0;
}

/* ---- arguments ---- */

void call_init(struct call *call, struct whole_client *client, const char *method)
{
	*call = (struct call){.client = client, .method = method};
	buffer_init(&call->arguments);
}

struct buffer *call_add(struct call *call, const char *name)
{
	call->arguments_count++;
	mp_write_string(&call->arguments, name);
	return &call->arguments;
}

void call_add_text(struct call *call, const char *name, const char *text)
{
	mp_write_string(call_add(call, name), text);
}

void call_add_number(struct call *call, const char *name, uint64_t number)
{
	mp_write_u64(call_add(call, name), number);
}

static void write_part(struct buffer *into, const char *name, struct annal_strings strings)
{
	mp_write_string(into, name);
	mp_write_array(into, (uint32_t)strings.count);
	for (size_t i = 0; i < strings.count; i++)
		mp_write_string(into, strings.items[i]);
}

static void write_item(struct buffer *into, const struct annal_query_item *item)
{
	const struct {
		const char *name;
		struct annal_strings strings;
	} parts[] = {{"types", item->types},
		     {"tags", item->tags},
		     {"categories", item->categories},
		     {"streams", item->streams}};
	uint32_t count = item->stream_prefix != NULL;

	for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++)
		count += parts[i].strings.count > 0;
	mp_write_map(into, count);
	for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++)
		if (parts[i].strings.count > 0)
			write_part(into, parts[i].name, parts[i].strings);
	if (item->stream_prefix != NULL) {
		mp_write_string(into, "stream_prefix");
		mp_write_string(into, item->stream_prefix);
	}
}

void call_add_items(struct call *call, const struct annal_query *query)
{
	for (size_t i = 0; i < query->count; i++)
		write_item(&call->arguments, &query->items[i]);
}

void call_add_query(struct call *call, unsigned kind, uint32_t name)
{
	const struct annal_query *query = model_query(kind, name);

	if (query == NULL)
		return;
	mp_write_array(call_add(call, "query"), (uint32_t)query->count);
	call_add_items(call, query);
}

/* ---- sending ---- */

static bool run(struct call *call, enum annal_target target)
{
	struct annal_client *handle = client_handle(call->client);
	uint32_t timeout_ms = call->client->final
				      ? TIMEOUT_CALM_MS
				      : (uint32_t)os_between(TIMEOUT_LOW_MS, TIMEOUT_HIGH_MS);
	uint64_t began = os.now;
	struct annal_bytes result = {0};
	struct buffer params;

	call_add_number(call, "timeout_ms", timeout_ms);
	buffer_init(&params);
	mp_write_map(&params, call->arguments_count);
	buffer_append_span(&params, buffer_span(&call->arguments));
	buffer_close(&call->arguments);
	call->code = annal_call(handle, target, call->method,
				(struct annal_bytes){params.data, params.size}, &result);
	buffer_close(&params);
	whole_check_time(call->method, began, timeout_ms);
	os_record((uint64_t)call->code);
	call->result = span_of(result.data, result.size);
	call->error = annal_client_error(handle);
	call->unknown = call->code != ANNAL_OK && call->error->outcome_unknown;
	if (whole_is_transient(call->code) && call->client->final)
		os_violation("%s fails without any fault: %.200s", call->method,
			     call->error->message);
	return !whole_is_transient(call->code);
}

static void check_head(const struct call *call, uint64_t head)
{
	if (head < call->floor || head > model.head)
		os_violation("%s responds with position %" PRIu64 ", but %" PRIu64
			     " was known before and the log ends at %" PRIu64,
			     call->method, head, call->floor, model.head);
	model_check_atomic(call->method, head);
}

bool call_write(struct call *call)
{
	call->floor = model.floor;
	bool decided = run(call, ANNAL_TARGET_LEADER);
	uint64_t position = field_number(call->result, "log_position");

	if (position == 0)
		position = field_number(call->result, "position");
	os_trace("%s: %s%s, position %" PRIu64, call->method, annal_code_name(call->code),
		 call->unknown ? " (unknown)" : "", position);
	if (position > model.head)
		check_head(call, position);
	whole_raise(&model.floor, position);
	whole_raise(&model.acknowledged, position);
	whole_raise(&call->client->floor, position);
	return decided && !os.violated;
}

bool call_read(struct call *call)
{
	bool linearizable = !call->client->final && os_chance(400);

	if (linearizable) {
		call->floor = model.floor;
		call_add_text(call, "consistency", "linearizable");
	} else if (call->client->final || os_chance(500)) {
		call->floor = call->client->floor;
		mp_write_map(call_add(call, "consistency"), 1);
		mp_write_string(&call->arguments, "at_least");
		mp_write_u64(&call->arguments, call->floor);
	}
	if (!run(call, ANNAL_TARGET_READ))
		return false;
	if (call->code == ANNAL_OK)
		check_head(call, field_number(call->result, "head"));
	whole_saw(WHOLE_SEEN_LOOKUP);
	return !os.violated;
}

/* ---- checking ---- */

void call_check_rejection(const struct call *call,
			  bool (*is_true)(const struct call *call, const void *arg, uint64_t head),
			  const void *arg)
{
	for (uint64_t after = model.head + 1; after > call->floor; after--)
		if (is_true(call, arg, after - 1))
			return;
	os_violation("%s fails with %s, which was not true at any head from %" PRIu64 " to %" PRIu64
		     ": %.200s",
		     call->method, annal_code_name(call->code), call->floor, model.head,
		     call->error->message);
}

void call_expect(const struct call *call, const char *name, uint64_t wanted)
{
	uint64_t got = field_number(call->result, name);

	if (got != wanted)
		os_violation("%s responds with %s %" PRIu64 " at head %" PRIu64
			     ", the model has %" PRIu64,
			     call->method, name, got, field_number(call->result, "head"), wanted);
}
