/* How many events are kept, and for how long. */
#include "client/c/client.h"

#include "base/uuid.h"
#include "client/c/require.h"

#include <stdio.h>

/* Says whose retention it is. False: that is not clear. */
static bool check_whose(struct annal_client *client, const char *method, const char *stream,
			const char *category)
{
	if ((stream == NULL) != (category == NULL))
		return true;
	client_fail(client, ANNAL_INVALID_ARGUMENT,
		    "%s: specify either a stream or a category, but not both", method);
	return false;
}

static void write_whose(struct call *call, const char *stream, const char *category)
{
	if (stream != NULL)
		wire_write_text(&call->request.bytes, "stream", stream);
	else
		wire_write_text(&call->request.bytes, "category", category);
}

enum annal_code annal_retention_put(struct annal_client *client, const char *stream,
				    const char *category, const struct annal_retention *retention,
				    const uint64_t *if_revision, uint64_t *revision)
{
	REQUIRE(client, retention);
	uint64_t decoded = 0, position = 0;
	struct annal_bytes warning = {0};
	uint8_t id[UUID_BYTES];
	struct span answer;
	const struct decode_field fields[] = {{"revision", DECODE_U64, &decoded},
					      {"position", DECODE_U64, &position},
					      {"warning", DECODE_TEXT, &warning}};

	if (!check_whose(client, "retention_put", stream, category))
		return ANNAL_INVALID_ARGUMENT;
	struct call *call = call_new_write(client, true);

	if (call == NULL)
		return ANNAL_MISUSE;
	wire_request_begin(&call->request, "retention_put",
			   2u + (retention->max_age_s > 0) + (retention->max_count > 0) +
				   (if_revision != NULL),
			   true);
	struct buffer *bytes = &call->request.bytes;

	write_whose(call, stream, category);
	uuid7_generate(id);
	wire_write_bin(bytes, "id", (struct annal_bytes){id, sizeof id});
	if (retention->max_age_s > 0)
		wire_write_number(bytes, "max_age_s", retention->max_age_s);
	if (retention->max_count > 0)
		wire_write_number(bytes, "max_count", retention->max_count);
	if (if_revision != NULL)
		wire_write_number(bytes, "if_revision", *if_revision);
	enum annal_code code = call_run(client, call, 0, &answer);

	if (code != ANNAL_OK)
		return code;
	if (!DECODE_FIELDS(answer, fields) || position == 0)
		return call_bad_answer(client, "retention_put");
	client_observe(client, position);
	if (warning.size > 0)
		fprintf(stderr, "annal: warning: %.*s\n", (int)warning.size,
			(const char *)warning.data);
	if (revision != NULL)
		*revision = decoded;
	return ANNAL_OK;
}

enum annal_code annal_retention_get(struct annal_client *client, const char *stream,
				    const char *category, struct annal_retention *retention)
{
	REQUIRE(client, retention);
	struct annal_retention decoded = {0};
	struct span answer;
	uint64_t head = 0;
	const struct decode_field fields[] = {{"max_age_s", DECODE_U64, &decoded.max_age_s},
					      {"max_count", DECODE_U64, &decoded.max_count},
					      {"revision", DECODE_U64, &decoded.revision},
					      {"from", DECODE_TEXT, &decoded.from},
					      {"head", DECODE_U64, &head}};

	if (!check_whose(client, "retention_get", stream, category))
		return ANNAL_INVALID_ARGUMENT;
	struct call *call = call_new_read(client);

	if (call == NULL)
		return ANNAL_MISUSE;
	read_begin(client, call, "retention_get", 1);
	write_whose(call, stream, category);
	enum annal_code code = call_run(client, call, 0, &answer);

	if (code != ANNAL_OK)
		return code;
	if (!DECODE_FIELDS(answer, fields) || decoded.from.size == 0)
		return call_bad_answer(client, "retention_get");
	client_observe(client, head);
	*retention = decoded;
	return ANNAL_OK;
}
