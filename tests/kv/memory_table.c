/* Tables that share what did not change: an array of leaves, each an array of pairs. */
#include "tests/kv/memory_table.h"

#include "base/assert.h"
#include "base/buffer.h"
#include "base/memory.h"

#include <stdatomic.h>

/* Each leaf but the last has at least half as many pairs as it may have. */
#define LEAF_PAIRS_MAX 64
#define LEAF_PAIRS_MIN (LEAF_PAIRS_MAX / 2)

struct pair {
	atomic_uint references;
	uint32_t key_size;
	size_t value_size;
	uint8_t bytes[]; /* key, then value */
};

struct leaf {
	atomic_uint references;
	uint32_t count; /* at least one */
	struct pair *pairs[];
};

struct place {
	struct leaf *leaf;
	size_t first; /* the number of its first pair */
};

struct memory_table {
	atomic_uint references;
	size_t count, leaf_count;
	struct place leaves[];
};

/* ---- pairs and leaves ---- */

static struct span pair_key(const struct pair *pair)
{
	return span_of(pair->bytes, pair->key_size);
}

static struct pair *pair_new(struct span key, struct span value)
{
	struct pair *pair = memory_alloc(sizeof *pair + key.size + value.size);

	atomic_init(&pair->references, 1);
	pair->key_size = (uint32_t)key.size;
	pair->value_size = value.size;
	memcpy(pair->bytes, key.data, key.size);
	if (value.size > 0)
		memcpy(pair->bytes + key.size, value.data, value.size);
	return pair;
}

static void pair_release(struct pair *pair)
{
	if (atomic_fetch_sub(&pair->references, 1) == 1)
		memory_free(pair);
}

/* Make a leaf of these pairs. The caller holds each of them for the leaf. */
static struct leaf *leaf_new(struct pair *const *pairs, uint32_t count)
{
	struct leaf *leaf = memory_alloc(sizeof *leaf + count * sizeof pairs[0]);

	ASSERT(count > 0 && count <= LEAF_PAIRS_MAX);
	atomic_init(&leaf->references, 1);
	leaf->count = count;
	memcpy(leaf->pairs, pairs, count * sizeof pairs[0]);
	return leaf;
}

static void leaf_release(struct leaf *leaf)
{
	if (atomic_fetch_sub(&leaf->references, 1) != 1)
		return;
	for (uint32_t i = 0; i < leaf->count; i++)
		pair_release(leaf->pairs[i]);
	memory_free(leaf);
}

