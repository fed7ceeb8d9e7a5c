/* Acknowledgments: the method group_ack, and the argument `ack` of append. */
#include "node/group/group.h"

#include "base/clock.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "base/text.h"
#include "node/group/journal.h"
#include "node/leader/route.h"
#include "node/request/methods.h"
#include "node/write/pending_write.h"

#include <inttypes.h>
#include <stdlib.h>

#define RETRY_MS_MAX 3600000u

/* ---- arguments ---- */

static const char *lease_name_problem(struct span name)
{
	return name.size == 0 || name.size > LIMIT_GROUP_LABEL_BYTES || !text_is_utf8(name)
		       ? "must be a string of 1 to 64 bytes"
		       : NULL;
}

bool group_get_lease_name(struct request *request, struct span *name)
{
	*name = span_of(NULL, 0);
	return request_arg_str(request, "lease", name) &&
	       request_arg_required(request, "lease",
				    "a name that the client chooses for each fetch") &&
	       request_arg_check(request, "lease", lease_name_problem(*name));
}

static int compare_positions(const void *left, const void *right)
{
	const uint64_t *a = left, *b = right;

	return (*a > *b) - (*a < *b);
}

static uint64_t *positions_in(const struct buffer *buffer)
{
	return (uint64_t *)(void *)buffer->data;
}

static uint32_t count_in(const struct buffer *buffer)
{
	return (uint32_t)(buffer->size / sizeof(uint64_t));
}

bool group_read_positions(struct request *request, const char *argument, struct span raw,
			  uint32_t count_max, struct buffer *into)
{
	MP_UNPACK(array, raw);
	bool valid = mp_is(array, MSGPACK_OBJECT_ARRAY) && mp_count(array) <= count_max;
	bool ascends = true;
	uint64_t position = 0;
	uint32_t distinct = 0;

	for (uint32_t i = 0; valid && i < mp_count(array); i++) {
		uint64_t previous = position;

		valid = mp_whole(mp_at(array, i), &position) && position > 0;
		ascends &= position > previous;
		buffer_append(into, &position, sizeof position);
	}
	if (!valid) {
		request_answer_invalid(request, argument,
				       "parameter '%s' must be an array of at most %u positions",
				       argument, count_max);
		return false;
	}
	uint64_t *positions = positions_in(into);

	if (!ascends)
		qsort(positions, count_in(into), sizeof *positions, compare_positions);
	for (uint32_t i = 0; i < count_in(into); i++)
		if (distinct == 0 || positions[distinct - 1] != positions[i])
			positions[distinct++] = positions[i];
	into->size = distinct * sizeof *positions;
	return true;
}

/* Indexes a map inside the parameters and checks its keys. Returns false if it has responded with an error. */
static bool index_map(struct request *request, const char *argument, struct span raw,
		      const char *const *known, struct arguments *map)
{
	struct unknown_key unknown;

	if (!arguments_index(map, raw)) {
		request_answer_invalid(request, argument, "invalid parameter '%s': expected a map",
				       argument);
		return false;
	}
	map->strict = request->arguments.strict;
	if (arguments_keep_known(map, known, &unknown))
		return true;
	request_answer_invalid(request, argument, "%s has the key %s, which %s", argument,
			       unknown.name, unknown.message);
	return false;
}

/* Returns what is wrong with an element of `failed`, or NULL. */
static const char *read_failure(const msgpack_object *map, struct group_failure *failure)
{
	const msgpack_object *reason = mp_get(map, "reason"), *park = mp_get(map, "park");
	const msgpack_object *retry_ms = mp_get(map, "retry_ms");

	*failure = (struct group_failure){.has_retry_ms = retry_ms != NULL};
	if (!mp_whole(mp_get(map, "position"), &failure->position) || failure->position == 0)
		return "requires a position in each element";
	if (reason != NULL &&
	    (!mp_bytes(reason, &failure->reason) || !text_is_utf8(failure->reason) ||
	     failure->reason.size > LIMIT_GROUP_REASON_BYTES))
		return "has a reason that is not a string of at most 200 bytes";
	if (retry_ms != NULL &&
	    (!mp_whole(retry_ms, &failure->retry_ms) || failure->retry_ms > RETRY_MS_MAX))
		return "has a retry_ms that is not 0 to 3600000";
	return park == NULL || mp_bool(park, &failure->parks)
		       ? NULL
		       : "has a park that is not true or false";
}

