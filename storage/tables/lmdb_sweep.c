/*
 * Checks all pages of a database file at nearly sequential speed.
 *
 * The leaves of a table are scattered, so a walk in key order would cost one disk read per page. Instead, pages are read in
 * rounds, each sorted by page number. The first rounds read the few pages that refer to others, level by level. One long round
 * then reads the index leaves and the large values. Each page carries the key range that its parent requires, so the order of
 * all keys is checked without comparing neighboring pages.
 */
#include "storage/tables/lmdb_file.h"

#include "base/memory.h"
#include "storage/tables/read_ahead.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#define BATCH_BYTES (4 * MIB)
#define GAP_BYTES                                                                                  \
	(32 * KIB) /* reading through a gap of this size costs less than another request */

struct reference {
	uint64_t number;
	/* Nodes in the map whose keys bound the page's keys, or NULL. For a large value, `low` is its own node. */
	const uint8_t *low, *high;
	int tree;
	unsigned height; /* 1 for a leaf, 0 for a large value */
};

struct sweep {
	const struct lmdb_file *file;
	const struct lmdb_map *map;
	const struct lmdb_visitor *visitor;
	struct buffer inner, bulk; /* the references for the next round, and for the long one */
	struct buffer bytes;
	uint8_t *claimed; /* one bit per page */
	uint64_t claimed_pages, pairs[LMDB_TREES];
};

static const char *tree_name(int tree)
{
	return tree == LMDB_FREE      ? "free pages"
	       : tree == LMDB_CATALOG ? "catalog"
				      : kv_table_name((enum kv_table)tree);
}

static bool is_claimed(const struct sweep *sweep, uint64_t number)
{
	return (sweep->claimed[number / 8] >> number % 8 & 1) != 0;
}

/* Returns false if one of the pages does not exist, or is already free or in use. */
static bool claim(struct sweep *sweep, uint64_t number, uint64_t count)
{
	for (; count > 0; number++, count--) {
		if (number >= sweep->file->allocated_pages || is_claimed(sweep, number))
			return false;
		sweep->claimed[number / 8] |= (uint8_t)(1u << number % 8);
		sweep->claimed_pages++;
	}
	return true;
}

static bool is_bulk(const struct reference *page)
{
	const bool has_large_values =
		page->tree == KV_BLOCK || page->tree == KV_META || page->tree == LMDB_FREE;

	return page->height == 0 || (page->height == 1 && !has_large_values);
}

static void add(struct sweep *sweep, struct reference page)
{
	buffer_append(is_bulk(&page) ? &sweep->bulk : &sweep->inner, &page, sizeof page);
}

static size_t bytes_of(const struct sweep *sweep, const struct reference *page)
{
	return page->height > 0 ? sweep->map->page_bytes
				: LMDB_HEADER_BYTES + (size_t)bytes_le32(page->low);
}

/* The key is a transaction. The value is a count, followed by the pages that it freed, in descending order. */
static bool check_free_list(struct sweep *sweep, const struct kv_pair *pair)
{
	if (pair->key.size != 8 || bytes_le64(pair->key.data) > sweep->file->transaction ||
	    pair->value.size < 8 || bytes_le64(pair->value.data) >= pair->value.size / 8)
		return false;
	for (uint64_t i = 1, previous = UINT64_MAX; i <= bytes_le64(pair->value.data); i++) {
		const uint64_t number = bytes_le64(pair->value.data + 8 * i);

		if (number >= previous || !claim(sweep, number, 1))
			return false;
		previous = number;
	}
	return true;
}

static bool check_pair(struct sweep *sweep, int tree, const uint8_t *node, struct span value)
{
	const struct kv_pair pair = {lmdb_node_key(node), value};

	sweep->pairs[tree]++;
	if (tree == LMDB_CATALOG)
		return lmdb_node_flags(node) == LMDB_TREE_VALUE &&
		       sweep->pairs[tree] <= KV_TABLE_COUNT;
	if (lmdb_node_flags(node) > LMDB_LARGE_VALUE)
		return false;
	return tree == LMDB_FREE
		       ? check_free_list(sweep, &pair)
		       : sweep->visitor->visit(sweep->visitor->arg, (enum kv_table)tree, &pair);
}

