#include "tests/bench/peers/grpc.h"

#include "base/memory.h"

#include <nghttp2/nghttp2.h>
#include <stdlib.h>
#include <string.h>

#define HEAD_BYTES       5u /* a flag and four bytes of length */
#define WINDOW_BYTES     (16 << 20)
#define STREAMS_MAX      10000
#define STATUS_CONDITION "9" /* FAILED_PRECONDITION */

static struct grpc_call *free_calls;

struct grpc_call *grpc_call_new(void (*answer)(struct grpc_call *call, struct span message))
{
	struct grpc_call *call = free_calls;
	struct buffer out = {0}, in = {0};

	if (call != NULL) {
		free_calls = call->next_free;
		out = call->out;
		in = call->in;
	} else {
		call = memory_zeroed(1, sizeof *call);
	}
	*call = (struct grpc_call){.out = out, .in = in, .answer = answer, .outcome = WORK_DONE};
	buffer_clear(&call->in);
	buffer_clear(&call->out);
	buffer_reserve(&call->out, HEAD_BYTES);
	call->out.size = HEAD_BYTES;
	return call;
}

/* ---- what comes ---- */

static int on_data(nghttp2_session *session, uint8_t flags, int32_t stream, const uint8_t *data,
		   size_t size, void *user)
{
	struct grpc_call *call = nghttp2_session_get_stream_user_data(session, stream);
	size_t used = 0;

	(void)flags;
	(void)user;
	if (call == NULL)
		return 0;
	buffer_append(&call->in, data, size);
	while (call->in.size - used >= HEAD_BYTES) {
		const uint8_t *head = call->in.data + used;
		size_t length = (size_t)head[1] << 24 | (size_t)head[2] << 16 |
				(size_t)head[3] << 8 | head[4];

		if (call->in.size - used - HEAD_BYTES < length)
			break;
		call->answered = true;
		if (call->answer != NULL)
			call->answer(call, span_of(head + HEAD_BYTES, length));
		used += HEAD_BYTES + length;
	}
	if (used > 0)
		buffer_consume(&call->in, used);
	return 0;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
		     size_t name_size, const uint8_t *value, size_t value_size, uint8_t flags,
		     void *user)
{
	struct grpc_call *call = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
	struct span status = span_of(value, value_size);

	(void)flags;
	(void)user;
	if (call == NULL)
		return 0;
	if (span_equal_string(span_of(name, name_size), "grpc-message"))
		work_complain(value, value_size);
	if (!span_equal_string(span_of(name, name_size), "grpc-status") ||
	    span_equal_string(status, "0"))
		return 0;
	call->outcome = span_equal_string(status, STATUS_CONDITION) ? WORK_CONFLICT : WORK_FAILED;
	return 0;
}

static int on_close(nghttp2_session *session, int32_t stream, uint32_t error, void *user)
{
	struct grpc_call *call = nghttp2_session_get_stream_user_data(session, stream);

	(void)error;
	(void)user;
	if (call == NULL)
		return 0;
	if (!call->answered && call->outcome == WORK_DONE)
		call->outcome = WORK_FAILED;
	if (call->ended != NULL)
		call->ended(call);
	else
		work_end(call->token, call->outcome);
	call->next_free = free_calls;
	free_calls = call;
	return 0;
}

/* ---- what is sent ---- */

static ssize_t on_send(nghttp2_session *session, int32_t stream, uint8_t *into, size_t size,
		       uint32_t *flags, nghttp2_data_source *source, void *user)
{
	struct grpc_call *call = source->ptr;
	size_t rest = call->out.size - call->sent;

	(void)session;
	(void)stream;
	(void)user;
	size = rest < size ? rest : size;
	memcpy(into, call->out.data + call->sent, size);
	call->sent += size;
	if (call->sent < call->out.size)
		return (ssize_t)size;
	if (!call->stays_open)
		*flags |= NGHTTP2_DATA_FLAG_EOF;
	else if (size == 0)
		return NGHTTP2_ERR_DEFERRED;
	return (ssize_t)size;
}

