/*
 * Events past their age, by chance: after each round of looks no stream has an event that is too old, and none has lost one
 * that is not.
 */
#include "storage/gc/expiry.h"

#include "base/format/feature_level.h"
#include "storage/format/retention_record.h"
#include "tests/unit/storage/failing_kv.h"
#include "tests/unit/storage/verified.h"

#define SECOND   INT64_C(1000000000)
#define STREAMS  40
#define VERSIONS 2000
#define LATE     11 /* seconds that an event may stay longer */

struct world {
	uint64_t seed, applied;
	struct feed_place place;
	struct store *store;
	struct expiry *expiry;
	int64_t now;
	uint64_t version[STREAMS];
	int64_t created[STREAMS][VERSIONS + 1];
	uint64_t own_age[STREAMS], category_age[2]; /* seconds */
	uint32_t looks, items;
	void (*between_looks)(struct world *world); /* NULL: no time passes */
};

static uint32_t roll(struct world *world, uint32_t sides)
{
	return (uint32_t)(unit_random(&world->seed) % sides);
}

static const char *name_of(int stream)
{
	static char name[32];

	snprintf(name, sizeof name, "%s-%d", stream % 2 == 0 ? "Even" : "Odd", stream);
	return name;
}

static void apply(struct world *world, const uint8_t *item, size_t size)
{
	struct buffer items = {0};
	struct apply_result result;
	struct error error;

	buffer_append(&items, item, size);
	struct span body = feed_command(&items, 1, world->now);
	uint8_t *bytes = (uint8_t *)(uintptr_t)body.data;

	buffer_close(&items);
	command_header_set_level(bytes, LEVEL_HIGHEST);
	world->applied++;
	assert_ok(
		store_apply(world->store, world->applied, bytes, body.size, NULL, &result, &error));
}

static void append_to(struct world *world, int stream)
{
	struct feed_append append = feed_single(name_of(stream), world->applied + 1);
	struct buffer item = {0};

	feed_item(&item, &append);
	apply(world, item.data, item.size);
	buffer_close(&item);
}

static void append(struct world *world)
{
	int stream = (int)roll(world, STREAMS);

	if (world->version[stream] == VERSIONS)
		return;
	append_to(world, stream);
	world->created[stream][++world->version[stream]] = world->now;
}

/* `which`: a stream if it is its own age, else a category. */
static void put_age(struct world *world, bool own, int which, uint64_t age_s)
{
	const struct retention retention = {.max_age_s = age_s};
	struct expectation any = {.kind = EXPECTATION_ANY, .written = true};
	struct buffer text = {0}, item = {0};
	struct record_fields fields;
	uint8_t id[UUID_BYTES];

	uuid7_generate(id);
	retention_fields(own ? RETENTION_STREAM : RETENTION_CATEGORY,
			 span_of_string(own          ? name_of(which)
					: which == 0 ? "Even"
						     : "Odd"),
			 &retention, id, &text, &fields);
	any.stream = fields.stream;
	size_t offset = command_item_begin(&item);

	command_item_add_expectation(&item, &any);
	command_item_add_record(&item, &fields);
	command_item_end(&item, offset);
	apply(world, item.data, item.size);
	buffer_close(&text);
	buffer_close(&item);
}

static void set_age(struct world *world, bool own, int which, uint64_t age_s)
{
	put_age(world, own, which, age_s);
	if (own)
		world->own_age[which] = age_s;
	else
		world->category_age[which] = age_s;
}

static void retain(struct world *world)
{
	bool own = roll(world, 2) == 0;
	int which = (int)roll(world, own ? STREAMS : 2);

	set_age(world, own, which, roll(world, 4) == 0 ? 0 : 1 + roll(world, 60));
}

