/*
 * The store of one node: machine, tail, flush and tables behind one door.
 *
 *             who applies                        flush thread                 any thread
 *   command ──► machine ──► tail (memory) ──► one big LMDB transaction ◄── reads: LMDB up to the
 *                  │           ▲                                          durable position, the
 *                  └ looks up ─┴─ LMDB                                    tail beyond it
 *
 * Apply is a pure function of (state, index, command). A record is visible to reads from the moment
 * store_apply returns. A flush makes everything applied before it began durable, in order. Reads never
 * block apply for longer than copying a page takes.
 *
 * Threads: one thread at a time applies or ingests; one at a time flushes or trims, and it may be another one. All
 * other functions may be called from any thread.
 *
 * Errors: functions that return int give 0 or a negative errno with a message. -EIO, -EBADMSG (damage:
 * a checksum, a broken invariant of the tables) and -ENOSPC from apply or flush are fatal to the node.
 */
#ifndef STORAGE_STORE_STORE_H
#define STORAGE_STORE_STORE_H

#include "base/limits.h"
#include "base/map.h"
#include "storage/format/manifest.h"
#include "storage/format/outcome.h"
#include "storage/format/retention_record.h"
#include "storage/read/read.h"

struct store;
struct kv; /* storage/tables/kv.h: LMDB, or memory */

/* The compression of older blocks (flush/packer.h). A store reads packed blocks even if it is off. */
struct store_packing {
	bool is_on;
	uint64_t uncompressed_bytes; /* of the newest blocks, which stay plain */
	uint64_t
		backlog_bytes; /* once store_pack is this far behind new blocks, each flush packs as much as it writes */
};

struct store_options {
	struct kv *kv;           /* taken over, also on failure */
	uint64_t tail_bytes_max; /* not a hard bound: store_is_full() says when it is passed */
	uint32_t level_highest;  /* the highest level of commands to read; 0: all */
	struct store_packing packing;
};

struct store_status {
	uint64_t applied_index; /* raft index of the last command applied */
	uint64_t head;          /* last position applied; 0: none */
	/* The head after that command, while `head` may include part of the next one. Not valid while ingesting. */
	uint64_t applied_position;
	int64_t created;        /* of the record at head */
	uint64_t hash;          /* running hash at head */
	uint64_t durable_index; /* as of the last flush */
	uint64_t durable_position;
	uint64_t tail_bytes, tail_records;
	uint64_t stream_count; /* of all kinds */
	uint64_t event_count;  /* records outside of system streams */
	uint64_t flushes, flushed_records;
	uint64_t tag_misses; /* events applied since the start that a kept tag rule missed */
	uint64_t flush_ns;   /* time spent in flushes */
	uint64_t
		removed; /* hidden records that left the tables, or what they said, since the start */
	bool sweeps_ids;      /* garbage collection is removing the IDs of the next ones */
	bool ingesting;       /* records are being pulled: apply is refused, see store_ingest_* */
	uint64_t packed;      /* the packer has processed the blocks up to this position */
	uint64_t pack_wanted; /* it will continue up to this one */
	uint64_t superseded;  /* checkpoints in the tables that can be dropped */
	uint64_t horizon;     /* records up to here superseded all dropped ones */
	uint64_t
		erased; /* all erasures up to this number (format/erasure.h) are out of the tables */
	uint64_t scrubbed; /* up to this one no file has anything left of what they took */
	int64_t scrub_ms;  /* for so long the tables were made anew the last time */
	int64_t oldest_hidden; /* when the oldest record was created that nobody can read and the tables still have, a minute
	                          ago or so; 0: there was none */
};

int store_open(struct store **store, const struct store_options *options, struct error *error);
void store_close(struct store *store); /* does not flush */
void store_get_status(struct store *store, struct store_status *status);
uint64_t store_head(struct store *store); /* cheap: one atomic load */
/* Of the tables' files, what holds nothing and is used again before they grow. For a worker: reads the tables. */
uint64_t store_reclaimable_bytes(struct store *store);
/*
 * Returns the reclaimable bytes beyond 5% of the file. Even a growing database has some free pages, which are too scattered for
 * new records. Blocking; any thread.
 */
uint64_t store_reusable_bytes(struct store *store);
/* Of the tables' files, what the ids of events take. Cheap. */
uint64_t store_id_bytes(struct store *store);
/* These return the sizes of the indexes of stream names and of tags. Cheap. */
uint64_t store_stream_bytes(struct store *store);
uint64_t store_tag_bytes(struct store *store);
uint64_t store_last_event(
	struct store *store); /* its position: the last record but for those of the system */
/*
 * Sets the function that gets each record of a user or token (format/access_record.h) before any reader can see it, or NULL. It
 * runs on the thread that applies or ingests, under the tail's lock, and must not call the store.
 */
void store_watch_accounts(struct store *store, void (*watcher)(void *arg, struct span record),
			  void *arg);
