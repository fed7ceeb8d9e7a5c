/* What the files of the trim share: what one step is to drop. */
#ifndef STORAGE_TRIM_INSIDE_H
#define STORAGE_TRIM_INSIDE_H

#include "base/map.h"
#include "storage/tables/block_reader.h"
#include "storage/tables/hidden.h"
#include "storage/tables/tables.h"
#include "storage/trim.h"

#define TRIM_RECORDS_AT_ONCE 16 /* between two rests */

/* One stream that has something to drop. */
struct trim_stream {
	struct span name;          /* in the read transaction */
	struct stream_facts facts; /* as the tables have them */
	uint64_t gathered;         /* candidates; they are at the front of its list */
	uint64_t last;             /* position of the last record in its list */
	bool is_closed;            /* no more of it can go in this step */
	uint32_t dropped;          /* records dropped so far, from the front of its list */
	uint64_t last_dropped;     /* position */
};

enum trim_fate {
	TRIM_SUPERSEDED, /* a checkpoint: it goes */
	TRIM_HIDDEN,     /* it goes, with its id. It was checked when it was gathered */
	TRIM_EMPTIED, /* erased, or the last record of its stream: it stays, and loses what it says */
};

struct trim_candidate {
	uint64_t position;
	uint32_t stream; /* or the index of the erasure's position */
	enum trim_fate fate;
	uint8_t id[UUID_BYTES]; /* TRIM_HIDDEN */
};

/* The id of a record that goes, where it waits. */
struct trim_waiting {
	struct placed_id *place;
	uint64_t position;
};

struct trim {
	struct kv_txn *read, *write; /* both see the same state, since only this thread writes */
	struct tables_state *state;
	struct trim_pass *pass;
	struct error *error;
	struct buffer streams;    /* struct trim_stream */
	struct map names;         /* of those with hidden records: name → number of the stream */
	struct buffer candidates; /* struct trim_candidate, by position */
	struct erasure *
		erasure; /* the candidates are its positions, and lose what it names; NULL: they go */
	struct buffer emptied;
	struct buffer waiting;            /* struct trim_waiting, by position */
	struct map touched[TABLES_LISTS]; /* name → positions in its list that were taken away */
	int64_t touches[TABLES_LISTS];    /* of all those lists */
	size_t next;                      /* the first candidate that is not dropped yet */
	uint32_t random_ids;              /* of the candidates */
	uint64_t block;                   /* first position of the block of the last one */
	size_t staying;                   /* bytes in their blocks that are to be written again */
	bool more;                        /* the tables have more candidates than these */
	bool hurries;                     /* something waits for this step */

	struct block_reader blocks,
		ahead; /* `ahead` reads the blocks behind the one that is rewritten */
	struct block_builder builder;
	struct buffer value;
	struct buffer holes; /* the long ones, see trim_hidden.c */
	bool took_last;      /* the last block of the table went into the builder */
	uint64_t last_put;   /* first position of the block that was put last */
	size_t written;      /* bytes of blocks, and of pages that lose a random id */

	/* The run whose entry in table time was dropped and not replaced yet; 0: there is none. */
	uint64_t open_run; /* number + 1 */
};

static inline struct trim_stream *trim_streams(const struct trim *trim)
{
	return (struct trim_stream *)(void *)trim->streams.data;
}

static inline struct trim_candidate *trim_candidates(const struct trim *trim)
{
	return (struct trim_candidate *)(void *)trim->candidates.data;
}

static inline size_t trim_candidate_count(const struct trim *trim)
{
	return trim->candidates.size / sizeof(struct trim_candidate);
}

/* Between two pieces of work, none of which may take long. */
static inline void trim_rest(struct trim *trim)
{
	const struct trim_pass *pass = trim->pass;

	trim->hurries =
		atomic_load(pass->waits) > 0 || (pass->rest != NULL && !pass->rest(pass->rest_arg));
}

/* Gather what can be dropped, oldest first: superseded checkpoints, and records that are hidden for good. */
int trim_gather(struct trim *trim);
/* A record is to be taken away, or its tags are. */
void trim_touch(struct trim *trim, struct span record, bool tags_only);
/* After the blocks: the lists of the streams that have lost records. */
int trim_drop_listed(struct trim *trim);
/* After the blocks: the lists of all that was touched. */
int trim_clean_lists(struct trim *trim);
/* These positions are a hole in a block that is written. They come in their order. */
void trim_note_hole(struct trim *trim, uint64_t first, uint64_t last);
/* After the blocks: into pass->empty_pages. Their bits are set after the commit, under the apply lock. */
void trim_find_empty_pages(struct trim *trim);
void trim_fill_pages(struct hidden *hidden, struct span numbers);
int trim_damaged_at(struct trim *trim, uint64_t position);
/* Its chunk may lie in the row that it replaces. */
int trim_put_row(struct trim *trim, enum tables_list kind, const struct tables_key *key,
		 const struct tables_row *row);

#endif