static bool read_failures(struct request *request, struct span raw, struct buffer *into)
{
	static const char *const keys[] = {"position", "reason", "retry_ms", "park", NULL};
	MP_UNPACK(array, raw);
	struct span elements = mp_elements(raw);
	struct group_failure failure;
	struct arguments map;

	if (!mp_is(array, MSGPACK_OBJECT_ARRAY) || mp_count(array) > LIMIT_GROUP_FETCH_EVENTS)
		return request_arg_check(request, "failed",
					 "must be an array of at most 1000 maps");
	for (uint32_t i = 0; i < mp_count(array); i++) {
		if (!index_map(request, "failed", mp_next(&elements), keys, &map) ||
		    !request_arg_check(request, "failed", read_failure(mp_at(array, i), &failure)))
			return false;
		if (store_is_erased(request->node->store, failure.position))
			failure.reason = span_of(NULL, 0);
		buffer_append(into, &failure, sizeof failure);
	}
	return true;
}

/* Returns false if it rejects the request. A later leader may have stored the acknowledgment that seems to be missing. */
static bool check_order(struct request *request, struct group *group, const struct group_ack *ack,
			const char *positions_argument)
{
	uint64_t position = 0;
	enum group_ack_problem problem = group_ack_check(group->table, ack, &position);
	const char *argument = problem == GROUP_ACK_OUT_OF_ORDER ? positions_argument : "failed";

	if (problem != GROUP_ACK_VALID)
		groups_reject_if_leading(
			request, argument,
			"%s: cannot report the event at position %" PRIu64
			", because an earlier event with the same key has not been "
			"acknowledged yet",
			argument, position);
	return problem == GROUP_ACK_VALID;
}

/* ---- group_ack ---- */

struct ack_arguments {
	struct span group, stopped;
	struct group_ack ack;
	struct buffer positions, failures, kept;
};

static bool get_stop_reason(struct request *request, struct span *reason)
{
	if (!request_arg_name(request, "stopped", LIMIT_GROUP_REASON_BYTES, reason))
		return false;
	return request_arg_check(request, "stopped",
				 text_is_utf8(*reason) ? NULL : "must be valid UTF-8");
}

static bool get_arguments(struct request *request, struct ack_arguments *arguments)
{
	struct group_ack *ack = &arguments->ack;
	struct span raw;

	if (!groups_get_name(request, &arguments->group) ||
	    !group_get_lease_name(request, &ack->lease_name) ||
	    !request_arg_bool(request, "renew", &ack->renews) ||
	    !request_arg_bool(request, "release", &ack->releases) ||
	    (arguments_find(&request->arguments, "positions", &raw) &&
	     !group_read_positions(request, "positions", raw, LIMIT_GROUP_FETCH_EVENTS,
				   &arguments->positions)) ||
	    (arguments_find(&request->arguments, "failed", &raw) &&
	     !read_failures(request, raw, &arguments->failures)) ||
	    !get_stop_reason(request, &arguments->stopped))
		return false;
	ack->keeps = arguments_find(&request->arguments, "keep", &raw);
	if (ack->keeps &&
	    !group_read_positions(request, "keep", raw, LIMIT_GROUP_FETCH_EVENTS, &arguments->kept))
		return false;
	ack->kept = positions_in(&arguments->kept);
	ack->kept_count = count_in(&arguments->kept);
	ack->positions = positions_in(&arguments->positions);
	ack->position_count = count_in(&arguments->positions);
	ack->failures = (const void *)arguments->failures.data;
	ack->failure_count = (uint32_t)(arguments->failures.size / sizeof *ack->failures);
	return true;
}

static void write_stale(struct buffer *into, const struct group_table *table,
			const struct group_ack *ack)
{
	struct buffer stale = {0};
	uint32_t count = 0;

	for (uint32_t i = 0; i < ack->position_count + ack->failure_count; i++) {
		uint64_t position = i < ack->position_count
					    ? ack->positions[i]
					    : ack->failures[i - ack->position_count].position;

		if (group_lease_holds(table, ack->lease_name, position))
			continue;
		mp_write_u64(&stale, position);
		count++;
	}
	mp_put_array(into, "stale", count);
	buffer_append_span(into, buffer_span(&stale));
	buffer_close(&stale);
}

