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

#define RETENTIONS_CHANGES_MAX 65536u

/* A struct of zeros has none. */
struct retentions {
	struct map names[RETENTION_KINDS];       /* name → index in `settings` */
	struct buffer settings[RETENTION_KINDS]; /* struct retention_setting */
	uint64_t counts;                         /* how many have a max_count */
	uint64_t noted;                          /* how often one was set */
	uint32_t ended;  /* entries of tombstoned streams that still take memory */
	uint64_t purges; /* how often those were freed */
	/* The names that changed since retentions_update. Without `has_changes`, they are unknown or were too many. */
	struct map changed[RETENTION_KINDS];
	bool has_changes;
};

void retentions_close(struct retentions *retentions);
/* Takes over the record if it is a retention; one that cannot be parsed says nothing. */
void retentions_note(struct retentions *retentions, const struct record *record);
/* Forgets the policy of a tombstoned stream, which can never apply again. */
void retentions_end(struct retentions *retentions, struct span stream);
/* Reads the policies in the database into an empty set, except those of tombstoned streams. */
int retentions_read(struct kv_txn *txn, struct retentions *retentions, struct error *error);

/* What is said about this stream itself, or about this category itself. */
struct retention_setting retentions_get(const struct retentions *retentions,
					enum retention_kind kind, struct span name);
/* Counts a stream as changed although its policy is the same, because its events can be read again. */
void retentions_note_undelete(struct retentions *retentions, struct span stream);
/*
 * Brings the only copy of the set up to date, and adds the changed names to `copy->changed`. An empty copy receives all policies.
 * So does any other, if the changes are not known; `copy->has_changes` is then false.
 */
void retentions_update(struct retentions *retentions, struct retentions *copy);
uint64_t retentions_find_count(const struct retentions *retentions, struct span stream);

/* How many events of a stream are kept; 0: all. */
static inline uint64_t retentions_max_count(const struct retentions *retentions, struct span stream)
{
	if (stream.data[0] == '$')
		return life_is_truncations(stream) ? 1 : 0;
	return retentions->counts == 0 ? 0 : retentions_find_count(retentions, stream);
}

#endif
