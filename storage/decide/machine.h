/*
 * The machine decides what an append does, the same on every node. The decision depends on the item, the head before
 * it and what the view shows, and on nothing else: no clock, no random number, no order of memory.
 *
 * In this order, the first that applies wins:
 *   1. a written stream is tombstoned                        STREAM_TOMBSTONED
 *   2. an id occurs twice in the append                      EVENT_ID_CONFLICT (conflict_version 0)
 *   3. all ids are stored, in this order, in these streams,
 *      at consecutive positions                              OK, duplicate: the numbers of then
 *   4. an id is stored, or the item's alias is               EVENT_ID_CONFLICT
 *   5. an expectation does not hold                          WRONG_EXPECTED_VERSION, all that fail
 *   6. an event behind a condition's `after` matches it      CONDITION_FAILED, the first condition
 *   7. the checkpoint's epoch is lower than the stored one,  CHECKPOINT_CONFLICT
 *      or the stored position is not `if_position`; there    NOT_FOUND
 *      is none to delete (checkpoint.h)
 *      a lifecycle change is decided here (life.h); for
 *      rules 3 and 4 it has the id of its record
 *   8. a strict kept tag rule misses an event                INVALID_ARGUMENT
 *      the kept rules need too much work or space            TOO_LARGE
 *   9. else the events gain the kept rules' tags, and the    OK
 *      records are stamped, the checkpoint's last
 *
 * Rule 8 comes last because a stripped retry, or a lookup of an ID, has no data, and needs the result of rules 3 to 5.
 *
 * When several conditions fail, the answer names the first of them in the order of the item. A condition whose search
 * would take too long (struct match_budget) gives INVALID_ARGUMENT instead.
 *
 * From LEVEL_SCOPES on, a check for an exact version fails if its stream is tombstoned (rule 5).
 *
 * A checkpoint that was never stored, or was deleted, counts as position 0 with epoch 0. Deleting one needs no epoch,
 * since it ends a fencing. Each record of a checkpoint gets a new id, so rules 2 to 4 leave it out: the ids of the events
 * say whether an append was stored before, and a checkpoint without events may simply be stored again.
 *
 * An event that was truncated, or deleted for good, keeps its id for an hour after it was written. After that it may be
 * removed, and its id counts as not stored. For an event with a time of its own, the hour starts at its seal's date.
 *
 * Rule 3 also holds for events that are an unbroken part of an older, longer append: they are stored as asked, which is
 * all that a client that tries again wants to know.
 *
 * Time never goes back: created is that of the command, or of the record before if that is later. History that is moved in
 * has times and first versions of its own (history.h).
 */
#ifndef STORAGE_MACHINE_H
#define STORAGE_MACHINE_H

#include "base/format/feature_level.h"
#include "base/format/seal.h"
#include "storage/decide/checkpoint.h"
#include "storage/format/outcome.h"
#include "storage/format/stream.h"
#include "storage/tags/kept_rules.h"

/*
 * The work that the conditions of one append may cause, since all other appends wait meanwhile.
 * Every node must come to the same end, so the cost of a query follows from the query and the log
 * alone, not from where a node's tail begins or what the node has dropped.
 *
 *   looks  records that may be looked at one by one, because no list decides about them: with a
 *          prefix, the events that match the other parts of its item. All conditions share this number.
 *   depth  for an item with several parts, where each tag is a part. A match is found only if one
 *          part has no more events than this between `after` and the match. That there is no match
 *          is said only if one part has no more events than this in all.
 *
 * The items of a query are searched in their order, each only up to the match that was found
 * before.
 *
 * Only readable events cost anything, because each node removes other records at its own pace and may receive a hole in their
 * place. Older levels keep their rules:
 *
 *   below LEVEL_SCOPES  once no looks are left, a prefix scan is also rejected at any other position that is not marked as
 *                       hidden: a system record, or a hole
 *   below LEVEL_ENDS    only checkpoints are removed, and all records count: hidden ones, and with "all" also system records
 *                       and holes
 */
struct match_budget {
	uint64_t looks; /* how many are left */
	uint64_t depth;
	bool counts_all;  /* below LEVEL_ENDS */
	bool events_only; /* from LEVEL_SCOPES on */
};