void grpc_flush(struct grpc_channel *channel)
{
	const uint8_t *data;
	ssize_t size;

	if (channel->session == NULL)
		return;
	while ((size = nghttp2_session_mem_send(channel->session, &data)) > 0)
		connection_put(&channel->connection, data, (size_t)size);
	if (channel->connection.out.size > 0)
		connection_flush(&channel->connection);
}

static void heard(struct connection *connection)
{
	struct grpc_channel *channel = connection->owner;

	if (connection->lost)
		work_fail("the connection to %s was lost", channel->authority);
	ssize_t used = nghttp2_session_mem_recv(channel->session,
						(const uint8_t *)connection_data(connection),
						connection_size(connection));

	if (used < 0)
		work_fail("HTTP/2: %s", nghttp2_strerror((int)used));
	connection->in_used += (size_t)used;
	grpc_flush(channel);
}

/* ---- channels ---- */

void grpc_open(struct grpc_channel *channel, const char *server)
{
	const nghttp2_settings_entry settings[] = {
		{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, WINDOW_BYTES},
		{NGHTTP2_SETTINGS_ENABLE_PUSH, 0}};
	nghttp2_session_callbacks *callbacks;
	nghttp2_option *option;

	channel->authority = server;
	channel->connection.owner = channel;
	if (!connection_open(&channel->connection, server, heard))
		work_fail("%s does not answer", server);
	if (nghttp2_session_callbacks_new(&callbacks) != 0 || nghttp2_option_new(&option) != 0)
		work_fail("HTTP/2: no memory");
	nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
	nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
	nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);
	nghttp2_option_set_peer_max_concurrent_streams(option, STREAMS_MAX);
	if (nghttp2_session_client_new2(&channel->session, callbacks, channel, option) != 0)
		work_fail("HTTP/2: no session");
	nghttp2_session_callbacks_del(callbacks);
	nghttp2_option_del(option);
	nghttp2_submit_settings(channel->session, NGHTTP2_FLAG_NONE, settings,
				sizeof settings / sizeof settings[0]);
	nghttp2_session_set_local_window_size(channel->session, NGHTTP2_FLAG_NONE, 0,
					      2 * WINDOW_BYTES);
	grpc_flush(channel);
}

void grpc_close(struct grpc_channel *channel)
{
	nghttp2_session_del(channel->session);
	channel->session = NULL;
	connection_close(&channel->connection);
}

static nghttp2_nv header(const char *name, const char *value)
{
	return (nghttp2_nv){.name = (uint8_t *)(uintptr_t)name,
			    .value = (uint8_t *)(uintptr_t)value,
			    .namelen = strlen(name),
			    .valuelen = strlen(value),
			    .flags = NGHTTP2_NV_FLAG_NO_COPY_NAME};
}

static void write_head(uint8_t *into, size_t length)
{
	const uint8_t head[HEAD_BYTES] = {0, (uint8_t)(length >> 24), (uint8_t)(length >> 16),
					  (uint8_t)(length >> 8), (uint8_t)length};

	memcpy(into, head, sizeof head);
}

void grpc_submit(struct grpc_channel *channel, const char *path, struct grpc_call *call)
{
	const nghttp2_data_provider provider = {.source.ptr = call, .read_callback = on_send};
	const nghttp2_nv headers[] = {header(":method", "POST"),
				      header(":scheme", "http"),
				      header(":path", path),
				      header(":authority", channel->authority),
				      header("content-type", "application/grpc"),
				      header("te", "trailers")};

	write_head(call->out.data, call->out.size - HEAD_BYTES);
	call->stream = nghttp2_submit_request(channel->session, NULL, headers,
					      sizeof headers / sizeof headers[0], &provider, call);
	if (call->stream < 0)
		work_fail("HTTP/2: no request can be sent");
}

void grpc_write(struct grpc_channel *channel, struct grpc_call *call, struct span message)
{
	if (call->sent == call->out.size) {
		buffer_clear(&call->out);
		call->sent = 0;
		nghttp2_session_resume_data(channel->session, call->stream);
	}
	write_head(buffer_reserve(&call->out, HEAD_BYTES), message.size);
	call->out.size += HEAD_BYTES;
	buffer_append(&call->out, message.data, message.size);
}