/* Whether anything was ever done to a stream (format/life.h). One atomic load. */
bool store_has_life(struct store *store);
/* Returns whether a retention policy was ever set. Any thread. */
bool store_has_retention(struct store *store);
/* Returns whether a count limit applies to the stream, or may have before its policy was changed. Any thread. */
bool store_may_have_counted(struct store *store, struct span stream);
/* Returns whether a count limit applies to the stream now. Any thread. */
bool store_has_count_limit(struct store *store, struct span stream);
/* Returns whether a policy has a count limit, or may have had one before it was changed. */
bool store_policy_may_have_counted(const struct retention_setting *setting);
typedef bool store_policy_visitor(void *arg, enum retention_kind kind, struct span name,
				  const struct retention_setting *setting);
/* Calls visit(), under a lock, with each retention policy until it returns true. Any thread. */
void store_find_policy(struct store *store, store_policy_visitor *visit, void *arg);
/* Returns the position of the last retention policy or undelete since the store was opened, or 0. One atomic load. */
uint64_t store_last_retention(struct store *store);
uint64_t store_last_undelete(struct store *store); /* the same for undeletes alone */
uint32_t store_level(struct store *store);         /* the same; see base/format/feature_level.h */
bool store_is_full(struct store *store);           /* cheap: the tail has passed its bound */
bool store_is_corrupt(struct store *store);        /* cheap: corruption has been found */

/* Returns whether the whole database is known to be in memory. Cheap. */
bool store_is_cached(struct store *store);
/* Returns how many bytes of commands per second the running flush leaves room for, or 0 for no limit. Cheap. */
uint64_t store_pace(struct store *store);

/* Returns whether the tail is full and has no reserve either (flush/ration.h). Cheap. */
static inline bool store_is_exhausted(struct store *store)
{
	/* A flush can end between the first two calls. */
	return store_is_full(store) && store_pace(store) == 0 && store_is_full(store);
}

/* ---- identity: written once, when the directory is made; -ENODATA before ---- */

int store_get_identity(struct store *store, struct store_identity *identity, struct error *error);
int store_set_identity(struct store *store, const struct store_identity *identity,
		       struct error *error); /* durable when it returns */

/* ---- apply ---- */

struct apply_sink {
	/* Called once for each item, in order, before store_apply returns. May be NULL. */
	void (*decided)(void *arg, uint32_t item, const struct outcome *outcome);
	void *arg;
};

struct apply_result {
	uint64_t first_position; /* of the records that this command has added; 0: none */
	uint64_t last_position;
	uint64_t condition_ns; /* spent on evaluating conditions */
};

/*
 * Apply the command with this raft index. `take_body` is the command (format/command.h) in memory
 * of memory_alloc. The store takes it over, and its records stay where they lie. A raft log that is
 * replayed has commands that were applied before; a command whose index is not above applied_index
 * is skipped.
 *
 * -EBADMSG: the command is malformed, or the tables are damaged. Then a part of the command may be
 * applied, so the store is stopped: apply and flush answer -ESHUTDOWN from then on. -EBUSY: records
 * are being ingested.
 */
int store_apply(struct store *store, uint64_t index, uint8_t *take_body, size_t size,
		const struct apply_sink *sink, struct apply_result *result, struct error *error);

/*
 * The same without waiting. -EAGAIN: the command would have to wait. Then nothing has happened, and
 * the body is still the caller's. That is so when another thread holds a lock, when the command is
 * packed or has a condition or a checkpoint, and when the tables would be needed: for a stream that
 * was not written lately, or an id that is not greater than all ids of version 7 in the tables.
 */
int store_try_apply(struct store *store, uint64_t index, uint8_t *take_body, size_t size,
		    const struct apply_sink *sink, struct apply_result *result,
		    struct error *error);

/* The arguments of a coming store_apply. */
struct store_command {
	uint64_t index;
	uint8_t *body;
	size_t size;
};

/* Replaces a compressed body with the plain one. A malformed body stays as it is. */
void store_unpack_command(struct store_command *command);
/* Loads the index pages that these uncompressed commands will need, in parallel. No result depends on it. */
void store_warm_commands(struct store *store, const struct store_command *commands, uint32_t count);

#define STORE_LARGE_CHANGE 100000u /* events that one command hides or restores */
#define STORE_PREPARED_MS  60000 /* after this long, a preparation's command was rejected or lost */
/*
 * Shortens the apply of a command that is about to hide or restore a stream's versions below `before`, except for its last `keep`
 * ones. Returns false, and does nothing, for fewer than STORE_LARGE_CHANGE events. No command's result depends on it. For a worker:
 * it can take seconds.
 */
bool store_prepare_deletion(struct store *store, struct span stream, uint64_t before,
			    uint64_t keep);
/* A quick test. Returns false if no condition needs a preparation. */
bool store_has_lost_tags(const struct store *store);
/* Returns whether a condition may meet many events that a mask has taken one of its tags from. It reads no event. */
bool store_must_prepare_condition(struct store *store, const struct condition *condition);
/* Shortens the apply of such a condition. No command's result depends on it. For a worker: it can take seconds. */
void store_prepare_condition(struct store *store, const struct condition *condition);
/*
 * Adds the names of a category's streams that would lose that many events to its count limit. Reads up to `rows` streams, starting
 * at the key `from`, which is initially the category. Advances that key, and empties it at the end. For a worker.
 */
