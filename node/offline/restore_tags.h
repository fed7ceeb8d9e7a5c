/*
 * `annald restore --tags`: adds tags to the events of one full backup, which is read three times.
 *
 *   restore_tags_note_group   during the restore's survey, collects the journal of each consumer group
 *   restore_tags_try          counts what the rules would do to the events and to those groups, for restore_tags_report
 *   restore_tags_rewrite      encodes the events again while they are stored, with unchanged running hashes
 *
 * Memory depends on the number of rules and groups, and not on that of events.
 */
#ifndef NODE_OFFLINE_RESTORE_TAGS_H
#define NODE_OFFLINE_RESTORE_TAGS_H

#include "storage/backup/backup.h"

struct restore_tags;

/* Takes --tags and --allow-missed, and reads the rules. Sets *tags to NULL without --tags, or after an error. */
int restore_tags_new(struct restore_tags **tags, int *argc, char **argv, struct error *error);
void restore_tags_free(struct restore_tags *tags); /* accepts NULL */

void restore_tags_note_group(struct restore_tags *tags, const struct record *record);
void restore_tags_try(struct restore_tags *tags, const struct backup_item *item);
/* Prints a report for each rule, and every problem. Returns -EINVAL if the restore must not go on. */
int restore_tags_report(const struct restore_tags *tags, struct error *error);
/* Returns whether that report has warned of a consumer group, which the operator must reset. */
bool restore_tags_need_repair(const struct restore_tags *tags);
/* Returns the items with their new tags, valid until the next call. It must receive all items in order. */
struct span restore_tags_rewrite(struct restore_tags *tags, struct span items);

#endif
