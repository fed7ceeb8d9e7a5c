/* Applies tag rules to one record at a time. It does no I/O, and keeps nothing from one record to the next. */
#ifndef NODE_OFFLINE_TAGGER_H
#define NODE_OFFLINE_TAGGER_H

#include "node/offline/tag_rules.h"
#include "storage/format/record.h"

/* If a field has several values, the highest outcome counts. */
enum tag_outcome {
	TAG_NOT_COVERED,
	TAG_ERASED,
	TAG_NO_VALUE,
	TAG_PRESENT,
	TAG_ADDED,
	TAG_MISSED,
	TAG_OUTCOMES
};

struct tag_result {
	enum tag_outcome outcome;
	const char *problem; /* for TAG_MISSED; a constant without any of the event's data */
	bool has_value;      /* the field holds a string, an integer or a Boolean */
};

/* Starts zeroed. */
struct tagger {
	/* Valid until the next call. The record has the new tags after its own, but its `bytes` are the original's. */
	struct record tagged;
	struct tag_result results[LIMIT_TAG_RULES];

	uint8_t added[LIMIT_TAGS][LIMIT_TAG_BYTES];
	struct buffer scratch;
};

/* Returns false for system records, and for the placeholder of a tombstone. No rule covers those. */
bool tagger_is_event(const struct record *record);
/* Returns whether the event has gained a tag, which an erased event never does. */
bool tagger_apply(struct tagger *tagger, const struct tag_rules *rules, const struct record *event,
		  bool is_erased);
void tagger_close(struct tagger *tagger);

#endif
