/*
 * Keeps blocks of one size for the next use, by one thread. Made for structs that come and go with
 * each request, hundreds at a time, which is more than malloc keeps ready. A zeroed struct is an
 * empty list. Under AddressSanitizer nothing is kept, so that it finds uses of a block that was
 * given back.
 */
#ifndef BASE_FREE_LIST_H
#define BASE_FREE_LIST_H

#include <stddef.h>
#include <stdint.h>

struct free_list {
	void *first; /* the first pointer of each block leads to the next */
	uint32_t count;
	size_t size; /* of each block; 0: none was taken yet */
};

/*
 * Takes a block. `size` must be the same each time. The block is zeroed, or as it was given back
 * except for its first pointer.
 */
void *free_list_take(struct free_list *list, size_t size);
/* Keeps the block if fewer than `max` are kept. False: it is still the caller's. */
bool free_list_give(struct free_list *list, void *block, uint32_t max);
/* Takes a kept block out to free it (memory_free); NULL: none is left. */
void *free_list_take_kept(struct free_list *list);

#endif
