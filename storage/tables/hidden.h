/*
 * Which records cannot be seen any more: a bit for each position.
 *
 * Records of the log say what is truncated, deleted or brought back (storage/format/life.h), and the store sets and clears
 * the bits when it applies them. So they are the same on every node at the same position, and lists of positions need not
 * change: whoever goes through one leaves out what is hidden. The records of a stream are hidden when stream_first_visible()
 * says so, and no others are. Where records were removed, nodes may differ (trim_hidden.c).
 *
 *   root ─► 1,024 nodes ─► … ─► pages of 8,192 positions, each made when its first bit is set
 *
 * A page that has changed is written by the next flush, in the transaction with what changed it (tables.h). If it has all its
 * bits then, a mark takes its place, and its memory serves for another page. So what a retention has taken away whole costs a
 * pointer for each page.
 *
 * Threads: one at a time changes bits, under the store's apply lock. Any may ask, without a lock: nothing is freed before
 * hidden_close, and who finds that a page was used again meanwhile asks once more.
 */
#ifndef STORAGE_HIDDEN_H
#define STORAGE_HIDDEN_H

#include "base/buffer.h"

#include <stdatomic.h>

#define HIDDEN_PAGE_POSITIONS 8192u
#define HIDDEN_PAGE_BYTES     (HIDDEN_PAGE_POSITIONS / 8)

struct hidden_page;

struct hidden {
	_Atomic(void *) root;
	atomic_uint_fast64_t count;
	struct hidden_page *changed; /* since hidden_take_changes */
	struct hidden_page *spare;   /* they were full */
	struct hidden_page
		*last; /* that was changed: the next change is mostly in it, too. NULL: none */
};

/* A page as it is written: its number and its bits, little-endian. */
struct hidden_change {
	uint64_t number;
	bool is_full; /* all bits are set */
	uint8_t bits[HIDDEN_PAGE_BYTES];
};

/* A struct of zeros hides nothing. */
void hidden_close(struct hidden *hidden);

/* Hide or show several positions, in order: quickest where many are near each other. */
void hidden_change(struct hidden *hidden, const uint64_t *positions, uint32_t count, bool hide);
void hidden_set(struct hidden *hidden, uint64_t position);
void hidden_clear(struct hidden *hidden, uint64_t position);
void hidden_fill(struct hidden *hidden, uint64_t number); /* all positions of a page */
/* A page as it was written. NULL: all its bits are set. */
void hidden_load(struct hidden *hidden, uint64_t number, const uint8_t *bits);
/* Append the pages that changed since the last call (struct hidden_change). */
void hidden_take_changes(struct hidden *hidden, struct buffer *into);

static inline uint64_t hidden_count(const struct hidden *hidden)
{
	return atomic_load_explicit(&hidden->count, memory_order_relaxed);
}

bool hidden_find(const struct hidden *hidden, uint64_t position);

static inline bool is_hidden(const struct hidden *hidden, uint64_t position)
{
	return hidden_count(hidden) > 0 && hidden_find(hidden, position);
}

/* Whether the page takes memory: it has or had bits, and is not marked as full. */
bool hidden_has_bits(const struct hidden *hidden, uint64_t number);

/* The first position from this one on whose page has or had bits; UINT64_MAX: there is none. */
uint64_t hidden_next_page(const struct hidden *hidden, uint64_t position);

/* How many positions from `first` to `last` are hidden. */
uint64_t hidden_between(const struct hidden *hidden, uint64_t first, uint64_t last);

/* The first position from this one on that is hidden; UINT64_MAX: none is. */
uint64_t hidden_next(const struct hidden *hidden, uint64_t position);

/* The first position from this one on, or back from it, that is not hidden; backward it may be 0. */
uint64_t hidden_skip(const struct hidden *hidden, uint64_t position, bool backward);

#endif