/* `lose`: some items are never decided, as when another node leads. */
static void expire(struct world *world, bool lose)
{
	struct buffer items = {0}, places = {0};
	struct error error;
	bool more = true;

	while (more) {
		buffer_clear(&items);
		buffer_clear(&places);
		assert_ok(expiry_look(world->expiry, world->now, world->now / (SECOND / 1000),
				      &items, &places, &more, &error));
		const struct expiry_item *all = (const void *)places.data;
		size_t count = places.size / sizeof *all;

		assert_in_range(count, 0, EXPIRY_STREAMS);
		world->looks++;
		for (size_t i = 0; i < count; i++) {
			if (lose && roll(world, 3) == 0) {
				expiry_forget(world->expiry);
				break;
			}
			apply(world, items.data + all[i].offset, all[i].size);
			world->items++;
		}
		if (world->between_looks != NULL)
			world->between_looks(world);
	}
	buffer_close(&items);
	buffer_close(&places);
}

/* How the streams are. `left`: what is too old may be there for so many seconds; negative: for ever. */
static void check(struct world *world, uint64_t first_before[STREAMS], int64_t late)
{
	for (int stream = 0; stream < STREAMS; stream++) {
		uint64_t own = world->own_age[stream];
		int64_t age = (int64_t)(own > 0 ? own : world->category_age[stream % 2]) * SECOND;
		struct stream_status status;
		struct error error;

		assert_ok(store_stream_status(world->store, span_of_string(name_of(stream)),
					      &status, &error));
		assert_int_equal(status.version, world->version[stream]);
		uint64_t first = status.first_version;

		for (uint64_t version = first_before[stream]; age > 0 && version < first; version++)
			assert_true(version == 0 ||
				    world->created[stream][version] <= world->now - age);
		if (age == 0)
			assert_true(first == first_before[stream] || first_before[stream] == 0);
		if (age > 0 && status.count > 0)
			assert_true(world->created[stream][first] >
				    world->now - age - late * SECOND);
		first_before[stream] = first;
	}
}

static void nothing_stays_too_long_or_goes_too_early(void **state)
{
	(void)state;
	for (uint64_t seed = 1; seed <= unit_rounds(20); seed++) {
		struct world *world = memory_zeroed(1, sizeof *world);
		uint64_t first[STREAMS] = {0};

		world->seed = seed;
		world->now = 1000 * SECOND;
		feed_place_init(&world->place, true);
		world->store = feed_store(&world->place);
		world->expiry = expiry_new(world->store, 0);
		for (int step = 0; step < 3000; step++) {
			world->now += roll(world, 200) * SECOND / 1000;
			if (roll(world, 200) == 0)
				retain(world);
			else
				append(world);
			if (roll(world, 100) != 0)
				continue;
			expire(world, roll(world, 4) == 0);
			expire(world, false);
			check(world, first, LATE);
		}
		/* Nothing comes any more: what is left goes when its time is over. */
		world->now += 3600 * SECOND;
		expire(world, false);
		check(world, first, 0);
		assert_true(world->items > 0);
		expiry_free(world->expiry);
		store_close(world->store);
		feed_place_close(&world->place);
		memory_free(world);
	}
}

static void an_old_look_does_not_count_after_a_new_retention(void **state)
{
	struct buffer items = {0}, places = {0};
	struct world *world = memory_zeroed(1, sizeof *world);
	struct stream_status status;
	struct error error;
	bool more;

	(void)state;
	world->now = 1000 * SECOND;
	feed_place_init(&world->place, true);
	world->store = feed_store(&world->place);
	world->expiry = expiry_new(world->store, 0);
	while (world->version[0] < 5)
		append(world);
	while (world->own_age[0] == 0)
		retain(world);
	world->now += 100 * SECOND;
	assert_ok(expiry_look(world->expiry, world->now, world->now / (SECOND / 1000), &items,
			      &places, &more, &error));
	const struct expiry_item *all = (const void *)places.data;

	assert_true(places.size > 0);
	do /* until the stream says that it keeps all, as its category does */
		retain(world);
	while (world->own_age[0] != 0);
	for (size_t i = 0; i < places.size / sizeof *all; i++)
		apply(world, items.data + all[i].offset, all[i].size);
	assert_ok(store_stream_status(world->store, span_of_string(name_of(0)), &status, &error));
	assert_int_equal(status.count, world->version[0]);
	buffer_close(&items);
	buffer_close(&places);
	expiry_free(world->expiry);
	store_close(world->store);
	feed_place_close(&world->place);
	memory_free(world);
}

