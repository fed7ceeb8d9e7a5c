/* A key-value store in memory for tests and the simulators, with a disk that fails, fills up and rots on demand. */
#ifndef TESTS_KV_MEMORY_H
#define TESTS_KV_MEMORY_H

#include "storage/tables/kv.h"

/* What a memory kv keeps: it outlives the kv as a disk outlives a process. */
struct kv_memory_disk;
struct kv_memory_disk *kv_memory_disk_new(void);
struct kv_memory_disk *
kv_memory_disk_copy(const struct kv_memory_disk *disk); /* while no kv is open */
void kv_memory_disk_free(struct kv_memory_disk *disk);  /* after every kv on it is closed */
struct kv *kv_memory_open(struct kv_memory_disk *disk);
/* The `commits`-th commit from now on (1: the next) fails with -EIO and leaves nothing; 0: never. */
void kv_memory_disk_fail(struct kv_memory_disk *disk, uint64_t commits);
/* While it is full, each commit fails with -ENOSPC and leaves nothing. */
void kv_memory_disk_fill(struct kv_memory_disk *disk, bool full);
/* No commit fails any more. */
void kv_memory_disk_calm(struct kv_memory_disk *disk);
/* What is in a table, in its order from 0 on. What is given out is valid until the table changes. */
size_t kv_memory_disk_count(const struct kv_memory_disk *disk, enum kv_table table);
struct kv_pair kv_memory_disk_pair(const struct kv_memory_disk *disk, enum kv_table table,
				   size_t place);
/* One bit of it flips, of its key and then of its value; it stays where it is. No transaction is open. */
void kv_memory_disk_flip(struct kv_memory_disk *disk, enum kv_table table, size_t place,
			 uint64_t bit);

#endif
