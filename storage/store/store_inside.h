/*
 * The private state of a store, shared by storage/store/, storage/gc/ and storage/backup/.
 *
 * There are four locks. A thread that needs several takes them in this order:
 *
 *   flush_lock           one flush, trim or write of the identity at a time
 *   apply_lock           one thread applies or ingests at a time
 *   contents.sight       held for writing while `hidden` is ahead of the head; reads share it to open a snapshot
 *   contents.tail.lock   readers share it; whoever changes what they see holds it for writing
 *
 * A field marked "apply" changes only while apply_lock is held and the tail's lock is held for writing. So a thread
 * that holds either of the two may read it.
 *
 * A thread that holds the tail's lock must not wait for a read transaction, and a thread in a read transaction must not
 * wait for the tail's lock: a map that grows waits for all transactions to end (kv_lmdb.c). So reads begin theirs with
 * KV_READ_TRY. Applying may take the tail's lock within a transaction, since it began that one without the lock.
 */
#ifndef STORAGE_STORE_STORE_INSIDE_H
#define STORAGE_STORE_STORE_INSIDE_H

#include "base/format/feature_level.h"
#include "storage/flush/flush.h"
#include "storage/flush/packer.h"
#include "storage/flush/ration.h"
#include "storage/format/life.h"
#include "storage/format/system_record.h"
#include "storage/read/contents.h"
#include "storage/search/matcher.h"
#include "storage/store/gc_pass.h"
#include "storage/store/store.h"
#include "storage/tables/id_filter.h"
#include "storage/tables/list.h"
#include "storage/tables/retentions.h"
#include "storage/tail/oldest.h"
#include "storage/tail/stream_cache.h"

#include <stdatomic.h>
#include <stddef.h>

struct store {
	struct contents contents; /* apply; first, see contents_of */
	uint64_t tail_bytes_max;
	pthread_mutex_t flush_lock;
	atomic_uint_fast32_t
		flush_waits; /* threads in store_lock_flush: a step of a collection makes haste */
	pthread_mutex_t apply_lock;

	/* Only the thread that holds apply_lock looks at these. */
	struct machine *machine;
	struct stream_cache cache;
	struct warm warm;
	uint64_t condition_ns; /* spent on the current item */
	struct retentions retentions;
	/* Changes of `retentions` take this lock too, so that a reader needs only one of the two. */
	pthread_mutex_t retentions_lock;
	struct oldest oldest;      /* of streams with a max_count */
	struct prepared *prepared; /* newest first; see store_prepare.c */
	struct kv_txn *lookup;     /* NULL unless the tables are looked into */
	struct matcher matcher;    /* of conditions */
	struct buffer counts;      /* of conditions, see condition.c */
	uint64_t tagged_through;   /* an ingest's events have the tags of the taggings up to here */
	bool has_masked_tags;      /* an ingest's masked events have the tags of all taggings */
	bool failed;               /* an error left a command half applied: the store is stopped */

	/* See store_lost_tags.c. These change under the apply lock. */
	struct lost_tags lost_tags;
	uint64_t lost_tags_forgotten; /* how often */
	_Atomic uint64_t
		masked_events; /* that may have lost a tag, and were not scrubbed when the store was opened */
	_Atomic uint64_t masked_events_scrubbed; /* how many of them are scrubbed by now */
	uint64_t masked_events_at_scrub;         /* masked_events when the last scrub ended */

	uint64_t applied_index, applied_position; /* apply */
	uint64_t stream_count;                    /* apply */
	uint64_t last_event;      /* apply: position of the last record outside of system streams */
	bool ingesting;           /* apply */
	uint64_t horizon;         /* apply: as store_ingest_horizon told it */
	uint64_t copied_until;    /* apply: no hole from a peer or a backup ends after it */
	uint64_t reasons_checked; /* apply: the head at the last store_find_lacking */
	bool has_identity;        /* apply */
	struct store_identity identity; /* apply */
	struct kept_rules tag_rules;    /* apply */
	struct tables_state durable;    /* apply: as of the last flush or trim */
	struct id_filter known_ids;     /* apply: a copy of that below, once it is whole */
	uint64_t flushes, flushed_records, flush_ns; /* apply */

