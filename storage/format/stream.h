/* The facts of one stream. For a category, type or tag the version counts its events. */
#ifndef STORAGE_STREAM_H
#define STORAGE_STREAM_H

#include "storage/format/outcome.h"

struct stream_facts {
	uint64_t version;       /* of the last event; 0: none */
	uint64_t first_version; /* of the first event that the list has; 0: none ever was */
	uint64_t
		kept_from; /* events before this version were truncated, or past max_count, or deleted before a new one; 0: none were */
	uint64_t begun_at; /* the version that began it anew after it was deleted; 0: none did */
	int64_t created;   /* of the first event, ns */
	int64_t updated;   /* of the last event, ns */
	int64_t undelete_until; /* STREAM_DELETED: up to which time that can be undone, ns; 0: not any more */
	enum stream_state state;
	/* So many events are kept, 0: all of them. Not stored here: whoever looks the facts up fills it in (retentions.h). */
	uint64_t max_count;
	uint64_t max_count_as_of; /* one more than retentions had been noted then; 0: never */
};

/* ---- record.c ---- */

/* Events before the last max_count go, for good: a greater number later does not bring them back. */
void stream_keep_last(struct stream_facts *facts);
/* The stream has one more record. */
void stream_count_record(struct stream_facts *facts, int64_t created);
/* The first version that can be seen if the stream is live. */
uint64_t stream_first_kept(const struct stream_facts *facts);
/* The first version that can be seen; above facts->version when there is none. */
uint64_t stream_first_visible(const struct stream_facts *facts);

/*
 * Returns whether a record has lost its id, which is when any node may remove it: it is hidden permanently, and was written
 * (record_written) more than LIMIT_ID_MEMORY_NS before `now`, the time of the last record in the log.
 */
bool stream_has_forgotten(const struct stream_facts *facts, uint64_t version, int64_t written,
			  int64_t now);

/*
 * Advances a stream over versions that a peer has garbage-collected, so that its next record has version `next`. The records that
 * this node still has move up in the stream's list, to the ordinals just before `next`. Below `kept_from`, an ordinal is therefore
 * not necessarily its record's version.
 */
static inline void stream_skip_to(struct stream_facts *facts, uint64_t next)
{
	uint64_t skipped = next - facts->version - 1;

	if (facts->state == STREAM_DELETED)
		facts->begun_at = facts->version + 1;
	facts->state = STREAM_LIVE;
	facts->undelete_until = 0;
	facts->first_version = facts->first_version == 0 ? next : facts->first_version + skipped;
	facts->version += skipped;
	facts->kept_from = next;
}

/* After this time nothing brings a hidden record back. */
static inline int64_t stream_loses_at(const struct stream_facts *facts, uint64_t version)
{
	return version < facts->kept_from   ? INT64_MIN
	       : facts->state > STREAM_LIVE ? facts->undelete_until
					    : INT64_MAX;
}

/* Whether a record is hidden for good. */
static inline bool stream_has_lost(const struct stream_facts *facts, uint64_t version, int64_t now)
{
	return stream_loses_at(facts, version) < now;
}

#endif
