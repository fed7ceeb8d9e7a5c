/*
 * The scenario "wrong clocks while a voter is down". It runs without other faults, so every time can be compared with the true
 * one. Each round goes through these stages:
 *
 *   CORRECT   all nodes run, and all clocks are right
 *   ABSENT    usually, one voter is down
 *   WRONG     another voter's clock is fast or slow. One node may have restarted, or all of them after two idle hours
 *   RETURNED  the absent voter is back, and the leader has time to expire events
 *
 * No record, response or backup may show the wrong time, and no timer or age limit may end early. The only exception is the
 * dispute: two restarted nodes of three cannot tell a slow clock from a fast one, unless it is behind the log. Timestamps may
 * then be too early, but timers and age limits must still hold.
 */
#include "base/format/backup_file.h"
#include "base/mp_tree.h"
#include "tests/sim/whole/whole_call.h"

#include <stdio.h>
#include <stdlib.h>

#define MINUTE_NS (60 * (int64_t)OS_SECOND)
#define IDLE_NS   (120 * MINUTE_NS)
#define SLACK_NS  (2 * (int64_t)OS_SECOND)
/* A node that has just started needs a round trip to learn the other clocks. */
#define LEARNING_NS OS_SECOND
#define ROUNDS_MAX  64

enum stage { CORRECT, ABSENT, WRONG, RETURNED };

static struct {
	enum stage stage;
	uint64_t next_at;
	struct whole_node *wrong, *absent;
	uint64_t disputed_until; /* timestamps may be too early before this time */
	uint64_t outages[ROUNDS_MAX];
	unsigned outages_count;
} scenario;

static bool is_running(void)
{
	return whole.outcome->planned[WHOLE_FAULT_CLOCK_ALONE] > 0;
}

/* ---- the stages ---- */

static void kill_node(struct whole_node *node)
{
	os_process_end(node->process, -1);
	whole_node_gone(node);
}

static void choose_nodes(void)
{
	unsigned count = whole.nodes_count;
	unsigned wrong = os_chance(400) ? whole.leader - 1 : whole_pick_node() - 1;

	scenario.wrong = &whole.nodes[wrong];
	scenario.absent =
		os_chance(850) ? &whole.nodes[(wrong + os_between(1, count - 1)) % count] : NULL;
	if (scenario.absent != NULL)
		kill_node(scenario.absent);
}

static void restart_all(int64_t error_ns)
{
	ASSERT(scenario.outages_count < ROUNDS_MAX);
	for (unsigned i = 0; i < whole.nodes_count; i++)
		if (&whole.nodes[i] != scenario.absent)
			kill_node(&whole.nodes[i]);
	scenario.outages[scenario.outages_count++] = os.now;
	os.wall_jump_ns += IDLE_NS;
	for (unsigned i = 0; i < whole.nodes_count; i++)
		if (&whole.nodes[i] != scenario.absent)
			whole_node_start(&whole.nodes[i]);
	if (scenario.absent != NULL && whole.nodes_count == 3 && error_ns < 0 &&
	    error_ns > -IDLE_NS)
		scenario.disputed_until = OS_NEVER;
}

static void set_wrong_clock(void)
{
	/* No time that the workload uses is near one of these. */
	int64_t error_ns = (int64_t)WHOLE_PICK(47, 101, 101, 30 * 1440, 3650 * 1440) * MINUTE_NS;
	struct whole_node *node = &whole.nodes[whole_pick_node() - 1];

	error_ns = os_chance(600) ? -error_ns : error_ns;
	scenario.wrong->process->clock_offset_ns = error_ns;
	os_trace("the clock of %s is off by %" PRId64 " minutes", scenario.wrong->process->name,
		 error_ns / MINUTE_NS);
	if (os_chance(550)) {
		restart_all(error_ns);
	} else if (node != scenario.absent && os_chance(700)) {
		kill_node(node);
		whole_node_start(node);
	}
}

