/*
 * What simulated clients ask for, and what must come of it. An append is kept as it was meant, beside the
 * bytes of the command that was proposed: the model (sim_model.c) decides from the first, the stores from
 * the second.
 *
 * The vocabulary is small, so that appends meet each other: streams become usual and unusual again as time
 * goes by, consumers, types and tags stay.
 */
#ifndef TESTS_SIM_APPEND_H
#define TESTS_SIM_APPEND_H

#include "storage/format/command.h"
#include "storage/format/outcome.h"

#define SIM_STREAMS                                                                                \
	64 /* behind them as many of snapshots, those of checkpoints, of what was done to streams, of retentions */
#define SIM_CONSUMERS  3
#define SIM_CATEGORIES 4
#define SIM_ERASURES (4 * SIM_STREAMS + SIM_CONSUMERS + SIM_CATEGORIES) /* the stream of erasures */
#define SIM_DOCUMENTS (SIM_ERASURES + 1 + SIM_STREAMS) /* before it those of truncations */
#define SIM_TAGGINGS  (SIM_DOCUMENTS + SIM_STREAMS)
#define SIM_TAG_RULES (SIM_TAGGINGS + 1)
#define SIM_NAMES     (SIM_TAG_RULES + 1)
#define SIM_TYPES     4 /* behind them those of system records */
#define SIM_TAGS      5
#define SIM_ADDED_TAG 3 /* "user:1" */
#define SIM_EVENTS    6 /* of one append */
#define SIM_EXPECTED  8
#define SIM_ITEMS     3 /* of one command */
#define SIM_ERASED    4 /* events of one erasure, at most */

enum sim_type {
	SIM_TYPE_SNAPSHOT = SIM_TYPES,
	SIM_TYPE_SNAPSHOT_DELETED,
	SIM_TYPE_CHECKPOINT,
	SIM_TYPE_CHECKPOINT_DELETED,
	SIM_TYPE_TRUNCATED, /* in the order of enum life_action */
	SIM_TYPE_DELETED,
	SIM_TYPE_UNDELETED,
	SIM_TYPE_TOMBSTONED,
	SIM_TYPE_RETENTION,
	SIM_TYPE_ERASED,
	SIM_TYPE_METADATA,
	SIM_TYPE_TAGGED,
	SIM_TYPE_TAG_RULES,
	SIM_TYPE_COUNT,
};

struct sim_event_asked {
	unsigned stream, type;
	unsigned tags; /* a bit for each */
	uint64_t id;   /* number of the id */
	size_t data_bytes;
	uint64_t snapshot_of; /* a version of its stream */
};

struct sim_expectation {
	enum expectation_kind kind;
	bool written;
	unsigned stream, index;
	uint64_t version;
}; /* EXPECTATION_BEHIND is EXPECTATION_ANY below level 4 */

/* A bit for each name; 0: the part is absent. */
struct sim_query_item {
	unsigned types, tags, categories;
	uint64_t streams;
	const char *prefix; /* NULL: none */
};

struct sim_query {
	unsigned count;
	struct sim_query_item items[2];
};

struct sim_condition {
	uint64_t after;
	struct sim_query query;
};

struct sim_checkpoint {
	bool present, deleted, has_if_position;
	bool advances, claims;     /* below level 3: neither, and it is stored as it is */
	unsigned consumer, holder; /* claims: 0 gives the claim up */
	uint64_t position, epoch, if_position,
		id; /* claims: `epoch` is the one that must be stored */
};

/* What is to become of a stream; below level 6 the checkpoint beside it is stored instead. */
struct sim_life {
	bool present;
	enum life_action action;
	unsigned stream;
	uint64_t number, id;
	/* From level 7 on it gets a retention instead, or its category does. */
	bool retains, of_category;
	unsigned category;
	uint64_t max_count;
	/* Or these events are erased, with the snapshots that may hold the same. */
	unsigned erased_count;
	uint64_t erased[SIM_ERASED];
	bool keeps_snapshots;
	/* From level 14 on, the IDs of the records before the change, or 0: a document or a tombstone's placeholder, and a policy. */
	uint64_t prior_id, policy_id;
};

