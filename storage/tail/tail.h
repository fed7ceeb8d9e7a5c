/*
 * The tail: applied records that are not in the tables yet, where they lie in the commands that
 * they came in, with indexes over streams, categories, types, tags and ids. Two generations: records
 * join the active one; a flush freezes it, writes it out and drops it, while the next one fills.
 *
 *            freeze                       drop
 *   active ─────────► frozen (flushing) ───────► freed, but for its arrays
 *
 * Threads: the lock guards everything. A thread that changes the tail holds it for writing: the applying thread to add
 * records, the flush thread to freeze and to drop. Both hold the store's apply lock, too, and a thread that has that one
 * may look at the tail without this lock. Readers hold this lock for reading, and wait for nothing else meanwhile.
 */
#ifndef STORAGE_TAIL_H
#define STORAGE_TAIL_H

#include "base/format/seal.h"
#include "base/map.h"
#include "storage/decide/machine.h"
#include "storage/format/hole.h"
#include "storage/tables/tables.h"

#include <pthread.h>
#include <stdatomic.h>

struct tail_record {
	const uint8_t *bytes;
	uint64_t hash; /* running hash after this record */
	uint32_t size;
	uint32_t seal; /* bytes that stand before them (base/format/seal.h) */
};

static inline struct span tail_sealed(const struct tail_record *record)
{
	return span_of(record->bytes - record->seal, record->seal + (size_t)record->size);
}

/* The names beside its stream that a record is listed under. */
struct tail_labels {
	struct span type;
	const struct span *tags;
	uint32_t tag_count;
};

#define TAIL_FEW 2

/* The places of records in their generation, in order. A place is an index of `records`. */
struct tail_list {
	uint32_t count;
	uint32_t capacity; /* of `many`; 0: the places are in `few` */
	union {
		uint32_t few[TAIL_FEW];
		uint32_t *many;
	} places;
};

struct tail_stream {
	struct stream_facts facts; /* as of the last record in this generation */
	uint64_t first_version;    /* of its first record in this generation */
	uint32_t category;         /* index of its category's list, or one of the two below */
	struct tail_list list;     /* empty: only its facts have changed */
};

#define TAIL_SYSTEM      UINT32_MAX       /* of a system stream: its records are in no other list */
#define TAIL_NO_CATEGORY (UINT32_MAX - 1) /* the name begins with '-' */

/* The lists of one kind, as in the tables. The lists of streams are in `streams` instead. */
struct tail_names {
	struct map map; /* name → index */
	uint32_t capacity;
	struct tail_list *lists;
};

/* A hole that was ingested, and the place that the next record after it gets. */
struct tail_hole {
	struct hole hole;
	uint32_t place;
};

struct tail_generation {
	uint64_t first_position, next_position;
	uint64_t hash_before;
	uint32_t count, capacity;
	struct buffer holes; /* struct tail_hole, in order; none unless records were ingested */
	struct tail_record *records;
	struct tail_names names[TABLES_LISTS];
	struct tail_stream *streams;
	/*
	 * Ids are found by their hash in slots of 8 bytes: the high half has the low half of the
	 * hash, the low half has the place of the record plus 1. 0 is a free slot. So looking for
	 * an id that is not here reads one cache line, and growing reads no record.
	 */
	uint32_t id_slots_count; /* a power of two, or 0; at most half full */
	uint64_t *id_slots;
	uint8_t greatest_v7
		[UUID_BYTES]; /* the greatest one here; a new id of version 7 is mostly greater */
	struct buffer
		hidden; /* struct hidden_change: what the flush of this generation writes of them */
	struct buffer bodies; /* uint8_t *: owned memory */
	uint64_t body_bytes;
	uint64_t list_bytes; /* of places beyond the few */
};

/*
 * The emptied arrays of a generation. The next generation begins with them, which saves the page
 * faults of new ones.
 */
struct tail_arrays {
	uint32_t capacity; /* of records; the slots follow from it */
	struct tail_record *records;
	uint64_t *id_slots;
};

struct tail {
	pthread_rwlock_t lock;
	struct tail_generation *active;
	struct tail_generation *frozen; /* NULL unless a flush is running (or has failed) */
	struct tail_arrays spare;       /* of the flush thread; empty while one is frozen */
	atomic_uint_fast64_t bytes;     /* of both generations, indexes included */
};