/* Returns how long the new stage lasts, in seconds. */
static uint64_t enter_next_stage(void)
{
	scenario.stage = (scenario.stage + 1) % (RETURNED + 1);
	switch (scenario.stage) {
	case ABSENT:
		choose_nodes();
		return 1;
	case WRONG:
		set_wrong_clock();
		return 6;
	case RETURNED:
		if (scenario.absent != NULL)
			whole_node_start(scenario.absent);
		if (scenario.disputed_until == OS_NEVER)
			scenario.disputed_until = os.now + 3 * OS_SECOND;
		return 6;
	default:
		scenario.wrong->process->clock_offset_ns = 0;
		whole.outcome->struck[WHOLE_FAULT_CLOCK_ALONE]++;
		return 2;
	}
}

/* ---- the checks ---- */

/* Returns what a correct wall clock showed at that time of the run. */
static int64_t true_time_at(uint64_t time)
{
	int64_t ns = os_true_wall_ns() - (int64_t)(os.now - time);

	for (unsigned i = 0; i < scenario.outages_count; i++)
		ns -= scenario.outages[i] >= time ? IDLE_NS : 0;
	return ns;
}

/* Returns a time before which the event cannot have been written, or 0. */
static int64_t sent_ns(uint64_t position)
{
	const struct whole_event *event = model.records[position].event;

	if (!is_running() || !whole.under_faults || event == NULL ||
	    model.appends[event->append].created != 0)
		return 0;
	return true_time_at(model.appends[event->append].sent_at);
}

void clock_check_event(uint64_t position)
{
	int64_t early_ns = sent_ns(position) - model.records[position].created;

	if (early_ns > SLACK_NS && os.now >= scenario.disputed_until)
		os_violation("one wrong clock has moved the time of position %" PRIu64
			     " back by %" PRId64 " s",
			     position, early_ns / (int64_t)OS_SECOND);
}

void clock_check_age(uint64_t position, int64_t age_ns, const char *what)
{
	int64_t early_ns = sent_ns(position) + age_ns - os_true_wall_ns();

	if (early_ns > SLACK_NS)
		os_violation("one wrong clock has made position %" PRIu64 " %s %" PRId64 " s early",
			     position, what, early_ns / (int64_t)OS_SECOND);
}

static bool must_know_time(const struct os_process *process)
{
	return is_running() && os.now >= scenario.disputed_until &&
	       os.now >= process->started_at + LEARNING_NS;
}

/* Returns the name of a field that has the wrong time in nanoseconds or milliseconds, or NULL. */
/* NOLINTNEXTLINE(misc-no-recursion): the depth of a tree is limited */
static const msgpack_object *find_time(const msgpack_object *name, const msgpack_object *value,
				       int64_t wrong_ns)
{
	const msgpack_object *found = NULL;
	int64_t number;

	if (mp_i64(value, &number) && number > 0 &&
	    (llabs(number - wrong_ns) < MINUTE_NS / 2 ||
	     llabs(number - wrong_ns / 1000000) < MINUTE_NS / 2 / 1000000))
		return name;
	for (uint32_t i = 0; i < mp_count(value) && found == NULL; i++)
		found = find_time(name, mp_at(value, i), wrong_ns);
	for (uint32_t i = 0; i < mp_pairs(value) && found == NULL; i++) {
		const msgpack_object_kv *pair = &value->via.map.ptr[i];

		if (!mp_equals(&pair->key, "time")) /* `ping` reports the node's own clock */
			found = find_time(&pair->key, &pair->val, wrong_ns);
	}
	return found;
}

