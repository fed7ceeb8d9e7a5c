#include "tests/clients/c/consumers.h"

#include "base/assert.h"
#include "tests/clients/c/process.h"
#include "tests/clients/c/request.h"
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define CONSUMERS_MAX 8

static struct consumer {
	struct process process;
	struct annal_client *client; /* of a group; NULL for a process */
	struct annal_group group;
	struct annal_write write;
	struct annal_new_event output;
	uint64_t failures;
	json_t *request, *calls, *erased, *attempts;
	char stream[1100], reason[256];
	atomic_bool running;
	enum annal_code code;
} consumers[CONSUMERS_MAX];
static size_t count;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* for `calls`, `erased` and `attempts` */

static void request_stop(struct consumer *consumer)
{
	consumer->process.stopping = true;
	if (consumer->client != NULL)
		annal_client_interrupt(consumer->client);
}

/* Returns the fault that an event asks for in this attempt, or "". */
static const char *fault_of(const json_t *request, const json_t *data, uint64_t attempt)
{
	const json_t *enabled = json_object_get(request, "faults");
	uint64_t times = number(data, "times");

	for (size_t i = 0; i < json_array_size(enabled) && (times == 0 || attempt <= times); i++)
		if (json_equal(json_array_get(enabled, i), json_object_get(data, "fault")))
			return text(data, "fault");
	return "";
}

static enum annal_verdict run_script(struct consumer *consumer,
				     const struct annal_delivery *delivery, const char **stream,
				     struct annal_new_event *output)
{
	const struct annal_event *event = &delivery->event;
	uint64_t fail_times = number(consumer->request, "fail_times");
	json_t *data = json_loadb(event->data.data, event->data.size, JSON_DECODE_ANY, NULL);
	bool fails = json_equal(data, json_object_get(consumer->request, "fail_at")) &&
		     (fail_times == 0 || consumer->failures++ < fail_times);
	bool parks = json_equal(data, json_object_get(consumer->request, "park_at"));
	const char *fault = fault_of(consumer->request, data, delivery->attempt);
	const char *name = event->stream.data, *dash = memchr(name, '-', event->stream.size);

	if (json_equal(data, json_object_get(consumer->request, "stop_at")))
		request_stop(consumer);
	pthread_mutex_lock(&lock);
	json_array_append_new(consumer->calls, data != NULL ? data : json_null());
	json_array_append_new(consumer->erased, json_boolean(delivery->erased));
	json_array_append_new(consumer->attempts, json_integer((json_int_t)delivery->attempt));
	pthread_mutex_unlock(&lock);
	usleep(1000 *
	       (useconds_t)json_integer_value(json_object_get(consumer->request, "sleep_ms")));
	if (strcmp(fault, "crash") == 0)
		raise(SIGKILL);
	while (strcmp(fault, "hang") == 0)
		pause();
	if (strcmp(fault, "slow") == 0)
		usleep(1000 * (useconds_t)number(data, "ms"));
	if (strcmp(fault, "garbage") == 0) {
		*stream = "Garbage-1";
		*output = (struct annal_new_event){.type = "\xff"};
		return ANNAL_ACK;
	}
	fails |= strcmp(fault, "fail") == 0;
	if (text(consumer->request, "type") != NULL && dash != NULL) {
		snprintf(consumer->stream, sizeof consumer->stream, "%s%.*s",
			 text(consumer->request, "category"),
			 (int)(name + event->stream.size - dash), dash);
		*stream = consumer->stream;
		*output = (struct annal_new_event){.type = text(consumer->request, "type"),
						   .data = event->data};
	}
	return parks ? ANNAL_PARK : fails ? ANNAL_RETRY : ANNAL_ACK;
}

static bool handle(void *consumer, const struct annal_event *event, bool erased,
		   const char **stream, struct annal_new_event *output)
{
	const struct annal_delivery delivery = {.event = *event, .erased = erased};

	return run_script(consumer, &delivery, stream, output) == ANNAL_ACK;
}

