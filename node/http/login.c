#include "node/http/login.h"

#include "base/assert.h"
#include "base/hash.h"
#include "base/hex.h"
#include "base/mp_tree.h"
#include "base/tls/cipher.h"
#include "base/tls/identity.h"
#include "node/access/jwt.h"
#include "node/core/core.h"
#include "node/request/arguments.h"
#include <stdio.h>
#include <strings.h>

#define SCHEME      "Bearer "
#define COOKIE      "annal-token"
#define TOKEN_BYTES 512u
/* A user's credentials take the place of a token, as the name and the password, each followed by a newline. No header has one. */
#define CREDENTIALS_BYTES (LIMIT_ACCOUNT_NAME_BYTES + LIMIT_PASSWORD_BYTES + 2)

/* An encrypted cookie is SEALED, followed by the sealed token (base/tls/cipher.h) in hexadecimal. */
#define SEALED            '~'
#define SEALED_BYTES      (CREDENTIALS_BYTES + CIPHER_OVERHEAD_BYTES)
#define COOKIE_NAME_BYTES 32u

/* ---- the cookie ---- */

/* Each key has its own cookie, so that the web UIs of two nodes on one host do not overwrite each other's. */
static void write_cookie_name(const struct http_request *request, char name[COOKIE_NAME_BYTES])
{
	const struct buffer *key = &request->cookie_key;

	if (key->size == 0)
		snprintf(name, COOKIE_NAME_BYTES, COOKIE "=");
	else
		snprintf(name, COOKIE_NAME_BYTES,
			 COOKIE "-%04x=", (unsigned)(hash64(key->data, key->size) & 0xffff));
}

static const uint8_t *encryption_key(const struct http_exchange *exchange)
{
	return cluster_key_cookie_key(tls_identity_key(exchange->node->identity));
}

/* Appends the cookie's value. Returns false if OpenSSL fails. */
static bool seal(const struct http_exchange *exchange, struct span token, struct buffer *value)
{
	uint8_t sealed[SEALED_BYTES];
	size_t size = token.size + CIPHER_OVERHEAD_BYTES;
	char text[1 + 2 * SEALED_BYTES + 1] = {SEALED};

	ASSERT(size <= sizeof sealed);
	if (!cipher_seal(encryption_key(exchange),
			 buffer_span(&exchange->reader.request.cookie_key), token, sealed))
		return false;
	hex_format(span_of(sealed, size), text + 1);
	buffer_append(value, text, 1 + 2 * size);
	return true;
}

/* Appends the token, or nothing if the cookie is malformed or was encrypted with other keys. */
static void unseal(const struct http_exchange *exchange, struct span hex, struct buffer *token)
{
	const size_t size = hex.size / 2;
	uint8_t sealed[SEALED_BYTES], plain[CREDENTIALS_BYTES];

	if (exchange->node->identity == NULL || size > sizeof sealed ||
	    !hex_parse(hex.data, sealed, size))
		return;
	if (cipher_open(encryption_key(exchange), buffer_span(&exchange->reader.request.cookie_key),
			span_of(sealed, size), plain))
		buffer_append(token, plain, size - CIPHER_OVERHEAD_BYTES);
}

/* ---- the token of a request ---- */

static bool begins_with(struct span text, const char *beginning)
{
	size_t size = strlen(beginning);

	return text.size > size && strncasecmp((const char *)text.data, beginning, size) == 0;
}

static struct span rest_of(struct span text, size_t from)
{
	return span_of(text.data + from, text.size - from);
}

static struct span cookie_of(struct span cookies, const char *name)
{
	while (cookies.size > 0) {
		const uint8_t *end = memchr(cookies.data, ';', cookies.size);
		size_t size = end == NULL ? cookies.size : (size_t)(end - cookies.data);

		if (begins_with(span_of(cookies.data, size), name))
			return span_of(cookies.data + strlen(name), size - strlen(name));
		cookies = rest_of(cookies, size);
		while (cookies.size > 0 && (cookies.data[0] == ';' || cookies.data[0] == ' '))
			cookies = rest_of(cookies, 1);
	}
	return (struct span){0};
}

/* Schemes other than Bearer are meant for a proxy. A page can also set the cookie itself, to a plain token. */
void http_login_token(const struct http_exchange *exchange, struct buffer *token)
{
	const struct http_request *request = &exchange->reader.request;
	struct span text = buffer_span(&request->authorization);
	char name[COOKIE_NAME_BYTES];

	if (begins_with(text, SCHEME)) {
		text = rest_of(text, strlen(SCHEME));
		while (text.size > 0 && text.data[0] == ' ')
			text = rest_of(text, 1);
		while (text.size > 0 && text.data[text.size - 1] == ' ')
			text.size--;
		buffer_append_span(token, text);
		return;
	}
	if (request->cookie.size == 0)
		return;
	write_cookie_name(request, name);
	text = cookie_of(buffer_span(&request->cookie), name);
	if (text.size > 0 && text.data[0] == SEALED)
		unseal(exchange, rest_of(text, 1), token);
	else
		buffer_append_span(token, text);
}

