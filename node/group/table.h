/*
 * The state of one consumer group: its unacknowledged events, their keys, and the leases on them. It does no I/O and reads no
 * clock. One thread at a time.
 *
 * A matching event at or before the cursor is done, unless it has an entry or lies at or after its stream's bookmark.
 *
 * The entries of a key form a queue, and only its first entry can fail. The state of a key is therefore that of its first entry:
 *
 *   READY ── dealt ──► LEASED ── all acknowledged or released ──► READY, or gone, or REFILL if only a bookmark is left
 *     ▲                  │ failed, or the lease expired
 *     ├── due ──── RETRYING ◄──┤
 *     └─ unparked ── PARKED ◄──┘
 *
 * SUSPECT takes the place of READY for an event that may be what kills its workers (lease.h). A key that is not leased and whose
 * first event is found to be deleted becomes UNREVIEWED, and then SUSPENDED if the deletion can be undone (suspend.h).
 *
 * A key's leased entries are a prefix of its queue and belong to one lease. Its locked entries are a prefix of those.
 *
 * table.c has the entries, keys and bookmarks; lease.c has the leases. Both note what they change for the journal.
 */
#ifndef NODE_GROUP_TABLE_H
#define NODE_GROUP_TABLE_H

#include "base/hash_table.h"
#include "base/map.h"
#include "node/group/definition.h"

#include <sys/queue.h>

enum group_key_state {
	GROUP_KEY_UNQUEUED, /* only while the table changes the key */
	GROUP_KEY_READY,
	GROUP_KEY_LEASED,
	GROUP_KEY_RETRYING,
	GROUP_KEY_PARKED,
	GROUP_KEY_REFILL,
	GROUP_KEY_SUSPECT,
	GROUP_KEY_UNREVIEWED,
	GROUP_KEY_SUSPENDED,
};

enum group_deletion { GROUP_NOT_DELETED, GROUP_DELETION_UNREVIEWED, GROUP_DELETION_UNDOABLE };

struct group_entry {
	struct hash_table_link link; /* by position */
	struct group_entry *next;    /* of the same key */
	struct group_key *key;
	uint64_t position;
	int64_t created;
	uint32_t bytes; /* of the event; 0: it has been garbage-collected */
	bool is_leased;
	bool is_locked; /* an undecided append acknowledges it */
	bool is_changed;
};

struct group_key {
	struct hash_table_link link; /* by name, unless the name is empty */
	TAILQ_ENTRY(group_key) in_table;
	TAILQ_ENTRY(group_key) in_state; /* in its lease, or in the table's list for its state */
	TAILQ_ENTRY(group_key) in_moved; /* while is_moved */
	struct group_entry *first, *last;
	const struct group_entry *next_to_ack; /* scratch space for checking the order of an ack */
	struct group_lease *lease;
	uint32_t count, leased;
	uint32_t heap_index; /* while READY, SUSPECT or RETRYING */
	enum group_key_state state;
	uint64_t bookmark; /* 0: none */
	uint64_t skipped;  /* the last position that was left to the bookmark */
	bool is_anchored;  /* the journal identifies the bookmark by `skipped` instead of by name */
	bool is_moved;     /* the journal does not have the anchored bookmark as it is now */
	/* These describe the first entry. */
	int64_t retry_at_ms; /* 0: it does not wait */
	char *reason;        /* NULL: none */
	uint32_t failures;
	enum group_deletion deletion;
	bool is_parked, is_suspect;
	uint16_t name_bytes;
	uint8_t name[];
};

TAILQ_HEAD(group_keys, group_key);

struct group_lease {
	struct hash_table_link link; /* by name */
	TAILQ_ENTRY(group_lease) in_table;
	struct group_keys keys;
	uint64_t number; /* identifies the lease in the journal */
	int64_t begun_ms, expires_ms;
	uint32_t held, locked;    /* entries */
	bool is_new;              /* the journal does not name it yet */
	bool is_shared;           /* its member held another lease when that one expired */
	bool is_released;         /* only its locked entries are left */
	struct span name, member; /* in this allocation */
};

/* Parameters, so that tests can reach them. */
struct group_limits {
	uint32_t entries; /* that are neither parked nor suspended */
	uint32_t suspended, bookmarks;
	uint32_t reason_bytes;
};

/* The events up to `until` that match the query of `wide`, but not that of `narrow`, are not delivered. */
struct group_skip {
	uint64_t until;
	struct group_definition *narrow,
		*wide; /* one reference each; a NULL `narrow` matches nothing */
};

/* The queries of the skips and the group's own query share LIMIT_GROUP_QUERY_BYTES. */
#define GROUP_SKIPS_MAX 16u

struct group_skips {
	struct group_skip items[GROUP_SKIPS_MAX];
	uint32_t count;
};

/* A bookmark that a stream had at the end of a pass. */
struct group_unread {
	uint64_t bookmark;
	uint64_t anchor; /* 0: the journal names the stream */
};