void store_find_overlong(struct store *store, struct span category, uint64_t keep, uint32_t rows,
			 struct buffer *from, struct map *names);
/* Returns the count limit in a stream's or category's own policy, or 0. Any thread. */
uint64_t store_own_count(struct store *store, enum retention_kind kind, struct span name);

/* ---- flush ---- */

/*
 * Make all that was applied before the call durable. Commands that are applied meanwhile are left
 * to the next flush.
 */
int store_flush(struct store *store, struct error *error);
/* Up to where the store is durable. */
void store_get_manifest(struct store *store, struct manifest *manifest);

/* ---- ingest: records pulled from a peer, instead of commands ---- */

int store_ingest_begin(struct store *store,
		       struct error *error); /* durable when it returns; may be called again */
/*
 * Tells the store which manifest the ingest leads to. The manifest's feature level takes effect only at the end, but if
 * it allows staged IDs, the store stages them from now on. Otherwise, each flush would rewrite the whole ID index.
 * The same goes for packed blocks.
 */
void store_ingest_expect(struct store *store, const struct manifest *manifest);
/*
 * Take records and holes as store_read_raw gives them, from the position behind the head on. A hole
 * may begin before the head, when the other node has dropped more than this one. From time to time
 * a flush makes them durable. After a crash the head may be lower than it was, and ingesting goes
 * on from there.
 *
 * -EBADMSG: a record or hole does not follow the one before it (position, version, time, running
 * hash), or its id is stored already. All records before it are kept.
 */
int store_ingest(struct store *store, struct span records, struct error *error);
/*
 * Marks the store as incomplete (store_complete_from) until it reaches this position, which must be the end of an append.
 * Call it before ingesting into a store that has readers: records do not tell where their append ends.
 */
void store_ingest_target(struct store *store, uint64_t position);
/*
 * Call this before holes are ingested, with the horizon (store_status) of the store that they come
 * from. Records up to that position have superseded what was dropped. So ingesting may only end
 * with a manifest of that position or a later one.
 */
void store_ingest_horizon(struct store *store, uint64_t horizon);
/*
 * Finds the first record from `first` to `last` that no member can have collected yet, because it is neither hidden nor a superseded
 * checkpoint. *position is 0 if there is none. The records must have been flushed. Blocks on I/O, and keeps commands from being applied.
 */
int store_find_in_effect(struct store *store, uint64_t first, uint64_t last, uint64_t *position,
			 struct error *error);

/*
 * End ingesting: compare position, time and hash with the manifest, take over its raft index, and
 * flush. -EINVAL: the head is at another position than the manifest, or the manifest is older than
 * the horizon. Ingest the rest, or use a later manifest. -EBADMSG: these are not the records of the
 * cluster. The store must be made anew.
 */
int store_ingest_end(struct store *store, const struct manifest *manifest, struct error *error);

/* ---- compressing older blocks ---- */

/* Returns whether store_pack has work. Cheap. */
bool store_wants_pack(struct store *store);
/* Takes one step of bounded length, and rests as store_rest_in_gc describes. Errors are fatal to the node. */
int store_pack(struct store *store, struct error *error);

/* ---- dropping what nobody can read any more ---- */

/*
 * store_gc drops superseded checkpoints and what is hidden for good (gc.h) from the tables, in one
 * step of bounded length. Holes stand in their place. *again: there is more to drop. The flush thread calls
 * it after a flush if store_wants_gc, which is cheap, says so.
 */
bool store_wants_gc(struct store *store);
/* Returns whether store_wants_gc is true, or may become so without another write. */
bool store_expects_gc(struct store *store);
/* Returns whether a record of this time (ns) would let more be removed. Only records advance the log's time. */
bool store_awaits_time(struct store *store, int64_t now);
/* Returns whether erased data is still to be removed from the database. */
bool store_is_erasing(struct store *store);
int store_gc(struct store *store, bool *again, struct error *error);
/*
 * A step calls rest() every few records, and rest() may sleep: a step that worked through would take a processor for so long
 * that appends notice it. NULL: it does. When rest() says false, the step stops gathering once it has what a small one takes. Call this before
 * any step. rest() is not called while a flush or a backup waits for the step.
 */
void store_rest_in_gc(struct store *store, bool (*rest)(void *arg), void *arg);
/*
 * Asks for a scrub of the erasures up to this number, which must be removed from the database. The flush thread first sweeps
 * the remaining copies (store_gc), and then rebuilds the database's file (store_scrub) while `room` bytes of the disk stay free.
 */
void store_ask_scrub(struct store *store, uint64_t erasure);
bool store_is_to_scrub(struct store *store); /* now or later */
bool store_wants_scrub(struct store *store); /* now */
int store_scrub(struct store *store, uint64_t room, bool *again, struct error *error);
/*
 * Nothing is dropped between these two calls. A backup reads the whole store in many pages, and
 * needs all of them to be of one moment. Calls are counted, so several backups may run.
 */
void store_hold_gc(struct store *store);
void store_release_gc(struct store *store);

#endif
