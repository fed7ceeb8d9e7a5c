/* Each part of the URL is copied into a buffer and given to the parser of that part. */
#include "client/c/uri.h"

#include "base/assert.h"
#include "base/hex.h"
#include "base/limits.h"
#include "base/memory.h"
#include "base/text.h"
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define SCHEME           "annal://"
#define ENCRYPTED_SCHEME "annals://"
#define SHAPE            "annal://HOST:PORT[,HOST:PORT...][?OPTION=VALUE[&...]]"
#define WITHHELD                                                                                   \
	"The text is not shown because it may contain a secret. In a password, write / ? & @ as "  \
	"%%2F %%3F %%26 %%40"

/* The longest part is a JWT, which needs no percent-encoding. */
#define PART_BYTES (URI_TEXT_BYTES + (int)URI_TOKEN_BYTES)

typedef int option_parse(struct uri *uri, const char *value, struct error *error);

static int parse_timeout(struct uri *uri, const char *value, struct error *error)
{
	char *end;

	errno = 0;
	unsigned long number = strtoul(value, &end, 10);

	if (value[0] < '0' || value[0] > '9' || *end != '\0' || errno != 0 || number == 0 ||
	    number > LIMIT_TIMEOUT_MS_MAX)
		return error_set(
			error, -EINVAL,
			"invalid option timeout_ms=%.100s: expected a number of milliseconds "
			"from 1 to %u",
			value, LIMIT_TIMEOUT_MS_MAX);
	uri->timeout_ms = (uint32_t)number;
	return 0;
}

static int parse_read_from(struct uri *uri, const char *value, struct error *error)
{
	static const char *const names[] = {[URI_READ_FROM_LEADER] = "leader",
					    [URI_READ_FROM_FOLLOWER] = "follower",
					    [URI_READ_FROM_ANY] = "any"};

	for (unsigned i = 0; i < sizeof names / sizeof names[0]; i++) {
		if (strcmp(value, names[i]) == 0) {
			uri->read_from = (enum uri_read_from)i;
			return 0;
		}
	}
	return error_set(error, -EINVAL,
			 "invalid option read_from=%.100s: expected leader, follower or any",
			 value);
}

static int parse_switch(const char *name, bool *into, const char *value, struct error *error)
{
	if (strcmp(value, "on") != 0 && strcmp(value, "off") != 0)
		return error_set(error, -EINVAL, "invalid option %s=%.100s: expected on or off",
				 name, value);
	*into = strcmp(value, "on") == 0;
	return 0;
}

static int parse_session(struct uri *uri, const char *value, struct error *error)
{
	return parse_switch("session", &uri->session, value, error);
}

static int parse_follow(struct uri *uri, const char *value, struct error *error)
{
	return parse_switch("follow", &uri->follow, value, error);
}

static int parse_text(const char *name, char *into, size_t room, const char *value,
		      struct error *error)
{
	if (strlen(value) >= room)
		return error_set(error, -EINVAL, "the value of '%s' is longer than %zu bytes", name,
				 room - 1);
	memcpy(into, value, strlen(value) + 1);
	return 0;
}