static bool check_large_value(struct sweep *sweep, const struct reference *page,
			      const uint8_t *bytes)
{
	const uint64_t count = bytes_le32(bytes + 12);

	return bytes_le64(bytes) == page->number && lmdb_u16(bytes + 10) == LMDB_OVERFLOW &&
	       count * sweep->map->page_bytes >= bytes_of(sweep, page) &&
	       page->number + count <= sweep->map->pages && claim(sweep, page->number, count) &&
	       check_pair(sweep, page->tree, page->low,
			  span_of(bytes + LMDB_HEADER_BYTES, bytes_le32(page->low)));
}

static bool is_before(int tree, const uint8_t *left_node, const uint8_t *right_node)
{
	const struct span left = lmdb_node_key(left_node), right = lmdb_node_key(right_node);

	if (tree != LMDB_FREE)
		return span_compare(left, right) < 0;
	return left.size == 8 && right.size == 8 && bytes_le64(left.data) < bytes_le64(right.data);
}

static bool is_in_order(const struct reference *page, const uint8_t *bytes, unsigned count)
{
	const unsigned first = page->height > 1;

	if (first == count) /* LMDB asserts that other branches have two children */
		return page->tree == LMDB_FREE;
	for (unsigned i = first + 1; i < count; i++)
		if (!is_before(page->tree, lmdb_node(bytes, i - 1), lmdb_node(bytes, i)))
			return false;
	return (page->low == NULL || !is_before(page->tree, lmdb_node(bytes, first), page->low)) &&
	       (page->high == NULL ||
		is_before(page->tree, lmdb_node(bytes, count - 1), page->high));
}

static bool check_page(struct sweep *sweep, const struct reference *page, const uint8_t *bytes)
{
	const struct lmdb_map *map = sweep->map;
	const unsigned count = lmdb_page_check(map, bytes, page->number, page->height);

	if (count == 0 || !claim(sweep, page->number, 1) || !is_in_order(page, bytes, count))
		return false;
	for (unsigned i = 0; i < count; i++) {
		const uint8_t *node = lmdb_node(bytes, i);

		if (page->height > 1)
			add(sweep,
			    (struct reference){.number = lmdb_node_child(node),
					       .low = i > 0 ? node : page->low,
					       .high = i + 1 < count ? lmdb_node(bytes, i + 1)
								     : page->high,
					       .tree = page->tree,
					       .height = page->height - 1});
		else if (lmdb_node_flags(node) == LMDB_LARGE_VALUE)
			add(sweep, (struct reference){
					   .number = (size_t)(lmdb_node_value(map, node).data -
							      map->base) /
						     map->page_bytes,
					   .low = lmdb_page_at(map, page->number) + (node - bytes),
					   .tree = page->tree});
		else if (!check_pair(sweep, page->tree, node, lmdb_node_value(map, node)))
			return false;
	}
	return true;
}

static int read_and_check(struct sweep *sweep, const struct reference *page, struct error *error)
{
	const uint8_t *bytes = lmdb_page_at(sweep->map, page->number);
	const size_t size = bytes_of(sweep, page);

	/* The kernel evicts unmapped pages first, which keeps the branches in memory. */
	if (is_bulk(page) && size <= BATCH_BYTES) {
		uint8_t *into = buffer_reserve(&sweep->bytes, size);
		const ssize_t got = pread(sweep->file->fd, into, size, bytes - sweep->map->base);

		if (got != (ssize_t)size)
			return error_set_errno(error, got < 0 ? errno : EIO, "cannot read %s",
					       sweep->file->kv.name);
		bytes = into;
	}
	if ((page->height > 0 ? check_page : check_large_value)(sweep, page, bytes))
		return 0;
	return error_set(error, -EBADMSG, "page %" PRIu64 " of the table '%s' is invalid",
			 page->number, tree_name(page->tree));
}

