/*
 * The retentions that hold as of the head (format/retention_record.h), in memory: an append asks them. Where no max_count is
 * set, that is one look at a number.
 *
 * Threads: one at a time, under the store's apply lock.
 */
#ifndef STORAGE_RETENTIONS_H
#define STORAGE_RETENTIONS_H

#include "base/map.h"
#include "storage/format/life.h"
#include "storage/format/retention_record.h"
#include "storage/tables/kv.h"

/* A struct of zeros has none. */
struct retentions {
	struct map names[RETENTION_KINDS];       /* name → index in `settings` */
	struct buffer settings[RETENTION_KINDS]; /* struct retention_setting */
	uint64_t counts;                         /* how many have a max_count */
	uint64_t noted;                          /* how often one was set */
};

void retentions_close(struct retentions *retentions);
/* Takes over the record if it is a retention; one that cannot be parsed says nothing. */
void retentions_note(struct retentions *retentions, const struct record *record);
/* Reads those that are in the tables into an empty set. */
int retentions_read(struct kv_txn *txn, struct retentions *retentions, struct error *error);

/* What is said about this stream itself, or about this category itself. */
struct retention_setting retentions_get(const struct retentions *retentions,
					enum retention_kind kind, struct span name);
/* Adds all of them to an empty set. */
void retentions_copy(const struct retentions *retentions, struct retentions *into);
uint64_t retentions_find_count(const struct retentions *retentions, struct span stream);

/* How many events of a stream are kept; 0: all. */
static inline uint64_t retentions_max_count(const struct retentions *retentions, struct span stream)
{
	if (stream.data[0] == '$')
		return life_is_truncations(stream) ? 1 : 0;
	return retentions->counts == 0 ? 0 : retentions_find_count(retentions, stream);
}

#endif