	/* Only the thread that holds flush_lock looks at these. */
	struct flush_blocks flush_blocks;
	uint64_t tail_bytes_before_flush;
	struct id_filter_making known; /* random ids in the tables */
	struct tables_state frozen;    /* what holds once the frozen generation is durable */
	struct gc_pass gc_pass;
	struct hidden gc_gone, gc_tagless, gc_marked; /* see gc_pass */
	struct packer packer;
	atomic_int_fast64_t oldest_hidden; /* as of the last pass */
	atomic_uint_fast64_t removed;      /* a copy of the pass's */
	uint64_t scrubbing;                /* the last erasure that the renewal under way is for */
	int64_t scrub_begun_ms;
	int64_t scrub_ms; /* the last one that came to its end; under the tail's lock */

	struct ration ration;
	struct store_packing packing; /* never changes */
	atomic_bool allows_packing;   /* the durable level does, or that of an ingest's source */
	uint32_t level_highest;       /* that this node reads; never changes */
	atomic_uint_fast32_t
		level; /* the highest of all applied commands, see base/format/feature_level.h */
	atomic_uint_fast64_t head_position; /* a copy of the head's, for store_head */
	void (*account_watcher)(void *arg, struct span record); /* under the tail's lock */
	void *account_watcher_arg;
	atomic_bool has_life; /* there are records of streams' lives, or of erasures */
	atomic_uint_fast64_t retention_position; /* see store_last_retention */
	atomic_uint_fast64_t undelete_position;
	atomic_int_fast64_t gc_due_ms;     /* when the next pass of the collector may begin */
	atomic_int_fast64_t gc_due;        /* as the last pass has found it (gc.h) */
	atomic_bool hidden_changed;        /* since it began */
	atomic_uint_fast64_t gc_position;  /* the durable position when it began */
	atomic_bool gc_sweeps_ids;         /* a copy of gc_ids_come_first() */
	atomic_uint_fast64_t scrub_wanted; /* an erasure, see store_ask_scrub */
	atomic_uint_fast64_t swept;        /* the last erasure whose sweep has ended */
	atomic_int_fast64_t scrub_due_ms;  /* when the next try may begin */
	atomic_uint_fast64_t gc_retained;  /* a copy of the pass's */
	atomic_uint_fast64_t tag_misses;   /* see store_status */
	atomic_uint_fast64_t gc_holds;     /* calls of store_hold_gc not released yet */
};

static_assert(offsetof(struct store, contents) == 0, "contents_of takes the one for the other");

/* The invariants of a store, checked before it is applied to, ingested into and flushed. Under apply_lock. */
void store_check(const struct store *store);
void store_lock_flush(struct store *store); /* takes flush_lock */
/* Publishes a state that was stored between two flushes. Under flush_lock. */
void store_set_durable(struct store *store, const struct tables_state *state);
/* Packs blocks after a successful flush, if the packer has fallen too far behind. Under flush_lock. */
int store_pack_backlog(struct store *store, bool ingesting, struct error *error);

/* Loads the index pages that an ingest of these records will need. Under apply_lock. */
void store_warm_records(struct store *store, struct span records);

/* Call this before publishing a record that can change earlier events (store_last_rewrite). */
void store_note_rewrite(struct store *store);
/* A system record joins the tail. */
void store_note_system(struct store *store, struct span record);
void store_raise_level(struct store *store, uint32_t level); /* under apply_lock */

/* ---- the kept tag rules: store_kept_rules.c ---- */

int store_load_tag_rules(struct store *store, struct kv_txn *txn, struct error *error);
/* Takes over the rules of a valid record that joins the tail. */
void store_note_tag_rules(struct store *store, struct span record);
/* Counts and logs the misses of an append. */
void store_note_misses(struct store *store, const struct machine_misses *misses);

/*
 * ---- the life of streams: store_lifecycle.c ----
 *
 * All under apply_lock; store_life_take under the tail's lock for writing, too. After an error the store is stopped.
 */

struct life_target {
	struct span name;
	struct stream_facts before, after;
};

struct life_effect {
	struct life_target targets
		[2]; /* the stream and its snapshots; the latter may have state STREAM_NONE */
	struct buffer snapshots_name;
	uint64_t events_hidden; /* modulo 2^64: events that came back count below 0 */
	bool is_valid;          /* false: the record was rejected, and nothing has changed */
};

/* True: a record of this stream changes what can be seen of another one. */
bool store_changes_life(struct span stream);
/*
 * `record`: of such a stream, on its way into the tail. `prior`: the record before it in its item if that is not in the tail yet,
 * or NULL. End it in any case.
 */
int store_life_begin(struct store *store, const struct record *record, const struct record *prior,
		     struct life_effect *effect, struct error *error);
void store_life_take(struct store *store, const struct life_effect *effect);
void store_life_end(struct store *store, struct life_effect *effect);

