#include "storage/tables/lmdb_file.h"

#include "base/container_of.h"
#include "base/memory.h"
#include "storage/tables/read_ahead.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

/* The offsets in each of the two meta pages. */
enum {
	META_FORMAT = 16,
	META_FORMAT_1_0 = 24,
	META_FREE = 40,
	META_CATALOG = 88,
	META_LAST_PAGE = 136,
	META_TRANSACTION = 144,
	META_BYTES = 152
};

#define FORMAT_0_9          UINT64_C(0x1beefc0de) /* the version and the magic number */
#define FORMAT_1_0          UINT64_C(0x3beefc0de)
#define INTEGER_KEYS        8u
#define UNWRITTEN_PAGES_MAX (UINT64_C(1) << 24)

struct file_cursor {
	struct kv_cursor base;
	enum kv_table table;
	struct span key;
};

static int find(struct kv_txn *txn, int tree, struct lmdb_search search, struct kv_pair *pair,
		struct error *error)
{
	const struct lmdb_file *file = CONTAINER_OF(txn, struct lmdb_file, txn);
	const uint8_t *node;
	int rc = lmdb_tree_find(&file->map, &file->trees[tree], &search, &node);

	if (rc != 0)
		return rc == -ENOENT ? rc : error_set(error, rc, "a page is missing or malformed");
	*pair = (struct kv_pair){lmdb_node_key(node), lmdb_node_value(&file->map, node)};
	if (pair->value.size > file->map.page_bytes)
		read_ahead_request(pair->value);
	return 0;
}

static int find_value(struct kv_txn *txn, int tree, struct span key, struct span *value,
		      struct error *error)
{
	struct kv_pair pair = {0};
	int rc = find(txn, tree, (struct lmdb_search){.key = key}, &pair, error);

	*value = pair.value;
	return rc == 0 && !span_equal(pair.key, key) ? -ENOENT : rc;
}

static int file_get(struct kv_txn *txn, enum kv_table table, struct span key, struct span *value,
		    struct error *error)
{
	return find_value(txn, (int)table, key, value, error);
}

static int file_around(struct kv_txn *txn, enum kv_table table, struct span key,
		       struct kv_around *around, struct error *error)
{
	const struct lmdb_search before = {.key = key, .is_backward = true, .excludes_key = true};

	*around = (struct kv_around){0};
	int rc = find(txn, (int)table, (struct lmdb_search){.key = key}, &around->after, error);

	if (rc == 0 || rc == -ENOENT)
		rc = find(txn, (int)table, before, &around->before, error);
	return rc == -ENOENT ? 0 : rc;
}

static int file_cursor_open(struct kv_txn *txn, enum kv_table table, struct kv_cursor **result,
			    struct error *error)
{
	const struct file_cursor cursor = {.base.txn = txn, .table = table};

	(void)error;
	*result = memory_copy(&cursor, sizeof cursor);
	return 0;
}

static int file_cursor_seek(struct kv_cursor *base, enum kv_seek how, struct span key,
			    struct kv_pair *pair, struct error *error)
{
	struct file_cursor *cursor = CONTAINER_OF(base, struct file_cursor, base);
	struct lmdb_search search = {.key = key,
				     .is_backward = how == KV_LAST || how == KV_PREVIOUS ||
						    how == KV_AT_MOST,
				     .excludes_key = how == KV_NEXT || how == KV_PREVIOUS};
	uint8_t greatest[KV_KEY_BYTES_MAX];

	memset(greatest, 0xff, sizeof greatest);
	if (search.excludes_key)
		search.key = cursor->key;
	else if (how == KV_FIRST || how == KV_LAST)
		search.key = span_of(greatest, how == KV_LAST ? sizeof greatest : 0);
	int rc = find(base->txn, (int)cursor->table, search, pair, error);

	if (rc == 0)
		cursor->key = pair->key;
	return rc;
}

static void file_cursor_close(struct kv_cursor *cursor)
{
	memory_free(cursor);
}

