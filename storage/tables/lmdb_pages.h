/*
 * Reads the pages of LMDB 0.9 on a 64-bit little-endian system, without the library. LMDB trusts its file, and does not say
 * where a page is before it has waited for it. These functions check whatever they read. Any thread.
 *
 *   page       u64 its number; u16 unused; u16 kind; u16 end of the offsets; u16 start of the nodes; u16 offset of each node
 *   overflow   u64 its number; u16 unused; u16 kind; u32 number of pages; one large value
 *   node       in a branch: u48 child page; u16 size of the key; the child's lowest key, which is unused in the first node
 *              in a leaf: u32 size of the value; u16 flags; u16 size of the key; the key; the value, or its u64 overflow page
 *   tree       u32 page size, in the tree of free pages; u16 flags; u16 depth; three u64 page counts; u64 pairs; u64 root
 */
#ifndef STORAGE_LMDB_PAGES_H
#define STORAGE_LMDB_PAGES_H

#include "base/bytes.h"
#include "base/span.h"

#define LMDB_HEADER_BYTES 16u
#define LMDB_NODE_BYTES   8u
#define LMDB_TREE_BYTES   48u
#define LMDB_META_PAGES   2u

enum lmdb_page_kind { LMDB_BRANCH = 1, LMDB_LEAF = 2, LMDB_OVERFLOW = 4, LMDB_META = 8 };
enum lmdb_node_flags { LMDB_LARGE_VALUE = 1, LMDB_TREE_VALUE = 2 };

struct lmdb_map {
	const uint8_t *base;
	uint64_t pages;
	size_t page_bytes;
};

struct lmdb_tree {
	uint64_t root, pairs;
	unsigned flags, depth; /* an empty tree has depth 0, and a single leaf has depth 1 */
};

static inline unsigned lmdb_u16(const uint8_t *at)
{
	return at[0] | (unsigned)at[1] << 8;
}

static inline const uint8_t *lmdb_page_at(const struct lmdb_map *map, uint64_t number)
{
	return map->base + number * map->page_bytes;
}

/* Returns false if the value cannot describe a tree. */
bool lmdb_tree_parse(struct span value, struct lmdb_tree *tree);
/* Returns the number of nodes in a leaf (height 1) or branch. Returns 0 if the page is malformed or has another number. */
unsigned lmdb_page_check(const struct lmdb_map *map, const uint8_t *page, uint64_t number,
			 unsigned height);

/* These require a page that has passed the check. */

static inline const uint8_t *lmdb_node(const uint8_t *page, unsigned index)
{
	return page + lmdb_u16(page + LMDB_HEADER_BYTES + 2 * index);
}

static inline struct span lmdb_node_key(const uint8_t *node)
{
	return span_of(node + LMDB_NODE_BYTES, lmdb_u16(node + 6));
}

static inline unsigned lmdb_node_flags(const uint8_t *node)
{
	return lmdb_u16(node + 4);
}

static inline uint64_t lmdb_node_child(const uint8_t *node)
{
	return bytes_le64(node) << 16 >> 16;
}

/* Returns a leaf node's value, without touching it. A large value lies in the map. */
struct span lmdb_node_value(const struct lmdb_map *map, const uint8_t *node);

struct lmdb_search {
	struct span key;
	bool is_backward, excludes_key;
};

/* Finds the leaf node with the nearest key in the search's direction. Returns 0, -ENOENT or -EBADMSG. */
int lmdb_tree_find(const struct lmdb_map *map, const struct lmdb_tree *tree,
		   const struct lmdb_search *search, const uint8_t **node);
/* Lists up to `room` leaves, starting with the one that would hold the key. Reads only branches. Returns their number. */
unsigned lmdb_tree_list_leaves(const struct lmdb_map *map, const struct lmdb_tree *tree,
			       struct span key, uint64_t *leaves, unsigned room);

#endif
