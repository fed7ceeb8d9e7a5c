/* The registry of consumer groups: leadership, the steps of the groups, and their periodic work. */
#include "node/group/group.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "base/text.h"
#include "node/leader/route.h"
#include "node/net/error_answer.h"

#define TICK_MS       1000
#define REVIEW_TICKS  600u /* between the reviews that find soft deletes to have become permanent */
#define RETRY_SAVE_MS 5
#define IDLE_SAVE_POSITIONS 100000u /* how far an idle group's cursor moves before it is saved */

static void on_step(uv_idle_t *idle);

/* ---- finding groups ---- */

bool groups_get_name(struct request *request, struct span *name)
{
	*name = span_of(NULL, 0);
	return request_arg_str(request, "group", name) &&
	       request_arg_required(request, "group", "the name of the consumer group") &&
	       request_arg_check(request, "group", text_stream_name_problem(*name));
}

struct group *groups_find(const struct groups *groups, struct span name)
{
	struct hash_table_link *link = hash_table_first(&groups->by_name, hash_table_hash(name));

	for (; link != NULL; link = hash_table_next(link))
		if (span_equal(CONTAINER_OF(link, struct group, link)->name, name))
			return CONTAINER_OF(link, struct group, link);
	return NULL;
}

static void on_due(struct deadline *deadline)
{
	group_wake(CONTAINER_OF(deadline, struct group, due));
}

struct group *groups_add(struct groups *groups, struct span name)
{
	const size_t prefix_bytes = sizeof SYSTEM_GROUP_PREFIX - 1;
	struct group *group = memory_zeroed(1, sizeof *group + prefix_bytes + name.size);
	uint8_t *text = (uint8_t *)(group + 1);

	memcpy(text, SYSTEM_GROUP_PREFIX, prefix_bytes);
	memcpy(text + prefix_bytes, name.data, name.size);
	group->stream = span_of(text, prefix_bytes + name.size);
	group->consumer = system_name(group->stream, SYSTEM_CHECKPOINT_PREFIX);
	group->name = system_name(group->stream, SYSTEM_GROUP_PREFIX);
	group->groups = groups;
	group->due.expired = on_due;
	STAILQ_INIT(&group->waiters);
	STAILQ_INIT(&group->commits);
	TAILQ_INIT(&group->demands);
	hash_table_init(&group->fetches);
	hash_table_put(&groups->by_name, &group->link, hash_table_hash(name));
	TAILQ_INSERT_TAIL(&groups->all, group, in_service);
	return group;
}

static void free_group(struct group *group)
{
	struct groups *groups = group->groups;

	ASSERT(group->table == NULL && group->proposals == 0 && !group->is_reading);
	ASSERT(STAILQ_EMPTY(&group->waiters) && STAILQ_EMPTY(&group->commits));
	if (group->is_awake)
		TAILQ_REMOVE(&groups->awake, group, in_awake);
	deadlines_remove(groups->node->deadlines, &group->due);
	hash_table_close(&group->fetches);
	hash_table_remove(&groups->by_name, &group->link);
	TAILQ_REMOVE(&groups->all, group, in_service);
	if (group->client != NULL)
		activity_release(group->client);
	memory_free(group);
}

void group_set_client(struct group *group, struct activity *client)
{
	if (group->is_reading) /* the lane must outlive that work */
		return;
	activity_hold(client);
	if (group->client != NULL)
		activity_release(group->client);
	group->client = client;
}

void group_submit(struct group *group, struct work *work)
{
	struct groups *groups = group->groups;

	group->is_reading = true;
	workers_submit(groups->node->workers,
		       group->client != NULL ? &group->client->lanes[LANE_GROUPS] : &groups->lane,
		       work);
}

/* Takes the reference. */
static void answer_not_found(struct request *request, struct span name)
{
	struct buffer error = {0};

	error_answer_absent(&error,
			    "the consumer group does not exist; create it with `annal group put`",
			    "group", "group", name);
	groups_respond_if_leading(request, &error, true);
}

void group_answer_corrupt(struct request *request, const struct group *group)
{
	char name[256], message[512];
	struct buffer error = {0};

	text_copy_printable(group->name, name, sizeof name);
	snprintf(
		message, sizeof message,
		"the state of the consumer group '%s' is corrupt on the leader; try "
		"again when another node leads, or use `annal group reset` or `annal group delete`",
		name);
	error_answer_begin(&error, 2, STATUS_INTERNAL, message);
	mp_put_string(&error, "reason", "corrupt");
	mp_put_u64(&error, "revision", group->salvaged != NULL ? group->salvaged->revision : 0);
	request_answer_error_map(request, buffer_span(&error));
	buffer_close(&error);
}

