#include "client/tool/shared/calls.h"

#include "base/memory.h"
#include "base/mp_tree.h"
#include "client/c/client.h"
#include "client/tool/shared/tool.h"

static void prepare(struct tool_call *call, const char *method)
{
	*call = (struct tool_call){
		.is_due = true, .method = method, .params = call->params, .result = call->result};
	buffer_clear(&call->params);
	buffer_clear(&call->result);
}

void tool_call_read(struct tool_call *call, const struct annal_read *read)
{
	const struct annal_read copy = *read; /* it can be the call's own */

	prepare(call, NULL);
	call->read = copy;
}

struct buffer *tool_call_session(struct tool_call *call, const char *method, uint32_t pairs)
{
	prepare(call, method);
	call->pairs = pairs;
	return &call->params;
}

void tool_call_stream(struct tool_call *call, const char *method, const char *stream)
{
	mp_put_string(tool_call_session(call, method, 1), "stream", stream);
}

struct buffer *tool_call_leader(struct tool_call *call, const char *method)
{
	prepare(call, method);
	call->to_leader = true;
	return &call->params;
}

/* `error` is NULL after a success. */
static void finish(struct tool_call *call, const struct annal_error *error, struct span result)
{
	call->error = (struct annal_error){0};
	buffer_clear(&call->result);
	buffer_append_span(&call->result, error != NULL ? decode_span(error->fields) : result);
	if (error != NULL) {
		call->error.code = error->code;
		call->error.fields = decode_bytes(buffer_span(&call->result));
		snprintf(call->error.message, sizeof call->error.message, "%s", error->message);
	}
	call->is_due = tool_exit_for(call->error.code) == TOOL_UNREACHABLE;
}

static void on_result(struct annal_client *client, struct call *sent, enum annal_code code,
		      struct span result)
{
	finish(sent->arg, code == ANNAL_OK ? NULL : &client->answer_error.public, result);
}

static void on_page(void *arg, enum annal_code code, const struct annal_page *page,
		    const struct annal_error *error)
{
	struct tool_call *call = arg;

	finish(call, error, (struct span){0});
	if (code != ANNAL_OK)
		return;
	call->page =
		(struct annal_page){.count = page->count, .next = page->next, .end = page->end};
	call->is_narrowed = annal_page_is_narrowed(page);
	if (page->count > 0)
		call->first = (struct annal_event){.position = page->events[0].position,
						   .version = page->events[0].version,
						   .created_ns = page->events[0].created_ns};
	if (call->on_page != NULL)
		call->on_page(call, page);
}

/* libannal has no asynchronous form of annal_call(). Returns false with the client's error set. */
static bool start(struct annal_client *client, struct tool_call *call)
{
	const struct annal_read_options options = {.size = sizeof options, .marks = true};
	uint32_t timeout_ms = 0;

	call->client = client;
	if (call->method == NULL)
		return annal_read_async_with(client, &call->read, &options, on_page, call) ==
		       ANNAL_OK;
	struct call *sent = call->to_leader ? call_new_write(client, false) : call_new_read(client);

	if (sent == NULL)
		return false;
	if (call->to_leader) {
		(void)wire_generic(&sent->request, call->method, buffer_span(&call->params), 0,
				   &timeout_ms);
	} else {
		read_begin(client, sent, call->method, call->pairs);
		buffer_append_span(&sent->request.bytes, buffer_span(&call->params));
	}
	if (call_rejects_size(client, sent))
		return false;
	sent->done = on_result;
	sent->arg = call;
	call_start(client, sent, timeout_ms);
	return true;
}

void tool_calls_run(struct annal_client *client, struct tool_call *calls, size_t count)
{
	for (size_t i = 0; i < count; i++) {
		while (annal_in_flight(client) > CLIENT_CALLS_MAX / 2)
			annal_poll(client, 100);
		if (calls[i].is_due && !start(client, &calls[i]))
			finish(&calls[i], annal_client_error(client), (struct span){0});
	}
	while (annal_in_flight(client) > 0)
		annal_poll(client, 100);
}

enum annal_code tool_call_code(const struct tool_call *call)
{
	if (call->error.code == ANNAL_OK)
		return ANNAL_OK;
	return client_fail(call->client, call->error.code, "%s", call->error.message);
}

uint64_t tool_call_number(const struct tool_call *call, const char *key)
{
	MP_UNPACK(map, buffer_span(&call->result));
	uint64_t number = 0;

	(void)mp_u64(mp_get(map, key), &number);
	return number;
}

void tool_calls_free(struct tool_call *calls, size_t count)
{
	for (size_t i = 0; i < count; i++) {
		buffer_close(&calls[i].params);
		buffer_close(&calls[i].result);
	}
	memory_free(calls);
}
