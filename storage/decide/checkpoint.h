/*
 * What becomes of a checkpoint that an append or a checkpoint_put asks for: rule 7 of the machine (machine.h). Pure, the
 * same on every node.
 *
 * A claim gives a consumer to one holder. Its epoch is the position of the record that stores it, so no epoch comes
 * twice, and whoever held the consumer before is fenced off by the same record. Records that the holder stores later
 * carry the claim on, since the last one is all that is kept: a new leader finds there who holds the consumer.
 *
 * A claim that stores a query (node/client_state/claim_query.h) has `until`: the highest position that the checkpoint may keep.
 * It is lower than the stored position if the consumer is to get earlier events. In the stored record, `until` is the furthest
 * position that the checkpoint had reached. Later records carry it on, and one that moves the checkpoint back lowers it too, so that
 * a rewind repeats every event.
 *
 * `hidden` belongs to the client. Later records carry it on until one replaces it, or removes it with an empty array.
 */
#ifndef STORAGE_CHECKPOINT_H
#define STORAGE_CHECKPOINT_H

#include "storage/format/outcome.h"

struct checkpoint_ask {
	const struct checkpoint_section *section;
	const struct system_checkpoint *stored; /* none: deleted */
	struct span consumer;
	uint64_t position;        /* of the record, if it is written */
	bool claim_sets_position; /* rules.claim_sets_first_position */
};

enum checkpoint_verdict {
	CHECKPOINT_REFUSED,   /* the outcome says why */
	CHECKPOINT_AS_ASKED,  /* the record is right as it is */
	CHECKPOINT_CHANGED,   /* the record must say what *value is now */
	CHECKPOINT_NO_FURTHER /* nothing is to be written: *value is what is stored */
};

/* `value`: what the record says. Spans of it may point into `stored` afterwards. */
enum checkpoint_verdict checkpoint_decide(const struct checkpoint_ask *ask,
					  struct system_checkpoint *value, struct outcome *outcome);

#endif
