/*
 * Sets, moves, cancels, deletes, undeletes and holds timers under the usual faults, instead of the usual programs. The log alone
 * is judged: a firing must follow its own pending timer, and must not be early. At the end, every timer that is due must have
 * fired, and each node must list exactly the others.
 */
#include "base/uuid.h"
#include "storage/format/life.h"
#include "storage/format/system_record.h"
#include "tests/sim/whole/whole_call.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define TIMERS      600u
#define BUSY_TIMERS 8u
#define BURST       40u
#define DAY_S       INT64_C(86400)
#define FAR_S (20 * DAY_S) /* beyond all jumps of a run, but within the error of a wrong clock */
/* Correct clocks are set off by up to 10 s, which can happen between a search and its firings. */
#define SET_BACK_S 20
#define HOLD       "Timer-annal.import"

static struct timer {
	bool is_set, is_deleted;
	int64_t due;
	uint64_t position;
	uint8_t id[UUID_BYTES];
} timers[TIMERS];

static uint64_t held_since; /* the position of the hold; 0: there is none */

static int64_t true_second(void)
{
	return os_true_wall_ns() / (int64_t)OS_SECOND;
}

static void format_time(int64_t second, char text[32])
{
	struct tm parts;

	strftime(text, 32, "%Y-%m-%dT%H:%M:%SZ", gmtime_r(&(time_t){second}, &parts));
}

static struct timer *timer_of(struct span stream)
{
	char name[32];

	snprintf(name, sizeof name, "%.*s", (int)stream.size, (const char *)stream.data);
	return &timers[strtoul(name + strlen(WHOLE_TIMER_PREFIX), NULL, 10) % TIMERS];
}

static bool is_pending(const struct timer *timer)
{
	return timer->is_set && !timer->is_deleted;
}

/* ---- records ---- */

static void check_firing(const struct record *record, const struct timer *timer)
{
	const uint64_t *planned = whole.outcome->planned;
	const int64_t slack_s = planned[WHOLE_FAULT_CLOCK] + planned[WHOLE_FAULT_RATE] +
							planned[WHOLE_FAULT_WRONG_CLOCK] >
						0
					? SET_BACK_S
					: 0;
	const char *problem = NULL;
	char time[32], data[64];
	uint8_t id[UUID_BYTES];

	format_time(timer->due, time);
	snprintf(data, sizeof data, "{\"due\":\"%s\"}", time);
	uuid5_of_name(timer->id, span_of_string("annal.TimerDue"), id);
	if (!is_pending(timer))
		problem = "is not pending";
	else if (!span_equal_string(record->data, data) || uuid_compare(record->id, id) != 0)
		problem = "has another time or ID";
	else if (record->created / (int64_t)OS_SECOND + slack_s < timer->due)
		problem = "is not due";
	else if (held_since != 0 && timer->position > held_since)
		problem = "an import holds";
	if (problem != NULL)
		os_violation("position %" PRIu64 " fires a timer that %s", record->position,
			     problem);
	whole_saw(WHOLE_SEEN_TIMER_FIRED);
}

void timer_take_event(const struct record *record)
{
	struct timer *timer = timer_of(record->stream);

	if (span_equal_string(record->type, "annal.TimerDue"))
		check_firing(record, timer);
	*timer = (struct timer){.is_set = span_equal_string(record->type, "annal.TimerSet"),
				.due = (int64_t)field_number(record->metadata, "due"),
				.position = record->position};
	memcpy(timer->id, record->id, UUID_BYTES);
}

void timer_take_life(const struct record *record)
{
	timer_of(life_stream(record->stream))->is_deleted =
		span_equal_string(record->type, "$deleted");
}

void timer_take_checkpoint(const struct record *record)
{
	if (!span_equal_string(record->stream, SYSTEM_CHECKPOINT_PREFIX HOLD))
		whole_saw(WHOLE_SEEN_TIMER_CURSOR);
	else if (!span_equal_string(record->type, "$checkpoint"))
		held_since = 0;
	else if (held_since == 0)
		held_since = record->position;
}

/* ---- the program ---- */

static void write_stream(struct buffer *into, uint32_t number)
{
	char name[32];

	snprintf(name, sizeof name, WHOLE_TIMER_PREFIX "%u", number);
	mp_write_string(into, name);
}

/* The metadata repeats the due time, so that the model need not parse the tag. */
static void write_event(struct buffer *into)
{
	const bool sets = os_chance(850);
	const int64_t due = true_second() - DAY_S +
			    (int64_t)WHOLE_PICK(0, DAY_S, DAY_S + 1, DAY_S + 2, DAY_S + 5,
						DAY_S + os_between(600, 20000), DAY_S + FAR_S);
	struct buffer metadata = {0};
	char tag[48] = "annal.due:";

	format_time(due, tag + strlen(tag));
	mp_write_map(&metadata, 1);
	mp_put_u64(&metadata, "due", (uint64_t)due);
	mp_write_map(into, 4);
	mp_put_string(into, "type", sets ? "annal.TimerSet" : "annal.TimerCanceled");
	mp_put_string(into, "data", "{}");
	mp_write_string(into, "metadata");
	mp_write_bin(into, buffer_span(&metadata));
	mp_put_array(into, "tags", 1);
	mp_write_string(into, tag);
	buffer_close(&metadata);
}