/* All that the machine may look at. Each function returns 0 or an operating error with a message. */
struct machine_view {
	void *arg;
	const struct kept_rules *tag_rules; /* as of the head; NULL: there are none */
	/* A stream that never existed: state STREAM_NONE, all else 0. */
	int (*find_stream)(void *arg, struct span name, struct stream_facts *facts,
			   struct error *error);
	int (*find_id)(void *arg, const uint8_t id[UUID_BYTES], uint64_t *position,
		       struct error *error); /* position 0: the id is not stored */
	/* The event at this position has lost its id: an append with the same one is new. From LEVEL_ENDS on. */
	int (*is_forgotten)(void *arg, uint64_t position, bool *forgotten, struct error *error);
	int (*read)(void *arg, uint64_t position, struct buffer *into, struct error *error);
	/* The record with that version of a stream. The machine asks for versions that exist only. */
	int (*read_version)(void *arg, struct span stream, uint64_t version, struct buffer *into,
			    struct error *error);
	/*
	 * The first event behind `after` that matches. *position 0: none does. -E2BIG: the search
	 * would take more than the budget, on every node alike.
	 */
	int (*find_match)(void *arg, const struct query *query, uint64_t after,
			  struct match_budget *budget, uint64_t *position, struct error *error);
};

struct machine_head {
	uint64_t position;
	int64_t created;
	uint64_t hash; /* running */
};

struct machine_write {
	uint8_t *bytes; /* stamped */
	uint32_t size;
	uint32_t target;
	uint32_t seal;    /* bytes that stand before it (base/format/seal.h) */
	uint64_t hash;    /* running hash after this record */
	struct span type; /* empty for a checkpoint, which is listed under its stream only */
	uint32_t first_tag, tag_count; /* in the decision's tags */
};

struct machine_target {
	struct span name;
	struct stream_facts facts; /* after the append */
	uint64_t first_visible;    /* before it: version */
	uint64_t first_version;    /* of its first record in this append; 0: none */
	uint64_t version;     /* of its last record in this append; without records, the stream's */
	bool written, begins; /* begins: its first record ever is in this append */
};

/* The events of an append that one kept rule missed, and that either all have or all lack another tag with its prefix. */
struct machine_miss {
	uint32_t index; /* of the rule in the set */
	uint32_t count;
	bool has_prefix;
	/* Of the first event. */
	uint64_t position;
	const char *problem;
};

/* The events that are stored although a kept rule missed them. */
struct machine_misses {
	uint32_t count;
	uint32_t by_rule_count;
	const struct machine_miss *by_rule;
};

/* Valid until the next decision. */
struct machine_decision {
	/* Where the checkpoint's record lies if the item has another; whoever keeps the records takes the memory. */
	struct buffer *rewritten; /* NULL: all lie in the item */
	struct buffer *tagged;    /* likewise for the events that gained tags; NULL: none did */
	struct machine_misses misses;
	struct outcome outcome;
	uint32_t write_count; /* 0 unless records are to be written */
	bool erases; /* the first write is the record of an erasure (storage/format/erasure.h) */
	const struct machine_write *writes;
	const struct span *tags; /* of all writes */
	uint32_t target_count;
	const struct machine_target *targets;
	struct machine_head head; /* after it */
};

struct machine;

struct machine *machine_new(const struct machine_view *view);
void machine_free(struct machine *machine);

/*
 * Decide one item of a command. `memory`: the same bytes as `sections`, where the records are
 * stamped. `created` and `level` are those of the command. -EBADMSG: the item is malformed. After
 * any error nothing is decided.
 */
int machine_decide(struct machine *machine, struct span sections, uint8_t *memory, int64_t created,
		   uint32_t level, const struct machine_head *before,
		   struct machine_decision *decision, struct error *error);
/* Returns whether machine_decide cannot read the item at this level. Evaluates no rule, and invalidates the last decision. */
bool machine_is_malformed(struct machine *machine, struct span sections, uint8_t *memory,
			  uint32_t level);

bool machine_expectation_holds(const struct expectation *expectation,
			       const struct stream_facts *facts);

#endif