/* Takes the reference to the request. */
static void apply_ack(struct request *request, struct group *group,
		      const struct ack_arguments *arguments)
{
	const struct group_ack *ack = &arguments->ack;
	bool names_events = ack->position_count + ack->failure_count > 0;
	bool only_renews = !names_events && !ack->releases && !ack->keeps;
	struct buffer result = {0};

	if (!check_order(request, group, ack, "positions") ||
	    (!only_renews && group_refuses_change(request, true))) {
		request_release(request);
		return;
	}
	mp_write_map(&result, 2);
	write_stale(&result, group->table, ack);
	const struct group_ack_counts counts =
		group_ack_apply(group->table, ack, clock_monotonic_ms());

	mp_put_u64(&result, "held", counts.held);
	group->counters.acked += counts.acked;
	group->counters.failed += counts.failed;
	group->worker_seen_ms = clock_monotonic_ms();
	if (arguments->stopped.size > 0) {
		buffer_clear(&group->table->stop_reason);
		buffer_append_span(&group->table->stop_reason, arguments->stopped);
		group->table->must_save = true;
	}
	if (ack->releases)
		group_end_fetch(group, ack->lease_name);
	request->maybe_proposed = true;
	group_wake(group);
	group_respond(group, request, &result, GROUP_CONFIRMS_LEADER);
}

static void ack_here(struct request *request)
{
	struct ack_arguments arguments = {0};
	struct group *group = NULL;

	if (get_arguments(request, &arguments))
		group = groups_open(request, arguments.group, ack_here);
	else
		request_release(request);
	if (group != NULL)
		apply_ack(request, group, &arguments);
	buffer_close(&arguments.positions);
	buffer_close(&arguments.failures);
	buffer_close(&arguments.kept);
}

void method_group_ack(struct request *request)
{
	route_to_leader(request, ack_here);
}

/* ---- append with ack ---- */

struct receipt {
	struct append_ack public;
	struct group
		*group; /* NULL: the lease does not hold the positions, and nothing is locked */
	uint64_t generation;
	struct buffer positions;
};

static void free_receipt(struct receipt *receipt)
{
	buffer_close(&receipt->positions);
	memory_free(receipt);
}

static bool read_receipt(struct request *request, struct span raw, struct receipt *receipt)
{
	static const char *const keys[] = {"group", "lease", "positions", NULL};
	struct append_ack *ack = &receipt->public;
	struct span positions = {0};
	struct arguments map;

	if (!index_map(request, "ack", raw, keys, &map))
		return false;
	(void)arguments_find_bytes(&map, "lease", &ack->lease);
	(void)arguments_find(&map, "positions", &positions);
	return request_arg_check(request, "ack.group",
				 arguments_find_bytes(&map, "group", &ack->group)
					 ? text_stream_name_problem(ack->group)
					 : "must be the name of a consumer group") &&
	       request_arg_check(request, "ack.lease", lease_name_problem(ack->lease)) &&
	       group_read_positions(request, "ack.positions", positions, LIMIT_GROUP_FETCH_EVENTS,
				    &receipt->positions) &&
	       request_arg_check(request, "ack.positions",
				 receipt->positions.size == 0 ? "must not be empty" : NULL);
}

/* Sets receipt->group if the lease holds all positions. Returns false if it rejects the request, now or later. */
static bool find_holder(struct request *request, struct receipt *receipt)
{
	const struct group_ack ack = {.lease_name = receipt->public.lease,
				      .positions = positions_in(&receipt->positions),
				      .position_count = count_in(&receipt->positions)};
	struct groups *groups = request->node->groups;
	struct group *group = groups_find(groups, receipt->public.group);

	if (group != NULL && group->state == GROUP_CORRUPT) {
		if (!request_answer_if_unsure(request))
			group_answer_corrupt(request, group);
		return false;
	}
	/* Waiting for the load would let later appends of the same connection overtake this one. */
	if (!groups_are_listed(groups) || (group != NULL && group->state != GROUP_LOADED)) {
		if (group != NULL)
			group_load(group);
		if (!request_answer_if_unsure(request))
			request_answer_retry(request, STATUS_OVERLOADED, "loading",
					     "the new leader is still loading the consumer group; "
					     "try again shortly");
		return false;
	}
	if (group == NULL || group->table == NULL)
		return true;
	for (uint32_t i = 0; i < ack.position_count; i++)
		if (!group_lease_holds(group->table, ack.lease_name, ack.positions[i]))
			return true;
	if (!check_order(request, group, &ack, "ack.positions"))
		return false;
	/* Earlier acknowledgments must reach the log first. */
	if (!group_save(group)) {
		write_answer_refusal(request, PROPOSE_OVERLOADED_QUEUE);
		return false;
	}
	receipt->group = group;
	return true;
}

