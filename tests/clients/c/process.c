/*
 * An event's output is appended together with the consumer's checkpoint, on the condition that the
 * checkpoint has not moved. If two programs handle the same event, one is rejected and resumes from
 * the stored position. The output's ID is derived from its cause, so a replay stores it only once.
 *
 *   claim --> subscribe after the checkpoint --> handle each event
 *     ^                                                 |
 *     +--the checkpoint was moved, or the claim lost----+
 *
 * A second thread renews the claim with its own client, so a handler can take any amount of time.
 */
#include "tests/clients/c/process.h"

#include <jansson.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define REST_MS  100
#define STORE_MS 1000 /* the longest time for which progress without output stays unstored */

struct worker {
	struct process *process;
	struct annal_client *client, *keeper;
	char holder[ANNAL_ID_TEXT_BYTES];
	atomic_bool keeping;
	uint64_t epoch;
	uint64_t stored; /* the checkpoint, as far as this program knows */
	uint64_t done;   /* the last position that needs no handling */
	int64_t stored_ms, verified_ms;
};

static int64_t now_ms(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static bool goes_on(const struct worker *worker)
{
	return !worker->process->stopping && worker->process->failed_at == 0;
}

static bool is_temporary(enum annal_code code)
{
	return code == ANNAL_NO_LEADER || code == ANNAL_TIMEOUT || code == ANNAL_OVERLOADED ||
	       code == ANNAL_NOT_READY || code == ANNAL_SHUTTING_DOWN || code == ANNAL_UNREACHABLE;
}

/* ---- the claim and the checkpoint ---- */

static enum annal_code claim(struct worker *worker, struct annal_client *client,
			     struct annal_claim *claimed)
{
	const struct process *process = worker->process;

	return annal_claim(client, process->name, worker->holder, process->claim_ms, claimed);
}

/* Errors need no handling here: the worker meets them too, in verify(). */
static void *keep_claim(void *arg)
{
	struct worker *worker = arg;
	struct annal_claim claimed;

	while (worker->keeping) {
		annal_poll(worker->keeper,
			   worker->process->claim_ms / 3); /* an interruptible sleep */
		if (worker->keeping)
			(void)claim(worker, worker->keeper, &claimed);
	}
	return NULL;
}

/* Checks, at intervals, that the claim is still held and that nobody has moved the checkpoint. */
static enum annal_code verify(struct worker *worker)
{
	struct annal_claim claimed;

	if (now_ms() - worker->verified_ms < worker->process->claim_ms / 3)
		return ANNAL_OK;
	enum annal_code code = claim(worker, worker->client, &claimed);

	worker->verified_ms = now_ms();
	if (code != ANNAL_OK)
		return is_temporary(code) ? ANNAL_OK : code;
	worker->epoch = claimed.epoch;
	return claimed.position == worker->stored ? ANNAL_OK : ANNAL_CHECKPOINT_CONFLICT;
}

static enum annal_code store(struct worker *worker)
{
	const struct annal_checkpoint checkpoint = {worker->process->name, worker->done,
						    worker->epoch};
	enum annal_code code = ANNAL_OK;

	if (worker->done > worker->stored)
		code = annal_checkpoint_put(worker->client, &checkpoint, &worker->stored);
	if (code == ANNAL_OK)
		worker->stored = worker->done;
	worker->stored_ms = now_ms();
	return code;
}

/* ---- one event ---- */

/* Returns metadata that links an output to its cause. The caller frees it. */
static char *metadata_of(const struct annal_event *cause)
{
	json_t *known = json_loadb(cause->metadata.data, cause->metadata.size, 0, NULL);
	const char *correlation = json_string_value(json_object_get(known, "correlation_id"));
	char id[ANNAL_ID_TEXT_BYTES];

	annal_id_format(cause->id, id);
	json_t *metadata = json_pack("{s:s, s:s}", "correlation_id",
				     correlation != NULL ? correlation : id, "causation_id", id);
	char *text = json_dumps(metadata, JSON_COMPACT);

	json_decref(metadata);
	json_decref(known);
	return text;
}

/* Appends the output and the checkpoint atomically. */
static enum annal_code append(struct worker *worker, const struct annal_event *cause,
			      const char *stream, struct annal_new_event output)
{
	char name[1100], *metadata = metadata_of(cause);
	uint8_t id[ANNAL_ID_BYTES];
	struct annal_append_result result;
	const struct annal_write write = {.stream = stream, .events = &output, .events_count = 1};
	const struct annal_checkpoint checkpoint = {worker->process->name, cause->position,
						    worker->epoch};
	const struct annal_append whole = {
		.writes = &write, .writes_count = 1, .checkpoint = &checkpoint};
	const struct annal_append_options options = {.size = sizeof options,
						     .if_position = &worker->stored};

	snprintf(name, sizeof name, "%s/0", worker->process->name);
	annal_id_from_name(cause->id, name, id);
	output.id = id;
	output.metadata = annal_text(metadata);
	enum annal_code code = annal_append_with(worker->client, &whole, &options, &result);

	free(metadata);
	/* A duplicate, or a conflicting ID, means that the event was handled before. */
	if (code == ANNAL_OK && !result.duplicate)
		worker->stored = checkpoint.position;
	return code == ANNAL_EVENT_ID_CONFLICT ? ANNAL_OK : code;
}

static enum annal_code handle(struct worker *worker, const struct annal_event *event, bool erased)
{
	struct process *process = worker->process;
	struct annal_new_event output = {0};
	const char *stream = NULL;
	uint64_t position = event->position;

	if (!process->handle(process->arg, event, erased, &stream, &output)) {
		process->failed_at = position;
		fprintf(stderr, "%s: failed at position %llu of stream %.*s\n", process->name,
			(unsigned long long)position, (int)event->stream.size,
			(const char *)event->stream.data);
		return ANNAL_OK;
	}
	enum annal_code code = stream != NULL ? append(worker, event, stream, output) : ANNAL_OK;

	if (code == ANNAL_OK)
		worker->done = position;
	return code;
}

/* ---- the loop ---- */

static enum annal_code take_items(struct worker *worker, struct annal_subscription *subscription)
{
	enum annal_code code = ANNAL_OK;
	struct annal_item item;

	while (code == ANNAL_OK && goes_on(worker)) {
		code = annal_subscription_next(subscription, REST_MS, &item);
		if (code == ANNAL_OK && item.kind == ANNAL_ITEM_EVENT)
			code = handle(worker, &item.event,
				      annal_subscription_is_erased(subscription, item.position));
		else if (code == ANNAL_OK && item.position > worker->done)
			worker->done = item.position;
		if (code == ANNAL_OK && (item.kind == ANNAL_ITEM_NONE || !goes_on(worker) ||
					 now_ms() - worker->stored_ms >= STORE_MS))
			code = store(worker);
		if (code == ANNAL_OK)
			code = verify(worker);
	}
	return code == ANNAL_OK ? store(worker) : code;
}

static enum annal_code follow(struct worker *worker)
{
	struct annal_subscription *subscription;
	struct annal_claim claimed;
	pthread_t keeper;
	const struct process *process = worker->process;
	enum annal_code code = annal_claim_query(worker->client, process->name, worker->holder,
						 process->claim_ms, &process->query, 0, &claimed);

	if (code != ANNAL_OK)
		return code;
	const struct annal_subscribe subscribe = {.query = &worker->process->query,
						  .after = claimed.position};

	worker->epoch = claimed.epoch;
	worker->stored = worker->done = claimed.position;
	code = annal_subscribe(worker->client, &subscribe, &subscription);
	if (code != ANNAL_OK)
		return code;
	worker->keeping = true;
	if (pthread_create(&keeper, NULL, keep_claim, worker) != 0)
		abort();
	code = take_items(worker, subscription);
	worker->keeping = false;
	annal_client_wake(worker->keeper);
	pthread_join(keeper, NULL);
	annal_subscription_free(subscription);
	return code;
}

enum annal_code process_run(struct process *process)
{
	struct worker worker = {.process = process,
				.client = annal_client_new(process->url, NULL, 0),
				.keeper = annal_client_new(process->url, NULL, 0)};
	enum annal_code code = worker.client != NULL ? ANNAL_OK : ANNAL_INVALID_ARGUMENT;
	uint8_t id[ANNAL_ID_BYTES];

	annal_new_id(id);
	annal_id_format(id, worker.holder);
	while (code == ANNAL_OK && goes_on(&worker)) {
		code = follow(&worker);
		if (is_temporary(code))
			fprintf(stderr, "%s: %s\n", process->name,
				annal_client_error(worker.client)->message);
		if (is_temporary(code) || code == ANNAL_CLAIM_HELD ||
		    code == ANNAL_CHECKPOINT_CONFLICT || code == ANNAL_OTHER_STORE) {
			code = ANNAL_OK;
			usleep(REST_MS * 1000);
		}
	}
	if (worker.epoch > 0)
		(void)annal_release(worker.client, process->name, worker.holder);
	annal_client_free(worker.keeper);
	annal_client_free(worker.client);
	return code;
}