/* Asks the kernel for a batch of pages from `next` on. Returns the index after the batch. */
static size_t request_batch(const struct sweep *sweep, const struct reference *pages, size_t next,
			    size_t count)
{
	for (size_t total = 0; next < count && total < BATCH_BYTES;) {
		const uint64_t first = pages[next].number;
		size_t size = 0;

		for (; next < count && total + size < BATCH_BYTES; next++) {
			const size_t offset = (pages[next].number - first) * sweep->map->page_bytes;

			if (offset > size + GAP_BYTES)
				break;
			size = offset + bytes_of(sweep, &pages[next]);
		}
		read_ahead_request(span_of(lmdb_page_at(sweep->map, first), size));
		total += size;
	}
	return next;
}

static int compare_numbers(const void *left, const void *right)
{
	const struct reference *a = left, *b = right;

	return (a->number > b->number) - (a->number < b->number);
}

static int run_round(struct sweep *sweep, struct buffer *queue, struct error *error)
{
	struct buffer round = *queue;
	struct reference *pages = (struct reference *)(void *)round.data;
	const size_t count = round.size / sizeof *pages, page_bytes = sweep->map->page_bytes;
	int rc = 0;

	buffer_init(queue);
	qsort(pages, count, sizeof *pages, compare_numbers);
	for (size_t done = 0, requested = 0; rc == 0 && done < count;) {
		const size_t end = requested;

		requested = request_batch(sweep, pages, requested, count);
		while (rc == 0 && done < end)
			rc = read_and_check(sweep, &pages[done++], error);
		sweep->visitor->progress(sweep->visitor->arg, sweep->claimed_pages * page_bytes,
					 sweep->file->allocated_pages * page_bytes);
	}
	buffer_close(&round);
	return rc;
}

static int check_trees(struct sweep *sweep, struct error *error)
{
	const struct lmdb_tree *trees = sweep->file->trees;
	int rc = 0;

	(void)claim(sweep, 0, LMDB_META_PAGES);
	for (int tree = 0; tree < LMDB_TREES; tree++) {
		if (trees[tree].depth == 0)
			continue;
		if (trees[tree].root >= sweep->map->pages)
			return error_set(error, -EBADMSG, "the file is truncated");
		add(sweep, (struct reference){.number = trees[tree].root,
					      .tree = tree,
					      .height = trees[tree].depth});
	}
	while (rc == 0 && sweep->inner.size + sweep->bulk.size > 0)
		rc = run_round(sweep, sweep->inner.size > 0 ? &sweep->inner : &sweep->bulk, error);
	for (int tree = 0; rc == 0 && tree < LMDB_TREES; tree++)
		if (sweep->pairs[tree] != trees[tree].pairs)
			rc = error_set(error, -EBADMSG,
				       "the table '%s' has %" PRIu64 " entries, expected %" PRIu64,
				       tree_name(tree), sweep->pairs[tree], trees[tree].pairs);
	for (uint64_t number = sweep->map->pages; rc == 0 && number < sweep->file->allocated_pages;
	     number++)
		if (!is_claimed(sweep, number))
			rc = error_set(error, -EBADMSG, "the file is truncated");
	return rc;
}

int lmdb_file_sweep(const struct lmdb_file *file, const struct lmdb_visitor *visitor,
		    struct error *error)
{
	struct sweep sweep = {.file = file,
			      .map = &file->map,
			      .visitor = visitor,
			      .claimed = memory_zeroed(file->allocated_pages / 8 + 1, 1)};
	int rc = check_trees(&sweep, error);

	buffer_close(&sweep.inner);
	buffer_close(&sweep.bulk);
	buffer_close(&sweep.bytes);
	memory_free(sweep.claimed);
	return rc;
}
