/*
 * Erasures: events that stay in their places but lose what they say. Each is a record of the system stream `$erasures`, so
 * its version is the number of the erasure.
 *
 *   type   $erased
 *   data   a msgpack map, in this order:
 *            positions     [u64, …], ascending: the events
 *            fields        u64, a set of enum erasure_field
 *            replacement   bin: the new data, or with ERASE_MASK the mask (mask.h). With ERASE_COPIES too, the mask is followed
 *                          by a zero byte and a JSON array of tag rules, and optionally by another zero byte and the positions
 *                          of the events that keep their tags, as MessagePack integers
 *            reason        str
 *            snapshots     [[stream, version], …]: snapshots of that version or later are erased too
 *            scope         bin (erasure_scope.h); optional, and only from LEVEL_SCOPES on. With it, `positions` may be empty
 *
 * From this record on, every node returns the listed events without the fields. Each node rewrites its database in the
 * background (gc.h). The scope never changes what a running cluster returns: it covers records that were unreadable already.
 */
#ifndef STORAGE_ERASURE_H
#define STORAGE_ERASURE_H

#include "base/mp.h"
#include "storage/format/mask.h"
#include "storage/format/record.h"

#define ERASURE_STREAM           "$erasures"
#define ERASURE_TYPE             "$erased"
#define ERASURE_POSITIONS_MAX    4096u
#define ERASURE_REASON_BYTES_MAX 255u
#define ERASURE_DATA_BYTES_MAX   4096u      /* of the new data or the mask */
#define ERASURE_RULES_BYTES_MAX  (53 * KIB) /* of what follows a mask */

enum erasure_field {
	ERASE_DATA = 1,
	ERASE_METADATA = 2,
	ERASE_TAGS = 4,
	ERASE_ALL = 7,
	ERASE_MASK = 8, /* from LEVEL_MASKS on, and never with ERASE_DATA */
	/* From LEVEL_SAFE_DEFAULTS on (storage/tags/tag_copies.h). Alone, it marks the events as erased and removes nothing. */
	ERASE_COPIES = 16,
};

struct erasure_record {
	uint32_t count;            /* of positions */
	const uint64_t *positions; /* to encode; parsing leaves them packed */
	struct span packed;        /* msgpack: so many numbers */
	unsigned fields;           /* enum erasure_field */
	struct span replacement, reason;
	uint32_t snapshot_count;
	struct span snapshots; /* msgpack: so many pairs */
	struct span scope;     /* encoded; empty: the record has none */
};

static inline bool erasure_is_stream(struct span stream)
{
	return span_equal_string(stream, ERASURE_STREAM);
}

/* Returns whether an erasure of these fields changes no record, not even a metadata document, which any other one empties. */
static inline bool erasure_only_marks(unsigned fields)
{
	return fields == ERASE_COPIES;
}

/* Returns whether an erasure of these fields removes single tags, which stay in the index until the next scrub. */
static inline bool erasure_removes_derived_tags(unsigned fields)
{
	return (fields & (ERASE_COPIES | ERASE_MASK | ERASE_TAGS)) == (ERASE_COPIES | ERASE_MASK);
}

/* Returns the replacement as the request gave it, without any tag rules. */
struct span erasure_given(unsigned fields, struct span replacement);
/* Returns the tag rules after a mask, and sets *exempt to the packed positions after them. Both can be empty. */
struct span erasure_rules(unsigned fields, struct span replacement, struct span *exempt);
/* Append the data of the record. */
void erasure_encode(const struct erasure_record *erasure, struct buffer *into);
/* 0, or -EBADMSG: it is no such record. Spans point into the record. */
int erasure_parse(const struct record *record, struct erasure_record *erasure);
/* Returns whether a mask, if the erasure has one, is valid. */
bool erasure_has_valid_mask(const struct erasure_record *erasure);
/* Returns the enum erasure_field with this name, or 0. */
unsigned erasure_field_of(struct span name);
/* Append the names of a set of enum erasure_field as a msgpack array. */
void erasure_write_fields(struct buffer *into, unsigned fields);
/* Appends a pair of `snapshots`, or takes the next pair from a copy of that span. Returns false at the end. */
void erasure_add_snapshots(struct buffer *into, struct span stream, uint64_t version);
bool erasure_next_snapshots(struct span *rest, struct span *stream, uint64_t *version);
/* Takes the next position from a copy of `packed`. Returns false at the end. */
bool erasure_next_position(struct span *rest, uint64_t *position);
/*
 * Appends an event without some of its fields, or with a valid mask applied. The rest of it does not change. New data for which
 * the metadata leaves no room is left out. It ignores ERASE_COPIES, which tag_copies_erase adds.
 */
void erasure_empty(const struct record *record, unsigned fields, struct span replacement,
		   struct buffer *into);
/* The same with the replacement's mask already parsed. `mask` is ignored without ERASE_MASK. */
void erasure_empty_parsed(const struct record *record, unsigned fields, struct span replacement,
			  const struct mask *mask, struct buffer *into);

#endif
