/* Tries a mask on the events of an erasure before it is proposed, and finds out whether it may miss a value. */
#ifndef NODE_LIFECYCLE_MASK_TRIAL_H
#define NODE_LIFECYCLE_MASK_TRIAL_H

#include "base/map.h"
#include "node/lifecycle/renamed_keys.h"
#include "storage/format/mask.h"
#include "storage/store/store.h"

/* Starts zeroed. */
struct mask_trial {
	struct mask mask; /* without paths if the erasure is no mask */
	uint64_t counts[MASK_PATHS_MAX];
	uint64_t unmatched; /* events that contain no path */
	struct map samples; /* a type with a set of paths → the position of its last event */
	struct map present; /* type → the set of paths that some of its events contain */
	struct map
		absent; /* type → the set of paths for which some of its selected events lack a key */
	uint32_t types_checked; /* entries of `absent` */
	struct renamed_keys renamed;
	/* Of the last event. */
	struct mask_result result;
	struct buffer values; /* struct mask_value */
};

/* Counts the event. Returns false, with a message that quotes none of its contents, if the mask does not fit it. */
bool mask_trial_add(struct mask_trial *trial, const struct record *event, unsigned fields,
		    struct error *error);
/*
 * Passes the event that mask_trial_add has just accepted to trial->renamed. The values of an event that `is_erased` already may be
 * placeholders, so they are not searched for.
 */
void mask_trial_compare(struct mask_trial *trial, const struct record *event, bool is_erased);
/*
 * Looks for the absent paths of one type in its oldest and newest events, because all selected ones may be from before a rename, or
 * after it. Call it until *again is false. Returns 0, or a negative errno with a message. Worker.
 */
int mask_trial_check_type(struct mask_trial *trial, struct store *store, bool *again,
			  struct error *error);
/* Returns the paths that the type of this entry of trial->absent has in some events, but not in all selected ones. */
uint64_t mask_trial_uneven_paths(const struct mask_trial *trial, uint32_t index);
/* Appends the pair `masked` of the response. */
void mask_trial_write(const struct mask_trial *trial, struct buffer *into);
/* Appends the pairs `unmatched` and `samples` of `remains`. */
void mask_trial_write_remains(const struct mask_trial *trial, struct buffer *into);
void mask_trial_close(struct mask_trial *trial);

#endif
