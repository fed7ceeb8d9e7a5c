/*
 * A worker of a consumer group:
 *
 *   fetch --> call the handler for each event --> acknowledge, and release the rest
 *     ^                                                        |
 *     +--------------------------------------------------------+
 *
 * - If an event fails, the failure is reported at once, and the later events of its key are skipped.
 * - If the lease is lost, the rest of the batch is abandoned.
 * - If the cluster is unavailable, the request is repeated with a warning, without calling the handler again.
 * - If a fetch or an append times out, the next attempt gets twice the time, because it may be too large for the link.
 * - Any other error ends the worker, after it has tried to acknowledge what is done and to report the error.
 *
 * Only a fetch can be interrupted. At all other times an interrupt stays pending, so that the current event is finished and
 * acknowledged first.
 */
#include "client/c/group_lease.h"

#include "base/clock.h"
#include "base/text.h"
#include "base/visible.h"
#include "client/c/require.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/param.h>

#define FETCH_WAIT_MS 5000u
#define PAUSE_MS      1000         /* between the starts of two attempts that fail */
#define BATCH_NS      1000000000LL /* the work that a fetch aims for */
#define LIMIT_GROWTH  10
#define DOUBLINGS_MAX 6u /* of a timeout */

struct worker {
	struct annal_client *client;
	annal_group_handler *handler;
	void *arg;
	struct annal_group_options options;
	struct annal_group_fetch fetch;
	struct group_batch batch;
	struct group_lease lease;
	struct buffer failed_keys; /* uint64_t, of this batch */
	uint32_t fetch_timeouts;   /* since the group was last idle */
	bool is_lost;              /* the lease of this batch */
	bool is_stopping;
	char stop_reason[LIMIT_GROUP_REASON_BYTES + 1]; /* empty: there is nothing to report */
};

/* ---- warnings, pauses and stopping ---- */

__attribute__((format(printf, 2, 3))) static void warn(const struct worker *worker,
						       const char *format, ...)
{
	char text[2048], message[4096];
	struct buffer visible = {0};
	va_list args;

	va_start(args, format);
	vsnprintf(text, sizeof text, format, args);
	va_end(args);
	snprintf(message, sizeof message, "group '%s' %s", worker->fetch.group, text);
	visible_append(&visible, span_of_string(message));
	buffer_append(&visible, "", 1);
	if (worker->options.warn != NULL)
		worker->options.warn(worker->arg, (const char *)visible.data);
	else
		fprintf(stderr, "annal: %s\n", (const char *)visible.data);
	buffer_close(&visible);
}

static void warn_of_event(const struct worker *worker, const char *what,
			  const struct annal_delivery *delivery, const char *why)
{
	const struct annal_event *event = &delivery->event;
	char type[256], stream[512];

	text_copy_name(decode_span(event->type), type, sizeof type);
	text_copy_name(decode_span(event->stream), stream, sizeof stream);
	warn(worker,
	     "%s on %s at position %" PRIu64 " (stream %s, version %" PRIu64 "), attempt %" PRIu64
	     ": %s",
	     what, type, event->position, stream, event->version, delivery->attempt, why);
}

static bool is_stopping(struct worker *worker)
{
	worker->is_stopping |= wake_take_deferred(&worker->client->wake);
	return worker->is_stopping;
}

/* Call it after a request has failed. Returns whether to repeat the request; if so, it has warned and paused. */
static bool should_retry(struct worker *worker, int64_t started_ms)
{
	struct annal_client *client = worker->client;
	int64_t left_ms;

	if (!client_error_is_temporary(client) || is_stopping(worker))
		return false;
	warn(worker, "is waiting for the cluster: %s: %s",
	     annal_code_name(client->error.public.code), client->error.public.message);
	while ((left_ms = started_ms + PAUSE_MS - clock_monotonic_ms()) > 0 && !is_stopping(worker))
		client_turn(client, left_ms);
	return true;
}

/* Returns the timeout for a request after that many attempts have timed out. */
static uint32_t timeout_after(const struct worker *worker, uint32_t timeouts)
{
	uint64_t usual_ms = worker->client->options.timeout_ms;

	return (uint32_t)MIN(usual_ms << MIN(timeouts, DOUBLINGS_MAX), LIMIT_TIMEOUT_MS_MAX);
}

