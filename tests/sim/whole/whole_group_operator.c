/* Creates, changes, widens, resets, deletes and inspects consumer groups, and retries and skips their parked events. */
#include "tests/sim/whole/whole_group.h"

#include <string.h>

#define BACKLOG_POSITIONS 300u /* at most, at a creation or a reset */

static void begin_call(struct call *call, struct whole_client *client, const char *method,
		       uint32_t group)
{
	call_init(call, client, method);
	call_add_text(call, "group", whole_groups[group].name);
}

/* A deposed leader responds from its own table, so the group may have been created since. */
bool group_is_absent(const struct call *call)
{
	if (call->code != ANNAL_OK && call->code != ANNAL_NOT_FOUND)
		os_violation("%s fails with %s: %.200s", call->method, annal_code_name(call->code),
			     call->error->message);
	return call->code != ANNAL_OK;
}

/* ---- definitions ---- */

static void add_options(struct call *call, uint32_t group)
{
	call_add_number(call, "lease_ms", WHOLE_PICK(100, 100, 400, 3000));
	call_add_number(call, "max_attempts", WHOLE_PICK(0, 2, 2, 4));
	call_add_number(call, "retry_ms", WHOLE_PICK(0, 5, 20));
	call_add_number(call, "max_parked", group > 0 && os_chance(400) ? 2 : WHOLE_PARKED_MAX);
	if (whole.limits.has_delays && os_chance(800))
		call_add_number(call, "delay_ms", WHOLE_PICK(0, 100, 700, WHOLE_DELAY_MS_MAX));
}

static void add_key(struct call *call, uint32_t group)
{
	uint64_t kind = group == 0 ? WHOLE_KEY_STREAM
				   : WHOLE_PICK(WHOLE_KEY_STREAM, WHOLE_KEY_TAG, WHOLE_KEY_TAG,
						WHOLE_KEY_NONE);

	if (kind != WHOLE_KEY_TAG) {
		call_add_text(call, "key", kind == WHOLE_KEY_STREAM ? "stream" : "none");
		return;
	}
	mp_write_map(call_add(call, "key"), 1);
	mp_put_string(&call->arguments, "tag", WHOLE_KEY_PREFIX);
}

static void add_plan(struct call *call, const struct whole_plan *plan)
{
	const struct annal_query *queries[WHOLE_PARTS_MAX];
	const uint32_t count = plan->count;
	size_t items = 0;

	mp_write_bin(call_add(call, "metadata"), span_of(plan, sizeof *plan));
	for (uint32_t i = 0; i < count; i++) {
		queries[i] = model_query(plan->parts[i].query, plan->parts[i].query_name);
		if (queries[i] == NULL) {
			call_add_text(call, "query", "all");
			return;
		}
		items += queries[i]->count;
	}
	mp_write_array(call_add(call, "query"), (uint32_t)items);
	for (uint32_t i = 0; i < count; i++)
		call_add_items(call, queries[i]);
}

static void put_plan(struct whole_client *client, uint32_t group, struct whole_part part,
		     bool resets)
{
	static uint64_t plans;
	const struct whole_plan plan = {.id = ++plans, .count = 1, .parts = {part}};
	struct call call;

	begin_call(&call, client, "group_put", group);
	add_plan(&call, &plan);
	add_key(&call, group);
	add_options(&call, group);
	call_add_number(&call, "after", part.after);
	if (resets)
		mp_write_bool(call_add(&call, "reset"), true);
	else
		call_add_number(&call, "if_revision", 0);
	/* A deposed leader may not have the position `after` yet. */
	if (!call_write(&call) || call.code == ANNAL_INVALID_ARGUMENT ||
	    (!resets && call.code == ANNAL_WRONG_EXPECTED_VERSION))
		return;
	if (group_is_absent(&call) || whole_groups[group].changed_at <= call.floor)
		os_violation("group_put neither creates group %s nor fails as it may",
			     whole_groups[group].name);
}

static struct whole_part draw_part(bool is_wide)
{
	/* An erasure leaves a group's query alone, so the query must not name a tag that whole_scrub.c searches for. */
	uint32_t query = (uint32_t)(is_wide ? WHOLE_PICK(WHOLE_QUERY_ALL, WHOLE_QUERY_CATEGORY,
							 WHOLE_QUERY_TYPE)
					    : os_between(0, WHOLE_QUERY_OWNER - 1));

	return (struct whole_part){.query = query, .query_name = model_draw_query_name(query)};
}

void group_create(struct whole_client *client, uint32_t group, bool resets)
{
	struct whole_part part = draw_part(group == 0);

	part.after = os_between(
		model.floor > BACKLOG_POSITIONS ? model.floor - BACKLOG_POSITIONS : 0, model.floor);
	put_plan(client, group, part, resets);
}

void group_rewind(struct whole_client *client, const struct whole_lease *lease)
{
	const struct whole_table *table = &whole_groups[lease->group].table;
	struct whole_part part = table->plan.parts[0];

	if (!table->exists)
		return;
	part.after = lease->events[0].position - 1;
	put_plan(client, lease->group, part, true);
}