/* `head`: the head of the tables. */
void tail_init(struct tail *tail, const struct machine_head *head);
void tail_close(struct tail *tail);
/* The invariants of a tail. Under its lock or the store's apply lock. */
void tail_check(const struct tail *tail);

/* ---- changes: under the lock for writing ---- */

/* Take over the body of a command, from memory_alloc. Records added after this call point into it. */
void tail_own(struct tail *tail, uint8_t *take_body, size_t size);
void tail_add(struct tail *tail, const struct machine_decision *decision);
/* Add one record. `facts`: those of its stream after this record. */
void tail_add_record(struct tail *tail, const struct tail_record *record,
		     const struct tail_labels *labels, struct span stream,
		     const struct stream_facts *facts);
/* The stream gets other facts without a new record. It must have had one. */
void tail_change_stream(struct tail *tail, struct span stream, const struct stream_facts *facts);
/* Add a hole (format/hole.h) behind the last record, while records are ingested. */
void tail_add_hole(struct tail *tail, const struct hole *hole);
/* Freeze the active generation, which may be empty, and begin another. None may be frozen already. */
void tail_freeze(struct tail *tail, const struct machine_head *head);
/*
 * Take out the frozen generation. The caller gives it to tail_recycle, without the lock, before it
 * freezes the next one.
 */
struct tail_generation *tail_drop(struct tail *tail);
void tail_recycle(struct tail *tail, struct tail_generation *take_dropped);
/* Bring tail->bytes up to date after records were added. */
void tail_count_bytes(struct tail *tail);

/* ---- looking: under the lock for reading ---- */

uint64_t tail_first_position(
	const struct tail *tail); /* of the oldest record; without records, that of the next one */
uint64_t tail_records(const struct tail *tail);
/* NULL: the position is not in the tail, or it lies in a hole. */
const struct tail_record *tail_find(const struct tail *tail, uint64_t position);
/* The hole of the tail that a position is in, or NULL. */
const struct hole *tail_find_hole(const struct tail *tail, uint64_t position);
/* The position of the record at a place: with holes, positions are not consecutive. */
static inline uint64_t tail_position(const struct tail_generation *generation, uint32_t place)
{
	return generation->holes.size == 0 ? generation->first_position + place
					   : record_position(generation->records[place].bytes);
}
/* The place of the first record at this position or behind it; the count when there is none. */
uint32_t tail_place(const struct tail_generation *generation, uint64_t position);
/* 0: the id is not in the tail. Ids of checkpoints are never listed (tables.h). */
uint64_t tail_find_id(const struct tail *tail, const uint8_t id[UUID_BYTES]);
/* Bring the memory near that an id, or a stream with this hash64 of its name, will soon need. */
void tail_prefetch_id(const struct tail *tail, const uint8_t id[UUID_BYTES]);
void tail_prefetch_stream(const struct tail *tail, uint64_t hash, enum map_step step);
/* The facts of a stream as of the head. False: the tail has no record of it. */
bool tail_find_stream(const struct tail *tail, struct span name, struct stream_facts *facts);
/* The records of one stream in the tail, looked up once to find several versions. Valid while the lock is held. */
struct tail_versions {
	const struct tail_generation *generations[2];
	const struct tail_stream *streams[2]; /* NULL: no record of the stream in it */
};
void tail_open_versions(const struct tail *tail, struct span name, struct tail_versions *versions);
/* NULL: this version is not in the tail. */
const struct tail_record *tail_version(const struct tail_versions *versions, uint64_t version);
/* The record with that version of a stream; NULL when it is not in the tail. */
const struct tail_record *tail_find_version(const struct tail *tail, struct span name,
					    uint64_t version);
/* The list of a name, or NULL when it has no record; the list with an index. */
const struct tail_list *tail_find_list(const struct tail_generation *generation,
				       enum tables_list kind, struct span name);
const struct tail_list *tail_list(const struct tail_generation *generation, enum tables_list kind,
				  uint32_t index);
static inline const uint32_t *tail_places(const struct tail_list *list)
{
	return list->capacity > 0 ? list->places.many : list->places.few;
}

#endif