static enum annal_verdict handle_in_group(void *arg, const struct annal_event *event,
					  struct annal_append *out)
{
	struct annal_delivery *delivery = annal_delivery_of(event);
	struct consumer *consumer = arg;
	struct annal_write *write = &consumer->write;

	*write = (struct annal_write){.events = &consumer->output, .events_count = 1};
	if (json_object_get(consumer->request, "expect") != NULL)
		write->expect = (struct annal_expect){ANNAL_EXPECT_VERSION,
						      number(consumer->request, "expect")};
	enum annal_verdict verdict =
		run_script(consumer, delivery, &write->stream, &consumer->output);

	if (verdict == ANNAL_PARK)
		delivery->reason = "parked by the test";
	if (verdict == ANNAL_RETRY && json_object_get(consumer->request, "faults") != NULL) {
		snprintf(consumer->reason, sizeof consumer->reason, "%.*s", (int)event->type.size,
			 (const char *)event->type.data);
		delivery->reason = consumer->reason;
	}
	out->writes = write;
	out->writes_count = write->stream != NULL;
	return verdict;
}

static enum annal_code run_group(struct consumer *consumer)
{
	enum annal_code code;

	do
		code = annal_group_put(consumer->client, &consumer->group);
	while (code == ANNAL_TIMEOUT || code == ANNAL_NO_LEADER || code == ANNAL_UNREACHABLE);
	if (code != ANNAL_OK)
		return code;
	return annal_group_run(consumer->client, consumer->group.name, handle_in_group, consumer);
}

static void *run(void *arg)
{
	struct consumer *consumer = arg;

	consumer->code =
		consumer->client != NULL ? run_group(consumer) : process_run(&consumer->process);
	consumer->running = false;
	return NULL;
}

static struct consumer *add(const char *url, json_t *request)
{
	ASSERT(count < CONSUMERS_MAX);
	struct consumer *consumer = &consumers[count++];

	*consumer = (struct consumer){.request = request,
				      .calls = json_array(),
				      .erased = json_array(),
				      .attempts = json_array(),
				      .running = true};
	consumer->process = (struct process){.url = url,
					     .name = text(consumer->request, "name"),
					     .claim_ms = 10000,
					     .handle = handle,
					     .arg = consumer};
	return consumer;
}

static void start(struct consumer *consumer)
{
	pthread_t thread;
	int status = pthread_create(&thread, NULL, run, consumer);

	ASSERT(status == 0);
	pthread_detach(thread);
}

void consumers_start(const char *url, json_t *request, struct annal_query query)
{
	struct consumer *consumer = add(url, request);

	consumer->process.query = query;
	start(consumer);
}

void consumers_start_group(const char *url, json_t *request, struct annal_group group)
{
	struct consumer *consumer = add(url, request);

	consumer->group = group;
	consumer->client = annal_client_new(url, NULL, 0);
	ASSERT(consumer->client != NULL);
	start(consumer);
}

static json_t *error_of(const struct consumer *consumer)
{
	if (consumer->process.failed_at > 0)
		return json_pack("{s:s, s:I}", "code", "HANDLER", "position",
				 (json_int_t)consumer->process.failed_at);
	return consumer->code == ANNAL_OK
		       ? json_null()
		       : json_pack("{s:s}", "code", annal_code_name(consumer->code));
}

json_t *consumers_report(const char *name)
{
	const struct consumer *consumer = consumers;

	while (strcmp(consumer->process.name, name) != 0)
		ASSERT(++consumer < consumers + count);
	bool running = consumer->running;

	pthread_mutex_lock(&lock);
	json_t *report = json_pack(
		"{s:o, s:o, s:o, s:b, s:o}", "calls", json_deep_copy(consumer->calls), "erased",
		json_deep_copy(consumer->erased), "attempts", json_deep_copy(consumer->attempts),
		"running", running, "error", running ? json_null() : error_of(consumer));

	pthread_mutex_unlock(&lock);
	return report;
}

void consumers_stop(void)
{
	for (size_t i = 0; i < count; i++)
		request_stop(&consumers[i]);
	for (size_t i = 0; i < count; i++)
		while (consumers[i].running)
			usleep(10000);
}
