#include "storage/decide/checkpoint.h"

/* Somebody else has claimed the consumer since the leader looked: it looks again. */
static bool is_claimed_since(const struct checkpoint_ask *ask)
{
	return ask->section->claims && ask->section->if_position != ask->stored->epoch;
}

/* A claim that creates the checkpoint can choose its position. */
static void fill_claim(const struct checkpoint_ask *ask, struct system_checkpoint *value)
{
	if (!ask->stored->deleted || !ask->claim_sets_position)
		value->position = ask->stored->position;
	value->epoch = value->holder.size > 0 ? ask->position : ask->stored->epoch;
}

/*
 * Deleting needs no epoch: it is for operators, and ends the fencing. A new claim needs an epoch above the stored one, which
 * a client may have made up: two holders of one epoch would both write.
 */
static bool is_fenced(const struct checkpoint_ask *ask, const struct system_checkpoint *value)
{
	bool claimed = ask->section->claims && value->holder.size > 0;

	return !value->deleted && (value->epoch < ask->stored->epoch ||
				   (claimed && value->epoch == ask->stored->epoch));
}

static bool has_moved(const struct checkpoint_ask *ask)
{
	return ask->section->has_if_position && ask->section->if_position != ask->stored->position;
}

/* True: something changed. */
static bool carry_claim(const struct system_checkpoint *stored, struct system_checkpoint *value)
{
	if (stored->holder.size == 0 || value->deleted || value->epoch != stored->epoch)
		return false;
	value->holder = stored->holder;
	value->ttl_ms = stored->ttl_ms;
	return true;
}

/* Returns whether it has changed *value. */
static bool carry_query(const struct system_checkpoint *stored, struct system_checkpoint *value)
{
	if (value->has_query) {
		if (value->position > value->until)
			value->position = value->until;
		value->until = stored->position > stored->until ? stored->position : stored->until;
	} else if (stored->has_query && !value->deleted) {
		bool lowers = value->position < stored->position && value->position < stored->until;

		value->has_query = true;
		value->until = lowers ? value->position : stored->until;
	}
	return value->has_query;
}

/* Returns whether it has changed *value. */
static bool carry_hidden(const struct system_checkpoint *stored, struct system_checkpoint *value)
{
	if (value->hidden.size == 1) { /* an empty array */
		value->hidden.size = 0;
		return true;
	}
	if (value->hidden.size > 0 || value->deleted)
		return false;
	value->hidden = stored->hidden;
	return stored->hidden.size > 0;
}

enum checkpoint_verdict checkpoint_decide(const struct checkpoint_ask *ask,
					  struct system_checkpoint *value, struct outcome *outcome)
{
	const struct system_checkpoint *stored = ask->stored;
	bool claims = ask->section->claims;
	bool behind =
		ask->section->advances && value->position <= stored->position && !stored->deleted;

	if (value->deleted && stored->deleted) {
		outcome_tell_no_checkpoint(outcome, ask->consumer);
		return CHECKPOINT_REFUSED;
	}
	if (claims)
		fill_claim(ask, value);
	if (is_claimed_since(ask) || is_fenced(ask, value) || has_moved(ask)) {
		outcome_tell_checkpoint(outcome, ask->consumer, value, ask->section->if_position,
					stored);
		return CHECKPOINT_REFUSED;
	}
	if (behind && value->epoch == stored->epoch) {
		*value = *stored;
		return CHECKPOINT_NO_FURTHER;
	}
	if (behind)
		value->position = stored->position;
	bool has_query = carry_query(stored, value), has_hidden = carry_hidden(stored, value);

	return (!claims && carry_claim(stored, value)) || claims || behind || has_query ||
			       has_hidden
		       ? CHECKPOINT_CHANGED
		       : CHECKPOINT_AS_ASKED;
}
