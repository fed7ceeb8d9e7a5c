/* What becomes of streams: truncated, deleted, brought back, tombstoned. */
#include "client/c/client.h"

#include "base/uuid.h"
#include "client/c/require.h"

/* What one of the four methods is called with. */
struct life {
	const char *method, *stream;
	const uint64_t *before, *expected_version; /* NULL: not given */
};

static enum annal_code run(struct annal_client *client, const struct life *life,
			   struct annal_stream_life *into)
{
	struct annal_stream_life decoded = {0};
	struct span answer;
	const struct decode_field fields[] = {
		{"version", DECODE_U64, &decoded.version},
		{"first_version", DECODE_U64, &decoded.first_version},
		{"position", DECODE_U64, &decoded.position},
		{"undelete_until", DECODE_I64, &decoded.undelete_until_ns}};

	if (life->stream == NULL)
		return client_fail(client, ANNAL_INVALID_ARGUMENT, "%s: a stream name is required",
				   life->method);
	/* By the id a node recognizes an earlier attempt, whatever others have done to the stream in between. */
	struct call *call = call_new_write(client, true);
	uint8_t id[UUID_BYTES];

	if (call == NULL)
		return ANNAL_MISUSE;
	wire_request_begin(&call->request, life->method,
			   2u + (life->before != NULL) + (life->expected_version != NULL), true);
	wire_write_text(&call->request.bytes, "stream", life->stream);
	uuid7_generate(id);
	wire_write_bin(&call->request.bytes, "id", (struct annal_bytes){id, sizeof id});
	if (life->before != NULL)
		wire_write_number(&call->request.bytes, "before", *life->before);
	if (life->expected_version != NULL)
		wire_write_number(&call->request.bytes, "expected_version",
				  *life->expected_version);
	enum annal_code code = call_run(client, call, 0, &answer);

	if (code != ANNAL_OK)
		return code;
	if (!DECODE_FIELDS(answer, fields) || decoded.position == 0)
		return call_bad_answer(client, life->method);
	client_observe(client, decoded.position);
	if (into != NULL)
		*into = decoded;
	return ANNAL_OK;
}

enum annal_code annal_stream_truncate(struct annal_client *client, const char *stream,
				      uint64_t before, const uint64_t *expected_version,
				      struct annal_stream_life *life)
{
	REQUIRE(client);
	return run(client, &(struct life){"stream_truncate", stream, &before, expected_version},
		   life);
}

enum annal_code annal_stream_delete(struct annal_client *client, const char *stream,
				    const uint64_t *expected_version,
				    struct annal_stream_life *life)
{
	REQUIRE(client);
	return run(client, &(struct life){"stream_delete", stream, NULL, expected_version}, life);
}

enum annal_code annal_stream_undelete(struct annal_client *client, const char *stream,
				      struct annal_stream_life *life)
{
	REQUIRE(client);
	return run(client, &(struct life){"stream_undelete", stream, NULL, NULL}, life);
}

enum annal_code annal_stream_tombstone(struct annal_client *client, const char *stream,
				       const uint64_t *expected_version,
				       struct annal_stream_life *life)
{
	REQUIRE(client);
	return run(client, &(struct life){"stream_tombstone", stream, NULL, expected_version},
		   life);
}
