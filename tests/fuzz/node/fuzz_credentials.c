/*
 * The `authorization` header of a gRPC call. Every attempt yields one complete map, whose values come from the header. The input is
 * tried as it is, and as the user and password of a well-formed header.
 */
#include "base/assert.h"
#include "base/base64.h"
#include "base/mp_tree.h"
#include "node/grpc/credentials.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Appends "USER:PASSWORD" to `login` if the attempt has a user. */
static void check_attempt(struct span header, unsigned attempt, struct buffer *login)
{
	struct span user, password, token;
	struct buffer params = {0};

	credentials_write(&params, header, attempt);
	struct mp_reader reader = mp_reader_of(buffer_span(&params));
	struct span whole;

	ASSERT(mp_read_raw(&reader, &whole) && whole.size == params.size);
	MP_UNPACK(map, whole);

	if (mp_bytes(mp_get(map, "token"), &token)) {
		ASSERT(mp_pairs(map) == 1 && attempt == 0 && token.size > 0 &&
		       token.size < header.size);
	} else if (mp_bytes(mp_get(map, "user"), &user)) {
		ASSERT(mp_pairs(map) == 2 && mp_bytes(mp_get(map, "password"), &password));
		ASSERT(user.size > 0 && memchr(user.data, ':', user.size) == NULL);
		buffer_append_span(login, user);
		buffer_append_string(login, ":");
		buffer_append_span(login, password);
	} else {
		ASSERT(mp_pairs(map) == 0 && attempt == 0);
	}
	buffer_close(&params);
}

static void check_header(struct span header, struct buffer *login)
{
	unsigned attempts = credentials_attempts(header);

	ASSERT(attempts == 1 || attempts == 2);
	buffer_clear(login);
	for (unsigned attempt = 0; attempt < attempts; attempt++)
		check_attempt(header, attempt, login);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const struct span input = span_of(data, size);
	struct buffer header = {0}, login = {0};

	check_header(input, &login);
	buffer_append_string(&header, "Basic ");
	base64_encode(&header, input);
	check_header(buffer_span(&header), &login);
	if (size > 0 && data[0] != ':' && memchr(data, ':', size) != NULL)
		ASSERT(span_equal(buffer_span(&login), input));
	else
		ASSERT(login.size == 0);
	buffer_close(&header);
	buffer_close(&login);
	return 0;
}
