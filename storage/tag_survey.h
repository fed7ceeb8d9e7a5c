/* The reads behind `annal tag add`: planning a batch, and comparing the members afterward. They change nothing. Any worker. */
#ifndef STORAGE_TAG_SURVEY_H
#define STORAGE_TAG_SURVEY_H

#include "storage/store/store.h"
#include "storage/tags/tagging.h"

/* A tag's list is rewritten from the first new position on, so a tag may have at most this many later events. */
#define TAG_LATER_EVENTS_MAX 5000000u
/* With more later events than this, the lists take most of a batch's time. */
#define TAG_LATER_EVENTS_SLOW 1000000u

/* Starts zeroed, apart from the input. */
struct tag_survey {
	/* Input. */
	struct tag_rules rules;
	uint64_t from, until; /* `until` is not after the head */
	uint64_t tags_max;
	bool is_dry_run; /* it ignores tags_max, and covers more events */
	bool includes_masked;

	/* Output. */
	uint64_t to; /* the batch's last position */
	uint64_t tags;
	uint64_t adding_rules; /* bit i is set if a new tag has the prefix of rule i */
	uint64_t later_events; /* that have one of the new tags, summed over the distinct tags */
	uint64_t crowded;      /* an event whose new tag exceeds TAG_LATER_EVENTS_MAX, or 0 */
	bool lacks_events;     /* which another node or a backup may still have */
	struct buffer had, masked; /* see struct tagging */
	/* With includes_masked: the versions of `$erasures` and `$taggings` before the first event was read. */
	uint64_t erasures, taggings;
	struct tag_report report;
};

/* Tries the rules until the batch is full. It covers at least one position, unless `from` is after `until`. */
int tag_survey_run(struct tag_survey *survey, struct store *store, struct error *error);
/* Makes the output that of a batch without any position. */
void tag_survey_clear(struct tag_survey *survey);
void tag_survey_close(struct tag_survey *survey);

/*
 * Appends a MessagePack array with a checksum of the tags at each position from *next on, and advances *next, at most beyond
 * `until` or the head. The checksum is 0 if garbage collection or an erasure may have removed the tags.
 */
int tag_survey_checksums(struct store *store, uint64_t *next, uint64_t until, struct buffer *into,
			 struct error *error);

#endif