struct sim_tagging {
	uint64_t from, to, id;
	bool keeps;     /* it is no tagging, but replaces the kept rules */
	unsigned rules; /* by these; see sim_tagging.c */
};

struct sim_append {
	struct sim_tagging tagging; /* if it has an ID, the append has nothing else */
	unsigned event_count, expectation_count, condition_count;
	struct sim_event_asked events[SIM_EVENTS];
	struct sim_expectation expectations[SIM_EXPECTED];
	struct sim_condition conditions[2];
	struct sim_checkpoint checkpoint;
	struct sim_life life;
	uint64_t alias;  /* the number of an ID; 0, or below level 14: none */
	bool is_part;    /* of an append before */
	int64_t created; /* of events that are moved in; 0, or below level 3: that of the batch */
	int64_t created_step; /* from one of them to the next; below level 4 they all have the first one's */
};

/* What the model says of an append. */
struct sim_decided {
	enum status_code code;
	bool duplicate;
	uint64_t first_position, position;
	int64_t created;
	unsigned stream_count;
	struct {
		unsigned stream;
		uint64_t first_version, version;
	} streams[SIM_EXPECTED];
	unsigned violation_count;
	struct {
		unsigned index;
		uint64_t actual;
		bool exists;
	} violations[SIM_EXPECTED];
	uint64_t conflict_id; /* number */
	unsigned conflict_stream;
	uint64_t conflict_version;
	unsigned condition_index;
	uint64_t condition_position;
	uint64_t checkpoint_position, checkpoint_epoch;
};