static int map_file(struct lmdb_file *file, struct error *error)
{
	uint8_t meta[META_BYTES] = {0};
	struct stat status;

	if (file->fd < 0 || fstat(file->fd, &status) != 0 ||
	    pread(file->fd, meta, sizeof meta, 0) < 0)
		return error_set_errno(error, errno, "cannot read %s", file->kv.name);
	if (bytes_le64(meta + META_FORMAT_1_0) == FORMAT_1_0)
		return error_set(error, -ELIBBAD,
				 "%s has the format of LMDB 1.0, whose copies cannot be verified; "
				 "use a backup instead",
				 file->kv.name);
	const size_t page_bytes = bytes_le32(meta + META_FREE);

	if (bytes_le64(meta + META_FORMAT) != FORMAT_0_9 || page_bytes < 4 * KIB ||
	    page_bytes > 32 * KIB || (page_bytes & (page_bytes - 1)) != 0)
		return error_set(error, -EBADMSG, "it does not begin like an LMDB file");
	const uint64_t pages = (uint64_t)status.st_size / page_bytes;

	if (pages < LMDB_META_PAGES)
		return error_set(error, -EBADMSG, "the file is truncated");
	void *base = mmap(NULL, pages * page_bytes, PROT_READ, MAP_SHARED, file->fd, 0);

	if (base == MAP_FAILED)
		return error_set_errno(error, errno, "cannot map %s", file->kv.name);
	file->map = (struct lmdb_map){.base = base, .pages = pages, .page_bytes = page_bytes};
	(void)madvise(base, pages * page_bytes, MADV_RANDOM);
	(void)posix_fadvise(file->fd, 0, 0, POSIX_FADV_RANDOM);
	return 0;
}

/* Chooses the newer meta page, as LMDB does. Returns false if either one is malformed. */
static bool read_meta(struct lmdb_file *file)
{
	const uint8_t *metas[] = {lmdb_page_at(&file->map, 0), lmdb_page_at(&file->map, 1)};
	const unsigned newer =
		bytes_le64(metas[0] + META_TRANSACTION) < bytes_le64(metas[1] + META_TRANSACTION);
	const uint8_t *meta = metas[newer];

	for (unsigned i = 0; i < LMDB_META_PAGES; i++)
		if (lmdb_u16(metas[i] + 10) != LMDB_META ||
		    bytes_le64(metas[i] + META_FORMAT) != FORMAT_0_9 ||
		    bytes_le32(metas[i] + META_FREE) != file->map.page_bytes)
			return false;
	file->transaction = bytes_le64(meta + META_TRANSACTION);
	file->allocated_pages = bytes_le64(meta + META_LAST_PAGE) + 1;
	return file->transaction % 2 == newer &&
	       file->transaction - bytes_le64(metas[1 - newer] + META_TRANSACTION) == 1 &&
	       lmdb_tree_parse(span_of(meta + META_FREE, LMDB_TREE_BYTES),
			       &file->trees[LMDB_FREE]) &&
	       lmdb_tree_parse(span_of(meta + META_CATALOG, LMDB_TREE_BYTES),
			       &file->trees[LMDB_CATALOG]) &&
	       file->trees[LMDB_FREE].flags == INTEGER_KEYS && file->trees[LMDB_CATALOG].flags == 0;
}

int lmdb_file_open(struct lmdb_file *file, const char *path, struct error *error)
{
	static const struct kv_operations operations = {.get = file_get,
							.around = file_around,
							.cursor_open = file_cursor_open,
							.cursor_seek = file_cursor_seek,
							.cursor_close = file_cursor_close};

	*file = (struct lmdb_file){
		.kv = {.operations = &operations, .name = path, .read_only = true},
		.txn.kv = &file->kv,
		.fd = open(path, O_RDONLY | O_CLOEXEC)};
	int rc = map_file(file, error);

	if (rc != 0)
		return rc;
	if (!read_meta(file))
		return error_set(error, -EBADMSG, "the file's header is malformed");
	if (file->allocated_pages > file->map.pages + UNWRITTEN_PAGES_MAX ||
	    (file->trees[LMDB_CATALOG].depth > 0 &&
	     file->trees[LMDB_CATALOG].root >= file->map.pages))
		return error_set(error, -EBADMSG, "the file is truncated");
	for (int table = 0; table < KV_TABLE_COUNT; table++) {
		const char *name = kv_table_name((enum kv_table)table);
		struct span value;

		if (find_value(&file->txn, LMDB_CATALOG, span_of_string(name), &value, error) !=
			    0 ||
		    !lmdb_tree_parse(value, &file->trees[table]) || file->trees[table].flags != 0)
			return error_set(error, -EBADMSG, "annal's table '%s' is missing", name);
	}
	return 0;
}

void lmdb_file_close(struct lmdb_file *file)
{
	if (file->map.base != NULL)
		munmap((void *)(uintptr_t)file->map.base, file->map.pages * file->map.page_bytes);
	if (file->fd >= 0)
		close(file->fd);
}
