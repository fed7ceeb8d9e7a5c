/*
 * The scope of an erasure (LEVEL_SCOPES): what the request covered, beyond the positions that the leader could still list.
 * A restore applies it to records that the leader had already garbage-collected. Little-endian.
 *
 *   header   u8 flags (1: snapshots are erased with their events); u64 first position; u64 last position; 16 bytes salt
 *   term     u8 kind; u16 item; u64 number; 16 bytes digest
 *
 *   kind          number                            digest of
 *   0 id                                            the event's id
 *   1 position    the position                      (zeros)
 *   2 version     the version                       the stream name
 *   3 stream                                        the stream name
 *   4 tag                                           the tag
 *   5 prefix      its length                        that many leading bytes of the stream name
 *   6 category                                      the category
 *   7 type                                          the type
 *   8 snapshots   first version that is erased      the stream name
 *
 * The terms of an item are adjacent, and so are the terms of one kind within it. As in a query, an event within the position
 * range matches if any item matches. An item matches if the event has all of its tags and one term of each other kind. Terms of
 * kind 8 match no event: they name streams whose snapshots are erased even if none of their events is found.
 *
 * Names may be personal data and a scope is kept permanently, so it holds only digests: the first 16 bytes of the SHA-1 of the
 * salt and the name. This relies on preimage resistance only. Anyone who has a scope can still confirm a guessed name.
 */
#ifndef STORAGE_ERASURE_SCOPE_H
#define STORAGE_ERASURE_SCOPE_H

#include "storage/format/record.h"

#define SCOPE_SALT_BYTES   16u
#define SCOPE_DIGEST_BYTES 16u

/* Kinds that match events are ordered from the most selective to the least. */
enum scope_kind {
	SCOPE_ID,
	SCOPE_POSITION,
	SCOPE_VERSION,
	SCOPE_STREAM,
	SCOPE_TAG,
	SCOPE_PREFIX,
	SCOPE_CATEGORY,
	SCOPE_TYPE,
	SCOPE_SNAPSHOTS,
};

struct scope_term {
	enum scope_kind kind;
	uint16_t item;
	uint64_t number;
	uint8_t digest[SCOPE_DIGEST_BYTES];
};

struct erasure_scope {
	bool with_snapshots;
	uint64_t from, until; /* positions, inclusive */
	uint8_t salt[SCOPE_SALT_BYTES];
	struct span terms; /* encoded; borrowed */
};

void erasure_scope_encode(const struct erasure_scope *scope, struct buffer *into);
/* Returns false if the bytes are not a valid scope. scope->terms points into them. */
bool erasure_scope_parse(struct span bytes, struct erasure_scope *scope);
/* Returns true if the record is an event that the scope covers. */
bool erasure_scope_matches(const struct erasure_scope *scope, const struct record *record);

/* Build the term for a name, with item 0. `name` is ignored for SCOPE_POSITION. */
struct scope_term scope_term_of(const uint8_t salt[SCOPE_SALT_BYTES], enum scope_kind kind,
				struct span name, uint64_t number);
/*
 * Build the terms of one kind that would match an event: one per tag, otherwise at most one. `length` is used by SCOPE_PREFIX
 * only. Returns their number.
 */
uint32_t scope_terms_of_event(const uint8_t salt[SCOPE_SALT_BYTES], enum scope_kind kind,
			      uint64_t length, const struct record *event,
			      struct scope_term terms[LIMIT_TAGS]);
void scope_term_encode(const struct scope_term *term, struct buffer *into);
/* Decode the first term and advance *terms past it. Returns false at the end. */
bool scope_term_next(struct span *terms, struct scope_term *term);

#endif