#define STORE_PREPARED_MAX 8u
/* Hides or shows the versions from *next to at most `last` that were prepared, and advances *next past them. */
int store_change_prepared(struct store *store, struct list_reader *list, uint64_t *next,
			  uint64_t last, bool hide, struct error *error);
/* Frees the preparations that are too old, and all but the newest `most`. */
void store_drop_prepared(struct store *store, uint32_t most);

/* These keep store->lost_tags true, and require the apply lock: store_lost_tags.c. */
void store_note_masked(struct store *store, const struct erasure_record *erasure);
void store_note_tags_scrubbed(struct store *store);
void store_forget_lost_tags(struct store *store);

/* A record of `$erasures` is on its way into the tail: store_erase.c. */
int store_erase(struct store *store, const struct record *record, struct error *error);
/* Completes erasures.lacking for the checkpoint records up to the head. Under apply_lock; it may begin a lookup. */
int store_find_lacking(struct store *store, struct error *error);
int store_load_erasures(struct store *store, struct kv_txn *txn, struct error *error);

/* True: some records were removed here, or where records were taken over from. */
bool store_has_holes(const struct store *store);
/*
 * The next record of a stream has version `next`: those before it were removed where it comes from. What is here of them is
 * hidden, and the facts become those of all nodes.
 */
int store_skip_versions(struct store *store, struct span stream, uint64_t next,
			struct stream_facts *facts, struct error *error);
/* Fill in how many events of a stream are kept. */
void store_know_count(const struct store *store, struct span stream,
		      struct stream_facts *facts); /* store_lookup.c */

/* Whether the tables can be looked into without waiting for the disk: all of them are in memory. */
bool store_can_look_up(struct store *store);
/* Hide or show versions of a stream. */
int store_change_versions(struct store *store, struct span stream, uint64_t first, uint64_t last,
			  bool hide, struct error *error);

/*
 * ---- events past a max_count: store_retain.c ----
 *
 * Under apply_lock, before the events join the tail. After an error the store is stopped.
 */

/*
 * The facts of a stream have changed with new events: hide what they leave no room for, but for the new events themselves.
 * `first_visible`: as it was; `first_new`: the version of the first new event.
 */
int store_retain(struct store *store, struct span stream, uint64_t first_visible,
		 const struct stream_facts *after, uint64_t first_new, struct error *error);
/* For all streams of a decision, and the new events, too. *hidden: how many events were. */
int store_retain_all(struct store *store, const struct machine_decision *decision, uint64_t *hidden,
		     struct error *error);
/*
 * Whether that needs no table, for an item with so many records, one of whose streams this is. Called for each such stream of
 * a command, in order, before the command is applied.
 */
bool store_can_retain(struct store *store, uint64_t index, struct span stream, uint64_t records);

/*
 * ---- lookups as of the head ----
 *
 * In the tail first, then in the tables. The caller holds apply_lock and ends with store_end_lookup. Each gives 0 or an
 * operating error with a message.
 */

/* A stream that never existed has state STREAM_NONE and version 0. */
int store_find_stream(struct store *store, struct span name, struct stream_facts *facts,
		      struct error *error);
/* *position 0: no event has this id. */
int store_find_id(struct store *store, const uint8_t id[UUID_BYTES], uint64_t *position,
		  struct error *error);
/*
 * Finds out whether the event at this position has lost its id as of `now`, the time of the last record (stream_has_forgotten).
 * Some nodes may have removed it already, so an append with its id is a new one on all of them.
 */
int store_is_forgotten(struct store *store, uint64_t position, int64_t now, bool *forgotten,
		       struct error *error);
/*
 * Whether the tables cannot have this id. Ids of version 7 begin with the time, so a new one is nearly always greater
 * than all ids of that version in the tables, and need not be looked up there. A filter tells of the others.
 */
bool store_id_is_beyond_tables(const struct store *store, const uint8_t *id);
/* The running hash at a position up to the head. -ENODATA: it lies in a hole, so its hash is not known any more. */
int store_find_hash(struct store *store, uint64_t position, uint64_t *hash, struct error *error);
/* The first event behind `after` that matches; *position 0: none does. -E2BIG: machine.h, find_match. */
int store_find_match(struct store *store, const struct query *query, uint64_t after,
		     struct match_budget *budget, uint64_t *position, struct error *error);

/* The same lookups in the form in which the machine asks for them. */
struct machine_view store_view(struct store *store);

/* The read transaction that all lookups for one command share; the first lookup that needs the tables begins it. */
int store_lookup_txn(struct store *store, struct kv_txn **txn, struct error *error);
void store_end_lookup(struct store *store);

#endif
