/* What the files of the check share. */
#ifndef STORAGE_VERIFY_INSIDE_H
#define STORAGE_VERIFY_INSIDE_H

#include "base/map.h"
#include "storage/format/record.h"
#include "storage/tables/hidden.h"
#include "storage/tables/id_filter_rows.h"
#include "storage/tables/retentions.h"
#include "storage/tables/tables.h"
#include "storage/tables/verify.h"

/* What the records say that a list holds. */
struct wanted {
	uint64_t count;
	uint64_t positions_hash;
	uint64_t last_position, last_version;
	int64_t created, updated;
	bool found;
	struct stream_facts
		facts; /* of a stream, but for first version and created of checkpoints */
};

struct verify {
	struct kv_txn *txn;
	const struct verify_options *options;
	struct verify_report *report;
	struct error *error;
	struct tables_state state;
	bool has_state;
	struct map names[TABLES_LISTS]; /* name → number in `wanted` */
	struct buffer wanted[TABLES_LISTS];
	uint64_t chunks[TABLES_LISTS]; /* read so far */
	struct buffer numbers; /* a byte for each number that a list can have; 1: a list has it */
	uint64_t next_position;
	uint64_t shown; /* in steps of progress, as last reported */
	uint64_t hash;
	int64_t created;
	uint64_t last_block, last_record, last_event;
	uint64_t times;
	uint64_t pairs;       /* of the table that is being counted */
	uint64_t checkpoints; /* records of checkpoints */
	uint64_t checkpoint_streams;
	uint8_t greatest_v7[UUID_BYTES];
	struct hidden hidden;                   /* what the tables say */
	struct retentions retentions;           /* up to the record that is looked at */
	struct hidden untagged;                 /* as the erasures say */
	uint64_t hidden_records, hidden_events; /* what the lists of streams say */
	uint64_t hidden_dropped;                /* in holes */
	uint64_t reused_ids;                    /* of hidden records, whose ids later ones got */
	struct waiting_ids waiting;
	struct id_filter filter; /* the stored one, if any */
	uint64_t waiting_found;  /* ids of records that wait */
	uint64_t rows[TABLES_LISTS];
};

__attribute__((format(printf, 2, 3))) void verify_problem(struct verify *verify, const char *format,
							  ...);

#define SHOWN(span)   (int)((span).size < 100 ? (span).size : 100), (const char *)(span).data
#define NUMBER(value) ((unsigned long long)(value))

/* ---- what records say: verify_wanted.c ---- */

/* NULL: no record says anything of a list of this name. */
struct wanted *verify_find_wanted(struct verify *verify, int kind, struct span name);
uint64_t verify_mix(uint64_t hash, uint64_t position);
/* Note what the next record says of all lists. */
void verify_want(struct verify *verify, const struct record *record);
/* Which events have lost their tags: their positions may be in lists in vain. */
int verify_load_untagged(struct verify *verify);

#endif