void http_login_write_hello(struct buffer *into, struct span token)
{
	const uint8_t *end = memchr(token.data, '\n', token.size - 1);

	mp_write_map(into, end != NULL ? 2 : 1);
	if (end == NULL) {
		mp_put_str(into, "token", token);
		return;
	}
	size_t name_bytes = (size_t)(end - token.data);

	mp_put_str(into, "user", span_of(token.data, name_bytes));
	mp_put_str(into, "password", span_of(end + 1, token.size - name_bytes - 2));
}

/* ---- POST /login ---- */

/*
 * An empty value deletes the cookie. For a page in http-origins, the browser must send it across sites, which requires HTTPS. The
 * browser then keeps it for that page's site alone (Partitioned), and the Origin check rejects requests from all other pages.
 */
static void add_cookie(const struct http_exchange *exchange, struct buffer *headers,
		       const char *name, struct span value)
{
	struct span origin = buffer_span(&exchange->reader.request.origin);

	buffer_append_format(headers, "Set-Cookie: %s", name);
	buffer_append_span(headers, value);
	buffer_append_string(headers, "; Path=/; HttpOnly; SameSite=");
	if (exchange->is_allowed && (exchange->way.encrypted || begins_with(origin, "https://")))
		buffer_append_string(headers, "None; Secure; Partitioned");
	else
		buffer_append_string(headers,
				     exchange->way.encrypted ? "Strict; Secure" : "Strict");
	buffer_append_span(headers, span_of_string(value.size == 0 ? "; Max-Age=0\r\n" : "\r\n"));
}

/* A node without a cluster key ignores tokens, so its cookie holds none. */
static void reply_with_cookie(struct http_exchange *exchange, struct span token)
{
	const struct http_request *request = &exchange->reader.request;
	struct buffer value = {0}, headers = {0}, none = {0};
	char name[COOKIE_NAME_BYTES];

	if (token.size > 0 && exchange->node->identity == NULL) {
		buffer_append(&value, (const char[]){SEALED}, 1);
	} else if (token.size > 0 && !seal(exchange, token, &value)) {
		http_exchange_refuse(exchange, STATUS_INTERNAL,
				     "OpenSSL cannot encrypt the cookie");
		return;
	}
	write_cookie_name(request, name);
	add_cookie(exchange, &headers, name, buffer_span(&value));
	buffer_append(&headers, "", 1);
	http_exchange_reply(exchange, 204, NULL, &none, (const char *)headers.data);
	buffer_close(&value);
	buffer_close(&headers);
}

/* Nothing in it may end the header, or the cookie. */
static bool is_plain(struct span token)
{
	for (size_t i = 0; i < token.size; i++)
		if (token.data[i] <= ' ' || token.data[i] >= 0x7f || token.data[i] == ';' ||
		    token.data[i] == ',' || token.data[i] == '"' || token.data[i] == '\\')
			return false;
	return token.size <= TOKEN_BYTES;
}

static void on_tried(struct http_exchange *exchange, bool failed, struct span answer)
{
	if (failed)
		http_exchange_reply_json(exchange, true, answer);
	else
		reply_with_cookie(exchange, buffer_span(&exchange->token));
}

/* Appends the token or the user's credentials of a request for /login. Returns false if it has neither, or both. */
static bool find_credentials(struct span params, struct buffer *into)
{
	MP_UNPACK(map, params);
	struct span token, user, password;

	if (mp_get(map, "user") == NULL) {
		if (!mp_bytes(mp_get(map, "token"), &token) || !is_plain(token) ||
		    jwt_has_form(token))
			return false;
		buffer_append_span(into, token);
		return true;
	}
	if (mp_get(map, "token") != NULL || !mp_bytes(mp_get(map, "user"), &user) ||
	    !mp_bytes(mp_get(map, "password"), &password) || user.size == 0 || !is_plain(user) ||
	    user.size > LIMIT_ACCOUNT_NAME_BYTES || password.size > LIMIT_PASSWORD_BYTES)
		return false;
	buffer_append_span(into, user);
	buffer_append(into, "\n", 1);
	buffer_append_span(into, password);
	buffer_append(into, "\n", 1);
	return true;
}

static void try_credentials(struct http_exchange *exchange, struct span params)
{
	struct http_request *request = &exchange->reader.request;
	struct buffer token = {0};

	if (!find_credentials(params, &token)) {
		http_exchange_refuse(
			exchange, STATUS_INVALID_ARGUMENT,
			"expected {\"user\": \"…\", \"password\": \"…\"} with a valid user name, "
			"or {\"token\": \"…\"} with a token as printed by `annal token create`; "
			"send a JWT in the Authorization header instead");
	} else if (token.size == 0) {
		reply_with_cookie(exchange, buffer_span(&token));
	} else {
		/* Every call authenticates with the credentials of its request. */
		buffer_clear(&request->authorization);
		buffer_append_span(&request->authorization, span_of_string(SCHEME));
		buffer_append_span(&request->authorization, buffer_span(&token));
		http_exchange_call(exchange, span_of_string("ping"), MP_EMPTY_MAP, on_tried);
	}
	buffer_close(&token);
}

void http_login_serve(struct http_exchange *exchange, struct http_target target)
{
	(void)target;
	http_exchange_convert(exchange, 2, try_credentials);
}
