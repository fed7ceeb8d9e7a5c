/*
 * Finds a key that was renamed with its event type, and that a mask would therefore miss: an event lacks a masked path, but its data has
 * all the strings of a value that the mask overwrites at that path. A single one of them, such as an ID within an object, is no evidence.
 *
 * Values and events can come in any order. Only the hashes of a bounded number of strings are remembered.
 */
#ifndef NODE_LIFECYCLE_RENAMED_KEYS_H
#define NODE_LIFECYCLE_RENAMED_KEYS_H

#include "base/map.h"

/* Starts zeroed. */
struct renamed_keys {
	uint64_t missed_at; /* the position of the first such event that was found; 0: none */
	uint32_t missed_path;

	struct buffer values; /* struct removed_value */
	struct map removed;   /* a string and a path → the index of the first value with both */
	struct map
		lacking; /* a string and a path → the first event that has the one and lacks the other */
	struct map kept; /* a string and the position of such an event, which has that string */
	struct buffer text, strings;
};

/* Notes a valid JSON value that the mask overwrites at the path with this index. */
void renamed_keys_add_value(struct renamed_keys *keys, uint32_t path, struct span json);
/* Notes an event that lacks this set of paths. `json` is its valid data after the mask. */
void renamed_keys_add_event(struct renamed_keys *keys, uint64_t position, uint64_t paths,
			    struct span json);
/* Returns whether an overwritten value is a long string that a payload of its event keeps, as while writers set an old and a new key. */
bool renamed_keys_has_copy(struct span value, struct span json);
void renamed_keys_note_missed(struct renamed_keys *keys, uint64_t position, uint32_t path);
void renamed_keys_close(struct renamed_keys *keys);

#endif