/* What must have been seen once by a range of seeds: else the run proves little. */
#define SIM_SEEN(X)                                                                                \
	X(ONE_STREAM, "append: one stream")                                                        \
	X(SEVERAL, "append: several streams")                                                      \
	X(INTERLEAVED, "append: interleaved streams")                                              \
	X(CHECK, "append: check of another stream")                                                \
	X(CHECK_ALONE, "append: checks alone")                                                     \
	X(CONDITION_TYPE, "condition: type")                                                       \
	X(CONDITION_TAG, "condition: tag")                                                         \
	X(CONDITION_CATEGORY, "condition: category")                                               \
	X(CONDITION_STREAM, "condition: stream")                                                   \
	X(CONDITION_PREFIX, "condition: prefix")                                                   \
	X(CONDITIONS, "condition: several")                                                        \
	X(CHECKPOINT, "checkpoint: with events")                                                   \
	X(CHECKPOINT_ALONE, "checkpoint: alone")                                                   \
	X(CHECKPOINT_GONE, "checkpoint: deleted")                                                  \
	X(SNAPSHOT, "snapshot: stored")                                                            \
	X(SNAPSHOT_GONE, "snapshot: deleted")                                                      \
	X(OK_VERSION, "holds: version")                                                            \
	X(OK_NO_STREAM, "holds: no_stream")                                                        \
	X(OK_EXISTS, "holds: stream_exists")                                                       \
	X(OK_BEHIND, "holds: first_version")                                                       \
	X(BEGUN, "a stream that begins above version 1")                                           \
	X(OK_CONDITION, "holds: condition")                                                        \
	X(OK_CHECKPOINT, "holds: if_position")                                                     \
	X(OK_EPOCH, "holds: higher epoch")                                                         \
	X(CLAIM, "a consumer is claimed")                                                          \
	X(CLAIM_KEPT, "its holder stores a checkpoint")                                            \
	X(CLAIM_LATE, "wrong: another claim came first")                                           \
	X(MOVED_IN, "events with a time of their own")                                             \
	X(NO_FURTHER, "a checkpoint that may only go forwards stays")                              \
	X(TRUNCATED, "stream truncated")                                                           \
	X(DELETED, "stream deleted")                                                               \
	X(UNDELETED, "stream brought back")                                                        \
	X(TOMBSTONED, "stream tombstoned")                                                         \
	X(BEGUN_ANEW, "deleted stream that begins anew")                                           \
	X(LIFE_SAME, "nothing left to do to a stream")                                             \
	X(LIFE_REFUSED, "refused: what is to become of a stream")                                  \
	X(ERASED, "erasure")                                                                       \
	X(ERASED_SNAPSHOT, "snapshot that goes with an erased event")                              \
	X(KEPT_SNAPSHOT, "snapshot of an earlier version that stays")                              \
	X(RETAINED, "retention of a stream")                                                       \
	X(RETAINED_CATEGORY, "retention of a category")                                            \
	X(PAST_COUNT, "event that goes since others come")                                         \
	X(WRONG_TOMBSTONED, "refused: append to a tombstoned stream")                              \
	X(DUPLICATE, "answer: duplicate")                                                          \
	X(DUPLICATE_PART, "answer: duplicate of a part")                                           \
	X(DUPLICATE_FLUSHED, "answer: duplicate of a flushed event")                               \
	X(WRONG_VERSION, "refused: version")                                                       \
	X(WRONG_NO_STREAM, "refused: no_stream")                                                   \
	X(WRONG_EXISTS, "refused: stream_exists")                                                  \
	X(WRONG_AT_LEAST, "refused: snapshot of no such version")                                  \
	X(WRONG_BEHIND, "refused: first_version")                                                  \
	X(WRONG_SEVERAL, "refused: several expectations")                                          \
	X(WRONG_CHECK, "refused: check")                                                           \
	X(WRONG_CONDITION, "refused: condition")                                                   \
	X(WRONG_BEYOND, "refused: condition beyond the log")                                       \
	X(WRONG_ID, "refused: stored id")                                                          \
	X(WRONG_ALIAS, "refused: stored alias")                                                    \
	X(LIFE_WITH_RECORDS, "lifecycle change stored with other records")                         \
	X(WRONG_ID_TWICE, "refused: id twice")                                                     \
	X(WRONG_EPOCH, "refused: fenced checkpoint")                                               \
	X(WRONG_IF_POSITION, "refused: if_position")                                               \
	X(WRONG_NOT_FOUND, "refused: no checkpoint to delete")                                     \
	X(LEVEL, "level raised")                                                                   \
	X(READ_LEADER, "linearizable read on the leader")                                          \
	X(READ_FOLLOWER, "linearizable read on another node")                                      \
	X(READ_NO_LEADER, "linearizable read refused")                                             \
	X(QUERY, "query compared with the model")                                                  \
	X(FLUSH, "flush")                                                                          \
	X(PACKED, "step that compressed blocks")                                                   \
	X(TRIM, "trim that dropped")                                                               \
	X(REMOVED, "hidden record found removed")                                                  \
	X(PULL_PAGE, "page pulled")                                                                \
	X(PULL_HOLE, "hole pulled")                                                                \
	X(PULL_NEWER, "newer manifest taken")                                                      \
	X(PULL_AGAIN, "start while records were being pulled")                                     \
	X(COMMIT_FAILED, "commit of the store that failed")                                        \
	X(STORE_FULL, "store that was full")                                                       \
	X(LIMIT_TAIL, "seeds with a tail of three records")                                        \
	X(LIMIT_BATCH, "seeds with batches of one")                                                \
	X(LIMIT_FRAME, "seeds with messages of one entry")                                         \
	X(LIMIT_SEGMENT, "seeds with segments of one entry")                                       \
	X(LIMIT_LOG, "seeds that keep a log of one entry")                                         \
	X(LIMIT_PAGE, "seeds with pulled pages of one record")

enum sim_seen {
#define X(name, text) SEEN_##name,
	SIM_SEEN(X)
#undef X
		SEEN_COUNT
};
const char *sim_seen_name(enum sim_seen seen);

/* The time in the log goes so much faster than that of the run, so that ids are forgotten in it. */
#define SIM_LOG_HASTE 1000

struct sim;
struct sim_node;

/* ---- names and appends (sim_append.c) ---- */

