/*
 * A hash table of structs that carry their own link (chained, grown by doubling). It owns only its slots. The caller hashes and
 * compares: go from hash_table_first() with hash_table_next(), which return only links with that hash. Not thread-safe.
 *
 * Most lookups find nothing, such as one for each new event among thousands of followed streams. They end at a byte of `marks`,
 * which all fit into the processor's cache.
 */
#ifndef BASE_HASH_TABLE_H
#define BASE_HASH_TABLE_H

#include "base/span.h"

struct hash_table_link {
	struct hash_table_link *next;
	uint64_t hash;
};

struct hash_table {
	struct hash_table_link **slots;
	uint8_t *marks;     /* of each slot: a bit for each link, by the top of its hash */
	size_t slots_count; /* a power of two, or 0 */
	size_t count;
};

void hash_table_init(struct hash_table *table);  /* allocates nothing */
void hash_table_close(struct hash_table *table); /* must be empty */
void hash_table_put(struct hash_table *table, struct hash_table_link *link, uint64_t hash);
void hash_table_remove(struct hash_table *table, struct hash_table_link *link);
/* NULL when there is none. */
struct hash_table_link *hash_table_first(const struct hash_table *table, uint64_t hash);
struct hash_table_link *hash_table_next(const struct hash_table_link *link);
uint64_t hash_table_hash(struct span key);
uint64_t hash_table_hash_number(uint64_t number);

#endif
