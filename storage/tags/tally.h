/* Counts the tagger's results in a report. */
#ifndef STORAGE_TAGS_TALLY_H
#define STORAGE_TAGS_TALLY_H

#include "storage/tags/tagger.h"

/* Prepares a zeroed report for these rules. */
void tally_begin(struct tag_report *report, const struct tag_rules *rules);
/* Counts the event that the tagger has just processed. */
void tally_event(struct tag_report *report, const struct tagger *tagger);

#endif
