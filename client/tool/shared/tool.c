/* What commands share: how they are interrupted, complain, connect, and which format they print. */
#include "client/tool/shared/tool.h"

#include "base/limits.h"
#include "client/c/same_cluster.h"
#include "client/tool/shared/cell.h"

#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

/* ---- interruption ---- */

volatile sig_atomic_t tool_interrupted;

static void interrupt(int signal_number)
{
	(void)signal_number;
	tool_interrupted = 1;
}

static void catch_interruption(int flags)
{
	const struct sigaction action = {.sa_handler = interrupt,
					 .sa_flags = (int)SA_RESETHAND | flags};
	struct sigaction hangup;

	tool_interrupted = 0;
	sigaction(SIGINT, &action, NULL);
	sigaction(SIGTERM, &action, NULL);
	/* A closed terminal interrupts, too, unless nohup has made the signal ignored. */
	if (sigaction(SIGHUP, NULL, &hangup) == 0 && hangup.sa_handler == SIG_DFL)
		sigaction(SIGHUP, &action, NULL);
}

void tool_catch_interruption(void)
{
	catch_interruption(0);
}

void tool_catch_interruption_after_writes(void)
{
	catch_interruption(SA_RESTART);
}

/* ---- errors ---- */

void tool_complain(const char *format, ...)
{
	char message[4096];
	struct buffer visible;
	va_list args;

	va_start(args, format);
	vsnprintf(message, sizeof message, format, args);
	va_end(args);
	buffer_init(&visible);
	buffer_append(&visible, "annal: ", strlen("annal: "));
	visible_append(&visible, span_of_string(message));
	buffer_append(&visible, "\n", 1);
	fwrite(visible.data, 1, visible.size, stderr);
	buffer_close(&visible);
}

enum tool_exit tool_exit_for(enum annal_code code)
{
	switch (code) {
	case ANNAL_OK:
		return TOOL_DONE;
	case ANNAL_UNREACHABLE:
	case ANNAL_NO_LEADER:
	case ANNAL_TIMEOUT:
	case ANNAL_OVERLOADED:
	case ANNAL_NOT_READY:
	case ANNAL_SHUTTING_DOWN:
		return TOOL_UNREACHABLE;
	case ANNAL_INVALID_ARGUMENT:
		return TOOL_USAGE;
	default:
		return TOOL_REFUSED;
	}
}

static void describe_expectation(struct annal_expect expect, char text[32])
{
	static const char *const names[] = {[ANNAL_EXPECT_ANY] = "any",
					    [ANNAL_EXPECT_NO_STREAM] = "no_stream",
					    [ANNAL_EXPECT_STREAM_EXISTS] = "stream_exists"};

	if (expect.kind == ANNAL_EXPECT_VERSION)
		snprintf(text, 32, "version %" PRIu64, expect.version);
	else
		snprintf(text, 32, "%s", names[expect.kind]);
}

void tool_list_violations(const struct annal_error *error)
{
	char expected[32];

	for (size_t i = 0; i < error->violations_count; i++) {
		const struct annal_violation *violation = &error->violations[i];

		describe_expectation(violation->expect, expected);
		tool_complain("  stream %.*s: expected %s, but the stream is at version %" PRIu64
			      " (%.*s)",
			      (int)violation->stream.size, (const char *)violation->stream.data,
			      expected, violation->actual, (int)violation->state.size,
			      (const char *)violation->state.data);
	}
}

void tool_explain(const struct annal_error *error)
{
	if (error->violations_count > 1) /* the message describes only the first */
		tool_list_violations(error);
	if (error->code == ANNAL_CHECKPOINT_CONFLICT)
		tool_complain("  the stored checkpoint is at position %" PRIu64
			      " with epoch %" PRIu64,
			      error->position, error->epoch);
	if (error->outcome_unknown)
		tool_complain("  the outcome is unknown, and the request may still take effect");
}

enum tool_exit tool_failed(struct annal_client *client, const char *what)
{
	const struct annal_error *error = annal_client_error(client);

	tool_complain("%s: %s: %s", what, annal_code_name(error->code), error->message);
	tool_explain(error);
	return error->outcome_unknown ? TOOL_UNREACHABLE : tool_exit_for(error->code);
}

void tool_copy_text(char *into, size_t size, struct annal_bytes text)
{
	snprintf(into, size, "%.*s", (int)(text.size < size ? text.size : size - 1),
		 text.size > 0 ? (const char *)text.data : "");
}

enum tool_format tool_format(const struct tool *tool)
{
	if (tool->format != TOOL_FORMAT_AUTO)
		return tool->format;
	return isatty(STDOUT_FILENO) ? TOOL_FORMAT_TABLE : TOOL_FORMAT_NDJSON;
}

/* "annals://USER:PASSWORD@…" */
static bool logs_in_by_password(const char *url)
{
	const char *scheme = strstr(url, "://"), *at = strrchr(url, '@');
	const char *colon = scheme != NULL ? strchr(scheme + 3, ':') : NULL;

	return colon != NULL && at != NULL && colon < at;
}

