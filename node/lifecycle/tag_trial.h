/*
 * Finds the copies of erased values that an event's tags hold, including those in `annal.tags`. The erasure removes some of them
 * (storage/tags/tag_copies.h), and must be rejected for the others.
 */
#ifndef NODE_LIFECYCLE_TAG_TRIAL_H
#define NODE_LIFECYCLE_TAG_TRIAL_H

#include "node/lifecycle/mask_trial.h"
#include "storage/tags/tag_copies.h"

/* Starts zeroed. */
struct tag_trial {
	bool can_remove;     /* the cluster's feature level allows ERASE_COPIES */
	struct buffer rules; /* JSON: the kept rules that concern the mask; may be empty */
	struct tag_rules parsed;
	uint64_t masked_rules; /* bit N: the mask covers the field of parsed rule N */
	struct tag_rules
		payload_rules; /* the kept rules, if a payload is erased and the tags are not */
	struct derived_tags derived;
	bool removes;         /* an event needs ERASE_COPIES; the caller resets it */
	struct buffer frozen; /* MessagePack: the positions that must be exempt from it; the same */
	uint64_t staying;     /* events in which a copy stays */
	uint64_t first_staying; /* a position */
	bool needs_level;       /* some of them stay only because of the feature level */

	bool has_read_taggings;
	struct map tagged_masked; /* the positions that a tagging lists as masked */
	struct buffer listed, text;
};

void tag_trial_begin(struct tag_trial *trial, struct store *store, unsigned fields,
		     const struct mask *mask);
/* Checks an event, which mask_trial_add has just accepted if there is a mask. Returns 0, or a negative errno. Worker. */
int tag_trial_add(struct tag_trial *trial, struct store *store, const struct record *event,
		  unsigned fields, struct span replacement, const struct mask_trial *masked,
		  struct error *error);
/* Returns whether ERASE_COPIES can change an event that only a backup has. */
bool tag_trial_may_remove(const struct tag_trial *trial, unsigned fields);
void tag_trial_close(struct tag_trial *trial);

#endif
