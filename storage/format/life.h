/*
 * The life of a stream: what truncates, deletes, brings back or ends it, as records of the same log. They are in the
 * system stream `$stream-<stream>`:
 *
 *   type           what it does
 *   $truncated     events before first_version cannot be seen any more
 *   $deleted       none can, until `until` brings them back or a new event begins the stream anew behind them
 *   $undeleted     those that $deleted took can be seen again
 *   $tombstoned    none can, for good, and nothing can be appended
 *
 *   data           a msgpack map of 3 {version: u64, first_version: u64, until: i64}: of the stream, once that is done;
 *                  until: ns since 1970, 0 but for $deleted
 *
 * A stream with a max_age is truncated again and again, and each of these records says all that those before it did. So from
 * LEVEL_TRUNCATIONS on they have a stream of their own, `$truncated-<stream>`, which keeps its last record as if it had a
 * max_count of 1: the others are hidden, and removed as events are.
 *
 * What can be seen follows from these records and the events alone (life_change), so it is the same on every node at the
 * same position, on one that applied the commands and on one that took over the records.
 */
#ifndef STORAGE_LIFE_H
#define STORAGE_LIFE_H

#include "storage/format/life_action.h"
#include "storage/format/record.h"
#include "storage/format/stream.h"

#define LIFE_PREFIX             "$stream-"
#define LIFE_TRUNCATIONS_PREFIX "$truncated-"

struct life_record {
	enum life_action action;
	uint64_t version, first_version;
	int64_t until;
};

static inline bool life_is_truncations(struct span stream)
{
	return span_extends(stream, LIFE_TRUNCATIONS_PREFIX);
}

/* True: records of this stream say what becomes of another one; life_stream() is its name. */
static inline bool life_is_stream(struct span stream)
{
	return span_extends(stream, LIFE_PREFIX) || life_is_truncations(stream);
}

static inline struct span life_stream(struct span stream)
{
	size_t prefix = strlen(life_is_truncations(stream) ? LIFE_TRUNCATIONS_PREFIX : LIFE_PREFIX);

	return span_of(stream.data + prefix, stream.size - prefix);
}

/* Append the record with blanks. `stream`: with the prefix. */
void life_encode(const struct life_record *life, const uint8_t id[UUID_BYTES], struct span stream,
		 struct buffer *into);
/* 0, or -EBADMSG: it is no such record. */
int life_parse(const struct record *record, struct life_record *life);
bool life_is_undelete(struct span bytes); /* of any stored record */
bool life_is_tombstone(struct span bytes);

/*
 * Applies to a stream's facts the record that precedes its lifecycle record in one item: the stream's first event, its retention
 * policy, or a metadata document, which changes nothing.
 */
void life_note_prior(const struct record *prior, struct span stream, struct stream_facts *facts);
/* What the record makes of the facts of its stream. */
void life_change(const struct life_record *life, struct stream_facts *facts);
/*
 * What it makes of the facts of the stream's snapshots. They are deleted and brought back with the events that they stand
 * for. Snapshots that an earlier deletion took belong to events that are gone: they never come back.
 * `before`: the facts of the stream itself, before the record.
 */
void life_change_snapshots(const struct life_record *life, const struct stream_facts *before,
			   struct stream_facts *snapshots);

#endif
