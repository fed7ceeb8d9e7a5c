#include "storage/tables/lmdb_pages.h"

#include "storage/tables/kv.h"

#include <errno.h>

#define DEPTH_MAX 20u

bool lmdb_tree_parse(struct span value, struct lmdb_tree *tree)
{
	if (value.size != LMDB_TREE_BYTES)
		return false;
	*tree = (struct lmdb_tree){.flags = lmdb_u16(value.data + 4),
				   .depth = lmdb_u16(value.data + 6),
				   .pairs = bytes_le64(value.data + 32),
				   .root = bytes_le64(value.data + 40)};
	return tree->depth <= DEPTH_MAX && (tree->depth == 0) == (tree->root == UINT64_MAX);
}

static bool has_range(const struct lmdb_map *map, uint64_t number, uint64_t bytes)
{
	return number >= LMDB_META_PAGES && number < map->pages &&
	       bytes <= (map->pages - number) * map->page_bytes;
}

/* Returns the node's size with its padding, or 0 if it exceeds `room` or refers to a page outside the map. */
static size_t check_node(const struct lmdb_map *map, const uint8_t *node, size_t room, bool is_leaf)
{
	const struct span key = lmdb_node_key(node);
	const size_t value_bytes = is_leaf ? bytes_le32(node) : 0;
	const bool is_large = is_leaf && lmdb_node_flags(node) == LMDB_LARGE_VALUE;
	const size_t size = LMDB_NODE_BYTES + key.size + (is_large ? 8 : value_bytes);

	if (size > room || key.size > KV_KEY_BYTES_MAX ||
	    (is_leaf ? key.size == 0 : !has_range(map, lmdb_node_child(node), 0)))
		return 0;
	if (is_large &&
	    !has_range(map, bytes_le64(key.data + key.size), LMDB_HEADER_BYTES + value_bytes))
		return 0;
	return size + size % 2;
}

unsigned lmdb_page_check(const struct lmdb_map *map, const uint8_t *page, uint64_t number,
			 unsigned height)
{
	const unsigned lower = lmdb_u16(page + 12), upper = lmdb_u16(page + 14);
	size_t end = upper;

	if (bytes_le64(page) != number ||
	    lmdb_u16(page + 10) != (height == 1 ? LMDB_LEAF : LMDB_BRANCH) ||
	    lower < LMDB_HEADER_BYTES || lower % 2 != 0 || lower > upper || upper > map->page_bytes)
		return 0;
	const unsigned count = (lower - LMDB_HEADER_BYTES) / 2;

	for (unsigned i = 0; i < count; i++) {
		const size_t at = lmdb_u16(page + LMDB_HEADER_BYTES + 2 * i);

		if (at < upper || at % 2 != 0 || at + LMDB_NODE_BYTES > map->page_bytes)
			return 0;
		const size_t size = check_node(map, page + at, map->page_bytes - at, height == 1);

		if (size == 0)
			return 0;
		end += size;
	}
	return end == map->page_bytes ? count : 0; /* LMDB leaves no gaps between nodes */
}

struct span lmdb_node_value(const struct lmdb_map *map, const uint8_t *node)
{
	const struct span key = lmdb_node_key(node);
	const uint8_t *data = key.data + key.size;

	if (lmdb_node_flags(node) == LMDB_LARGE_VALUE)
		data = lmdb_page_at(map, bytes_le64(data)) + LMDB_HEADER_BYTES;
	return span_of(data, bytes_le32(node));
}

static unsigned check_root(const struct lmdb_map *map, const struct lmdb_tree *tree)
{
	return has_range(map, tree->root, 0) ? lmdb_page_check(map, lmdb_page_at(map, tree->root),
							       tree->root, tree->depth)
					     : 0;
}

static unsigned choose_child(const uint8_t *page, unsigned count, struct span key)
{
	unsigned index = 0;

	while (index + 1 < count &&
	       span_compare(lmdb_node_key(lmdb_node(page, index + 1)), key) <= 0)
		index++;
	return index;
}

static int find_in_leaf(const uint8_t *page, unsigned count, const struct lmdb_search *search,
			const uint8_t **node)
{
	for (unsigned i = 0; i < count; i++) {
		*node = lmdb_node(page, search->is_backward ? count - 1 - i : i);
		const int order = span_compare(lmdb_node_key(*node), search->key);

		if (order == 0 ? !search->excludes_key : (order < 0) == search->is_backward)
			return 0;
	}
	return -ENOENT;
}

int lmdb_tree_find(const struct lmdb_map *map, const struct lmdb_tree *tree,
		   const struct lmdb_search *search, const uint8_t **node)
{
	if (tree->depth == 0)
		return -ENOENT;
	const unsigned count = check_root(map, tree);

	if (count == 0)
		return -EBADMSG;
	const uint8_t *page = lmdb_page_at(map, tree->root);

	if (tree->depth == 1)
		return find_in_leaf(page, count, search, node);
	unsigned index = choose_child(page, count, search->key);
	int rc = -ENOENT;

	/* The nearest key is in this child or in its neighbor. */
	for (int tries = 0; tries < 2 && rc == -ENOENT && index < count; tries++) {
		const struct lmdb_tree child = {.root = lmdb_node_child(lmdb_node(page, index)),
						.depth = tree->depth - 1};

		rc = lmdb_tree_find(map, &child, search, node);
		index = search->is_backward ? index - 1 : index + 1;
	}
	return rc;
}

unsigned lmdb_tree_list_leaves(const struct lmdb_map *map, const struct lmdb_tree *tree,
			       struct span key, uint64_t *leaves, unsigned room)
{
	if (tree->depth <= 1) {
		leaves[0] = tree->root;
		return tree->depth;
	}
	const unsigned count = check_root(map, tree);
	unsigned listed = 0;

	if (count == 0)
		return 0;
	const uint8_t *page = lmdb_page_at(map, tree->root);

	for (unsigned i = choose_child(page, count, key); i < count && listed < room; i++) {
		const struct lmdb_tree child = {.root = lmdb_node_child(lmdb_node(page, i)),
						.depth = tree->depth - 1};

		listed += lmdb_tree_list_leaves(map, &child, key, leaves + listed, room - listed);
	}
	return listed;
}