static void append(struct whole_client *client, uint32_t first, uint32_t count)
{
	struct call call;

	call_init(&call, client, "append");
	mp_write_array(call_add(&call, "writes"), count);
	for (uint32_t i = 0; i < count; i++) {
		mp_write_map(&call.arguments, 2);
		mp_write_string(&call.arguments, "stream");
		write_stream(&call.arguments, (first + i) % TIMERS);
		mp_put_array(&call.arguments, "events", 1);
		write_event(&call.arguments);
	}
	if (call_write(&call) && call.code != ANNAL_OK)
		os_violation("timers cannot be set: %.200s", call.error->message);
}

static void change_life(struct whole_client *client)
{
	const uint32_t number = (uint32_t)os_between(TIMERS - BUSY_TIMERS, TIMERS - 1);
	struct call call;

	if (!timers[number].is_set && !timers[number].is_deleted)
		append(client, number, 1);
	call_init(&call, client, timers[number].is_deleted ? "stream_undelete" : "stream_delete");
	write_stream(call_add(&call, "stream"), number);
	(void)call_write(&call);
}

static void change_hold(struct whole_client *client)
{
	const bool holds = held_since == 0;
	struct call call;

	call_init(&call, client, holds ? "checkpoint_put" : "checkpoint_delete");
	call_add_text(&call, "consumer", HOLD);
	if (holds)
		call_add_number(&call, "position", 0);
	(void)call_write(&call);
}

static void *run(void *)
{
	struct whole_client client = {.process = whole.extra};
	/* Otherwise the last firings would always follow a release, which searches everything that was held again. */
	const bool has_holds = os_chance(400);

	client_connect(&client);
	while (!whole.ending) {
		const uint64_t what = os_between(0, 99);

		if (what < 60)
			append(&client, (uint32_t)os_between(0, BUSY_TIMERS - 1), 1);
		else if (what < 85)
			change_life(&client);
		else if (what < 94)
			append(&client, (uint32_t)os_between(0, TIMERS - BURST - BUSY_TIMERS),
			       BURST);
		else if (has_holds)
			change_hold(&client);
		client_reconnect_sometimes(&client);
		os_sleep(os_between(0, 150) * OS_MS);
	}
	while (held_since != 0 && !os.violated)
		change_hold(&client);
	annal_client_free(client.handles[0]);
	annal_client_free(client.handles[1]);
	whole.appending--;
	os_process_exit(0);
}

void whole_timers_start(void)
{
	whole.appending++;
	os_process_start(whole.extra, run, NULL);
}

/* ---- the end ---- */

bool whole_timers_have_fired(void)
{
	for (uint32_t i = 0; i < TIMERS; i++)
		if (is_pending(&timers[i]) && timers[i].due <= true_second() + DAY_S)
			return false;
	return true;
}

/* Checks a page's timers against the model and their order, and returns how many there are. */
static uint32_t check_page(struct span result, const struct timer **last)
{
	struct mp_reader reader = mp_reader_of(field_raw(result, "timers"));
	uint32_t count = 0;
	struct span listed;
	char time[32];

	(void)mp_read_array(&reader, &count);
	for (uint32_t i = 0; i < count && mp_read_raw(&reader, &listed); i++) {
		const struct timer *timer = timer_of(field_bytes(listed, "stream")),
				   *before = *last;

		format_time(timer->due, time);
		if (!is_pending(timer) || timer->position != field_number(listed, "position") ||
		    !span_equal_string(field_bytes(listed, "due"), time) ||
		    (before != NULL &&
		     (before->due == timer->due ? before->position >= timer->position
						: before->due > timer->due)))
			os_violation("timer_list has a wrong timer, or one out of order");
		*last = timer;
	}
	return count;
}

static void check_list(struct whole_client *client)
{
	const struct timer *last = NULL;
	uint32_t listed = 0, pending = 0;
	char after[64] = "";
	struct call call;

	do {
		call_init(&call, client, "timer_list");
		call_add_number(&call, "limit", WHOLE_PICK(1, 7, 1000));
		call_add_text(&call, "after", after);
		if (!call_read(&call) || call.code != ANNAL_OK) {
			os_violation("timer_list fails");
			return;
		}
		const struct span next = field_bytes(call.result, "next");

		listed += check_page(call.result, &last);
		snprintf(after, sizeof after, "%.*s", (int)next.size,
			 next.size > 0 ? (const char *)next.data : "");
	} while (after[0] != '\0' && !os.violated);
	for (uint32_t i = 0; i < TIMERS; i++)
		pending += is_pending(&timers[i]);
	if (listed != pending)
		os_violation("timer_list has %u of %u pending timers", listed, pending);
}

static void *run_reader(void *)
{
	for (unsigned node = 1; node <= whole.nodes_count && !os.violated; node++) {
		if (!whole_node_in_use(&whole.nodes[node - 1]))
			continue;
		struct annal_client *handle = whole_connect(node, "any");

		check_list(&(struct whole_client){.handles = {handle, handle},
						  .floor = model.head,
						  .final = true,
						  .home = node});
		annal_client_free(handle);
	}
	os_process_exit(0);
}

void whole_timers_read(void)
{
	os_process_start(whole.reader, run_reader, NULL);
}