/* Returns the URL's timeout_ms, or 0 if it has none. annal_client_new() rejects an invalid value. */
static uint32_t url_timeout_ms(const char *url)
{
	static const char name[] = "timeout_ms=";
	unsigned long found = 0;

	for (const char *at = strchr(url, '?'); at != NULL; at = strchr(at + 1, '&'))
		if (strncmp(at + 1, name, sizeof name - 1) == 0)
			found = strtoul(at + sizeof name, NULL, 10);
	return (uint32_t)MIN(found, LIMIT_TIMEOUT_MS_MAX);
}

uint32_t tool_timeout_ms(const struct tool *tool)
{
	if (tool->timeout_ms > 0 || tool->command->timeout_ms == 0)
		return tool->timeout_ms;
	return MAX(tool->command->timeout_ms, url_timeout_ms(tool->url));
}

/*
 * Returns a timeout that replaces a short default, or 0. The URL can ask for more time, and so does a password, which a node
 * checks slowly and at a low priority.
 */
static uint32_t longer_timeout_ms(const struct tool *tool, const char *url, const char *options)
{
	uint32_t usual =
		strstr(options, TOOL_SOON) != NULL ? TOOL_SOON_MS : tool->command->timeout_ms;
	uint32_t least =
		MAX(url_timeout_ms(url), logs_in_by_password(url) ? LIMIT_TIMEOUT_MS_DEFAULT : 0);

	return tool->timeout_ms == 0 && usual > 0 && least > usual ? least : 0;
}

struct annal_client *tool_connect(const struct tool *tool, const char *url, const char *options)
{
	char message[512], whole[12288], timeout[32] = "", longer[32] = "";
	const char *separator = strchr(url, '?') == NULL ? "?" : "&";
	uint32_t timeout_ms = tool_timeout_ms(tool),
		 longer_ms = longer_timeout_ms(tool, url, options);

	if (timeout_ms > 0)
		snprintf(timeout, sizeof timeout, "&timeout_ms=%u", timeout_ms);
	if (longer_ms > 0)
		snprintf(longer, sizeof longer, "&timeout_ms=%u", longer_ms);
	int size = snprintf(whole, sizeof whole, "%s%sclient=annal-%s%s%s%s%s", url, separator,
			    tool->command->name, timeout, options[0] != '\0' ? "&" : "", options,
			    longer);

	if (size < 0 || (size_t)size >= sizeof whole) {
		tool_complain("the URL is longer than 12,000 bytes");
		return NULL;
	}
	struct annal_client *client = annal_client_new(whole, message, sizeof message);

	if (client == NULL)
		tool_complain("%s", message);
	return client;
}

struct span tool_url_addresses(const struct tool *tool)
{
	const char *scheme = strstr(tool->url, "://");
	const char *first = scheme != NULL ? scheme + 3 : tool->url;
	const char *end = first + strcspn(first, "/?");
	const char *login = memrchr(first, '@', (size_t)(end - first));

	if (login != NULL)
		first = login + 1;
	return span_of(first, (size_t)(end - first));
}

bool tool_next_address(struct span *addresses, char address[ANNAL_ADDRESS_BYTES])
{
	if (addresses->size == 0)
		return false;
	const char *first = (const char *)addresses->data;
	size_t size = strcspn(first, ",/?"), taken = MIN(size + 1, addresses->size);

	snprintf(address, ANNAL_ADDRESS_BYTES, "%.*s", (int)size, first);
	*addresses = span_of(first + taken, addresses->size - taken);
	return true;
}

struct annal_client *tool_connect_to_any_cluster(const struct tool *tool, const char *address,
						 const char *options)
{
	const char *first = (const char *)tool_url_addresses(tool).data;
	struct buffer url = {0};

	buffer_append_format(&url, "%.*s%s%s", (int)(first - tool->url), tool->url, address,
			     first + strcspn(first, "?"));
	buffer_append(&url, "", 1);
	struct annal_client *client = tool_connect(tool, (const char *)url.data, options);

	buffer_close(&url);
	return client;
}

struct annal_client *tool_connect_to(const struct tool *tool, const char *address,
				     const char *options)
{
	struct annal_client *client = tool_connect_to_any_cluster(tool, address, options);

	if (client != NULL && tool->client != NULL)
		client_keep_to_cluster_of(client, tool->client);
	return client;
}

enum annal_code tool_iterate(struct annal_client *client, const struct annal_read *read,
			     bool skip_erased, struct annal_iterator **iterator,
			     const struct annal_event **event)
{
	const struct annal_read_options options = {
		.size = sizeof options, .marks = true, .skip_erased = skip_erased};

	*iterator = annal_iterate_with(client, read, &options);
	return *iterator != NULL ? annal_iterator_next(*iterator, event)
				 : annal_client_error(client)->code;
}
