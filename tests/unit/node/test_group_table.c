/*
 * Drives a consumer group's table with random operations and tiny limits, and compares it with a model that only knows which
 * events are done. After every journal record, loading the journal must give the same table.
 */
#include "tests/unit/unit.h"

#include "node/group/journal.h"
#include "node/group/suspend.h"

#include <errno.h>
#include <stdio.h>

#define EVENTS  120u
#define STREAMS 5u
#define RECORDS 4096u
#define DEMANDS 3u

static const struct group_limits limits = {
	.entries = 8, .suspended = 8, .bookmarks = 4, .reason_bytes = 40};
static const char *const stream_names[STREAMS] = {"a", "b", "c", "d", "e"};

struct world {
	int64_t not_due; /* the number of events at the end of the log that are too young */
	uint64_t random;
	int64_t now_ms;
	struct group_table *table;
	uint8_t stream_of[EVENTS + 1];
	bool is_done[EVENTS + 1], is_deleted[EVENTS + 1];
	uint64_t collected; /* find_event fails for this position */
	uint64_t locked[EVENTS];
	uint32_t locked_count;
	uint32_t lease_count;
	struct buffer records[RECORDS];
	size_t record_count, keep;
};

static uint32_t draw(struct world *world, uint32_t count)
{
	return count > 0 ? (uint32_t)(unit_random(&world->random) % count) : 0;
}

static int find_event(void *arg, uint64_t position, struct record *record, struct error *error)
{
	const struct world *world = arg;

	(void)error;
	if (position == world->collected)
		return -ENOENT;
	*record =
		(struct record){.position = position,
				.created = (int64_t)position,
				.stream = span_of_string(stream_names[world->stream_of[position]]),
				.bytes = span_of(NULL, 10)};
	return 0;
}

static struct group_event event_at(struct world *world, uint64_t position)
{
	struct record record;

	assert_int_equal(find_event(world, position, &record, NULL), 0);
	return group_event_of(world->table, &record);
}

static bool is_deleted(void *arg, uint64_t position)
{
	return ((const struct world *)arg)->is_deleted[position];
}

static bool is_ordered(const struct world *world)
{
	return world->table->definition->settings.key_kind == GROUP_KEY_STREAM;
}

static uint64_t bookmark_of(const struct group_table *table, const char *stream)
{
	const struct group_key *key;

	TAILQ_FOREACH (key, &table->keys, in_table)
		if (span_equal_string(group_key_name(key), stream))
			return key->bookmark;
	return 0;
}

/* ---- the model ---- */

static void mark_done(struct world *world, uint64_t position)
{
	assert_false(world->is_done[position]);
	for (uint64_t earlier = 1; is_ordered(world) && earlier < position; earlier++)
		if (world->stream_of[earlier] == world->stream_of[position])
			assert_true(world->is_done[earlier] || world->is_deleted[earlier]);
	world->is_done[position] = true;
}

static void check_against_model(struct world *world)
{
	group_table_check(world->table);
	for (uint64_t position = 1; position <= world->table->cursor; position++) {
		uint64_t bookmark =
			bookmark_of(world->table, stream_names[world->stream_of[position]]);
		bool is_open = group_table_find(world->table, position) != NULL ||
			       (bookmark != 0 && position >= bookmark);

		if (world->is_done[position] || !world->is_deleted[position])
			assert_int_equal(is_open, !world->is_done[position]);
	}
}

/* ---- the journal ---- */

static struct buffer *next_record(struct world *world)
{
	assert_true(world->record_count < RECORDS);
	return &world->records[world->record_count++];
}

static struct group_table *load(struct world *world)
{
	struct group_journal_record records[RECORDS];
	const struct group_journal_load journal = {.records = records,
						   .count = world->record_count - world->keep,
						   .limits = &limits,
						   .now_ms = world->now_ms,
						   .find_event = find_event,
						   .arg = world};
	struct group_table *table;
	struct error error;

