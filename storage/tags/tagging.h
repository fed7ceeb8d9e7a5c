/*
 * A tagging is a record of the system stream `$taggings`, with the MessagePack map {from, to, rules, had} as its data. It applies
 * the rules once, to the events at those positions that are not erased. It holds no value of any event, so no erasure concerns it.
 */
#ifndef STORAGE_TAGS_TAGGING_H
#define STORAGE_TAGS_TAGGING_H

#include "storage/tags/tagger.h"

#define TAGGING_STREAM          "$taggings"
#define TAGGING_TYPE            "$tagged"
#define TAGGING_RULES_BYTES_MAX (16 * KIB)
#define TAGGING_POSITIONS_MAX   65536u

struct tagging {
	uint64_t from, to;
	struct span rules; /* JSON */
	/* Only for restores. For each event that the leader saw gain tags: le16 position - from; u8 how many it had. */
	struct span had;
};

static inline bool tagging_is_stream(struct span stream)
{
	return span_equal_string(stream, TAGGING_STREAM);
}

void tagging_encode(const struct tagging *tagging, struct buffer *into);
bool tagging_parse(struct span data, struct tagging *tagging);
/* Adds an event, before it gains tags, to the `had` of a tagging that starts at `from`. Positions must ascend. */
void tagging_note_had(struct buffer *had, uint64_t from, const struct record *event);
/* Returns how many tags the event had before the tagging, or UINT32_MAX if it is not listed. */
uint32_t tagging_find_had(const struct tagging *tagging, uint64_t position);
/* Appends the event that the tagger has just tagged, with blanks for its position, version and time. */
void tagging_append_event(const struct tagger *tagger, struct buffer *into);
/* Replaces the buffer's contents with the event that the tagger has just tagged. */
void tagging_write_event(const struct tagger *tagger, struct buffer *into);

#endif
