/*
 * Memory of pages that were sent, kept for the next ones: fresh memory from the system costs a page of some MiB
 * more than its content does. At most LIMIT_PAGES_KEPT_BYTES are kept. Any thread.
 */
#ifndef NODE_PAGE_POOL_H
#define NODE_PAGE_POOL_H

#include "base/buffer.h"
#include "base/limits.h"

#define PAGE_POOL_SMALL_BYTES                                                                      \
	(128 * KIB) /* a small page should not hold the memory of a large one */

struct page_pool;

struct page_pool *page_pool_new(void);
void page_pool_free(struct page_pool *pages);
/*
 * Initialises `into` as an empty buffer, with memory if some is kept: that of a page of some 100 KiB at most, or
 * (`large`) of a larger one.
 */
void page_pool_take(struct page_pool *pages, bool large, struct buffer *into);
/* Keeps or frees the buffer's memory, and leaves the buffer empty. */
void page_pool_give(struct page_pool *pages, struct buffer *buffer);

#endif