	for (size_t i = 0; i < journal.count; i++)
		records[i] = (struct group_journal_record){
			1, buffer_span(&world->records[world->keep + i])};
	assert_int_equal(group_journal_load(&journal, &table, &error), 0);
	group_table_check(table);
	return table;
}

static void assert_same_entry(const struct group_entry *a, const struct group_entry *b)
{
	assert_non_null(b);
	assert_int_equal(a->is_leased, b->is_leased);
	assert_int_equal(a->key->failures, b->key->failures);
	assert_int_equal(a->key->is_parked, b->key->is_parked);
	assert_int_equal(a->key->bookmark, b->key->bookmark);
	assert_string_equal(a->key->reason != NULL ? a->key->reason : "",
			    b->key->reason != NULL ? b->key->reason : "");
	if (a->is_leased)
		assert_true(span_equal(a->key->lease->name, b->key->lease->name));
}

/* Saves the changes, compares the journal with the table, and sometimes continues with the loaded table as a new leader does. */
static void save(struct world *world)
{
	if (world->record_count == 0 || draw(world, 6) == 0) {
		world->keep = world->record_count -
			      draw(world, (uint32_t)(world->record_count - world->keep) + 1);
		group_journal_write_snapshot(world->table, next_record(world));
	} else {
		group_journal_write_delta(world->table, next_record(world));
	}
	struct group_table *loaded = load(world);

	assert_int_equal(loaded->cursor, world->table->cursor);
	assert_int_equal(loaded->entries.count, world->table->entries.count);
	assert_int_equal(loaded->bookmark_count, world->table->bookmark_count);
	for (uint64_t position = 1; position <= EVENTS; position++)
		if (group_table_find(world->table, position) != NULL)
			assert_same_entry(group_table_find(world->table, position),
					  group_table_find(loaded, position));
	if (draw(world, 8) == 0) {
		struct group_table *old = world->table;

		world->table = loaded;
		world->locked_count = 0;
		loaded = old;
	}
	group_table_free(loaded);
}

/* ---- operations ---- */

static void scan(struct world *world)
{
	struct group_table *table = world->table;
	const struct group_key *refill = TAILQ_FIRST(&table->to_refill);

	if (refill == NULL) {
		while (table->cursor < EVENTS && group_table_room(table) > 0) {
			const struct group_event event = event_at(world, table->cursor + 1);

			group_table_add_scanned(table, &event);
		}
		return;
	}
	uint64_t next = refill->bookmark;
	uint8_t stream = (uint8_t)(refill->name[0] - 'a');

	for (uint32_t room = 1 + draw(world, 3); next <= table->cursor; next++) {
		const struct group_event event = event_at(world, next);

		if (world->stream_of[next] == stream && room-- == 0)
			break;
		if (world->stream_of[next] == stream)
			(void)group_table_add(table, &event);
	}
	group_table_end_refill(table, span_of_string(stream_names[stream]), next, false);
}

static void fetch(struct world *world)
{
	const struct group_deal deal = {.now_ms = world->now_ms,
					.horizon_ns = EVENTS - world->not_due,
					.is_deleted = is_deleted,
					.arg = world};
	struct group_demands queue = TAILQ_HEAD_INITIALIZER(queue);
	struct group_demand demands[DEMANDS];
	struct group_delivery deliveries[EVENTS];
	char names[DEMANDS][16];

	for (uint32_t i = 0; i < DEMANDS; i++) {
		(void)snprintf(names[i], sizeof names[i], "lease %u", world->lease_count++);
		demands[i] = (struct group_demand){.lease_name = span_of_string(names[i]),
						   .limit = 1 + draw(world, 5),
						   .bytes_max = 1 + draw(world, 60)};
		if (i == 0 || draw(world, 3) == 0)
			TAILQ_INSERT_TAIL(&queue, &demands[i], in_queue);
	}
	group_leases_deal(world->table, &queue, &deal);
	if (demands[0].lease == NULL && group_table_room(world->table) == 0)
		(void)group_table_bookmark_blocked(world->table);
	for (uint32_t i = 0; i < DEMANDS; i++) {
		uint32_t held = demands[i].lease != NULL ? demands[i].lease->held : 0;

		assert_true(held <= demands[i].limit &&
			    (held <= 1 || demands[i].bytes <= demands[i].bytes_max));
		if (held > 0)
			group_lease_list(demands[i].lease, deliveries);
		for (uint32_t at = 0; at < held; at++) {
			assert_false(world->is_done[deliveries[at].position] ||
				     world->is_deleted[deliveries[at].position]);
			assert_true((int64_t)deliveries[at].position <= deal.horizon_ns);
			assert_true(deliveries[at].attempt == 1 || held == 1);
		}
	}
}

