#include "client/c/hello.h"

#include "base/encoding.h"
#include "base/format/feature_level.h"
#include "base/mp_tree.h"
#include "base/text.h"

#include <errno.h>
#include <stdio.h>

static void write_hello(struct annal_client *client, const char *token)
{
	const struct uri *uri = &client->options;
	const struct {
		const char *key;
		const char *value;
	} pairs[] = {{"client", uri->client},
		     {"user", uri->user},
		     {"password", uri->password},
		     {"token", token}};
	struct wire_request request;
	uint32_t count = 2;

	wire_request_init(&request);
	for (size_t i = 0; i < sizeof pairs / sizeof pairs[0]; i++)
		count += pairs[i].value[0] != '\0';
	wire_request_begin(&request, "hello", count, false);
	for (size_t i = 0; i < sizeof pairs / sizeof pairs[0]; i++)
		if (pairs[i].value[0] != '\0')
			wire_write_text(&request.bytes, pairs[i].key, pairs[i].value);
	/* Asks the node to reject unknown parameters. */
	mp_put_bool(&request.bytes, "strict", true);
	mp_put_bool(&request.bytes, "read_ahead", true); /* timeouts count from the call */
	wire_request_patch(&request, CLIENT_MSGID_HELLO, LIMIT_HANDSHAKE_MS, false);
	buffer_close(&client->hello);
	client->hello = request.bytes;
}

static bool is_token(struct span text)
{
	for (size_t i = 0; i < text.size; i++)
		if (text.data[i] <= ' ' || text.data[i] > '~')
			return false;
	return text.size > 0 && text.size <= URI_TOKEN_BYTES;
}

int hello_prepare(struct annal_client *client, struct error *error)
{
	const char *path = client->options.token_file;
	struct buffer text = {0}, token = {0};

	if (path[0] == '\0') {
		write_hello(client, client->options.token);
		return 0;
	}
	int status = encoding_read_file(path, "token file", &text, error);

	if (status == 0 && text.size > 0)
		buffer_append_span(&token, text_trim(buffer_span(&text)));
	if (status == 0 && !is_token(buffer_span(&token)))
		status = error_set(error, -EINVAL,
				   "the token file %s must contain one token of at most %u bytes",
				   path, URI_TOKEN_BYTES);
	buffer_append(&token, "", 1);
	if (status == 0)
		write_hello(client, (const char *)token.data);
	buffer_close(&text);
	buffer_close(&token);
	return status;
}

bool hello_is_outdated(struct span response, const char *address, char problem[HELLO_PROBLEM_BYTES])
{
	MP_UNPACK(map, response);
	struct span text = {0};
	uint64_t level = 0;
	char version[48];

	if (mp_u64(mp_get(map, "max_level"), &level) && level >= LEVEL_LOWEST)
		return false;
	(void)mp_str(mp_get(map, "version"), &text);
	text_copy_printable(text, version, sizeof version);
	snprintf(problem, HELLO_PROBLEM_BYTES,
		 "the node at %.100s runs annal %s, but this client requires 1.3 or later; upgrade "
		 "the node",
		 address, version);
	return true;
}

bool hello_may_pass_later(const struct annal_client *client, struct span error, bool was_revoked)
{
	MP_UNPACK(map, error);
	const msgpack_object *reason = mp_get(map, "reason");

	return client->options.token_file[0] != '\0' &&
	       (mp_equals(reason, "unknown_key") || mp_equals(reason, "expired") ||
		mp_equals(reason, "not_yet_valid") ||
		(mp_equals(reason, "no_account") && !was_revoked));
}
