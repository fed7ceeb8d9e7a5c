/* A client that sends HTTP/2 frames to a whole node (whole_node.h). It plays the part of node/net/connection.c, without a socket. */
#ifndef TESTS_GRPC_CLIENT_H
#define TESTS_GRPC_CLIENT_H

#include "node/grpc/channel.h"
#include "tests/unit/node/whole_node.h"

#define FRAME_HEADER_BYTES 9u
#define FRAME_BYTES        16384u

enum frame_type {
	FRAME_DATA = 0,
	FRAME_HEADERS = 1,
	FRAME_RESET = 3,
	FRAME_SETTINGS = 4,
	FRAME_PING = 6,
	FRAME_GOAWAY = 7,
	FRAME_WINDOW = 8,
	FRAME_CONTINUATION = 9,
};

enum frame_flag { FRAME_END_STREAM = 1, FRAME_ACK = 1, FRAME_END_HEADERS = 4 };

struct grpc_client {
	struct whole_node *whole;
	struct session *session;
	struct translator *translator;
	struct buffer out;               /* what the node has sent */
	uint32_t stream_id;              /* of the latest call */
	struct output_progress progress; /* what the socket reports */
	bool closed;
};

static struct output_progress grpc_client_progress(void *arg)
{
	const struct grpc_client *client = arg;

	return client->progress;
}

static void grpc_client_write(void *arg, struct buffer *out)
{
	struct grpc_client *client = arg;

	buffer_append_span(&client->out, buffer_span(out));
	buffer_clear(out);
}

static void grpc_client_pause(void *arg, bool paused)
{
	(void)arg;
	(void)paused;
}

static void grpc_client_end(void *arg)
{
	((struct grpc_client *)arg)->closed = true;
}

static void grpc_client_dirty(void *arg)
{
	(void)arg; /* each turn flushes */
}

static inline void grpc_client_send(struct grpc_client *client, struct span bytes)
{
	if (!client->closed && bytes.size > 0)
		grpc_translation.receive(client->translator, bytes.data, bytes.size);
}

static inline void grpc_client_frame(struct grpc_client *client, enum frame_type type,
				     uint8_t flags, uint32_t stream_id, struct span payload)
{
	uint8_t header[FRAME_HEADER_BYTES];

	bytes_set_be32(header, (uint32_t)payload.size << 8 | type);
	header[4] = flags;
	bytes_set_be32(header + 5, stream_id);
	grpc_client_send(client, span_of(header, sizeof header));
	grpc_client_send(client, payload);
}

/* Sends a frame whose payload is one number: FRAME_RESET or FRAME_WINDOW. */
static inline void grpc_client_number(struct grpc_client *client, enum frame_type type,
				      uint32_t stream_id, uint32_t number)
{
	uint8_t payload[4];

	bytes_set_be32(payload, number);
	grpc_client_frame(client, type, 0, stream_id, span_of(payload, sizeof payload));
}

/* Appends an HPACK literal. Values are cut to the length that fits into one byte. */
static inline void grpc_client_header(struct buffer *into, const char *name, struct span value)
{
	uint8_t size = value.size < 126 ? (uint8_t)value.size : 126;

	buffer_append(into, (uint8_t[]){0, (uint8_t)strlen(name)}, 2);
	buffer_append_string(into, name);
	buffer_append(into, &size, 1);
	buffer_append(into, value.data, size);
}

/* Begins a call and returns its stream. */
static inline uint32_t grpc_client_call(struct grpc_client *client, struct span path)
{
	struct buffer block = {0};

	grpc_client_header(&block, ":method", span_of_string("POST"));
	grpc_client_header(&block, ":scheme", span_of_string("http"));
	grpc_client_header(&block, ":authority", span_of_string("annal"));
	grpc_client_header(&block, ":path", path);
	grpc_client_header(&block, "content-type", span_of_string("application/grpc"));
	client->stream_id += client->stream_id == 0 ? 1 : 2;
	grpc_client_frame(client, FRAME_HEADERS, FRAME_END_HEADERS, client->stream_id,
			  buffer_span(&block));
	buffer_close(&block);
	return client->stream_id;
}

/* The message must fit into one frame. */
static inline void grpc_client_message(struct grpc_client *client, uint32_t stream_id,
				       struct span message)
{
	uint8_t prefix[5] = {0};

	bytes_set_be32(prefix + 1, (uint32_t)message.size);
	grpc_client_frame(client, FRAME_DATA, 0, stream_id, span_of(prefix, sizeof prefix));
	if (message.size > 0)
		grpc_client_frame(client, FRAME_DATA, 0, stream_id, message);
}

static inline void grpc_client_finish(struct grpc_client *client, uint32_t stream_id)
{
	grpc_client_frame(client, FRAME_DATA, FRAME_END_STREAM, stream_id, span_of(NULL, 0));
}

static inline void grpc_client_open(struct grpc_client *client, struct whole_node *whole,
				    const struct grpc_service *service)
{
	const struct session_transport transport = {.arg = client,
						    .write = grpc_client_write,
						    .pause = grpc_client_pause,
						    .close = grpc_client_end};
	const struct translator_way way = {.arg = client,
					   .progress = grpc_client_progress,
					   .write = grpc_client_write,
					   .close = grpc_client_end,
					   .dirty = grpc_client_dirty};

	*client = (struct grpc_client){.whole = whole};
	whole->node.grpc_service = service;
	client->session = session_new(&whole->node, &transport, "test");
	client->translator = grpc_translation.begin(&whole->node, client->session, &way);
	grpc_client_send(client, span_of_string("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"));
	grpc_client_frame(client, FRAME_SETTINGS, 0, 0, span_of(NULL, 0));
	grpc_translation.flush(client->translator);
	grpc_client_frame(client, FRAME_SETTINGS, FRAME_ACK, 0, span_of(NULL, 0));
}

static inline void grpc_client_turn(struct grpc_client *client)
{
	whole_node_turn(client->whole);
	if (!client->closed)
		grpc_translation.flush(client->translator);
}

/* Returns how many frames of this type, with at least these flags, the node has sent on a stream. All frames must be complete. */
static inline uint32_t grpc_client_count(const struct grpc_client *client, enum frame_type type,
					 uint8_t flags, uint32_t stream_id)
{
	uint32_t count = 0;
	size_t at = 0;

	while (at < client->out.size) {
		const uint8_t *header = client->out.data + at;

		ASSERT(client->out.size - at >= FRAME_HEADER_BYTES);
		count += header[3] == type && (header[4] & flags) == flags &&
			 bytes_be32(header + 5) == stream_id;
		at += FRAME_HEADER_BYTES + (bytes_be32(header) >> 8);
	}
	ASSERT(at == client->out.size);
	return count;
}

static inline void grpc_client_close(struct grpc_client *client)
{
	session_free(client->session);
	grpc_translation.end(client->translator);
	buffer_close(&client->out);
}

#endif
