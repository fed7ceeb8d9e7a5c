/* Counts stay exact while streams are deleted and undeleted, and they look only at the segments that have changed. */
#include "tests/unit/storage/erasure_feed.h"

#include "storage/read/contents.h"

#define RUN     100u /* consecutive events of one stream */
#define STREAMS 1000u
#define KINDS   4u

struct world {
	struct feed_place place;
	struct store *store;
	uint64_t index;
	uint64_t visible[KINDS];
};

static const char *name_of(uint32_t stream)
{
	static char name[32];

	snprintf(name, sizeof name, "Kind%u-%u", stream % KINDS, stream);
	return name;
}

static void add_stream(struct world *world, uint32_t stream)
{
	for (uint32_t i = 0; i < RUN; i++)
		add_event_to(world->store, ++world->index, 1, name_of(stream));
	world->visible[stream % KINDS] += RUN;
}

static void change(struct world *world, uint32_t stream, enum life_action action)
{
	end_stream(world->store, ++world->index, name_of(stream), action,
		   action == LIFE_DELETE ? LIMIT_ID_MEMORY_NS : 0);
	world->visible[stream % KINDS] += action == LIFE_UNDELETE ? RUN : 0 - (uint64_t)RUN;
}

/* Checks the list of categories, and returns how many positions it has looked at. */
static uint64_t list_categories(struct world *world)
{
	const struct name_range range = {.kind = NAMES_CATEGORIES, .limit = 10};
	const struct count_cache *cache = &contents_of(world->store)->count_cache;
	const uint64_t before = cache->looks;
	struct name_page page = {0};
	struct error error;

	assert_ok(store_list_names(world->store, &range, &page, &error));
	assert_true(page.count >= KINDS);
	for (uint32_t i = 0; i < KINDS; i++)
		assert_int_equal(((const struct name_entry *)(void *)page.entries.data)[i].count,
				 world->visible[i]);
	buffer_close(&page.entries);
	buffer_close(&page.text);
	return cache->looks - before;
}

static void a_list_counts_only_what_has_changed(void **state)
{
	const uint64_t segment = HIDDEN_PAGE_POSITIONS + KINDS;
	struct world world = {0};
	struct error error;

	(void)state;
	feed_place_init(&world.place, true);
	world.store = feed_store(&world.place);
	for (uint32_t stream = 0; stream < STREAMS; stream++) {
		add_stream(&world, stream);
		if (stream % 100 == 0)
			assert_ok(store_flush(world.store, &error));
	}
	for (uint32_t stream = 0; stream < STREAMS; stream += 45)
		change(&world, stream, LIFE_DELETE);
	assert_ok(store_flush(world.store, &error));
	assert_true(list_categories(&world) > STREAMS * RUN / 2);
	assert_int_equal(list_categories(&world), 0);

	change(&world, 501, LIFE_TOMBSTONE);
	assert_in_range(list_categories(&world), 1, segment);
	/* The segment has as many hidden positions as before, but in another category. */
	change(&world, 45, LIFE_UNDELETE);
	change(&world, 46, LIFE_DELETE);
	assert_in_range(list_categories(&world), 1, segment);

	add_stream(&world, STREAMS);
	assert_ok(store_flush(world.store, &error));
	assert_in_range(list_categories(&world), 0, RUN + KINDS);

	add_event_to(world.store, ++world.index, 4 * LIMIT_ID_MEMORY_NS, "Other-1");
	assert_ok(store_flush(world.store, &error));
	gc_all(world.store);
	/* The short list of the new category is not cached, and takes one look for each page. */
	assert_in_range(list_categories(&world), 0,
			KINDS + world.index / HIDDEN_PAGE_POSITIONS + 1);
	store_close(world.store);
	world.store = feed_store(&world.place);
	assert_true(list_categories(&world) > 0);
	store_close(world.store);
	feed_place_close(&world.place);
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(a_list_counts_only_what_has_changed)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