/* Find the first key in a leaf that is not below `key`. */
static uint32_t leaf_find(const struct leaf *leaf, struct span key)
{
	uint32_t low = 0, high = leaf->count;

	while (low < high) {
		uint32_t middle = low + (high - low) / 2;

		if (span_compare(pair_key(leaf->pairs[middle]), key) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

/* ---- making a table ---- */

struct making {
	struct buffer leaves; /* struct place */
	size_t count;         /* of the pairs in `leaves` */
	uint32_t open_count;  /* pairs that are in no leaf yet; they are held */
	struct pair *open[2 * LEAF_PAIRS_MAX];
};

static const struct leaf *last_leaf(const struct making *making)
{
	const struct place *end = (const void *)(making->leaves.data + making->leaves.size);

	return end[-1].leaf;
}

static void add_leaf(struct making *making, struct leaf *leaf)
{
	struct place place = {.leaf = leaf, .first = making->count};

	ASSERT(making->count == 0 || last_leaf(making)->count >= LEAF_PAIRS_MIN);
	buffer_append(&making->leaves, &place, sizeof place);
	making->count += leaf->count;
}

/* The open pairs become one leaf, or two of the same size. */
static void close_open(struct making *making)
{
	uint32_t count = making->open_count, half = count > LEAF_PAIRS_MAX ? count / 2 : count;

	if (count > 0)
		add_leaf(making, leaf_new(making->open, half));
	if (count > half)
		add_leaf(making, leaf_new(making->open + half, count - half));
	making->open_count = 0;
}

static void add_pair(struct making *making, struct pair *pair)
{
	if (making->open_count == 2 * LEAF_PAIRS_MAX)
		close_open(making);
	making->open[making->open_count++] = pair;
}

static void share_pair(struct making *making, struct pair *pair)
{
	atomic_fetch_add(&pair->references, 1);
	add_pair(making, pair);
}

/* Share a leaf with the old table. Only if the open pairs before it are too few for a leaf, its pairs join them. */
static void share_leaf(struct making *making, struct leaf *leaf)
{
	if (making->open_count > 0 && making->open_count < LEAF_PAIRS_MIN) {
		for (uint32_t i = 0; i < leaf->count; i++)
			share_pair(making, leaf->pairs[i]);
		return;
	}
	close_open(making);
	atomic_fetch_add(&leaf->references, 1);
	add_leaf(making, leaf);
}

/* Add the pairs of a leaf with the changes that belong there. `leaf` NULL: the changes alone. */
static void change_leaf(struct making *making, const struct leaf *leaf,
			const struct memory_change *changes, size_t count)
{
	uint32_t at = 0, end = leaf != NULL ? leaf->count : 0;

	for (size_t i = 0; i < count; i++) {
		struct span key = changes[i].key;

		uint32_t place = end > 0 ? leaf_find(leaf, key) : 0;

		while (at < place)
			share_pair(making, leaf->pairs[at++]);
		if (at < end && span_equal(pair_key(leaf->pairs[at]), key))
			at++;
		if (!changes[i].deleted)
			add_pair(making, pair_new(key, changes[i].value));
	}
	while (at < end)
		share_pair(making, leaf->pairs[at++]);
}

static struct memory_table *made(struct making *making)
{
	close_open(making);
	struct memory_table *table = memory_alloc(sizeof *table + making->leaves.size);

	atomic_init(&table->references, 1);
	table->count = making->count;
	table->leaf_count = making->leaves.size / sizeof table->leaves[0];
	if (table->leaf_count > 0)
		memcpy(table->leaves, making->leaves.data, making->leaves.size);
	buffer_close(&making->leaves);
	return table;
}

/* Find the last leaf that does not begin behind the key. */
static size_t find_leaf(const struct memory_table *table, struct span key)
{
	size_t low = 0, high = table->leaf_count;

	while (high - low > 1) {
		size_t middle = low + (high - low) / 2;

		if (span_compare(pair_key(table->leaves[middle].leaf->pairs[0]), key) <= 0)
			low = middle;
		else
			high = middle;
	}
	return low;
}

/* A flipped bit may have put keys out of order. A new key goes to the place where a search for it ends. */
struct memory_table *memory_table_change(const struct memory_table *table,
					 const struct memory_change *changes, size_t count)
{
	struct making making = {.count = 0};
	size_t done = 0, next = count > 0 ? find_leaf(table, changes[0].key) : 0;

	for (size_t i = 0; i < table->leaf_count; i++) {
		struct leaf *leaf = table->leaves[i].leaf;
		size_t end = done;

		if (i + 1 == table->leaf_count)
			end = count;
		while (end < count && next <= i) /* `next` is the leaf of changes[end] */
			if (++end < count)
				next = find_leaf(table, changes[end].key);
		if (end == done)
			share_leaf(&making, leaf);
		else
			change_leaf(&making, leaf, changes + done, end - done);
		done = end;
	}
	if (done < count)
		change_leaf(&making, NULL, changes, count);
	return made(&making);
}

/* ---- tables ---- */

struct memory_table *memory_table_new(void)
{
	struct making making = {.count = 0};

	return made(&making);
}

struct memory_table *memory_table_hold(struct memory_table *table)
{
	atomic_fetch_add(&table->references, 1);
	return table;
}

void memory_table_release(struct memory_table *table)
{
	if (atomic_fetch_sub(&table->references, 1) != 1)
		return;
	for (size_t i = 0; i < table->leaf_count; i++)
		leaf_release(table->leaves[i].leaf);
	memory_free(table);
}

size_t memory_table_count(const struct memory_table *table)
{
	return table->count;
}

size_t memory_table_find(const struct memory_table *table, struct span key)
{
	if (table->count == 0)
		return 0;
	const struct place *place = &table->leaves[find_leaf(table, key)];

	return place->first + leaf_find(place->leaf, key);
}

static struct pair *pair_of(const struct memory_table *table, size_t number)
{
	size_t low = 0, high = table->leaf_count;

	ASSERT(number < table->count);
	while (high - low > 1) {
		size_t middle = low + (high - low) / 2;

		if (table->leaves[middle].first <= number)
			low = middle;
		else
			high = middle;
	}
	return table->leaves[low].leaf->pairs[number - table->leaves[low].first];
}

struct kv_pair memory_table_pair(const struct memory_table *table, size_t number)
{
	const struct pair *pair = pair_of(table, number);

	return (struct kv_pair){.key = pair_key(pair),
				.value = span_of(pair->bytes + pair->key_size, pair->value_size)};
}

void memory_table_flip(struct memory_table *table, size_t number, uint64_t bit)
{
	struct pair *pair = pair_of(table, number);

	ASSERT(atomic_load(&table->references) == 1 && atomic_load(&pair->references) == 1);
	ASSERT(bit / 8 < pair->key_size + pair->value_size);
	pair->bytes[bit / 8] ^= (uint8_t)(1u << bit % 8);
}