/* Picks positions of a random lease, often in a wrong order. Returns false if there is no lease. */
static bool draw_ack(struct world *world, struct group_ack *ack, uint64_t *positions,
		     struct group_failure *failure, char *name)
{
	const struct group_lease *lease = TAILQ_FIRST(&world->table->leases);
	struct group_delivery deliveries[EVENTS];

	if (lease == NULL)
		return false;
	while (TAILQ_NEXT(lease, in_table) != NULL && draw(world, 2) == 0)
		lease = TAILQ_NEXT(lease, in_table);
	memcpy(name, lease->name.data, lease->name.size);
	*ack = (struct group_ack){.lease_name = span_of(name, lease->name.size),
				  .positions = positions,
				  .failures = failure,
				  .failure_count = draw(world, 4) == 0,
				  .renews = draw(world, 2) == 0,
				  .releases = draw(world, 5) == 0};
	group_lease_list(lease, deliveries);
	for (uint32_t i = 0; i < lease->held; i++)
		if (draw(world, 4) > 0)
			positions[ack->position_count++] = deliveries[i].position;
	*failure = (struct group_failure){.position = deliveries[draw(world, lease->held)].position,
					  .reason = span_of_string("it failed"),
					  .parks = draw(world, 4) == 0};
	return true;
}

static void acknowledge(struct world *world)
{
	struct group_failure failure;
	struct group_ack ack;
	uint64_t positions[EVENTS], wrong;
	uint32_t held = 0;
	char name[16];

	if (!draw_ack(world, &ack, positions, &failure, name) ||
	    group_ack_check(world->table, &ack, &wrong) != GROUP_ACK_VALID)
		return;
	for (uint32_t i = 0; i < ack.position_count; i++)
		held += group_lease_holds(world->table, ack.lease_name, positions[i]);
	if (held > 0 && held == ack.position_count && world->locked_count == 0 &&
	    draw(world, 2) == 0) {
		struct group_table *before = world->table;

		save(world);
		if (world->table != before)
			return;
		group_entries_lock(world->table, positions, held);
		memcpy(world->locked, positions, held * sizeof *positions);
		world->locked_count = held;
		return;
	}
	for (uint32_t i = 0; i < ack.position_count; i++)
		if (group_lease_holds(world->table, ack.lease_name, positions[i]))
			mark_done(world, positions[i]);
	assert_int_equal(group_ack_apply(world->table, &ack, world->now_ms).acked, held);
}

static void decide_append(struct world *world)
{
	bool is_stored = draw(world, 4) > 0;

	if (world->locked_count == 0)
		return;
	for (uint32_t i = 0; is_stored && i < world->locked_count; i++)
		mark_done(world, world->locked[i]);
	if (is_stored)
		group_journal_write_receipt(world->locked, world->locked_count, next_record(world));
	group_entries_unlock(world->table, world->locked, world->locked_count, is_stored);
	world->locked_count = 0;
}

static void unpark(struct world *world)
{
	const struct group_key *key = TAILQ_FIRST(&world->table->parked);
	bool skips = draw(world, 3) == 0;

	if (key == NULL)
		return;
	if (skips)
		mark_done(world, key->first->position);
	assert_true(group_table_unpark(world->table, key->first->position, skips));
}