/* Sends the pending acknowledgments until the cluster confirms them. */
static enum annal_code confirm(struct worker *worker, const struct annal_group_failure *failure,
			       bool release)
{
	enum annal_code code;
	int64_t started_ms;

	do {
		started_ms = clock_monotonic_ms();
		code = group_lease_send(&worker->lease, worker->client, failure, release);
	} while (code != ANNAL_OK && should_retry(worker, started_ms));
	return code;
}

/* ---- one event ---- */

static void lose_lease(struct worker *worker, const struct annal_delivery *delivery)
{
	worker->is_lost = true;
	warn_of_event(worker, "lost its lease", delivery,
		      "the lease has expired, or the group was reset or deleted");
}

/* Copies as much of the reason as the node accepts. */
static void copy_reason(const char *reason, char into[LIMIT_GROUP_REASON_BYTES + 1])
{
	struct span text = span_of(reason, strnlen(reason, LIMIT_GROUP_REASON_BYTES));

	while (text.size > 0 && (text.data[text.size] & 0xc0) == 0x80)
		text.size--;
	if (text_is_utf8(text))
		snprintf(into, LIMIT_GROUP_REASON_BYTES + 1, "%.*s", (int)text.size, reason);
	else
		text_copy_printable(text, into, LIMIT_GROUP_REASON_BYTES + 1);
}

static enum annal_code report_failure(struct worker *worker, const struct annal_delivery *delivery,
				      const char *reason, bool park)
{
	char stored[LIMIT_GROUP_REASON_BYTES + 1];
	const struct annal_group_failure failure = {
		.position = delivery->event.position, .reason = stored, .park = park};

	copy_reason(reason, stored);
	buffer_append(&worker->failed_keys, &delivery->key, sizeof delivery->key);
	return confirm(worker, &failure, false);
}

/* Counts the client's error as a failed attempt. Only its code is stored, because the message may contain personal data. */
static enum annal_code reject_output(struct worker *worker, const struct annal_delivery *delivery)
{
	const struct annal_error *error = &worker->client->error.public;
	const char *code = annal_code_name(error->code);
	char why[sizeof error->message + 64];

	snprintf(why, sizeof why, "cannot append its output: %s: %s", code, error->message);
	warn_of_event(worker, "failed", delivery, why);
	return report_failure(worker, delivery, code, false);
}

/* Returns whether the error of an append would occur for every event. */
static bool ends_worker(const struct annal_client *client)
{
	enum annal_code code = client->error.public.code;

	return client_error_is_temporary(client) || code == ANNAL_UNAUTHENTICATED ||
	       code == ANNAL_ACCESS_DENIED || code == ANNAL_UNKNOWN_METHOD ||
	       code == ANNAL_BAD_ANSWER || code == ANNAL_MISUSE;
}

static enum annal_code append_output(struct worker *worker, const struct annal_delivery *delivery,
				     const struct annal_append *append)
{
	const char *problem = wire_append_problem(append);
	uint64_t position = delivery->event.position;
	struct group_output output;
	uint32_t timeouts = 0;
	enum annal_code code;
	int64_t started_ms;

	if (problem != NULL) {
		client_fail(worker->client, ANNAL_INVALID_ARGUMENT, "%s", problem);
		return reject_output(worker, delivery);
	}
	code = worker->lease.is_unconfirmed ? confirm(worker, NULL, false) : ANNAL_OK;
	if (code != ANNAL_OK)
		return code;
	group_output_init(&output, append, worker->fetch.group, &delivery->event);
	do {
		started_ms = clock_monotonic_ms();
		if (append->timeout_ms == 0)
			output.append.timeout_ms = timeout_after(worker, timeouts);
		code = group_lease_append(&worker->lease, worker->client, &output.append, position);
		timeouts += code == ANNAL_TIMEOUT;
	} while (code != ANNAL_OK && should_retry(worker, started_ms));
	/* A derived ID that conflicts means that the event was handled before, with other output. */
	bool was_handled = code == ANNAL_EVENT_ID_CONFLICT && !output.has_own_ids;

	group_output_close(&output);
	if (was_handled)
		group_lease_add_done(&worker->lease, position);
	else if (code == ANNAL_LEASE_LOST)
		lose_lease(worker, delivery);
	else if (code != ANNAL_OK)
		return ends_worker(worker->client) ? code : reject_output(worker, delivery);
	return ANNAL_OK;
}

