#include "tests/clients/c/consumers.h"

#include "base/assert.h"
#include "tests/clients/c/process.h"
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define CONSUMERS_MAX 8

static struct consumer {
	struct process process;
	json_t *request, *calls, *erased;
	char stream[1100];
	atomic_bool running;
	enum annal_code code;
} consumers[CONSUMERS_MAX];
static size_t count;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* for `calls` and `erased` */

static const char *text(const struct consumer *consumer, const char *name)
{
	return json_string_value(json_object_get(consumer->request, name));
}

static bool handle(void *arg, const struct annal_event *event, bool erased, const char **stream,
		   struct annal_new_event *output)
{
	struct consumer *consumer = arg;
	json_t *data = json_loadb(event->data.data, event->data.size, JSON_DECODE_ANY, NULL);
	bool fails = json_equal(data, json_object_get(consumer->request, "fail_at"));
	const char *name = event->stream.data, *dash = memchr(name, '-', event->stream.size);

	if (json_equal(data, json_object_get(consumer->request, "stop_at")))
		consumer->process.stopping = true;
	pthread_mutex_lock(&lock);
	json_array_append_new(consumer->calls, data != NULL ? data : json_null());
	json_array_append_new(consumer->erased, json_boolean(erased));
	pthread_mutex_unlock(&lock);
	usleep(1000 *
	       (useconds_t)json_integer_value(json_object_get(consumer->request, "sleep_ms")));
	if (text(consumer, "type") != NULL && dash != NULL) {
		snprintf(consumer->stream, sizeof consumer->stream, "%s%.*s",
			 text(consumer, "category"), (int)(name + event->stream.size - dash), dash);
		*stream = consumer->stream;
		*output = (struct annal_new_event){.type = text(consumer, "type"),
						   .data = event->data};
	}
	return !fails;
}

static void *run(void *arg)
{
	struct consumer *consumer = arg;

	consumer->code = process_run(&consumer->process);
	consumer->running = false;
	return NULL;
}

void consumers_start(const char *url, json_t *request, struct annal_query query)
{
	json_int_t claim_ms = json_integer_value(json_object_get(request, "claim_ms"));
	pthread_t thread;

	ASSERT(count < CONSUMERS_MAX);
	struct consumer *consumer = &consumers[count++];

	*consumer = (struct consumer){
		.request = request, .calls = json_array(), .erased = json_array(), .running = true};
	consumer->process = (struct process){.url = url,
					     .name = text(consumer, "name"),
					     .query = query,
					     .claim_ms = claim_ms > 0 ? (uint32_t)claim_ms : 10000,
					     .handle = handle,
					     .arg = consumer};
	int status = pthread_create(&thread, NULL, run, consumer);

	ASSERT(status == 0);
	pthread_detach(thread);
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
	json_t *report = json_pack("{s:o, s:o, s:b, s:o}", "calls", json_deep_copy(consumer->calls),
				   "erased", json_deep_copy(consumer->erased), "running", running,
				   "error", running ? json_null() : error_of(consumer));

	pthread_mutex_unlock(&lock);
	return report;
}

void consumers_stop(void)
{
	for (size_t i = 0; i < count; i++)
		consumers[i].process.stopping = true;
	for (size_t i = 0; i < count; i++)
		while (consumers[i].running)
			usleep(10000);
}
