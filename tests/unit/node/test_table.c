/* The hash table of structs that carry their link: what was put is found, what was removed is not. */
#include "tests/unit/unit.h"

#include "base/container_of.h"
#include "base/hash_table.h"

#define ENTRIES 3000

struct entry {
	struct hash_table_link link;
	uint64_t hash;
	bool is_in;
};

static struct entry entries[ENTRIES];

static uint32_t times_found(const struct hash_table *table, const struct entry *entry)
{
	uint32_t times = 0;

	for (struct hash_table_link *link = hash_table_first(table, entry->hash); link != NULL;
	     link = hash_table_next(link)) {
		assert_int_equal(link->hash, entry->hash);
		times += CONTAINER_OF(link, struct entry, link) == entry;
	}
	return times;
}

static void check_all(const struct hash_table *table)
{
	size_t count = 0;

	for (size_t i = 0; i < ENTRIES; i++) {
		assert_int_equal(times_found(table, &entries[i]), entries[i].is_in);
		count += entries[i].is_in;
	}
	assert_int_equal(table->count, count);
}

static void toggle(struct hash_table *table, struct entry *entry)
{
	if (entry->is_in)
		hash_table_remove(table, &entry->link);
	else
		hash_table_put(table, &entry->link, entry->hash);
	entry->is_in = !entry->is_in;
}

/* Some hashes are equal, others share the slot or the top bits alone. */
static uint64_t next_hash(uint64_t *seed)
{
	uint64_t random = unit_random(seed);

	switch (random % 4) {
	case 0:
		return 7;
	case 1:
		return random << 60;
	case 2:
		return random >> 50;
	default:
		return random;
	}
}

static void what_is_in_is_found_and_nothing_else(void **state)
{
	struct hash_table table;
	uint64_t seed = 42;

	(void)state;
	hash_table_init(&table);
	check_all(&table);
	for (size_t i = 0; i < ENTRIES; i++)
		entries[i].hash = next_hash(&seed);
	for (int round = 0; round < 20; round++) {
		for (int i = 0; i < ENTRIES; i++)
			toggle(&table, &entries[unit_random(&seed) % ENTRIES]);
		check_all(&table);
	}
	for (size_t i = 0; i < ENTRIES; i++)
		if (entries[i].is_in)
			toggle(&table, &entries[i]);
	check_all(&table);
	hash_table_close(&table);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(what_is_in_is_found_and_nothing_else),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