#define TEXT_OPTION(field)                                                                         \
	static int parse_##field(struct uri *uri, const char *value, struct error *error)          \
	{                                                                                          \
		return parse_text(#field, uri->field, sizeof uri->field, value, error);            \
	}
TEXT_OPTION(client)
TEXT_OPTION(user)
TEXT_OPTION(password)
TEXT_OPTION(token)
TEXT_OPTION(ca)

/* Errors show the path, so it must not be a JWT. */
static int parse_token_file(struct uri *uri, const char *value, struct error *error)
{
	if (value[0] == '\0' || span_extends(span_of_string(value), "eyJ"))
		return error_set(error, -EINVAL,
				 "token_file must be the path of a file that contains the token");
	return parse_text("token_file", uri->token_file, sizeof uri->token_file, value, error);
}

static const struct {
	const char *name;
	option_parse *parse;
} options[] = {
	{"timeout_ms", parse_timeout},
	{"read_from", parse_read_from},
	{"session", parse_session},
	{"follow", parse_follow},
	{"client", parse_client},
	{"user", parse_user},
	{"password", parse_password},
	{"token", parse_token},
	{"ca", parse_ca},
	{"token_file", parse_token_file},
};

/* Decodes in place. False for a zero byte, which would end the value early. */
static bool percent_decode(char *text)
{
	char *into = text;

	for (const char *at = text; *at != '\0'; at++) {
		if (*at != '%') {
			*into++ = *at;
			continue;
		}
		uint8_t byte;

		if (!hex_parse(at + 1, &byte, 1) || byte == 0)
			return false;
		*into++ = (char)byte;
		at += 2;
	}
	*into = '\0';
	return true;
}

static int parse_option(struct uri *uri, char *pair, struct error *error)
{
	char *value = strchr(pair, '=');

	if (value == NULL)
		return error_set(error, -EINVAL,
				 "option '%.100s' has no value: expected %.100s=...", pair, pair);
	*value++ = '\0';
	if (!percent_decode(value))
		return error_set(error, -EINVAL,
				 "invalid value for option %.100s: each %% must be followed by two "
				 "hexadecimal digits other than 00",
				 pair);
	for (unsigned i = 0; i < sizeof options / sizeof options[0]; i++)
		if (strcmp(pair, options[i].name) == 0)
			return options[i].parse(uri, value, error);
	return error_set(error, -EINVAL,
			 "unknown option '%.100s': the options are timeout_ms, read_from, session, "
			 "follow, client, user, password, token, token_file and ca",
			 pair);
}

/* Copies the text into `part` as a string. Returns false if it does not fit. */
static bool cut(const char *text, size_t size, char part[PART_BYTES])
{
	if (size >= (size_t)PART_BYTES)
		return false;
	memcpy(part, text, size);
	part[size] = '\0';
	return true;
}

static int parse_options(struct uri *uri, const char *text, struct error *error)
{
	char part[PART_BYTES];
	bool after_secret = false;

	while (*text != '\0') {
		size_t size = strcspn(text, "&"), name = strcspn(text, "=&");
		int status = cut(text, size, part)
				     ? parse_option(uri, part, error)
				     : error_set(error, -EINVAL,
						 "URL option '%.*s' is longer than %d bytes",
						 name < 40 ? (int)name : 40, text, PART_BYTES - 1);

		/* The option may be the rest of a secret that contains an unescaped '&'. */
		if (status != 0 && after_secret)
			return error_set(error, -EINVAL,
					 "the URL contains an invalid option after the password or "
					 "token option. " WITHHELD);
		if (status != 0)
			return status;
		after_secret |= strncmp(text, "password=", strlen("password=")) == 0 ||
				strncmp(text, "token=", strlen("token=")) == 0;
		text += size + (text[size] == '&');
	}
	return 0;
}

static bool is_blank(char letter)
{
	return letter == ' ' || letter == '\t' || letter == '\r' || letter == '\n';
}

/* Around a text: files of variables and lists in prose have them. */
static void skip_blanks(const char **text, size_t *size)
{
	while (*size > 0 && is_blank(**text)) {
		++*text;
		--*size;
	}
	while (*size > 0 && is_blank((*text)[*size - 1]))
		--*size;
}

static int parse_hosts(struct uri *uri, const char *text, size_t size, struct error *error)
{
	char part[PART_BYTES];
	const char *end = text + size;

	if (size == 0)
		return error_set(error, -EINVAL, "the URL has no HOST:PORT address: expected %s",
				 SHAPE);
	for (;;) {
		const char *comma = memchr(text, ',', (size_t)(end - text));
		size_t length = (size_t)((comma == NULL ? end : comma) - text);

		skip_blanks(&text, &length);
		if (uri->count == ANNAL_NODES_MAX)
			return error_set(
				error, -EINVAL,
				"the cluster URL contains too many addresses: the maximum is %d",
				ANNAL_NODES_MAX);
		if (length >= URI_TEXT_BYTES || !cut(text, length, part))
			return error_set(error, -EINVAL,
					 "invalid cluster URL: address '%.40s...' is too long",
					 text);
		int status = address_parse(part, &uri->addresses[uri->count], error);

		if (status != 0)
			return status;
		if (uri->addresses[uri->count].port == 0)
			return error_set(error, -EINVAL,
					 "invalid address '%s': the port must be from 1 to 65535",
					 part);
		uri->count++;
		if (comma == NULL)
			return 0;
		text = comma + 1;
	}
}

/* TOKEN@ or USER:PASSWORD@ before the addresses. */
static int parse_login(struct uri *uri, const char **text, size_t *size, struct error *error)
{
	char part[PART_BYTES];
	const char *at = memrchr(*text, '@', *size);

	if (at == NULL)
		return 0;
	size_t login = (size_t)(at - *text);

	if (!cut(*text, login, part))
		return error_set(error, -EINVAL,
				 "the credentials in the URL are longer than %d bytes",
				 PART_BYTES - 1);
	char *colon = strchr(part, ':');

	if (colon != NULL)
		*colon++ = '\0';
	if (!percent_decode(part) || (colon != NULL && !percent_decode(colon)))
		return error_set(error, -EINVAL,
				 "invalid credentials in the URL: each %% must be followed by two "
				 "hexadecimal digits");
	*text = at + 1;
	*size -= login + 1;
	if (colon == NULL)
		return parse_token(uri, part, error);
	int status = parse_user(uri, part, error);

	return status != 0 ? status : parse_password(uri, colon, error);
}

/* One letter that is forgotten must not send a secret for all to read. What listens on this machine may encrypt itself. */
static int check_plain_login(const struct uri *uri, struct error *error)
{
	bool has_login = uri->user[0] != '\0' || uri->password[0] != '\0' ||
			 uri->token[0] != '\0' || uri->token_file[0] != '\0';

	for (uint32_t i = 0; i < uri->count && has_login && !uri->encrypted; i++)
		if (!address_is_loopback(&uri->addresses[i]))
			return error_set(error, -EINVAL,
					 "credentials require an encrypted connection: start the "
					 "URL with " ENCRYPTED_SCHEME);
	return 0;
}

static int check_encryption(const struct uri *uri, struct error *error)
{
	if (uri->ca[0] != '\0' && !uri->encrypted)
		return error_set(error, -EINVAL,
				 "the ca option requires an encrypted connection: start the URL "
				 "with " ENCRYPTED_SCHEME);
	return 0;
}

static int check_credentials(const struct uri *uri, struct error *error)
{
	if (uri->token_file[0] != '\0' &&
	    (uri->user[0] != '\0' || uri->password[0] != '\0' || uri->token[0] != '\0'))
		return error_set(error, -EINVAL,
				 "token_file cannot be combined with a user, password or token");
	return uri->token_file[0] != '\0' || uri->token[0] != '\0' || uri->password[0] != '\0'
		       ? check_plain_login(uri, error)
		       : 0;
}

/* Errors end up in logs, so they never show what stands before an @. */
static int refuse_scheme(const char *text, struct error *error)
{
	size_t size = strcspn(text, "?");
	const char *at = memrchr(text, '@', size);
	const char *shown = at != NULL ? at + 1 : text;
	bool has_login = strchr(text, '@') != NULL;

	size = at == NULL && has_login ? 0 : size - (size_t)(shown - text);
	return error_set(error, -EINVAL,
			 "'%s%.*s' is not a cluster URL: expected %s, or " ENCRYPTED_SCHEME
			 " for TLS",
			 has_login ? "..." : "", size < 200 ? (int)size : 200, shown, SHAPE);
}

/* A password with a / or ? in it would be taken for a host, and shown. */
static int check_login(const char *rest, struct error *error)
{
	const char *at = strchr(rest, '@'), *equals = strchr(rest, '=');

	if (at == NULL || (equals != NULL && equals < at && rest[strspn(rest, "/")] == '?'))
		return 0;
	return error_set(error, -EINVAL,
			 "the credentials in the URL contain '/' or '?'; encode these characters "
			 "as %%2F and %%3F");
}

static int parse_bare(const char *text, struct uri *uri, struct error *error)
{
	struct uri parsed = {
		.timeout_ms = LIMIT_TIMEOUT_MS_DEFAULT, .session = true, .follow = true};
	bool encrypted = strncasecmp(text, ENCRYPTED_SCHEME, strlen(ENCRYPTED_SCHEME)) == 0;
	size_t scheme = encrypted ? strlen(ENCRYPTED_SCHEME) : strlen(SCHEME);

	snprintf(parsed.client, sizeof parsed.client, "libannal");
	parsed.encrypted = encrypted;
	if (!encrypted && strncasecmp(text, SCHEME, scheme) != 0)
		return refuse_scheme(text, error);
	const char *hosts = text + scheme;
	size_t hosts_size = strcspn(hosts, "/?");
	const char *rest = hosts + hosts_size;
	int status = check_login(rest, error);

	if (status == 0)
		status = parse_login(&parsed, &hosts, &hosts_size, error);
	if (status == 0)
		status = parse_hosts(&parsed, hosts, hosts_size, error);
	/* Without an '@', the text may be credentials whose host is missing. */
	if (status != 0 && encrypted && strchr(text, '@') == NULL)
		error_set(
			error, status,
			"the URL is invalid: expected annals://[CREDENTIALS@]HOST:PORT. " WITHHELD);
	if (status == 0)
		status = check_plain_login(&parsed, error);
	if (status == 0 && *rest == '/')
		rest++;
	if (status == 0 && *rest != '\0' && *rest != '?')
		status = error_set(
			error, -EINVAL,
			"invalid cluster URL: unexpected '/%.*s' after the addresses; expected %s",
			(int)strcspn(rest, "?"), rest, SHAPE);
	if (status == 0 && *rest == '?')
		status = parse_options(&parsed, rest + 1, error);
	if (status == 0)
		status = check_encryption(&parsed, error);
	if (status == 0)
		status = check_credentials(&parsed, error);
	if (status != 0) {
		error_prefix(error, "URL");
		return status;
	}
	*uri = parsed;
	return 0;
}

/* An '@' after the first '?' may end a password that contains a '?', and any part of the URL may belong to that password. */
static bool is_ambiguous(const char *text)
{
	const char *question = strchr(text, '?');

	return question != NULL && strchr(question, '@') != NULL;
}

/* Returns whether a mistyped separator may have put the secret option `name` into another part of the URL. */
static bool has_stray(const char *text, const char *name)
{
	const char *question = strchrnul(text, '?'), *path_end = text;

	for (const char *at = strstr(text, name); at != NULL; at = strstr(at + 1, name)) {
		bool has_value = at[strlen(name)] == '=';

		if (at > question && (at == question + 1 || at[-1] == '&') &&
		    strncmp(at, "token_file=", strlen("token_file=")) == 0)
			path_end = strchrnul(at, '&');
		if (at < path_end && !has_value)
			continue;
		if (at < question ? has_value : !has_value || (at != question + 1 && at[-1] != '&'))
			return true;
	}
	return false;
}

int uri_parse(const char *text, struct uri *uri, struct error *error)
{
	ASSERT(uri != NULL);
	if (text == NULL)
		return error_set(error, -EINVAL,
				 "the URL is NULL; expected one such as annal://127.0.0.1:7001");
	struct span trimmed = text_bare(span_of_string(text));
	char *bare = memory_alloc(trimmed.size + 1);

	memcpy(bare, trimmed.data, trimmed.size);
	bare[trimmed.size] = '\0';
	int status = parse_bare(bare, uri, error);

	if (status != 0 &&
	    (is_ambiguous(bare) || has_stray(bare, "password") || has_stray(bare, "token")))
		error_set(error, status, "URL: " SHAPE " is expected. " WITHHELD);
	memory_free(bare);
	return status;
}

bool uri_exposes_secret_to(const struct uri *uri, const struct address *address)
{
	return !uri->encrypted &&
	       (uri->password[0] != '\0' || uri->token[0] != '\0' || uri->token_file[0] != '\0') &&
	       !address_is_loopback(address);
}
