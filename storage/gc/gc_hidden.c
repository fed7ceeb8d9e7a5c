/*
 * The pages of hidden positions (tables/hidden.h) that a collection has left without any record. Checkpoints go without having been
 * hidden, and one of them would keep its page from becoming full. Bits within a hole mean nothing else: a node that took the hole
 * over has none.
 */
#include "storage/gc/gc_inside.h"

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