/*
 * A range of the log that the group had scanned with an earlier query when its cursor went back. The matching events in it are
 * done, unless they are carried or lie at or after their stream's bookmark.
 */
struct group_pass {
	uint64_t from, until;
	struct group_definition *definition; /* one reference */
	struct map streams;                  /* stream → index in `unread` */
	struct buffer unread;                /* struct group_unread */
};

#define GROUP_PASSES_MAX 16u

struct group_table {
	struct group_definition *definition; /* one reference */
	struct group_limits limits;
	uint64_t cursor;
	uint64_t fired; /* `fire` has made the events up to this position due; not stored */
	struct group_pass passes[GROUP_PASSES_MAX];
	uint32_t pass_count;
	/* The events that had entries when the cursor went back: struct group_event, by position. They own their keys. */
	struct buffer carried;
	uint32_t
		carried_locked; /* how many of them undecided appends acknowledge; the scan waits for these */
	uint64_t widening_bytes; /* memory used by the carried events and the passes' bookmarks */
	struct group_skips skips;
	struct hash_table entries, keys_by_name, leases_by_name;
	struct group_keys keys, parked, to_refill, to_review, suspended;
	struct buffer ready, suspects;    /* heaps of keys, by the position of their first entry */
	struct buffer retrying;           /* a heap of keys, by retry_at_ms */
	TAILQ_HEAD(, group_lease) leases; /* in order of expiry */
	uint64_t last_lease_number;
	uint32_t leased_count, parked_count;
	uint32_t suspended_count; /* the entries of UNREVIEWED and SUSPENDED keys */
	uint32_t bookmark_count, reason_bytes;
	uint64_t key_bytes, parked_bytes; /* memory used by all keys, and by the parked ones */
	bool has_evicted; /* a limit has removed events that could still be undeleted */
	/* What the journal does not have yet. */
	struct buffer changed_positions; /* uint64_t */
	struct map changed_bookmarks;    /* stream → position */
	struct group_keys moved;         /* keys with an anchored bookmark */
	struct buffer stale_anchors;     /* uint64_t */
	bool must_save;                  /* more has changed than the results of scans */

	struct buffer stop_reason; /* the error that has stopped a worker since the last fetch */
};

/* What the table needs to know about an event. */
struct group_event {
	uint64_t position;
	int64_t created;
	uint32_t bytes;
	struct span key;
};

extern const struct group_limits group_default_limits;

/* Takes the reference to the definition. */
struct group_table *group_table_new(struct group_definition *definition,
				    const struct group_limits *limits, uint64_t cursor);
void group_table_free(struct group_table *table); /* accepts NULL */
/* Removes all entries, bookmarks and leases. The next record must be a snapshot. */
void group_table_clear(struct group_table *table);
/* Changes the options, or widens the query after the cursor. Takes the reference to the definition, which must keep the key. */
void group_table_redefine(struct group_table *table, struct group_definition *definition,
			  int64_t now_ms);
/* Asserts the invariants. Takes time proportional to the table's size. */
void group_table_check(const struct group_table *table);

/* ---- widen.c: widening the query ---- */

/* Returns whether the limits allow another pass, which the next two functions require. */
bool group_table_can_go_back(const struct group_table *table);
/*
 * Makes the scan continue at the position `first`, or at the oldest pending event if that is earlier. All entries become carried
 * events, which ends their leases and failures. Call it before the query changes. The next record must be a snapshot.
 */
void group_table_restart(struct group_table *table, uint64_t first);
/*
 * Makes the scan continue at the position `first` at the latest, without repeating the events that are done. Call it before the
 * query changes. Returns false, and does nothing, if the table has a pending event from there on.
 */
bool group_table_rewind(struct group_table *table, uint64_t first);
/*
 * Returns the first carried event after a position, or NULL. An empty key stands for any key. A read
 * can miss such an event, because a count limit has removed it or its tags were erased.
 */
const struct group_event *group_table_next_carried(const struct group_table *table, uint64_t after,
						   struct span key);
/* Returns whether the event is skipped, or was done before the query was widened, so that it must not be added. */
bool group_table_leaves_out(const struct group_table *table, const struct record *record);
/* Returns the position up to which no event is pending or suspended. Takes time proportional to the keys. */
uint64_t group_table_done_until(const struct group_table *table);
/* Removes the skips that end at or before the position. */
void group_skips_release(struct group_skips *skips, uint64_t position);
/* Frees the passes and carried events that no scan or refill needs. Takes time proportional to the keys and carried events. */
void group_table_release_passes(struct group_table *table);
void group_table_free_passes(struct group_table *table);
/* Ends an append whose locked entries have become carried events. The positions ascend. */
void group_table_unlock_carried(struct group_table *table, const uint64_t *positions,
				uint32_t count, bool is_stored);