/* The revision identifies the plan that is extended, because these runs delete no group. */
void group_widen(struct whole_client *client, uint32_t number)
{
	const struct whole_group *group = &whole_groups[number];
	struct whole_plan plan = group->table.plan;
	struct whole_part part = draw_part(false);
	struct call call;

	if (!group->table.exists || plan.count == WHOLE_PARTS_MAX)
		return;
	plan.skips = os_chance(400);
	part.after = plan.skips && group->table.delay_ms == 0 ? model.acknowledged : 0;
	plan.parts[plan.count++] = part;
	begin_call(&call, client, "group_put", number);
	add_plan(&call, &plan);
	call_add_text(&call, "widen", plan.skips ? "skip" : "deliver");
	call_add_number(&call, "if_revision", group->table.revision);
	if (!call_write(&call) || call.code == ANNAL_WRONG_EXPECTED_VERSION)
		return;
	if (call.code == ANNAL_INVALID_ARGUMENT && whole.limits.has_delays &&
	    span_equal_string(field_bytes(span_of(call.error->fields.data, call.error->fields.size),
					  "argument"),
			      "delay_ms"))
		return; /* the wider query reaches a retention policy */
	if (group_is_absent(&call) ||
	    (group->widened_at <= call.floor && group->changed_at <= call.floor))
		os_violation("group_put neither widens group %s nor fails as it may", group->name);
}

static void change_options(struct whole_client *client, uint32_t group)
{
	struct call call;

	begin_call(&call, client, "group_put", group);
	add_options(&call, group);
	/* Without a query, the call cannot create the group. */
	if (call_write(&call) && call.code != ANNAL_INVALID_ARGUMENT)
		(void)group_is_absent(&call);
}

static void delete_group(struct whole_client *client, uint32_t group)
{
	struct call call;

	begin_call(&call, client, "group_delete", group);
	if (call_write(&call) && !group_is_absent(&call) &&
	    whole_groups[group].changed_at <= call.floor)
		os_violation("group_delete reports success, but the journal has no deletion");
}

/* ---- parked events ---- */

static void unpark(struct call *call, uint32_t group)
{
	whole_groups[group].unpark_sent = true;
	if (call_write(call))
		(void)group_is_absent(call);
}

void group_unpark_all(struct whole_client *client, uint32_t group)
{
	struct call call;

	begin_call(&call, client, "group_unpark", group);
	unpark(&call, group);
}

/* Chooses any entry, so the node must also ignore those that are not parked. */
static void unpark_one(struct whole_client *client, uint32_t number)
{
	struct whole_group *group = &whole_groups[number];
	bool skips = os_chance(500);
	struct call call;

	if (group->table.count == 0)
		return;
	uint64_t index = os_between(0, group->table.count - 1);

	while (index > 0 && !group->table.entries[index].is_parked)
		index--;
	uint64_t position = group->table.entries[index].position;

	group->skip_sent[position] |= skips;
	begin_call(&call, client, "group_unpark", number);
	mp_write_array(call_add(&call, "positions"), 1);
	mp_write_u64(&call.arguments, position);
	mp_write_bool(call_add(&call, "skip"), skips);
	unpark(&call, number);
}

/* ---- inspection ---- */

static void get_group(struct whole_client *client, uint32_t number)
{
	const struct whole_group *group = &whole_groups[number];
	const struct whole_plan *plan = &group->table.plan;
	struct call call;

	begin_call(&call, client, "group_get", number);
	if (!call_write(&call) || group_is_absent(&call) ||
	    !span_equal(field_bytes(call.result, "metadata"), span_of(plan, sizeof *plan)))
		return;
	uint64_t floor = field_number(call.result, "floor");

	for (uint64_t position = 1; position <= floor; position++)
		if (model.records[position].hidden_at == 0 && group_owes(group, position))
			os_violation("group %s reports the floor %" PRIu64 ", but event %" PRIu64
				     " is not done",
				     group->name, floor, position);
}

static void list_groups(struct whole_client *client)
{
	struct call call;

	call_init(&call, client, "group_list");
	if (call_write(&call) && group_is_absent(&call))
		os_violation("group_list fails with NOT_FOUND");
}

void client_change_group(struct whole_client *client)
{
	uint32_t group = (uint32_t)os_between(0, WHOLE_GROUPS - 1);
	unsigned what = (unsigned)os_between(0, 99);

	if (what < whole.limits.group_resets)
		group_create(client, group, true);
	else if (whole.limits.widens && what < 50)
		group_widen(client, group);
	else if (what < whole.limits.group_resets * 3 / 2)
		delete_group(client, group);
	else if (what < 60)
		unpark_one(client, group);
	else if (what < 68)
		group_unpark_all(client, group);
	else if (what < 80)
		change_options(client, group);
	else if (what < 94)
		get_group(client, group);
	else
		list_groups(client);
}
