/* What the files of the collector share: what one step is to drop. */
#ifndef STORAGE_GC_GC_INSIDE_H
#define STORAGE_GC_GC_INSIDE_H

#include "base/map.h"
#include "storage/gc/gc.h"
#include "storage/tables/block_writer.h"
#include "storage/tables/hidden.h"
#include "storage/tables/tables.h"

#define GC_RECORDS_AT_ONCE 16                      /* between two rests */
#define GC_LIST_LOOKS_MAX  (3 * GC_CANDIDATES_MAX) /* a longer list is rewritten in several steps */

/* One stream that has something to drop. */
struct gc_stream {
	struct span name;          /* in the read transaction, or in `names` */
	struct stream_facts facts; /* as the tables have them */
	uint64_t gathered;         /* candidates; they are at the front of its list */
	uint64_t last;             /* position of the last record in its list */
	bool is_closed;            /* no more of it can go in this step */
	uint32_t dropped;          /* records dropped so far, from the front of its list */
	uint64_t last_dropped;     /* position */
};

enum gc_fate {
	GC_SUPERSEDED, /* a checkpoint: it goes */
	GC_HIDDEN,     /* it goes, with its id. It was checked when it was gathered */
	GC_EMPTIED, /* erased, or the last record of its stream: it stays, and loses what it says */
	GC_REASONS, /* a checkpoint: it stays, and loses the failure reasons of erased events */
};

struct gc_candidate {
	uint64_t position;
	uint32_t stream; /* or the index of the erasure's position */
	enum gc_fate fate;
	uint8_t id[UUID_BYTES]; /* GC_HIDDEN */
};

/* The id of a record that goes, where it waits. */
struct gc_waiting {
	struct placed_id *place;
	uint64_t position;
};

struct gc {
	struct kv_txn *read, *write; /* both see the same state, since only this thread writes */
	struct tables_state *state;
	struct gc_pass *pass;
	struct error *error;
	struct buffer streams;    /* struct gc_stream */
	struct map names;         /* of those with hidden records: name → number of the stream */
	struct buffer candidates; /* struct gc_candidate, by position */
	const struct erasure_batch *erasure; /* the candidates are its positions; or NULL */
	uint32_t erasure_end;                /* the index of the first one that was not looked at */
	struct buffer emptied;
	struct buffer ids;                /* that the sweep removes, in key order */
	struct buffer waiting;            /* struct gc_waiting, by position */
	struct map touched[TABLES_LISTS]; /* name → positions in its list that were taken away */
	int64_t touches[TABLES_LISTS];    /* of all those lists */
	size_t next;                      /* the first candidate that is not dropped yet */
	uint32_t random_ids;              /* of the candidates, for which gc_is_id_costly */
	uint64_t block;                   /* first position of the block of the last one */
	size_t staying;                   /* bytes in their blocks that are to be written again */
	uint64_t retained;                /* see gc_pass */
	bool more;                        /* the tables have more candidates than these */
	bool hurries;                     /* something waits for this step */

	struct block_reader blocks,
		ahead; /* `ahead` reads the blocks behind the one that is rewritten */
	struct block_builder builder;
	struct block_writer writer;
	struct buffer value;
	struct buffer holes; /* the long ones, see gc_hidden.c */
	size_t written;      /* bytes of pages that lose a random id */

	/* The run whose entry in table time was dropped and not replaced yet; 0: there is none. */
	uint64_t open_run; /* number + 1 */
};

static inline struct gc_stream *gc_streams(const struct gc *gc)
{
	return (struct gc_stream *)(void *)gc->streams.data;
}

static inline struct gc_candidate *gc_candidates(const struct gc *gc)
{
	return (struct gc_candidate *)(void *)gc->candidates.data;
}

static inline size_t gc_candidate_count(const struct gc *gc)
{
	return gc->candidates.size / sizeof(struct gc_candidate);
}

/* Between two pieces of work, none of which may take long. */
static inline void gc_rest(struct gc *gc)
{
	const struct gc_pass *pass = gc->pass;

	gc->hurries =
		atomic_load(pass->waits) > 0 || (pass->rest != NULL && !pass->rest(pass->rest_arg));
}

/* Returns whether the record is old enough to lose its ID, unless it was imported later. */
bool gc_is_old(const struct gc *gc, const uint8_t *record);
/* Returns whether a step has read enough after so many looks that found no candidate. */
bool gc_has_looked_enough(const struct gc *gc, size_t looks);
/*
 * Moves *position to the first hidden position from there on, and reads its record. Returns -ENOENT if no durable one is left, and
 * -ENODATA if all up to the new *position are in holes.
 */
int gc_next_hidden(struct gc *gc, uint64_t *position, struct span *record);

/* Returns whether removing the record's ID would cost a page of table event_id. */
bool gc_is_id_costly(const struct gc *gc, const uint8_t *id, uint64_t position);
bool gc_is_id_swept(const struct gc *gc, uint64_t position);
/* Called when a step has gathered as many costly IDs as it may: the next steps look ahead, unless they already have. */
void gc_plan_sweep(struct gc *gc);
/* Takes the place of the pass while gc_ids_come_first(). */
int gc_gather_ids(struct gc *gc);
int gc_drop_ids(struct gc *gc);

/* Gathers the step's candidates in position order: erased records, those of the sweep, or garbage. */
int gc_gather(struct gc *gc);
int gc_gather_superseded(struct gc *gc);
struct gc_candidate *gc_add_candidate(struct gc *gc, uint32_t stream, uint64_t position,
				      enum gc_fate fate);

/* Advances the sweep (sweep.c) until it has candidates or has done enough for one step. */
int gc_gather_sweep(struct gc *gc);
/* Takes a step of the phase GC_SWEEP_TAGS, in the write transaction. */
int gc_sweep_tags(struct gc *gc);

struct gc_purge {
	uint64_t looks; /* positions that were looked at */
	uint32_t lists; /* lists that were rewritten */
};

/* Removes all dead positions from a tag's list, or begins to replace the list if it is long. No list may be loose. */
int gc_purge_tag(struct gc *gc, struct span name, struct gc_purge *purge);
bool gc_has_tags(struct span record);

/* A record is to be taken away, or its tags are. */
void gc_touch(struct gc *gc, struct span record, bool tags_only);
/* After the blocks: the lists of the streams that have lost records. */
int gc_drop_listed(struct gc *gc);
/* After the blocks: the lists of all that was touched. */
int gc_clean_lists(struct gc *gc);
/* Continues to build or to delete the loose list. */
int gc_replace_list(struct gc *gc);
/* These positions are a hole in a block that is written. They come in their order. */
void gc_note_hole(struct gc *gc, uint64_t first, uint64_t last);
/* After the blocks: into pass->empty_pages. Their bits are set after the commit, under the apply lock. */
void gc_find_empty_pages(struct gc *gc);
/* After the commit: adds the hidden records that the step has removed to pass->gone. */
void gc_note_gone(struct gc *gc);
void gc_fill_pages(struct hidden *hidden, struct span numbers);
int gc_damaged_at(struct gc *gc, uint64_t position);
/* Its chunk may lie in the row that it replaces. */
int gc_put_row(struct gc *gc, enum tables_list kind, const struct tables_key *key,
	       const struct tables_row *row);

#endif