/* Adds a pass. Takes the reference to the definition. */
void group_table_add_pass(struct group_table *table, struct group_definition *definition,
			  uint64_t from, uint64_t until);
/* Adds a bookmark to the last pass, unless the stream has one there. */
void group_table_add_unread(struct group_table *table, struct span stream,
			    struct group_unread unread);
/* Appends a copy of the event to the carried ones. */
void group_table_carry(struct group_table *table, const struct group_event *event);

/* ---- adding events ---- */

struct group_event group_event_of(const struct group_table *table, const struct record *record);
/* Returns the number of entries that count against limits.entries. */
uint32_t group_table_active(const struct group_table *table);
/* Returns how many more events a scan may add. */
uint32_t group_table_room(const struct group_table *table);
/* Adds the next matching event, unless its stream is bookmarked, and moves the cursor to it. */
void group_table_add_scanned(struct group_table *table, const struct group_event *event);
/* Adds an event after the last entry of its key, for a refill or a load. */
struct group_entry *group_table_add(struct group_table *table, const struct group_event *event);
/*
 * Replaces unleased entries with a bookmark, in the stream that has the most and in all parked and retrying streams. Returns
 * false if no stream qualifies.
 */
bool group_table_bookmark_blocked(struct group_table *table);
/*
 * Ends a refill that has added the stream's events before `next`. `is_complete` means that the stream had no later events when it
 * was read; a scan may have skipped some since.
 */
void group_table_end_refill(struct group_table *table, struct span stream, uint64_t next,
			    bool is_complete);
/* Moves a stream's bookmark. Position 0 removes it. */
void group_table_set_bookmark(struct group_table *table, struct span stream, uint64_t position);
/* Restores an anchored bookmark. Returns false if the stream has a bookmark already. */
bool group_table_set_anchored(struct group_table *table, struct span stream, uint64_t position,
			      uint64_t anchor);

/* ---- operators ---- */

/* Retries the parked event at this position with a fresh attempt count, or marks it done. Returns false if it is not parked. */
bool group_table_unpark(struct group_table *table, uint64_t position, bool skip);
/* Marks an event as done because it no longer exists. Does nothing if it has no entry or is locked. */
void group_table_drop(struct group_table *table, uint64_t position);

/* ---- inspection ---- */

struct group_entry *group_table_find(const struct group_table *table, uint64_t position);
/* Returns whether the position lies after the cursor, or is covered by the key's bookmark. */
bool group_table_has_yet_to_read(const struct group_table *table, uint64_t position,
				 struct span key_name);
/* A halted group has too many parked events, and neither scans nor leases. */
bool group_table_is_halted(const struct group_table *table);
uint64_t group_table_bytes(const struct group_table *table);

struct group_progress {
	uint64_t
		floor; /* the position before the oldest unacknowledged event that is not suspended, or the cursor */
	int64_t oldest_ns; /* when the oldest entry of a key that is not parked was created; 0: none */
	int64_t newest_ns;         /* when the newest entry was created; 0: none */
	int64_t pending_ns;        /* when the oldest entry that is not due was created; 0: none */
	int64_t horizon_ns;        /* as given */
	uint32_t waiting, blocked; /* due entries, and those of them that are behind a parked one */
};

static inline bool group_entry_is_due(const struct group_table *table,
				      const struct group_entry *entry, int64_t horizon_ns)
{
	return entry->created <= horizon_ns || entry->position <= table->fired;
}

/* Takes time proportional to the keys, and to the entries of keys with events that are not due. */
struct group_progress group_table_progress(const struct group_table *table, int64_t horizon_ns);

static inline struct span group_key_name(const struct group_key *key)
{
	return span_of(key->name, key->name_bytes);
}

static inline struct span group_key_reason(const struct group_key *key)
{
	return span_of_string(key->reason != NULL ? key->reason : "");
}

/* ---- for lease.c, suspend.c and journal.c ---- */

/* Bracket every change to a key. Requeuing frees a key that has neither entries nor a bookmark. */
void group_key_unqueue(struct group_table *table, struct group_key *key);
void group_key_requeue(struct group_table *table, struct group_key *key);
/* These require an unqueued key. Removal does not note a change. */
void group_key_remove(struct group_table *table, struct group_entry *entry);
void group_key_set_failure(struct group_table *table, struct group_key *key, uint32_t failures,
			   bool is_parked, struct span reason);
void group_key_clear_reason(struct group_table *table, struct group_key *key); /* of any key */
/* Replaces the key's later entries with a bookmark, if the key is a stream and the limits allow it. */
void group_key_bookmark(struct group_table *table, struct group_key *key);
void group_key_move_bookmark(struct group_table *table, struct group_key *key, uint64_t position);
/* Returns the top of a heap, or NULL. */
struct group_key *group_heap_top(const struct buffer *heap);
void group_table_note_change(struct group_table *table, struct group_entry *entry);
void group_table_forget_changes(struct group_table *table);

#endif
