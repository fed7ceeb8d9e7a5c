/* Tries a mask on the events of an erasure before it is proposed, and counts the events that contain each path. */
#ifndef NODE_LIFECYCLE_MASK_TRIAL_H
#define NODE_LIFECYCLE_MASK_TRIAL_H

#include "base/map.h"
#include "storage/format/mask.h"
#include "storage/format/record.h"

/* Starts zeroed. */
struct mask_trial {
	struct mask mask; /* without paths if the erasure is no mask */
	uint32_t counts[MASK_PATHS_MAX];
	uint32_t unmatched; /* events that contain no path */
	struct map samples; /* a type with a set of paths → the position of its last event */
	struct map tried;   /* positions, which a request can repeat */
};

/* Counts the event. Returns false, with a message that quotes none of its contents, if the mask does not fit it. */
bool mask_trial_add(struct mask_trial *trial, const struct record *event, unsigned fields,
		    struct error *error);
/* Appends the pair `masked` of the response. */
void mask_trial_write(const struct mask_trial *trial, struct buffer *into);
/* Appends the pairs `unmatched` and `samples` of `remains`. */
void mask_trial_write_remains(const struct mask_trial *trial, struct buffer *into);
void mask_trial_close(struct mask_trial *trial);

#endif
