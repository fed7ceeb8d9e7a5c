/*
 * Removes the copies of erased values that tags hold, for an erasure with ERASE_COPIES (storage/format/erasure.h):
 *
 *   with ERASE_TAGS   the list in `annal.tags` is emptied
 *   otherwise         the event and that list lose each tag that the erasure's rules derive before its mask, but not after it,
 *                     unless the erasure exempts the event
 *
 * The record holds rules instead of tags, because it is permanent. The result depends on the event and the record alone, and a
 * second application changes nothing. Stored erasures are applied again after restarts and in restores, so this must never change.
 */
#ifndef STORAGE_TAGS_TAG_COPIES_H
#define STORAGE_TAGS_TAG_COPIES_H

#include "storage/format/mask.h"
#include "storage/tags/tagger.h"

/* Starts zeroed. */
struct derived_tags {
	uint32_t count;
	struct span lost[LIMIT_TAGS]; /* valid until the next call */
	struct tagger before, after;
};

/* Finds the tags that the rules derive from the event, but not from the same event with these payloads. */
void derived_tags_find(struct derived_tags *derived, const struct tag_rules *rules,
		       const struct record *event, struct span data, struct span metadata);
bool derived_tags_has(const struct derived_tags *derived, struct span tag);
void derived_tags_close(struct derived_tags *derived);

/* Appends the event as an erasure leaves it: as erasure_empty does, and with the effect of ERASE_COPIES. */
void tag_copies_erase(const struct record *event, unsigned fields, struct span replacement,
		      struct buffer *into);

/* An erasure, parsed once for all of its events. It owns nothing. */
struct parsed_erasure {
	unsigned fields;
	struct span replacement;
	const struct mask *mask;       /* with ERASE_MASK */
	const struct tag_rules *rules; /* NULL if it has none */
	struct span exempt;            /* see erasure_rules */
};

/* Does the same as tag_copies_erase. Any thread. */
void tag_copies_erase_parsed(const struct record *event, const struct parsed_erasure *erasure,
			     struct buffer *into);
/* Returns false if no rule can derive the tag, from whatever event. */
bool tag_copies_may_derive(const struct tag_rules *rules, struct span tag);

#endif
