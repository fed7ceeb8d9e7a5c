/*
 * The journal of a consumer group: the `group` field of its checkpoint records (storage/format/system_record.h). No I/O.
 *
 * The field is a sequence of MessagePack values, not an array. It begins with its kind:
 *
 *   0 snapshot   the definition (definition.h), the cursor, and operations that build the whole table
 *   1 delta      the cursor, and operations that change the table
 *   2 receipt    the positions that an append has acknowledged
 *   3 deleted    nothing
 *
 * Each operation begins with its code. A position is stored as the difference from the previous position in the record.
 *
 *   0 entry      position, the number of its lease or 0. Resets the other fields of an existing entry
 *   1 failure    count, parked, reason: of the preceding entry
 *   2 removal    position
 *   3 lease      number, name, member: before the first entry that uses it. A lease ends when no entry uses it
 *   4 bookmark   stream, absolute position or 0 to remove it
 *   5 unordered  nothing: the preceding entry has no key, even on a node that still has its event
 *   6 anchor     position, and 1 + the distance back to the bookmark, or 0 to remove it (from LEVEL_REVISED)
 *   7 stopped    the error that has stopped a worker. A snapshot or delta without it clears the error (from LEVEL_REVISED)
 *   8 skip       absolute position, narrow query or no bytes, wide query: in a snapshot, one per skip (from LEVEL_DISPUTES)
 *
 * From LEVEL_WIDENING, a snapshot continues with these operations. They do not count as the previous position in the record.
 *
 *   9 pass       absolute first and last position, query
 *  10 unread     absolute bookmark, and the distance to its anchor or else its stream: of the preceding pass
 *  11 carried    the distance from the previous carried event, or from 0
 *
 * An anchor is the last event that a bookmark covers, and stands for the stream's name so that every key's bookmark fits into a
 * snapshot. A stream loses its events oldest first, so a bookmark whose anchor has been garbage-collected covers nothing.
 *
 * A table is the last snapshot, changed by the deltas after it, without the positions in any receipt of its epoch. Receipts before
 * the snapshot count too, because a snapshot includes the entries and carried events of undecided appends.
 */
#ifndef NODE_GROUP_JOURNAL_H
#define NODE_GROUP_JOURNAL_H

#include "node/group/table.h"

/* Writing a snapshot or a delta resets the table's list of changes. A NULL table gives the record of a deleted group. */
void group_journal_write_snapshot(struct group_table *table, struct buffer *into);
void group_journal_write_delta(struct group_table *table, struct buffer *into);
/* Continues a snapshot with the passes and the carried events. */
void group_journal_write_passes(const struct group_table *table, struct buffer *into);
/* Completes a snapshot or a delta with the table's stop reason, if there is one. */
void group_journal_write_stopped(const struct group_table *table, struct buffer *into);
void group_journal_write_receipt(const uint64_t *positions, uint32_t count, struct buffer *into);

bool group_journal_is_deleted(struct span record);
bool group_journal_is_snapshot(struct span record); /* also true for a deletion */
/* Returns whether the record is a deletion or a snapshot without entries, to which no earlier receipt applies. */
bool group_journal_is_empty_snapshot(struct span record);
/* Returns the definition in a snapshot, with one reference, or NULL for any other record. */
struct group_definition *group_journal_read_definition(struct span record);

struct group_journal_record {
	uint64_t epoch;
	struct span bytes;
};

struct group_journal_load {
	const struct group_journal_record *records; /* all from the last `keep` on, oldest first */
	size_t count;
	const struct group_limits *limits;
	int64_t now_ms;
	/*
	 * Finds an event, even if it is logically deleted. The record must stay valid until the next call. Returns 0, -ENOENT if
	 * the event has been removed, or another error.
	 */
	int (*find_event)(void *arg, uint64_t position, struct record *record, struct error *error);
	void *arg;
};

/* Sets *table to NULL if the group does not exist. Returns 0, -EBADMSG for a malformed journal, or find_event's error. */
int group_journal_load(const struct group_journal_load *load, struct group_table **table,
		       struct error *error);

#endif