static void entries_of_the_audit_go(void **state)
{
	struct world *world = memory_zeroed(1, sizeof *world);
	struct expectation any = {.written = true, .stream = span_of_string(SYSTEM_AUDIT_STREAM)};
	struct stream_status status;
	struct error error;

	(void)state;
	feed_place_init(&world->place, true);
	world->store = feed_store(&world->place);
	world->expiry = expiry_new(world->store, 400 * 86400);
	for (int day = 0; day < 500; day++) {
		struct feed_append append = feed_single(SYSTEM_AUDIT_STREAM, world->applied + 1);
		struct buffer item = {0};

		world->now += 86400 * SECOND;
		append.expectations[0] = any;
		feed_item(&item, &append);
		apply(world, item.data, item.size);
		buffer_close(&item);
	}
	expire(world, false);
	assert_ok(store_stream_status(world->store, any.stream, &status, &error));
	assert_int_equal(status.count, 400);
	assert_int_equal(status.version, 500);
	expiry_free(world->expiry);
	assert_ok(store_flush(world->store, &error));
	store_close(world->store);
	feed_place_close(&world->place);
	memory_free(world);
}

/* Each stream keeps a minute. */
static struct world *new_aged_world(void)
{
	struct world *world = memory_zeroed(1, sizeof *world);

	world->now = 1000 * SECOND;
	feed_place_init(&world->place, true);
	world->store = feed_store(&world->place);
	world->expiry = expiry_new(world->store, 0);
	set_age(world, false, 0, 60);
	set_age(world, false, 1, 60);
	return world;
}

static void free_world(struct world *world)
{
	expiry_free(world->expiry);
	store_close(world->store);
	feed_place_close(&world->place);
	memory_free(world);
}

#define BUSY_STREAMS (4 * EXPIRY_STREAMS)

static void write_for_a_second(struct world *world)
{
	assert_true(world->looks < 40);
	world->now += SECOND;
	for (int stream = 0; stream < (int)BUSY_STREAMS; stream++)
		append_to(world, stream);
}

static void a_round_ends_although_events_get_old_meanwhile(void **state)
{
	struct world *world = new_aged_world();

	(void)state;
	for (int second = 0; second < 62; second++)
		write_for_a_second(world);
	world->between_looks = write_for_a_second;
	expire(world, false);
	assert_int_equal(world->items, BUSY_STREAMS);
	free_world(world);
}

#define CROWD 10000

/* Seconds from one round of truncations to the next, when all streams have old events all the time. */
static int seconds_between_rounds(uint64_t age_s, int streams)
{
	struct world *world = new_aged_world();
	int seconds = 0;

	set_age(world, false, 0, age_s);
	for (int round = 0; round < 2; round++) {
		for (int stream = 0; stream < streams; stream++)
			append_to(world, 2 * stream);
		world->now += SECOND;
	}
	world->now += ((int64_t)age_s - 2) * SECOND;
	for (expire(world, false); world->items == (uint32_t)streams; expire(world, false)) {
		world->now += SECOND;
		assert_true(++seconds < 100);
	}
	assert_int_equal(world->items, 2 * streams);
	free_world(world);
	return seconds;
}

static void thousands_of_streams_are_truncated_less_often(void **state)
{
	(void)state;
	assert_int_equal(seconds_between_rounds(3600, CROWD / 10), 10);
	assert_int_equal(seconds_between_rounds(3600, CROWD), 50);
	assert_int_equal(seconds_between_rounds(3600, 2 * CROWD), 60);
	assert_int_equal(seconds_between_rounds(200, CROWD), 20);
}

/* What is left in the tables after everything was removed that can be. The store starts anew. */
static uint64_t records_left(struct world *world)
{
	struct error error;
	bool again = true;

	assert_ok(store_flush(world->store, &error));
	while (again)
		assert_ok(store_gc(world->store, &again, &error));
	expiry_free(world->expiry);
	store_close(world->store);
	uint64_t records = check_whole(&world->place)->records;

	world->store = feed_store(&world->place);
	world->expiry = expiry_new(world->store, 0);
	return records;
}