static enum annal_code handle(struct worker *worker, struct annal_delivery *delivery)
{
	struct annal_append out = {0};

	group_lease_enter_handler(&worker->lease, delivery->event.position);
	enum annal_verdict verdict = worker->handler(worker->arg, &delivery->event, &out);

	group_lease_leave_handler(&worker->lease);
	const char *reason = delivery->reason != NULL ? delivery->reason : "the handler failed";

	if (verdict == ANNAL_STOP) {
		worker->is_stopping = true;
		if (delivery->reason != NULL)
			copy_reason(delivery->reason, worker->stop_reason);
	} else if (verdict != ANNAL_ACK) {
		warn_of_event(worker, "failed", delivery, reason);
		return report_failure(worker, delivery, reason, verdict == ANNAL_PARK);
	} else if (worker->lease.held == 0) {
		lose_lease(worker, delivery);
	} else if (out.writes_count > 0 || out.checkpoint != NULL) {
		return append_output(worker, delivery, &out);
	} else {
		group_lease_add_done(&worker->lease, delivery->event.position);
	}
	return ANNAL_OK;
}

/* ---- one batch ---- */

static bool has_failed(const struct worker *worker, uint64_t key)
{
	const uint64_t *keys = (const void *)worker->failed_keys.data;

	for (size_t i = 0; i < worker->failed_keys.size / sizeof *keys; i++)
		if (keys[i] == key)
			return true;
	return false;
}

static void adapt_limit(struct worker *worker, int64_t handled, int64_t elapsed_ns)
{
	int64_t limit = handled * BATCH_NS / (elapsed_ns + 1);
	int64_t most = (int64_t)worker->fetch.limit * LIMIT_GROWTH;

	if (most > LIMIT_GROUP_FETCH_EVENTS)
		most = LIMIT_GROUP_FETCH_EVENTS;
	worker->fetch.limit = (uint32_t)(limit < 1 ? 1 : limit < most ? limit : most);
}

static enum annal_code handle_events(struct worker *worker)
{
	int64_t started_ns = clock_monotonic_ns(), elapsed_ns = 0, handled = 0;
	enum annal_code code = ANNAL_OK;

	buffer_clear(&worker->failed_keys);
	worker->is_lost = false;
	for (size_t i = 0; i < worker->batch.public.count; i++) {
		struct annal_delivery *delivery = &worker->batch.deliveries[i];

		if (has_failed(worker, delivery->key))
			continue;
		if (group_lease_is_due(&worker->lease))
			code = confirm(worker, NULL, false);
		if (code != ANNAL_OK || is_stopping(worker))
			break;
		if (worker->lease.held == 0)
			lose_lease(worker, delivery);
		else
			code = handle(worker, delivery);
		handled++;
		elapsed_ns = clock_monotonic_ns() - started_ns;
		if (code != ANNAL_OK || worker->is_lost || worker->is_stopping ||
		    group_lease_is_overdue(&worker->lease))
			break;
	}
	adapt_limit(worker, handled, elapsed_ns);
	return code;
}

/* Acknowledges what is done and releases the rest. An earlier error, given as `code`, takes precedence. */
static enum annal_code end_lease(struct worker *worker, enum annal_code code)
{
	struct annal_client *client = worker->client;

	if (code != ANNAL_OK) {
		struct decode_error error = client_take_error(client);

		(void)group_lease_send(&worker->lease, client, NULL, true);
		client_restore_error(client, &error);
		return code;
	}
	code = confirm(worker, NULL, true);
	if (code == ANNAL_OK || !client_error_is_temporary(client) || worker->lease.done.size > 0)
		return code;
	/* The worker is stopping, and no finished work is at stake. */
	warn(worker, "could not release its lease, which will expire: %s: %s",
	     annal_code_name(code), client->error.public.message);
	return ANNAL_OK;
}

/* Handles the error of a fetch, which may have leased events all the same. Returns ANNAL_OK unless the error is permanent. */
static enum annal_code recover_from_fetch(struct worker *worker, int64_t started_ms)
{
	const struct annal_error *error = &worker->client->error.public;
	bool may_hold_events = error->outcome_unknown;
	enum annal_code code = error->code;

