/*
 * What stands before a record where it is kept and passed on, and how the record enters the running hash.
 *
 *   first byte  the record is                                 running hash after it
 *   0x99        bare                                          XXH3-64 of the record, seeded with the hash before it
 *   0x92        salted: a msgpack array of 2                  the same, exclusive-or the salt
 *               0xcf, salt: u64 big-endian; the record
 *   0x93        emptied: a msgpack array of 3                 what the first number says: that of the whole record
 *               0xcf, running hash after it; 0xcf, check: XXH3-64 of the record as it is now, seeded with
 *               that hash; the record
 *   0x92 0xd3   dated: a msgpack array of 2                   as for the seal inside, with the date mixed into the salt or
 *               0xd3, date: i64 big-endian; a salted or       the check's seed by exclusive-or
 *               emptied record
 *
 * The date is the time (ns since 1970) at which the leader accepted an event whose `created` the client has set, as an import
 * does. The event keeps its id for an hour from then. Dated seals exist from LEVEL_SCOPES on. Decisions depend on the date, so
 * every copy of a record keeps it, in catch-up and in backups.
 *
 * The salt is random and known to nobody but the nodes. While it is there, the hash tells whether the record is whole. An
 * erasure takes the salt away with the data: then each guess at the data has exactly one salt that would lead to the same
 * hash, so the hashes that stay tell nothing about it. Records that were written below LEVEL_ENDS have no salt.
 */
#ifndef BASE_FORMAT_SEAL_H
#define BASE_FORMAT_SEAL_H

#include "base/buffer.h"

#include <assert.h>

#define SEAL_SALT_BYTES    10u
#define SEAL_EMPTIED_BYTES 19u
#define SEAL_DATE_BYTES    10u /* in addition to one of those */

static inline uint32_t seal_size_undated(struct span sealed)
{
	if (sealed.size <= SEAL_EMPTIED_BYTES || sealed.data[1] != 0xcf)
		return 0;
	return sealed.data[0] == 0x92   ? SEAL_SALT_BYTES
	       : sealed.data[0] == 0x93 ? SEAL_EMPTIED_BYTES
					: 0;
}

/* Returns how many bytes precede the record at the front. 0: it is bare, or there is none. */
static inline uint32_t seal_size(struct span sealed)
{
	if (sealed.size <= SEAL_DATE_BYTES || sealed.data[1] != 0xd3 || sealed.data[0] != 0x92)
		return seal_size_undated(sealed);
	uint32_t inner = seal_size_undated(
		span_of(sealed.data + SEAL_DATE_BYTES, sealed.size - SEAL_DATE_BYTES));

	return inner > 0 ? SEAL_DATE_BYTES + inner : 0;
}

/* These two take a seal's size. */
static inline bool seal_is_dated(uint32_t seal)
{
	return seal > SEAL_EMPTIED_BYTES;
}

static inline bool seal_is_emptied(uint32_t seal)
{
	return seal == SEAL_EMPTIED_BYTES || seal == SEAL_DATE_BYTES + SEAL_EMPTIED_BYTES;
}

static_assert(SEAL_DATE_BYTES + SEAL_SALT_BYTES > SEAL_EMPTIED_BYTES,
	      "a seal's size tells its kind");

/* Returns the date of the record at the front, or 0 if it has none. */
int64_t seal_date(struct span sealed);

/* The bytes from the record on. */
static inline struct span seal_open(struct span sealed)
{
	uint32_t seal = seal_size(sealed);

	return span_of(sealed.data + seal, sealed.size - seal);
}

/*
 * The running hash after a record that stands behind a seal of so many bytes. False: it was emptied, and is not as it was
 * then.
 */
bool seal_hash(struct span record, uint32_t seal, uint64_t before, uint64_t *after);

void seal_write_salt(struct buffer *into, uint64_t salt);
/* Appends a date, which a salt must follow. Appends nothing for the date 0. */
void seal_write_date(struct buffer *into, int64_t date);
/* Appends an emptied record with its seal. `date` is the seal_date() of the original record. */
void seal_write_emptied(struct buffer *into, struct span record, uint64_t after, int64_t date);

#endif
