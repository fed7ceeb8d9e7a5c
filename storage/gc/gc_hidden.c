/*
 * Hidden positions (tables/hidden.h) that lie in holes.
 *
 * They stay hidden, so a second bitmap in memory remembers which ones are known to be gone. Otherwise every pass, and every
 * thinning of a list, would read each block that has ever lost a record. The first pass after a start rebuilds this bitmap.
 *
 * A page of hidden positions that is left without any record gets all its bits. Checkpoints are removed without being hidden, and
 * one of them would keep its page from becoming full. Bits within a hole mean nothing else: a node that copied the hole has none.
 */
#include "storage/gc/gc_inside.h"

#include <errno.h>

#define PAGE_LAST (HIDDEN_PAGE_POSITIONS - 1)

/* Adds the hole's hidden positions from `first` to the end of that page. Returns the last position that it has dealt with. */
static uint64_t learn_hole(struct gc *gc, uint64_t first)
{
	uint64_t last = gc->blocks.hole.last;

	if (last > (first | PAGE_LAST))
		last = first | PAGE_LAST;
	hidden_copy(gc->pass->gone, gc->pass->hidden, first, last, true);
	if (last == (first | PAGE_LAST))
		hidden_take_changes(gc->pass->gone, NULL);
	return last;
}

int gc_next_hidden(struct gc *gc, uint64_t *position, struct span *record)
{
	const struct gc_pass *pass = gc->pass;
	uint64_t hash, at = hidden_next(pass->hidden, *position);

	*position = at <= gc->state->position ? at : gc->state->position + 1;
	if (at > gc->state->position)
		return -ENOENT;
	if (is_hidden(pass->gone, at)) {
		*position = hidden_next_without(pass->hidden, pass->gone, at) - 1;
		if (*position > gc->state->position)
			*position = gc->state->position;
		return -ENODATA;
	}
	int rc = block_reader_get(&gc->blocks, at, record, &hash, gc->error);

	if (rc == -ENODATA)
		*position = learn_hole(gc, at);
	return rc == -ENOENT ? gc_damaged_at(gc, at) : rc;
}

void gc_note_gone(struct gc *gc)
{
	for (size_t i = 0; i < gc->next; i++)
		if (gc_candidates(gc)[i].fate == GC_HIDDEN)
			hidden_set(gc->pass->gone, gc_candidates(gc)[i].position);
	hidden_take_changes(gc->pass->gone, NULL);
}

struct run {
	uint64_t first, last;
};

void gc_note_hole(struct gc *gc, uint64_t first, uint64_t last)
{
	const struct run run = {first, last};
	struct run *before = gc->holes.size == 0
				     ? NULL
				     : (struct run *)(void *)(gc->holes.data + gc->holes.size) - 1;

	if (before != NULL && before->last + 1 == first)
		before->last = last;
	else if (before != NULL && before->last - before->first + 1 < HIDDEN_PAGE_POSITIONS)
		*before = run;
	else
		buffer_append(&gc->holes, &run, sizeof run);
}

/* Only pages of candidates: a hole may be as long as all that was ever removed. */
void gc_find_empty_pages(struct gc *gc)
{
	const struct run *holes = (const struct run *)(const void *)gc->holes.data;
	size_t count = gc->holes.size / sizeof holes[0], at = 0;
	uint64_t seen = 0;

	buffer_clear(gc->pass->empty_pages);
	for (size_t i = 0; i < gc->next && at < count; i++) {
		uint64_t number = gc_candidates(gc)[i].position / HIDDEN_PAGE_POSITIONS;
		uint64_t first = number * HIDDEN_PAGE_POSITIONS;

		if (number == seen)
			continue;
		seen = number;
		while (at < count && holes[at].last < first + HIDDEN_PAGE_POSITIONS - 1)
			at++;
		if (at < count && holes[at].first <= first &&
		    hidden_has_bits(gc->pass->hidden, number))
			buffer_append(gc->pass->empty_pages, &number, sizeof number);
	}
}

void gc_fill_pages(struct hidden *hidden, struct span numbers)
{
	for (size_t i = 0; i < numbers.size / sizeof(uint64_t); i++)
		hidden_fill(hidden, ((const uint64_t *)(const void *)numbers.data)[i]);
}
