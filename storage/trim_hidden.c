/*
 * The pages of hidden positions (tables/hidden.h) that a trim has left without any record. Checkpoints go without having been
 * hidden, and one of them would keep its page from becoming full. Bits within a hole mean nothing else: a node that took the hole
 * over has none.
 */
#include "storage/trim_inside.h"

struct run {
	uint64_t first, last;
};

void trim_note_hole(struct trim *trim, uint64_t first, uint64_t last)
{
	const struct run run = {first, last};
	struct run *before =
		trim->holes.size == 0
			? NULL
			: (struct run *)(void *)(trim->holes.data + trim->holes.size) - 1;

	if (before != NULL && before->last + 1 == first)
		before->last = last;
	else if (before != NULL && before->last - before->first + 1 < HIDDEN_PAGE_POSITIONS)
		*before = run;
	else
		buffer_append(&trim->holes, &run, sizeof run);
}

/* Only pages of candidates: a hole may be as long as all that was ever removed. */
void trim_find_empty_pages(struct trim *trim)
{
	const struct run *holes = (const struct run *)(const void *)trim->holes.data;
	size_t count = trim->holes.size / sizeof holes[0], at = 0;
	uint64_t seen = 0;

	buffer_clear(trim->pass->empty_pages);
	for (size_t i = 0; i < trim->next && at < count; i++) {
		uint64_t number = trim_candidates(trim)[i].position / HIDDEN_PAGE_POSITIONS;
		uint64_t first = number * HIDDEN_PAGE_POSITIONS;

		if (number == seen)
			continue;
		seen = number;
		while (at < count && holes[at].last < first + HIDDEN_PAGE_POSITIONS - 1)
			at++;
		if (at < count && holes[at].first <= first &&
		    hidden_has_bits(trim->pass->hidden, number))
			buffer_append(trim->pass->empty_pages, &number, sizeof number);
	}
}

void trim_fill_pages(struct hidden *hidden, struct span numbers)
{
	for (size_t i = 0; i < numbers.size / sizeof(uint64_t); i++)
		hidden_fill(hidden, ((const uint64_t *)(const void *)numbers.data)[i]);
}
