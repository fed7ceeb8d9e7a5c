/* Finds out how the tags that a restore adds would change what each consumer group delivers. */
#ifndef NODE_OFFLINE_TAG_GROUPS_H
#define NODE_OFFLINE_TAG_GROUPS_H

#include "base/map.h"
#include "storage/format/record.h"

/* Starts zeroed. */
struct tag_groups {
	struct map names;       /* of all groups → index in `journals` */
	struct buffer journals; /* struct stored_journal */
	struct buffer affected; /* the groups that depend on tags */
	bool is_loaded;
};

/* Must see every record of the backup before the first call of tag_groups_try. */
void tag_groups_note(struct tag_groups *groups, const struct record *record);
/* Takes an event without and with its new tags. */
void tag_groups_try(struct tag_groups *groups, const struct record *before,
		    const struct record *after);
/* Prints each change. Returns false if a group would lose events or their order. */
bool tag_groups_report(const struct tag_groups *groups);
/* Returns whether a group matches events that it did not match before. */
bool tag_groups_gain_events(const struct tag_groups *groups);
void tag_groups_close(struct tag_groups *groups);

#endif
