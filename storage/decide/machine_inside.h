/* What the files of the machine share: what it has read of an item. */
#ifndef STORAGE_MACHINE_INSIDE_H
#define STORAGE_MACHINE_INSIDE_H

#include "base/map.h"
#include "storage/decide/life.h"
#include "storage/decide/machine.h"
#include "storage/decide/rules.h"
#include "storage/format/system_record.h"
#include "storage/tags/tagger.h"

/* Comparing up to so many names or ids one by one is quicker than hashing them. */
#define FEW 8

/* The checkpoint of an item. */
struct pending_checkpoint {
	bool present;
	struct checkpoint_section asked;
	struct system_checkpoint value;
	struct machine_write write;
};

/* What an item is to do to the life of a stream. */
struct pending_life {
	bool present;
	struct life_section asked;
	uint32_t target; /* the stream itself */
	struct machine_write write;
};

/* The arrays are emptied for each item and keep their memory. */
struct machine {
	struct machine_view view;
	uint32_t level;             /* of the command */
	struct rules rules;         /* of that level */
	uint64_t head;              /* before the item */
	int64_t now;                /* the time of the item, if it comes to records */
	struct buffer targets;      /* struct machine_target */
	struct buffer expectations; /* struct expectation; the target of each: */
	struct buffer expectation_targets;
	struct buffer writes;     /* struct machine_write: the events, and last the checkpoint */
	struct buffer tags;       /* struct span: of all events */
	struct buffer positions;  /* uint64_t: where each id is stored, or 0 */
	struct buffer violations; /* struct violation */
	struct buffer streams;    /* struct outcome_stream */
	struct buffer stored;     /* one record */
	struct buffer conflict;   /* the stored record that an outcome points to */
	struct buffer conditions; /* struct condition; the query of each: */
	struct buffer queries;    /* struct query; never emptied, since each one keeps its memory */
	struct pending_checkpoint checkpoint;
	struct pending_life life;
	struct buffer life_name; /* of the stream that its record is in */
	struct buffer
		rewritten; /* its record first, when it became another; then events that did */
	bool rewrites, erases;
	const uint8_t *alias; /* NULL: none */
	struct span times;    /* that the item asks for; empty: the time of the command */
	struct map names;     /* stream → target, once there are more than FEW */
	struct map ids;
	struct buffer tagged; /* the events that gained tags, with their seals */
	struct buffer misses; /* struct machine_miss */
	struct tagger tagger;
};

#define ARRAY(buffer, type) ((type *)(void *)(buffer).data)
#define COUNT(buffer, type) ((uint32_t)((buffer).size / sizeof(type)))

/* ---- rule 7, for system records: machine_system.c ---- */

/* *decided: the checkpoint is refused, or nothing is to be written. */
int machine_decide_checkpoint(struct machine *machine, struct outcome *outcome, bool *decided,
			      struct error *error);
/*
 * A duplicate writes no checkpoint, even if it comes with another one than the first time. So the
 * answer tells the checkpoint that is stored, and the client goes on from there.
 */
int machine_tell_stored_checkpoint(struct machine *machine, struct outcome *outcome,
				   struct error *error);
/* For an item that changes the life of a stream: the same was asked before. From LEVEL_ENDS on. */
int machine_decide_stored_life(struct machine *machine, struct outcome *outcome, bool *decided,
			       struct error *error);
/* Checks the records that precede the change. Returns 0 or -EBADMSG. */
int machine_check_life_item(const struct machine *machine, struct error *error);
/* For such an item. */
int machine_decide_life(struct machine *machine, struct outcome *outcome, bool *decided,
			struct error *error);

/* ---- machine_tags.c ---- */

/* Rule 8. Returns false if made->outcome now rejects the append. */
bool machine_add_tags(struct machine *machine, struct machine_decision *made);

/* ---- duplicates.c ---- */

/* Rule 2. */
bool machine_find_repeated(struct machine *machine, struct outcome *outcome);
/* Rules 3 and 4. *decided: one of them applies. */
int machine_decide_stored(struct machine *machine, struct outcome *outcome, bool *decided,
			  struct error *error);

#endif