/* Requests wait for a load, and for a deletion that may still fail. */
static bool is_settled(const struct group *group)
{
	return group->state == GROUP_LOADED &&
	       (group->table != NULL || (!group->journal.needs_snapshot && group->proposals == 0));
}

struct group *groups_open(struct request *request, struct span name,
			  void (*here)(struct request *request))
{
	struct groups *groups = request->node->groups;

	if (!groups_are_listed(groups)) {
		groups_await_list(request, here);
		return NULL;
	}
	struct group *group = groups_find(groups, name);

	if (group != NULL && group->state == GROUP_CORRUPT) {
		group_answer_corrupt(request, group);
		request_release(request);
		return NULL;
	}
	if (group != NULL && !is_settled(group)) {
		group_await_load(group, request, here);
		return NULL;
	}
	if (group != NULL && group->table != NULL)
		return group;
	answer_not_found(request, name);
	return NULL;
}

/* ---- the state of a group ---- */

void group_count_bytes(struct group *group)
{
	uint64_t bytes = group->table != NULL ? group_table_bytes(group->table) : 0;

	group->groups->bytes += bytes - group->counted_bytes;
	group->counted_bytes = bytes;
}

void group_set_table(struct group *group, struct group_table *table)
{
	group_leave_head(group);
	group_table_free(group->table);
	group->table = table;
	group_definition_release(group->salvaged);
	group->salvaged = NULL;
	group->generation++;
	group->pending_ns = 0;
	group->page_events = 0;
	group->worker_seen_ms = clock_monotonic_ms();
	group_count_bytes(group);
	group_wake(group);
}

void group_unload(struct group *group)
{
	group->state = GROUP_UNLOADED;
	group->journal = (struct group_journal){0};
	group_set_table(group, NULL);
	group_fail_commits(group);
	group_restart_fetches(group);
}

/* ---- steps ---- */

void group_wake(struct group *group)
{
	struct groups *groups = group->groups;

	if (group->is_awake)
		return;
	group->is_awake = true;
	TAILQ_INSERT_TAIL(&groups->awake, group, in_awake);
	uv_idle_start(&groups->step, on_step);
}

static void wake_at(struct group *group, int64_t at_ms)
{
	struct deadlines *deadlines = group->groups->node->deadlines;

	deadlines_remove(deadlines, &group->due);
	group->due.at_ms = at_ms;
	if (at_ms != INT64_MAX)
		deadlines_add(deadlines, &group->due);
}

/* A group that does not exist is forgotten, and so is every group on a node that does not lead. */
static bool is_unused(const struct group *group)
{
	return group->table == NULL && (group->state == GROUP_LOADED || group->groups->term == 0) &&
	       !group->journal.needs_snapshot && group->proposals == 0 && !group->is_reading;
}

static void step_group(struct group *group, int64_t now_ms)
{
	int64_t due_ms = INT64_MAX;

	if (is_settled(group))
		group_waiters_resume(&group->waiters);
	if (is_unused(group)) {
		free_group(group);
		return;
	}
	if (group->state != GROUP_LOADED) {
		/* Groups that no request waits for are loaded one at a time. */
		if (!STAILQ_EMPTY(&group->waiters) || group->groups->loads == 0)
			group_load(group);
		return;
	}
	if (group->table != NULL) {
		group_update_horizon(group);
		group->counters.expired += group_leases_advance(group->table, now_ms);
		group_serve_fetches(group, now_ms);
		group_count_bytes(group);
		group_scan(group);
		due_ms = group_leases_next_due_ms(group->table);
		int64_t wait_ms = group_delay_wait_ms(group);

		/* The ticks cover a longer wait, and notice when the clock jumps. */
		if (wait_ms <= 2 * (int64_t)TICK_MS && now_ms + wait_ms < due_ms)
			due_ms = now_ms + wait_ms;
	}
	wake_at(group, group_save(group) ? due_ms : now_ms + RETRY_SAVE_MS);
}

static void on_step(uv_idle_t *idle)
{
	struct groups *groups = CONTAINER_OF(idle, struct groups, step);
	int64_t now_ms = clock_monotonic_ms();
	struct group *group;

	/* A group that is woken again meanwhile may have to wait for the next iteration. */
	for (size_t left = groups->by_name.count;
	     left > 0 && (group = TAILQ_FIRST(&groups->awake)) != NULL; left--) {
		TAILQ_REMOVE(&groups->awake, group, in_awake);
		group->is_awake = false;
		step_group(group, now_ms);
	}
	if (TAILQ_EMPTY(&groups->awake))
		uv_idle_stop(idle);
}

/* ---- once per second, on the leader ---- */

