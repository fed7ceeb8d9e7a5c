/*
 * The tag rules that the cluster keeps. The state machine applies them to every event after their record.
 *
 * The last record of the system stream `$tag-rules` holds the whole set. Its data is a MessagePack array:
 *
 *   [next_id, [[id, since, strict, complete, rule]...]]
 *
 * `rule` is one JSON object of a rules file. `since` is the position of the record that added the rule, and 0 in that record
 * itself. IDs ascend, and are below next_id. The limits here decide whether a record is valid, so they belong to its feature level.
 */
#ifndef STORAGE_TAGS_KEPT_RULES_H
#define STORAGE_TAGS_KEPT_RULES_H

#include "storage/format/record.h"
#include "storage/tags/tag_rules.h"

#define KEPT_RULES_STREAM    "$tag-rules"
#define KEPT_RULES_TYPE      "$tag-rules"
#define KEPT_RULES_BYTES_MAX (16 * KIB) /* of JSON, without whitespace */
#define KEPT_RULES_PER_TYPE  8u         /* each rule scans the payload again */

struct kept_rule {
	uint64_t id, since;
	bool is_strict;   /* an append with an event that it misses is rejected */
	bool is_complete; /* the events before `since` have been tagged */
	struct buffer json;
};

/* Starts zeroed, as the empty set. */
struct kept_rules {
	uint64_t version, position; /* of the record; 0: there is none */
	uint64_t last_id;
	struct tag_rules rules;
	struct kept_rule kept[LIMIT_TAG_RULES]; /* in the order of `rules` */
};

static inline bool kept_rules_is_stream(struct span stream)
{
	return span_equal_string(stream, KEPT_RULES_STREAM);
}

/* Replaces the set by that of a record's data. Returns 0, or -EBADMSG and leaves it empty. */
int kept_rules_parse(struct kept_rules *set, struct span data, uint64_t version, uint64_t position,
		     struct error *error);
/* Returns 0 if kept_rules_parse accepts the data, or else -EBADMSG. */
int kept_rules_validate(struct span data, struct error *error);
void kept_rules_encode(const struct kept_rules *set, struct buffer *into);
void kept_rules_close(struct kept_rules *set); /* leaves it empty */

/*
 * Adds one JSON object of a valid rules file, unless an equal rule is kept. Sets *rule to the new or equal one. Returns -EINVAL if
 * the set is full.
 */
int kept_rules_add(struct kept_rules *set, struct span json, struct kept_rule **rule,
		   struct error *error);
/* Removes the rule with this ID, if there is one. */
void kept_rules_remove(struct kept_rules *set, uint64_t id);
/* Returns 0 if a record may hold the set, or else -EINVAL with a message for the user. */
int kept_rules_check(const struct kept_rules *set, struct error *error);
/* The same for the further rule below LEVEL_SAFE_DEFAULTS, that every strict rule lists its types. */
int kept_rules_check_types(const struct kept_rules *set, struct error *error);

#endif
