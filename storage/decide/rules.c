#include "storage/decide/rules.h"

#include "base/format/feature_level.h"

struct rules rules_of_level(uint32_t level)
{
	return (struct rules){
		.rejects_after_beyond_head = level >= LEVEL_POSITIONS,
		.has_seals = level >= LEVEL_ENDS,
		.forgets_ids = level >= LEVEL_ENDS,
		.conditions_skip_hidden = level >= LEVEL_ENDS,
		.retries_life_by_id = level >= LEVEL_ENDS,
		.separates_truncations = level >= LEVEL_TRUNCATIONS,
		.conditions_count_events = level >= LEVEL_SCOPES,
		.tombstone_fails_checks = level >= LEVEL_SCOPES,
		.claim_sets_first_position = level >= LEVEL_REVISED,
		.replaces_journal_unread = level >= LEVEL_REVISED,
		.tag_rules_have_priorities = level == LEVEL_REVISED_TAGS,
		.rejects_unfit_tags = level >= LEVEL_SAFE_DEFAULTS,
		.exempts_firings = level >= LEVEL_SAFE_DEFAULTS,
	};
}
