/*
 * The ways in which the decision of a valid command depends on its feature level (base/format/feature_level.h).
 *
 * A node proposes commands only at LEVEL_LOWEST or above. The rules of lower levels remain because a Raft log can still hold such
 * commands, and replaying one must give the result that its client received. What a level's commands may contain is checked where
 * they are parsed.
 */
#ifndef STORAGE_DECIDE_RULES_H
#define STORAGE_DECIDE_RULES_H

#include <stdint.h>

struct rules {
	bool rejects_after_beyond_head; /* a condition's `after` must be within the log */
	bool has_seals;              /* a record can be preceded by a seal (base/format/seal.h) */
	bool forgets_ids;            /* the ID of a removed event can be used again */
	bool conditions_skip_hidden; /* logically deleted events cost a condition nothing */
	bool retries_life_by_id;     /* a repeated deletion or truncation is recognized by its ID */
	bool separates_truncations;  /* a truncation is recorded in `$truncated-<stream>` */
	bool conditions_count_events; /* system records and holes cost a condition nothing */
	bool tombstone_fails_checks; /* a check for an exact version fails on a tombstoned stream */
	bool claim_sets_first_position; /* a claim that creates a checkpoint chooses its position */
	bool replaces_journal_unread; /* an unconditional group record does not read the stored one */
	bool tag_rules_have_priorities; /* see storage/tags/tagger.h */
	bool rejects_unfit_tags;        /* a kept rule rejects a value that cannot become a tag */
	bool exempts_firings;           /* no kept rule rejects an annal.TimerDue */
};

struct rules rules_of_level(uint32_t level);

#endif
