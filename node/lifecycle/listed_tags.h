/* KurrentDB's clients list an event's tags in its metadata, where an erasure of the tags alone leaves a copy. */
#ifndef NODE_LIFECYCLE_LISTED_TAGS_H
#define NODE_LIFECYCLE_LISTED_TAGS_H

#include "storage/format/mask.h"
#include "storage/format/record.h"

/* Returns whether an erasure of these fields (enum erasure_field), with this mask, removes the event's tags but not that copy. */
bool listed_tags_stay(const struct record *event, unsigned fields, const struct mask *mask);

#endif
