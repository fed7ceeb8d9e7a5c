#include "storage/backup/backup_items.h"

#include "base/assert.h"
#include "base/format/feature_level.h"
#include "base/format/seal.h"
#include "base/random.h"
#include "storage/format/hole.h"
#include "storage/format/reseal.h"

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

void backup_item_replace(const struct backup_item *item, uint64_t hash_before, struct span record,
			 struct buffer *into)
{
	reseal(item->bytes, hash_before, item->hash, record, into);
}

int backup_items_visit(struct backup_reader *reader, backup_visitor *visit, void *arg,
		       struct error *error)
{
	struct backup_item item = {.hash = backup_reader_header(reader)->after_hash};
	struct span items;
	int rc;

	while ((rc = backup_reader_next(reader, &items, error)) == 0 && items.size > 0)
		while (backup_item_next(&items, &item))
			visit(arg, &item);
	backup_reader_close(reader);
	return rc;
}