static void pass_time(struct world *world)
{
	world->now_ms += draw(world, 60);
	(void)group_leases_advance(world->table, world->now_ms);
	assert_true(group_leases_next_due_ms(world->table) > world->now_ms);
	if (draw(world, 20) == 0)
		world->is_deleted[1 + draw(world, EVENTS)] = true;
}

/* Every deletion is permanent here. */
static void review(struct world *world)
{
	const struct group_deal deal = {.is_deleted = is_deleted, .arg = world};
	struct buffer found = {0};

	group_table_follow_deletions(world->table, &deal);
	group_review_begin(world->table, &deal, 3, &found);
	for (size_t i = 0; i < found.size / sizeof(uint64_t); i++)
		group_table_drop(world->table, ((const uint64_t *)(const void *)found.data)[i]);
	buffer_close(&found);
}

/* Replaces each anchored bookmark with a named one, as a journal of a level below LEVEL_REVISED stores it. */
static void name_bookmarks(struct group_table *table)
{
	for (size_t i = 0; i < STREAMS; i++) {
		const uint64_t bookmark = bookmark_of(table, stream_names[i]);

		if (bookmark == 0)
			continue;
		group_table_set_bookmark(table, span_of_string(stream_names[i]), 0);
		group_table_set_bookmark(table, span_of_string(stream_names[i]), bookmark);
	}
}

static void run_seed(uint64_t seed)
{
	static void (*const operations[])(struct world *) = {
		scan,        scan,          fetch,  fetch,     acknowledge, acknowledge,
		acknowledge, decide_append, unpark, pass_time, save,        review};
	static const uint8_t all_events[4];
	struct world *world = memory_zeroed(1, sizeof *world);
	struct group_settings settings = group_settings_default();

	world->random = seed;
	world->now_ms = 1;
	for (uint32_t position = 1; position <= EVENTS; position++)
		world->stream_of[position] = (uint8_t)(draw(world, 2) * draw(world, STREAMS));
	settings.query = span_of(all_events, sizeof all_events);
	settings.key_kind = seed % 4 == 0 ? GROUP_KEY_NONE : GROUP_KEY_STREAM;
	settings.options = (struct group_options){
		.lease_ms = 100, .max_attempts = 3, .retry_ms = 10, .max_parked = 3};
	world->table = group_table_new(group_definition_new(&settings, 1), &limits, 0);
	save(world);
	/* The journal's capacity ends the run if the group stops making progress. */
	while (world->table->cursor < EVENTS || !TAILQ_EMPTY(&world->table->keys)) {
		if (world->table->cursor <= seed % 3 * EVENTS / 2)
			name_bookmarks(world->table);
		world->not_due = draw(world, 4) == 0 ? draw(world, EVENTS) : 0;
		operations[draw(world, COUNT_OF(operations))](world);
		check_against_model(world);
	}
	group_table_free(world->table);
	for (size_t i = 0; i < world->record_count; i++)
		buffer_close(&world->records[i]);
	memory_free(world);
}

static void every_event_is_done_once_and_in_order(void **state)
{
	(void)state;
	for (uint64_t seed = 1; seed <= unit_rounds(100); seed++)
		run_seed(seed);
}