const char *sim_stream_name(unsigned stream);
const char *sim_type_name(unsigned type);
const char *sim_tag_name(unsigned tag);
const char *sim_category_name(unsigned category);
unsigned sim_snapshot_stream(unsigned stream);
unsigned sim_checkpoint_stream(unsigned consumer);
unsigned sim_life_stream(unsigned stream);
unsigned sim_truncations_stream(unsigned stream);
unsigned sim_retention_stream(const struct sim_life *life);
static inline bool sim_keeps_checkpoints(unsigned stream)
{
	return stream >= 2 * SIM_STREAMS && stream < 2 * SIM_STREAMS + SIM_CONSUMERS;
}
#define SIM_HOLDERS 3u
const char *sim_holder_name(unsigned holder); /* 0: "" */
uint64_t sim_new_id(struct sim *sim);
const uint8_t *sim_id_bytes(const struct sim *sim, uint64_t id);
void sim_draw_append(struct sim *sim, struct sim_append *append);
/* Another try of what was asked before: the same, or nearly. */
void sim_draw_retry(struct sim *sim, const struct sim_append *before, struct sim_append *append);
void sim_draw_query(struct sim *sim, struct sim_query *query);
void sim_query_build(const struct sim_query *query, struct query *into);
/* As a node would: an item of a command. */
void sim_append_encode(struct sim *sim, const struct sim_append *append, uint32_t level,
		       struct buffer *into);

/* ---- taggings (sim_tagging.c) ---- */

/* Sometimes replaces the only append of a command by a tagging. */
void sim_draw_tagging(struct sim_node *leader, struct sim_append *append);
/* Sometimes replaces any append by a new set of kept rules. */
void sim_draw_kept_rules(struct sim_node *leader, struct sim_append *append);
void sim_tagging_encode(struct sim *sim, const struct sim_tagging *asked, struct buffer *into);
/* The model of the kept rules. These return the tags with which an event is stored, and whether an append is rejected. */
unsigned sim_kept_tags(unsigned rules, const struct sim_event_asked *event);
bool sim_kept_rejects(unsigned rules, const struct sim_append *append, struct sim_decided *decided);

/* ---- the model (sim_model.c) ---- */

struct sim_stored {
	unsigned stream, type, tags;
	uint64_t version, id, snapshot_of;
	int64_t created;
	uint64_t previous;   /* the position of the stream's previous record; 0: none */
	bool is_taggable;    /* it has the field from which SIM_ADDED_TAG is derived */
	uint64_t tagged;     /* by the record at this position; 0: by none */
	uint64_t superseded; /* by the record at this position; 0: by none */
	uint64_t
		erased; /* the same: it has lost its tags from then on, and a snapshot all that it says */
	/* Positions of the records that hid it or brought it back, in turn: as of each position it is hidden or not. */
	uint64_t *turns;
	unsigned turn_count;
};

struct sim_stream_model {
	uint64_t version, last_position;
	uint64_t first_version;
	uint64_t begun_at; /* the version that began it anew after it was deleted; 0: none did */
	enum stream_state state;
	int64_t until;         /* STREAM_DELETED: can be undone up to then; 0: not any more */
	enum life_action last; /* 0: nothing was done to it */
	uint64_t last_version; /* of the stream, when that was done */
	uint64_t max_count;    /* so many events are kept; 0: it does not say */
};

struct sim_consumer_model {
	bool exists;
	uint64_t position, epoch;
	unsigned holder; /* 0: nobody claims it */
};

struct sim_model {
	uint64_t index; /* of the last command */
	uint64_t head;
	int64_t created;
	struct sim_stored *stored; /* by position, from 1 */
	size_t capacity;
	struct sim_stream_model streams[SIM_NAMES];
	struct sim_consumer_model consumers[SIM_CONSUMERS];
	uint64_t max_counts[SIM_CATEGORIES];
	unsigned kept_rules;
	uint64_t *positions; /* by number of the id; 0: not stored */
	size_t ids;          /* room in it */
};

void sim_model_append(struct sim *sim, const struct sim_append *append, int64_t created,
		      uint32_t level, struct sim_decided *decided);
bool sim_model_matches(const struct sim_query *query, const struct sim_stored *stored,
		       uint64_t head);
uint64_t sim_model_id(const struct sim_model *model, uint64_t id);
/* Whether a record cannot be seen when the store is at `head`. */
bool sim_model_hides(const struct sim_stored *stored, uint64_t head);
/* The tags that it has left. */
unsigned sim_model_tags(const struct sim_stored *stored, uint64_t head);
/* Whether it is hidden for good at that time, and so old that its id is forgotten. */
bool sim_model_forgets(const struct sim_model *model, uint64_t position, int64_t now);

#endif