static void on_tick(uv_timer_t *timer)
{
	struct groups *groups = CONTAINER_OF(timer, struct groups, tick);
	struct store_status status;
	struct group *group;

	store_get_status(groups->node->store, &status);
	if (!groups->is_listed)
		groups_list(groups);
	groups->ticks++;
	TAILQ_FOREACH (group, &groups->all, in_service) {
		if (group->table != NULL) {
			if (groups->ticks % REVIEW_TICKS == 0)
				group_find_deletions(group);
			group_follow_deletions(group);
			group_check_parked_timers(group);
			group_purge_reasons(group, status.erased);
			group_update_cursor(group);
			group_table_release_passes(group->table);
			group_count_bytes(group);
			if (group->table->cursor - group->journal.saved_cursor >=
			    IDLE_SAVE_POSITIONS)
				group->table->must_save = true;
		}
		/* This also retries reads that failed or had to wait for memory. */
		if (group->table == NULL || group->table->must_save || !group->is_at_head ||
		    !TAILQ_EMPTY(&group->demands))
			group_wake(group);
	}
}

/* ---- leadership ---- */

void groups_role_changed(struct groups *groups)
{
	struct node *node = groups->node;
	bool leads = node->replica != NULL && !node->stopping && replica_is_leader(node->replica) &&
		     replica_is_ready(node->replica);
	uint64_t term = leads ? replica_term(node->replica) : 0;
	struct group *group;

	if (term != groups->term) {
		groups->term = term;
		groups->is_listed = false;
		TAILQ_FOREACH (group, &groups->all, in_service) {
			group_unload(group);
			group_waiters_resume(&group->waiters);
		}
		if (leads)
			uv_timer_start(&groups->tick, on_tick, 0, TICK_MS);
		else
			uv_timer_stop(&groups->tick);
	}
	if (node->replica == NULL || node->stopping || !replica_is_leader(node->replica))
		group_waiters_resume(&groups->waiters);
}

bool groups_are_listed(struct groups *groups)
{
	return groups->is_listed && replica_is_leader(groups->node->replica) &&
	       groups->term == replica_term(groups->node->replica);
}

void groups_await_list(struct request *request, void (*here)(struct request *request))
{
	struct node *node = request->node;

	if (node->stopping || !replica_is_leader(node->replica))
		route_again(request, here);
	else
		group_waiters_add(&node->groups->waiters, request, here);
}

void groups_listed(struct groups *groups)
{
	struct group *group;

	groups->is_listed = true;
	group_waiters_resume(&groups->waiters);
	TAILQ_FOREACH (group, &groups->all, in_service)
		group_wake(group);
}

/* ---- for the rest of the node ---- */

void groups_applied(struct groups *groups, uint64_t last)
{
	groups_follow_log(groups, last);
}

void groups_visit(struct groups *groups,
		  void (*visit)(void *arg, const struct group_metrics *metrics), void *arg)
{
	struct group *group;

	TAILQ_FOREACH (group, &groups->all, in_service) {
		if (group->table == NULL)
			continue;
		const struct group_progress progress = group_progress_now(group);
		const struct group_metrics metrics = {.name = group->name,
						      .lag_ms = group_lag_ms(group, &progress),
						      .waiting = progress.waiting,
						      .leased = group->table->leased_count,
						      .parked = group->table->parked_count,
						      .is_halted = group_is_halted(group),
						      .counters = group->counters};

		visit(arg, &metrics);
	}
}

struct groups *groups_new(struct node *node, groups_clock *read_clock)
{
	struct groups *groups = memory_zeroed(1, sizeof *groups);

	groups->node = node;
	groups->read_clock = read_clock;
	groups->limits = group_default_limits;
	STAILQ_INIT(&groups->waiters);
	TAILQ_INIT(&groups->all);
	TAILQ_INIT(&groups->awake);
	work_lane_init(&groups->lane);
	hash_table_init(&groups->by_name);
	live_queries_init(&groups->queries);
	uv_idle_init(node->loop, &groups->step);
	uv_timer_init(node->loop, &groups->tick);
	return groups;
}

static void on_step_closed(uv_handle_t *handle)
{
	struct groups *groups = CONTAINER_OF(handle, struct groups, step);

	node_free_with_timer(groups, &groups->tick);
}

void groups_free(struct groups *groups)
{
	groups_role_changed(groups);
	ASSERT(groups->term == 0 && !groups->is_listing);
	while (!TAILQ_EMPTY(&groups->all))
		free_group(TAILQ_FIRST(&groups->all));
	hash_table_close(&groups->by_name);
	live_queries_close(&groups->queries);
	uv_close((uv_handle_t *)&groups->step, on_step_closed);
}