static void the_records_of_truncations_do_not_pile_up(void **state)
{
	struct world *world = new_aged_world();
	uint64_t settled = 0;

	(void)state;
	for (int hour = 1; hour <= 4; hour++) {
		for (int minute = 0; minute < 60; minute++) {
			world->now += 60 * SECOND;
			for (int stream = 0; stream < STREAMS; stream++)
				append_to(world, stream);
			expire(world, false);
		}
		if (hour <= 2)
			settled = records_left(world);
		else
			assert_int_equal(records_left(world), settled);
		assert_true(store_has_life(world->store));
	}
	assert_int_equal(world->items, STREAMS * (4 * 60 - 1));
	assert_int_equal(settled, 2 + STREAMS * 2 * 61); /* the retentions, and the last hour */
	free_world(world);
}

/* The time of expiry does not fit into 63 bits. `make asan` detects an overflow. */
static void the_longest_age_expires_nothing(void **state)
{
	struct world *world = memory_zeroed(1, sizeof *world);

	(void)state;
	world->now = 1800000000 * SECOND;
	feed_place_init(&world->place, true);
	world->store = feed_store(&world->place);
	world->expiry = expiry_new(world->store, 0);
	append_to(world, 0);
	append_to(world, 1);
	set_age(world, true, 0, LIMIT_RETENTION_AGE_S);
	set_age(world, false, 1, LIMIT_RETENTION_AGE_S);
	for (int day = 0; day < 3; day++, world->now += 86400 * SECOND)
		expire(world, false);
	assert_int_equal(world->items, 0);
	free_world(world);
}

/* The linker sends the reads of single versions through here, so that a test can change a stream in the middle of a look. */
typedef int read_function(struct store *store, struct span stream, uint64_t version,
			  struct buffer *into, struct error *error);
read_function real_read __asm__("__real_store_read_version");
read_function read_during_deletion __asm__("__wrap_store_read_version");

static struct world *deleting;
static bool reads_fail;

static void change_life(struct world *world, struct span stream, enum life_action action,
			uint64_t number)
{
	uint8_t id[UUID_BYTES];
	const struct life_section section = {
		.action = action, .number = number, .stream = stream, .id = id};
	struct buffer item = {0};
	size_t offset = command_item_begin(&item);

	uuid7_generate(id);
	command_item_add_life(&item, &section);
	command_item_end(&item, offset);
	apply(world, item.data, item.size);
	buffer_close(&item);
}

int read_during_deletion(struct store *store, struct span stream, uint64_t version,
			 struct buffer *into, struct error *error)
{
	if (reads_fail)
		return error_set(error, -EIO, "cannot read");
	if (deleting == NULL)
		return real_read(store, stream, version, into, error);
	change_life(deleting, stream, LIFE_DELETE, 1000 * SECOND);
	int rc = real_read(store, stream, version, into, error);

	assert_int_equal(rc, -EIDRM);
	change_life(deleting, stream, LIFE_UNDELETE, 0);
	return rc;
}

static void young_events_stay_if_their_stream_is_deleted_and_undeleted_during_a_look(void **state)
{
	struct world *world = new_aged_world();
	struct stream_status status;
	struct error error;

	(void)state;
	append_to(world, 0);
	world->now += 100 * SECOND;
	for (int young = 0; young < 20; young++)
		append_to(world, 0);
	deleting = world;
	expire(world, false);
	deleting = NULL;
	assert_ok(store_stream_status(world->store, span_of_string(name_of(0)), &status, &error));
	assert_int_equal(status.count, 20);
	free_world(world);
}