void clock_check_response(struct span response)
{
	const struct os_process *process = os_current();
	struct span name = span_of_string("?");

	/* After a dispute, the store itself has times of the wrong clock. */
	if (process->clock_offset_ns == 0 || !must_know_time(process) ||
	    scenario.disputed_until != 0)
		return;
	MP_UNPACK(map, response);
	const msgpack_object *found =
		find_time(map, map, os_true_wall_ns() + process->clock_offset_ns);

	if (found == NULL)
		return;
	(void)mp_str(found, &name);
	os_violation("%s responds with the time of its wrong clock in the field %.*s",
		     process->name, (int)name.size, (const char *)name.data);
}

/* A restore places a file by this time. */
static void check_restore_point(const struct backup_header *header)
{
	int64_t error_ns = header->created - os_true_wall_ns();

	if (must_know_time(os_current()) && whole.under_faults && llabs(error_ns) > SLACK_NS)
		os_violation("%s makes a restore point whose time is off by %" PRId64 " s",
			     os_current()->name, error_ns / (int64_t)OS_SECOND);
	if (header->is_increment)
		whole_saw(WHOLE_SEEN_INCREMENT);
}

WHOLE_WRAP(backup_writer_open);

int wrap_backup_writer_open(struct backup_writer **writer, const char *path,
			    const struct backup_header *header, struct error *error)
{
	check_restore_point(header);
	return real_backup_writer_open(writer, path, header, error);
}

WHOLE_WRAP(backup_writer_open_sink);

int wrap_backup_writer_open_sink(struct backup_writer **writer, const struct backup_sink *sink,
				 const struct backup_header *header, struct error *error)
{
	check_restore_point(header);
	return real_backup_writer_open_sink(writer, sink, header, error);
}

/* ---- a program that asks the wrong node for everything that has a time ---- */

/* The checks above see the response. */
static struct span ask(struct annal_client *client, const char *method, struct buffer *params)
{
	struct annal_bytes result = {0};

	if (params->size == 0)
		mp_write_map(params, 0);
	if (annal_call(client, ANNAL_TARGET_READ, method,
		       (struct annal_bytes){params->data, params->size}, &result) != ANNAL_OK)
		result = (struct annal_bytes){0};
	buffer_close(params);
	return span_of(result.data, result.size);
}

static void ask_for_backups(struct annal_client *client)
{
	struct buffer params = {0};
	struct span cluster_id = field_bytes(ask(client, "hello", &params), "cluster_id");
	char text[64];

	snprintf(text, sizeof text, "%016" PRIx64, model.records[model.head / 2].hash);
	mp_write_map(&params, 3);
	mp_put_u64(&params, "after", model.head / 2);
	mp_put_str(&params, "cluster_id", cluster_id);
	mp_put_string(&params, "hash", text);
	(void)ask(client, "backup_read", &params);
	snprintf(text, sizeof text, "/annal/timed-%" PRIu64, os.now);
	mp_write_map(&params, 1);
	mp_put_string(&params, "path", text);
	(void)ask(client, "backup", &params);
}

static void *inspect(void *unused)
{
	static const char *const methods[] = {"ping", "stats", "cluster_status", "erased",
					      "erasure_status"};
	struct buffer params = {0};

	while (whole.under_faults && !os.violated) {
		os_sleep(os_between(OS_SECOND, 2 * OS_SECOND));
		if (scenario.stage < WRONG)
			continue;
		struct annal_client *client = whole_connect(scenario.wrong->process->number, "any");

		ask_for_backups(client);
		for (size_t i = 0; i < sizeof methods / sizeof methods[0]; i++)
			(void)ask(client, methods[i], &params);
		annal_client_free(client);
	}
	os_process_exit(0);
	return unused;
}

bool whole_clock_step(bool ending)
{
	if (whole.leader == 0 || os.now < scenario.next_at)
		return true;
	if (scenario.next_at == 0) {
		os_process_start(whole.extra, inspect, NULL);
		scenario.next_at = os.now + 2 * OS_SECOND;
		return true;
	}
	scenario.next_at = os.now + enter_next_stage() * OS_SECOND;
	return !ending || scenario.stage != CORRECT;
}
