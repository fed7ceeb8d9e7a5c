/*
 * A tagging is a record of the system stream `$taggings`, with the MessagePack map {from, to, rules, had} as its data. It applies
 * the rules once, to the events at those positions that are not erased. It holds no value of any event, so no erasure concerns it.
 *
 * From LEVEL_REVISED_TAGS on, the map also has `masked`, and the rules have priorities (tagger.h). `masked` lists the masked events
 * that gain tags too, from their payloads as readers get them. A copy of such an event may already show a later erasure, whose
 * placeholder must not become a tag. That copy also has this tagging's tags, unless they were erased. So a listed event gains tags
 * only while it has as many as the list says. The list is exact, because its command fails if an erasure or a tagging overtakes it.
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
	bool is_revised;    /* it has `masked`, and priorities */
	struct span masked; /* like `had`, which lists these events too */
};

static inline bool tagging_is_stream(struct span stream)
{
	return span_equal_string(stream, TAGGING_STREAM);
}

void tagging_encode(const struct tagging *tagging, struct buffer *into);
bool tagging_parse(struct span data, struct tagging *tagging);
/*
 * Appends an event's position and its current number of tags to `had`, which is the `had` or `masked` list of a tagging that
 * starts at `from`. Call it before the event gains tags, and in the order of positions.
 */
void tagging_note_had(struct buffer *had, uint64_t from, const struct record *event);
/* Returns how many tags the event had before the tagging, or UINT32_MAX if it is not listed. */
uint32_t tagging_find_had(const struct tagging *tagging, uint64_t position);
bool tagging_lists_masked(const struct tagging *tagging, uint64_t position);
/* Returns whether the event is listed in `masked`, and does not have the tagging's tags yet. */
bool tagging_takes_masked(const struct tagging *tagging, const struct record *event);
/* Adds the tagging's tags to tagger->tagged, as tagger_apply does. */
bool tagging_apply(const struct tagging *tagging, const struct tag_rules *rules,
		   struct tagger *tagger, const struct record *event);
/* Appends the event that the tagger has just tagged, with blanks for its position, version and time. */
void tagging_append_event(const struct tagger *tagger, struct buffer *into);
/* Replaces the buffer's contents with the event that the tagger has just tagged. */
void tagging_write_event(const struct tagger *tagger, struct buffer *into);

#endif
