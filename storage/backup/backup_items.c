#include "storage/backup/backup_items.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/format/feature_level.h"
#include "base/format/seal.h"
#include "base/map.h"
#include "base/random.h"
#include "storage/format/anchor.h"
#include "storage/format/hole.h"

bool backup_item_next(struct span *items, struct backup_item *item)
{
	size_t size = HOLE_BYTES;
	struct hole hole;

	if (items->size == 0)
		return false;
	item->is_hole = hole_parse(*items, &hole) == 0;
	if (item->is_hole) {
		item->last = hole.last;
		item->hash = hole.hash_after;
	} else {
		uint32_t seal = seal_size(*items);
		bool valid = record_parse(seal_open(*items), &item->record) == 0 &&
			     seal_hash(item->record.bytes, seal, item->hash, &item->hash);

		ASSERT(valid);
		item->last = item->record.position;
		size = seal + item->record.bytes.size;
	}
	item->bytes = span_of(items->data, size);
	*items = span_of(items->data + size, items->size - size);
	return true;
}

void backup_item_append(const struct record_fields *fields, uint64_t version,
			struct manifest *manifest, struct buffer *into)
{
	const uint32_t seal = manifest->level >= LEVEL_ENDS ? SEAL_SALT_BYTES : 0;

	if (seal > 0)
		seal_write_salt(into, random_u64());
	size_t start = into->size;

	record_encode(into, fields);
	record_stamp(into->data + start, ++manifest->position, version, manifest->created);
	(void)seal_hash(span_of(into->data + start, into->size - start), seal, manifest->hash,
			&manifest->hash);
}

int backup_items_visit(struct backup_reader *reader,
		       void (*visit)(void *arg, const struct backup_item *item), void *arg,
		       struct error *error)
{
	struct backup_item item = {0};
	struct span items;

	for (;;) {
		int rc = backup_reader_next(reader, &items, error);

		if (rc != 0 || items.size == 0)
			return rc;
		while (backup_item_next(&items, &item))
			visit(arg, &item);
	}
}

struct comparing {
	struct map hashes; /* position → running hash */
	bool (*is_marked)(void *arg, const struct record *record);
	void *arg;
	struct backup_comparison result;
};

static void compare_item(void *arg, const struct backup_item *item)
{
	struct comparing *comparing = arg;
	const uint64_t *hash = map_get(&comparing->hashes, span_of(&item->last, sizeof item->last));

	if (!item->is_hole && comparing->is_marked(comparing->arg, &item->record))
		comparing->result.marked = item->last;
	if (hash != NULL && *hash == item->hash)
		comparing->result.agreed = item->last;
	else if (hash != NULL && comparing->result.differed == 0)
		comparing->result.differed = item->last;
}

int backup_compare_history(struct backup_reader *reader, struct span anchors,
			   bool (*is_marked)(void *arg, const struct record *record), void *arg,
			   struct backup_comparison *comparison, struct error *error)
{
	struct comparing comparing = {.is_marked = is_marked, .arg = arg};

	map_init(&comparing.hashes);
	for (size_t at = 0; at + ANCHOR_BYTES <= anchors.size; at += ANCHOR_BYTES) {
		const uint64_t position = bytes_le64(anchors.data + at);

		(void)map_put(&comparing.hashes, span_of(&position, sizeof position),
			      bytes_le64(anchors.data + at + sizeof position));
	}
	int rc = backup_items_visit(reader, compare_item, &comparing, error);

	*comparison = comparing.result;
	map_close(&comparing.hashes);
	return rc;
}
