#include "storage/format/reseal.h"

#include "base/format/seal.h"

void reseal(struct span old, uint64_t hash_before, uint64_t hash, struct span record,
	    struct buffer *into)
{
	const int64_t date = seal_date(old);
	uint64_t unsalted;

	if (seal_is_emptied(seal_size(old))) {
		seal_write_emptied(into, record, hash, date);
		return;
	}
	/* Exactly one salt leads to the same running hash (seal.h). */
	(void)seal_hash(record, 0, hash_before, &unsalted);
	seal_write_date(into, date);
	seal_write_salt(into, unsalted ^ hash ^ (uint64_t)date);
	buffer_append_span(into, record);
}
