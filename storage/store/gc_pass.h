/* The state that garbage collection (storage/gc/gc.h) keeps in the store between its steps. */
#ifndef STORAGE_STORE_GC_PASS_H
#define STORAGE_STORE_GC_PASS_H

#include "storage/tables/erasures.h"
#include "storage/tables/tables.h"

/* How far the pass has come with removing random IDs ahead of their records (storage/gc/gc_ids.c). */
struct gc_ids {
	enum { GC_IDS_IDLE, GC_IDS_MARKING, GC_IDS_SWEEPING, GC_IDS_SWEPT } phase;
	uint64_t next;           /* the first position that marking has not visited */
	uint8_t key[UUID_BYTES]; /* the first key that the sweep has not visited */
};

static inline bool gc_ids_come_first(const struct gc_ids *ids)
{
	return ids->phase == GC_IDS_MARKING || ids->phase == GC_IDS_SWEEPING;
}

/* How far a long list has been copied into the loose one (storage/gc/gc_lists.c). */
struct gc_copy {
	uint64_t source; /* its number; 0: no list is being copied */
	struct tables_key name;
	uint64_t next;  /* the first of its ordinals that has not been looked at */
	uint64_t count; /* positions in the copy */
	uint64_t last;  /* the last of them */
};

/* How far the sweep before a scrub has come (storage/gc/sweep.c). */
struct gc_sweep {
	uint64_t erasure; /* the last one that it is for; 0: no sweep is running */
	enum {
		GC_SWEEP_SUPERSEDED,
		GC_SWEEP_REASONS,
		GC_SWEEP_EMPTIED,
		GC_SWEEP_TAGS,
		GC_SWEEP_ENDING /* it waits until no list is being replaced */
	} phase;
	struct tables_key key; /* the next row */
	uint64_t next;         /* the next ordinal in that row, or the next position */
};

/* A pass through all that is hidden, step by step. */
struct gc_pass {
	struct hidden *hidden;
	struct hidden *gone;    /* positions that are known to lie in holes */
	struct hidden *tagless; /* events that a sweep found hidden, and that have no tags */
	struct hidden *marked;  /* positions whose IDs the sweep removes */
	struct gc_ids ids;
	struct gc_copy copy;
	struct gc_sweep sweep;
	bool sweeps; /* the current or last step belongs to the sweep */
	struct erasures *erasures;
	const struct waiting_ids *waiting;
	struct buffer *
		empty_pages; /* u64: pages of `hidden` that the last step has left without a record */
	bool (*rest)(void *arg); /* see store_rest_in_gc */
	void *rest_arg;
	const atomic_uint_fast32_t *waits; /* no rest while it is not 0 */
	uint64_t next;                     /* position to go on from */
	bool ended;
	bool paused; /* the last step stopped at a record that a read still sees */
	uint64_t
		full_at; /* the durable position at which a full pass for erasures began; 0: none is running */
	uint64_t erasure; /* the last erasure that it completes */
	int64_t begun_ms; /* or when it last removed something; 0: none is under way */
	uint64_t removed; /* hidden records, by all passes: they went, or lost what they said */
	uint64_t
		retained; /* records of groups' journals that count as superseded, but had to stay in the last step */
	int64_t due; /* nothing of what is left can be removed before the store is behind this time */
	int64_t oldest; /* when the first record was created that stays with what it says; 0: there is none */
	bool has_ever_ended; /* since the store was opened */
};

#endif
