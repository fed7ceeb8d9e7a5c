/*
 * Remembers which events in the list of a tag have lost that tag to a mask. Such events stay listed until the next scrub, and
 * otherwise each search must read them again. This is only a cache: no result depends on what it holds.
 *
 * Only a tagging of masked events can give a tag back, so the owner clears the cache then. One thread at a time.
 */
#ifndef STORAGE_SEARCH_LOST_TAGS_H
#define STORAGE_SEARCH_LOST_TAGS_H

#include "base/map.h"

#define LOST_TAGS_LIST_MIN 256U /* a shorter list is not worth an entry */
#define LOST_TAGS_MAX      4096U

struct lost_tag {
	struct buffer positions; /* u64 */
	size_t sorted;           /* so many of them ascend, and can be found */
	size_t next;             /* the index at which the next search is likely to end */
	uint64_t complete_at;    /* for the owner; 0 in a new entry */
};

/* Starts zeroed. */
struct lost_tags {
	struct map tags; /* → the address of a struct lost_tag */
};

/* Empties the cache, and frees its memory. */
void lost_tags_clear(struct lost_tags *cache);
/*
 * Returns the tag's entry, which is valid until lost_tags_clear, and makes all its positions findable. If there is none, it creates
 * one if `may_create` is set and the cache has room, and otherwise returns NULL.
 */
struct lost_tag *lost_tags_open(struct lost_tags *cache, struct span tag, bool may_create);

bool lost_tag_has(struct lost_tag *lost, uint64_t position);
void lost_tag_add(struct lost_tag *lost, uint64_t position);
/* Replaces the entry with a copy of another one. */
void lost_tag_copy(struct lost_tag *into, const struct lost_tag *from);

#endif