static void a_truncated_journal_is_rejected_or_loads(void **state)
{
	struct world *world = memory_zeroed(1, sizeof *world);
	static const uint8_t all_events[4];
	struct group_settings settings = group_settings_default();
	struct buffer snapshot = {0};
	uint32_t rejected = 0;

	(void)state;
	settings.query = span_of(all_events, sizeof all_events);
	world->table = group_table_new(group_definition_new(&settings, 1), &limits, 0);
	scan(world);
	fetch(world);
	group_journal_write_snapshot(world->table, &snapshot);
	for (size_t size = 0; size < snapshot.size; size++) {
		const struct group_journal_record record = {1, span_of(snapshot.data, size)};
		const struct group_journal_load journal = {.records = &record,
							   .count = 1,
							   .limits = &limits,
							   .find_event = find_event,
							   .arg = world};
		struct group_table *table;
		struct error error;
		int rc = group_journal_load(&journal, &table, &error);

		assert_true(rc == 0 ? table != NULL : rc == -EBADMSG && table == NULL);
		rejected += rc != 0;
		group_table_free(table);
	}
	assert_true(rejected > snapshot.size / 2);
	buffer_close(&snapshot);
	group_table_free(world->table);
	memory_free(world);
}

static void lease_one(struct world *world, const char *name)
{
	struct group_demand demand = {
		.lease_name = span_of_string(name), .limit = 1, .bytes_max = UINT64_MAX};
	const struct group_deal deal = {
		.horizon_ns = INT64_MAX, .is_deleted = is_deleted, .arg = world};
	struct group_demands demands = TAILQ_HEAD_INITIALIZER(demands);

	TAILQ_INSERT_TAIL(&demands, &demand, in_queue);
	group_leases_deal(world->table, &demands, &deal);
	group_journal_write_delta(world->table, next_record(world));
}

static void fail_over(struct world *world, uint64_t collected)
{
	world->collected = collected;
	group_table_free(world->table);
	world->table = load(world);
}

static void a_leader_may_have_an_event_that_its_predecessor_had_collected(void **state)
{
	struct world *world = memory_zeroed(1, sizeof *world);
	static const uint8_t all_events[4];
	struct group_settings settings = group_settings_default();

	(void)state;
	settings.query = span_of(all_events, sizeof all_events);
	world->table = group_table_new(group_definition_new(&settings, 1), &limits, 0);
	for (uint64_t position = 1; position <= 2; position++) {
		const struct group_event event = event_at(world, position);

		group_table_add_scanned(world->table, &event);
	}
	group_journal_write_snapshot(world->table, next_record(world));
	lease_one(world, "first");
	world->is_deleted[1] = true;
	fail_over(world, 1);
	lease_one(world, "second");
	fail_over(world, 0);
	assert_true(group_lease_holds(world->table, span_of_string("first"), 1));
	assert_true(group_lease_holds(world->table, span_of_string("second"), 2));
	group_table_free(world->table);
	for (size_t i = 0; i < world->record_count; i++)
		buffer_close(&world->records[i]);
	memory_free(world);
}

static void a_bookmark_ends_with_its_collected_anchor_on_later_leaders_too(void **state)
{
	struct world *world = memory_zeroed(1, sizeof *world);
	static const uint8_t all_events[4];
	struct group_settings settings = group_settings_default();

	(void)state;
	settings.query = span_of(all_events, sizeof all_events);
	world->table = group_table_new(group_definition_new(&settings, 1), &limits, 0);
	scan(world);
	assert_true(group_table_bookmark_blocked(world->table));
	group_journal_write_snapshot(world->table, next_record(world));
	fail_over(world, 0);
	assert_int_equal(bookmark_of(world->table, "a"), 2);
	fail_over(world, limits.entries);
	scan(world);
	group_journal_write_delta(world->table, next_record(world));
	fail_over(world, 0);
	assert_int_equal(bookmark_of(world->table, "a"), 0);
	assert_non_null(group_table_find(world->table, limits.entries + 1));
	group_table_free(world->table);
	for (size_t i = 0; i < world->record_count; i++)
		buffer_close(&world->records[i]);
	memory_free(world);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(every_event_is_done_once_and_in_order),
		cmocka_unit_test(a_truncated_journal_is_rejected_or_loads),
		cmocka_unit_test(a_leader_may_have_an_event_that_its_predecessor_had_collected),
		cmocka_unit_test(a_bookmark_ends_with_its_collected_anchor_on_later_leaders_too),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