static void old_events_expire_soon_after_an_undelete(void **state)
{
	struct world *world = new_aged_world();
	struct stream_status status;
	struct error error;

	(void)state;
	set_age(world, false, 0, 100000);
	set_age(world, true, 1, 100000);
	for (int stream = 0; stream < 2; stream++) {
		append_to(world, stream);
		change_life(world, span_of_string(name_of(stream)), LIFE_DELETE, 200000 * SECOND);
	}
	world->now += 100001 * SECOND;
	expire(world, false);
	for (int stream = 0; stream < 2; stream++) {
		change_life(world, span_of_string(name_of(stream)), LIFE_UNDELETE, 0);
		world->now += LATE * SECOND;
		expire(world, false);
		assert_ok(store_stream_status(world->store, span_of_string(name_of(stream)),
					      &status, &error));
		assert_int_equal(status.state, STREAM_LIVE);
		assert_int_equal(status.count, 0);
	}
	free_world(world);
}

/* Returns how many database operations the looks after a change take. */
static uint64_t count_operations(struct world *world, struct failing_plan *plan)
{
	failing_plan_set(plan, FAILING_ANY, -EIO, UINT32_MAX);
	world->now += LATE * SECOND;
	expire(world, false);
	uint64_t count = UINT32_MAX - plan->in;

	plan->in = 0;
	return count;
}

static void a_change_does_not_make_other_policies_due(void **state)
{
	enum { POLICIES = 1000 };
	struct world *world = memory_zeroed(1, sizeof *world);
	struct failing_plan plan = {0};
	struct error error;

	(void)state;
	feed_place_init(&world->place, true);
	const struct store_options options = {.kv = failing_kv_new(feed_kv(&world->place), &plan),
					      .tail_bytes_max = 64 * MIB};

	assert_ok(store_open(&world->store, &options, &error));
	world->expiry = expiry_new(world->store, 0);
	world->now = SECOND;
	set_age(world, false, 0, 100000);
	for (int stream = 0; stream < POLICIES; stream++) {
		append_to(world, stream);
		put_age(world, true, stream, 100000);
	}
	assert_ok(store_flush(world->store, &error));
	assert_true(count_operations(world, &plan) > POLICIES);
	set_age(world, true, 1, 200000);
	assert_in_range(count_operations(world, &plan), 1, 30);
	set_age(world, true, 2, 0);
	assert_in_range(count_operations(world, &plan), 1, 30);
	set_age(world, false, 1, 200000);
	assert_in_range(count_operations(world, &plan), 1, 30);
	change_life(world, span_of_string(name_of(3)), LIFE_DELETE, 200000 * SECOND);
	change_life(world, span_of_string(name_of(3)), LIFE_UNDELETE, 0);
	assert_in_range(count_operations(world, &plan), 1, 30);
	free_world(world);
}

static void a_failed_look_is_repeated(void **state)
{
	struct world *world = new_aged_world();
	struct buffer items = {0}, places = {0};
	struct stream_status status;
	struct error error;
	bool more;

	(void)state;
	append_to(world, 0);
	world->now += 100000 * SECOND;
	for (int young = 0; young < 20; young++)
		append_to(world, 0);
	reads_fail = true;
	assert_int_equal(expiry_look(world->expiry, world->now, 0, &items, &places, &more, &error),
			 -EIO);
	reads_fail = false;
	expire(world, false);
	assert_ok(store_stream_status(world->store, span_of_string(name_of(0)), &status, &error));
	assert_int_equal(status.count, 20);
	buffer_close(&items);
	buffer_close(&places);
	free_world(world);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(nothing_stays_too_long_or_goes_too_early),
		cmocka_unit_test(an_old_look_does_not_count_after_a_new_retention),
		cmocka_unit_test(entries_of_the_audit_go),
		cmocka_unit_test(a_round_ends_although_events_get_old_meanwhile),
		cmocka_unit_test(thousands_of_streams_are_truncated_less_often),
		cmocka_unit_test(the_records_of_truncations_do_not_pile_up),
		cmocka_unit_test(a_change_does_not_make_other_policies_due),
		cmocka_unit_test(a_failed_look_is_repeated),
		cmocka_unit_test(the_longest_age_expires_nothing),
		cmocka_unit_test(old_events_expire_soon_after_an_undelete),
		cmocka_unit_test(
			young_events_stay_if_their_stream_is_deleted_and_undeleted_during_a_look),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
