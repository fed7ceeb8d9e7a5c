/*
 * The model of consumer groups. It decodes each record of a journal with its own code, and requires a cause for every
 * difference from the table before: a request that a program has sent, an expiry that is due, or a deletion.
 */
#ifndef WHOLE_WHOLE_GROUP_H
#define WHOLE_WHOLE_GROUP_H

#include "tests/sim/whole/whole_call.h"

/* Group 0 has the stream key, a wide query and rarely halts, so that it needs bookmarks. */
#define WHOLE_GROUPS            2
#define WHOLE_FETCH_EVENTS      12 /* at most */
#define WHOLE_PARKED_MAX        20 /* the highest max_parked */
#define WHOLE_SUSPENDED_MAX     40
#define WHOLE_TABLE_ENTRIES_MAX 200
#define WHOLE_PARTS_MAX         5
#define WHOLE_KEY_PREFIX        "k:" /* of the tags that all streams share */

/* In the order of the journal's format. */
enum whole_key_kind { WHOLE_KEY_STREAM, WHOLE_KEY_NONE, WHOLE_KEY_TAG };

/* The query of a creation or a reset, or what a widening has added to it. */
struct whole_part {
	uint32_t query, query_name;
	uint64_t
		after; /* the events up to here that no earlier part matches must not be delivered */
};

/* What the operator asked for. It is the group's metadata, so the model finds it in the journal. */
struct whole_plan {
	uint64_t id; /* of the creation or reset */
	uint32_t count;
	uint32_t skips; /* whether the last widening leaves out the earlier events */
	struct whole_part parts[WHOLE_PARTS_MAX];
};

/* ---- the table that the journal describes ---- */

struct whole_entry {
	uint64_t position;
	uint32_t lease; /* 0: none */
	uint32_t failures;
	bool is_parked;
	bool is_unordered; /* it was deleted, and has left its tag's key */
};

struct whole_table {
	bool exists;
	struct whole_plan plan;
	uint64_t revision, key_kind, lease_ms, max_parked, delay_ms;
	uint64_t cursor;
	uint64_t bookmarks[WHOLE_STREAMS_MAX];
	uint64_t anchors[WHOLE_STREAMS_MAX]; /* 0: the bookmark is named */
	uint32_t count;
	struct whole_entry entries[WHOLE_TABLE_ENTRIES_MAX]; /* by position */
	/* From the last snapshot: what was pending when a widening moved the cursor back. */
	uint64_t unread[WHOLE_STREAMS_MAX]; /* the bookmarks of the last pass */
	uint32_t carried_count;
	uint64_t carried[WHOLE_PARTS_MAX * WHOLE_TABLE_ENTRIES_MAX];
};

enum whole_journal_kind { WHOLE_SNAPSHOT, WHOLE_DELTA, WHOLE_RECEIPT, WHOLE_DELETION };

/* whole_group_journal.c */

struct whole_entry *table_find(struct whole_table *table, uint64_t position);
void table_put(struct whole_table *table, uint64_t position, uint32_t lease);
/* Returns whether the last widening has put the event back for a later scan. */
bool table_carries(const struct whole_table *table, uint64_t position);
void table_remove(struct whole_table *table, uint64_t position);
/* Applies a record. `leases` maps the journal's lease numbers to the model's, and belongs to the group. */
enum whole_journal_kind table_apply(struct whole_table *table, struct buffer *leases,
				    struct span record);
uint64_t table_digest(const struct whole_table *table);

/* ---- what the programs requested ---- */

struct whole_lease {
	uint32_t group, limit;
	uint64_t sent_at;

	/* What the journal has dealt to it. */
	uint64_t dealt_at;    /* the position of that record */
	uint64_t shortest_ms; /* the lowest lease_ms since */
	uint32_t count;
	struct {
		uint64_t position;
		uint32_t attempt;
		bool ack_sent, failure_sent;
	} events[WHOLE_FETCH_EVENTS];

	bool is_delivered; /* its worker has received the events */
	bool is_contested; /* a request for it may be out of order */
	bool release_sent;
	bool was_withdrawn; /* a node released it, which is right only if the response is lost */
};

/* Leases are numbered from 1, and the name of a lease is its number. */
uint32_t lease_new(uint32_t group, uint32_t limit);
struct whole_lease *lease_of(uint32_t number);
uint32_t lease_named(struct span name);

/* ---- whole_group_model.c ---- */

enum whole_fate {
	WHOLE_FATE_OPEN,
	WHOLE_FATE_ACKED,
	WHOLE_FATE_SKIPPED,
	WHOLE_FATE_DROPPED, /* it had an entry, and was deleted permanently or evicted */
};

struct whole_journal_record {
	uint64_t position;
	uint64_t digest; /* of the table after it */
};

struct whole_group {
	const char *name;
	uint64_t epoch;
	uint64_t changed_at; /* the position at which the epoch began */
	uint64_t widened_at;
	/* The events of each part must be delivered after this position. A skip ends between the part's `after` and here. */
	uint64_t owed_after[WHOLE_PARTS_MAX];
	uint64_t
		evicted_at; /* events deleted up to here may have exceeded the limit on suspended entries */
	struct whole_table table;
	struct buffer leases;
	struct buffer records;    /* struct whole_journal_record, by version */
	struct buffer bookmarked; /* the positions that only a bookmark covers */
	struct whole_group_event {
		uint8_t fate; /* in this epoch */
		uint32_t receipt_lease;
		uint32_t ended_lease; /* that held the event when a widening carried it */
		uint64_t receipt_at;  /* the position of its last receipt, or 0 */
	} *events;                    /* by position */
	bool *skip_sent;              /* by position */
	bool unpark_sent;
};

extern struct whole_group whole_groups[WHOLE_GROUPS];

/* Returns the key of an event with its original tags, or 0 if it is not ordered. */
uint32_t group_key_of(const struct whole_table *table, uint64_t position);
/* Returns whether the group must handle this event, now or after an undelete, and has not yet. */
bool group_owes(const struct whole_group *group, uint64_t position);
/* Returns whether no event is leased, and every event is done or may stay blocked by a parked one. */
bool group_is_drained(const struct whole_group *group);
uint32_t group_count_parked(const struct whole_group *group);

/* ---- whole_group_operator.c ---- */

/* Returns whether the call failed. Any error but NOT_FOUND is a violation. */
bool group_is_absent(const struct call *call);
void group_create(struct whole_client *client, uint32_t group, bool resets);
/* Resets the lease's group to the lease's first event, so that the same positions are in two epochs. */
void group_rewind(struct whole_client *client, const struct whole_lease *lease);
/* Adds an item to the query, and delivers or skips the earlier events. */
void group_widen(struct whole_client *client, uint32_t number);
void group_unpark_all(struct whole_client *client, uint32_t group);

#endif
