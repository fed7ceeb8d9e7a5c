/*
 * Offline check of a store: everything that the tables promise (tables.h), against the records.
 *
 *   blocks    keys, frames, checksums, positions without gaps (but for holes), the running hash from
 *             the first record on: of each record, and before and after each hole
 *   records   well-formed; versions of each stream without gaps, those of checkpoints increasing; time
 *             never goes back
 *   lists     each stream, category, type and tag lists exactly its records, rows tell the truth
 *   ids       each record's id leads to it, in event_id or where it waits, and no id leads elsewhere; checkpoints' are not
 *             listed
 *   times     the first record in each run of 1,024 positions is listed, and nothing else
 *   meta      the state is that of the last record; it counts the checkpoints; the identity is whole; hidden is what
 *             the records of the life of streams say, and nothing else
 *
 * Memory: some 100 bytes for each distinct name. Reads everything once, in one read transaction: on
 * a running node, which it may be used beside, that keeps LMDB from using freed pages again.
 */
#ifndef STORAGE_VERIFY_H
#define STORAGE_VERIFY_H

#include "storage/tables/tables.h"

#include <stdint.h>

#define VERIFY_PROBLEMS_MAX  20 /* so many are described; all are counted */
#define VERIFY_PROBLEM_BYTES 256

struct verify_options {
	/* Called now and then. `last`: the position of the last record. May be NULL. */
	void (*progress)(void *arg, uint64_t position, uint64_t last);
	void *arg;
};

struct verify_report {
	uint64_t records, record_bytes, events, blocks;
	uint64_t packed_blocks;  /* the compressed ones among them */
	uint64_t holes, dropped; /* dropped: the positions in all holes */
	uint64_t
		hidden; /* records that were truncated, deleted or tombstoned; no events of the above */
	uint64_t streams, categories, types, tags;
	uint64_t applied_index, position, hash; /* as the store says of itself */
	bool ingesting;
	uint64_t problem_count; /* 0: the store is whole */
	char problems[VERIFY_PROBLEMS_MAX][VERIFY_PROBLEM_BYTES];
};

/* 0: the store was checked, and the report says how it is. Otherwise an operating error. The kv may be read-only. */
int verify_store(struct kv *kv, const struct verify_options *options, struct verify_report *report,
		 struct error *error);

/*
 * ---- a copy of a database file: verify_copy.c ----
 *
 * Both functions only read the file, and are safe on any contents. They return -EBADMSG with the first problem, and -ENOTSUP for
 * a newer feature level.
 */

/* A part that the database lacks is all zeros. */
struct copy_summary {
	struct store_identity identity;
	struct tables_state state;
};

/* Reads only a few pages. */
int verify_summarize_copy(const char *path, struct copy_summary *summary, struct error *error);
/* Checks every page that is in use, at nearly sequential speed. Reports its progress in bytes. */
int verify_copy(const char *path, const struct verify_options *options,
		struct copy_summary *summary, struct error *error);

#endif