	worker->is_stopping |= code == ANNAL_INTERRUPTED;
	if (code == ANNAL_INTERRUPTED || client_error_is_temporary(worker->client)) {
		code = ANNAL_OK;
		(void)should_retry(worker, started_ms);
	}
	return may_hold_events ? end_lease(worker, code) : code;
}

static enum annal_code fetch_and_handle(struct worker *worker)
{
	struct annal_client *client = worker->client;
	int64_t started_ms = clock_monotonic_ms();

	client->wake.defers_interrupt = false;
	enum annal_code code =
		group_batch_fetch(client, &worker->fetch,
				  timeout_after(worker, worker->fetch_timeouts), &worker->batch);

	client->wake.defers_interrupt = true;
	worker->fetch_timeouts += code == ANNAL_TIMEOUT;
	if (code == ANNAL_OK && worker->batch.public.count == 0)
		worker->fetch_timeouts = 0;
	/* A fetch that does not wait has a shorter timeout, so an unreachable cluster is reported sooner. */
	worker->fetch.wait_ms = code == ANNAL_OK ? FETCH_WAIT_MS : 0;
	group_lease_begin(&worker->lease, &worker->batch.public);
	if (code != ANNAL_OK)
		return recover_from_fetch(worker, started_ms);
	if (worker->lease.held > 0)
		code = handle_events(worker);
	return worker->lease.held > 0 ? end_lease(worker, code) : code;
}

/* Tells operators why the worker ends. An error's message is left out, because it may contain personal data. */
static void report_stop(struct worker *worker, enum annal_code code)
{
	const struct annal_group_ack ack = {.group = worker->fetch.group, .lease = "stopped"};
	struct annal_client *client = worker->client;

	if (code != ANNAL_OK && !client_error_is_temporary(client))
		snprintf(worker->stop_reason, sizeof worker->stop_reason, "%s%s",
			 annal_code_name(code),
			 code == ANNAL_ACCESS_DENIED ? " (a grant is missing)" : "");
	if (worker->stop_reason[0] == '\0')
		return;
	struct decode_error error = client_take_error(client);

	(void)group_ack_with(client, &ack,
			     (struct group_ack_extras){.stopped = worker->stop_reason}, NULL);
	client_restore_error(client, &error);
}

/* ---- the public functions ---- */

static enum annal_code take_options(struct worker *worker, const struct annal_group_options *given)
{
	if (!call_may_block(worker->client))
		return ANNAL_MISUSE;
	if (worker->client->wake.defers_interrupt)
		return client_fail(
			worker->client, ANNAL_MISUSE,
			"cannot run a consumer group from inside another consumer group's handler");
	if (worker->fetch.group == NULL || worker->handler == NULL)
		return client_fail(worker->client, ANNAL_INVALID_ARGUMENT,
				   "annal_group_run() requires a group name and a handler");
	if (given == NULL)
		return ANNAL_OK;
	if (given->size < sizeof given->size || given->size > sizeof *given)
		return client_fail(worker->client, ANNAL_INVALID_ARGUMENT,
				   "invalid options size %zu: set the size field to sizeof(struct "
				   "annal_group_options)",
				   given->size);
	memcpy(&worker->options, given, given->size);
	worker->fetch.member = worker->options.member;
	return ANNAL_OK;
}

enum annal_code annal_group_run_with(struct annal_client *client, const char *group,
				     annal_group_handler *handler, void *arg,
				     const struct annal_group_options *options)
{
	REQUIRE(client);
	struct worker worker = {.client = client,
				.handler = handler,
				.arg = arg,
				.fetch = {.group = group, .limit = 1}};
	enum annal_code code = take_options(&worker, options);

	if (code == ANNAL_OK)
		code = group_lease_init(&worker.lease, client, group);
	if (code != ANNAL_OK)
		return code;
	while (code == ANNAL_OK && !is_stopping(&worker))
		code = fetch_and_handle(&worker);
	report_stop(&worker, code);
	client->wake.defers_interrupt = false;
	group_lease_close(&worker.lease);
	group_batch_close(&worker.batch);
	buffer_close(&worker.failed_keys);
	return code;
}

enum annal_code annal_group_run(struct annal_client *client, const char *group,
				annal_group_handler *handler, void *arg)
{
	return annal_group_run_with(client, group, handler, arg, NULL);
}
