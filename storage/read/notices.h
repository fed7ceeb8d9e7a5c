/*
 * The positions of the records that lifecycle notifications come from: those of deletions, truncations, erasures and streams'
 * retention policies. They are system records, which no query finds. With this index, a read by query can add them to its page.
 *
 * The index is in memory. New records are added as they arrive, and the first read that needs the older ones loads them from
 * their streams' lists. It may also contain other positions. Any thread.
 */
#ifndef STORAGE_READ_NOTICES_H
#define STORAGE_READ_NOTICES_H

#include "storage/tables/hidden.h"
#include "storage/tables/tables.h"

struct notices {
	struct hidden positions;
	pthread_mutex_t
		change_lock;       /* for changes of `positions`; no other lock is taken under it */
	pthread_mutex_t load_lock; /* taken before any other lock */
	bool is_loaded;            /* under load_lock */
};

void notices_init(struct notices *notices);
void notices_close(struct notices *notices);
/* Adds a system record if it is of such a stream. Call it before the record can be read. */
void notices_note(struct notices *notices, const uint8_t *record);
/* Frees the pages in which a flush's changes (struct hidden_change) have left nothing visible. */
void notices_release(struct notices *notices, struct span changes);
/* Completes the index, unless that has been done. The caller must hold no lock. */
int notices_load(struct notices *notices, struct kv *kv, struct error *error);

#endif