/* Without a lease the append is still proposed, so that a retry of a stored append is recognized as a duplicate. */
static void add_receipt(struct receipt *receipt, struct buffer *item)
{
	struct buffer positions = {0}, consumer = {0};
	struct group *group = receipt->group;
	struct system_checkpoint record = {.position = UINT64_MAX};

	group_journal_write_receipt(positions_in(&receipt->positions),
				    count_in(&receipt->positions), &positions);
	if (group != NULL) {
		record = (struct system_checkpoint){.position = group->journal.sequence,
						    .epoch = group->journal.epoch,
						    .keep = group->journal.keep};
		group->journal.records++;
		group->journal.bytes += positions.size;
	}
	record.group = buffer_span(&positions);
	system_stream_name(SYSTEM_GROUP_PREFIX, receipt->public.group, &consumer);
	group_add_record(item, system_name(buffer_span(&consumer), SYSTEM_CHECKPOINT_PREFIX),
			 &record, &record.position);
	command_item_end(item, 0);
	buffer_close(&positions);
	buffer_close(&consumer);
}

static struct append_ack *begin_receipt(struct request *request, struct span raw,
					struct buffer *item)
{
	struct receipt *receipt = memory_zeroed(1, sizeof *receipt);

	if (!read_receipt(request, raw, receipt) || !find_holder(request, receipt)) {
		free_receipt(receipt);
		return NULL;
	}
	add_receipt(receipt, item);
	if (receipt->group != NULL) {
		group_entries_lock(receipt->group->table, positions_in(&receipt->positions),
				   count_in(&receipt->positions));
		receipt->generation = receipt->group->generation;
		receipt->group->proposals++;
	}
	return &receipt->public;
}

/* A duplicate writes no receipt, so the next record acknowledges its positions before the client gets the result. */
static void finish_locked(struct receipt *receipt, enum append_ack_result result,
			  struct pending_write *write)
{
	struct group *group = receipt->group;
	const uint64_t *positions = positions_in(&receipt->positions);
	uint32_t count = count_in(&receipt->positions);

	/* After a widening, the table has no entries until all appends from before it have ended. */
	if (group->table->carried_locked > 0) {
		group_table_unlock_carried(group->table, positions, count,
					   result != APPEND_ACK_REJECTED);
		group->journal.needs_snapshot |= result == APPEND_ACK_DUPLICATE;
	} else {
		for (uint32_t i = 0; result == APPEND_ACK_DUPLICATE && i < count; i++)
			group_table_note_change(group->table,
						group_table_find(group->table, positions[i]));
		group_entries_unlock(group->table, positions, count, result != APPEND_ACK_REJECTED);
	}
	if (result != APPEND_ACK_REJECTED)
		group->counters.acked += count;
	group->worker_seen_ms = clock_monotonic_ms();
	if (result == APPEND_ACK_DUPLICATE)
		group_respond(group, request_hold(write->request), &write->answer, 0);
}

static void end_receipt(struct append_ack *ack, enum append_ack_result result,
			struct pending_write *write)
{
	struct receipt *receipt = (struct receipt *)ack; /* its first member */
	struct group *group = receipt->group;

	if (group != NULL) {
		if (group->state == GROUP_LOADED && result == APPEND_ACK_STORED)
			group->journal.position = group->output_position = ack->position;
		if (group->state == GROUP_LOADED && result == APPEND_ACK_UNKNOWN)
			group_unload(group);
		else if (receipt->generation == group->generation)
			finish_locked(receipt, result, write);
		group->proposals--;
		group_wake(group);
	}
	free_receipt(receipt);
}

const struct append_acks groups_append_acks = {.begin = begin_receipt, .end = end_receipt};
