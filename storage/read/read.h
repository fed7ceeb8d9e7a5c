/*
 * All reads of a store: pages of the log, of a stream and of a query, counts, names, single records.
 *
 * Every result is a snapshot at the head that it reports: it has no later record, and no later record hides or restores any of
 * its events. Only erasures take effect at once. No result depends on how far this node's garbage collection has come, except
 * that superseded checkpoints can be read until they are removed.
 *
 * Threads: any. A read never waits for the disk while it holds a lock, and never holds one for longer than it
 * takes to copy a page.
 *
 * Errors: 0 or a negative errno with a message. -ENOENT: there is no such record. -EIDRM: there was, and it was deleted or
 * truncated. -EBADMSG: the tables are damaged.
 *
 * What is truncated, deleted or tombstoned is in no page, count or list, but for store_read_raw, and for those who ask for what
 * the tables still have: to erase it.
 */
#ifndef STORAGE_READ_H
#define STORAGE_READ_H

#include "storage/format/query.h"
#include "storage/format/stream.h"

struct hidden_snapshot;
struct store;

/*
 * A store that catches up receives parts of appends, and holes and emptied records before the records that explain them. Until
 * its head reaches the position that this returns, it shows a state that the log never had. So a result is valid only if that
 * position, asked for after the read, is not beyond the head from before the read. Raw pages are always valid. One atomic load.
 */
uint64_t store_complete_from(struct store *store);
/* Returns whether the head has reached that position. */
bool store_is_complete(struct store *store);

/*
 * Returns a position after which no record has deleted, restored, erased or tagged an event. Ask for it after a read: an earlier
 * result whose head has reached it is still valid. After a restart or a catch-up, it is later than necessary. One atomic load.
 */
uint64_t store_last_rewrite(struct store *store);

/* ---- pages ---- */

struct read_range {
	uint64_t from; /* position or version; 0: the first, or the last when backward */
	bool backward;
	uint32_t limit;   /* records, at least 1 */
	size_t bytes_max; /* the page stays below it, unless its first record alone is larger */
	bool skip_erased; /* of a log or a query: a page can be empty then although more follows */
	/*
	 * Of a log or a query: only events that have this text in their data or metadata (text_is_in); empty: all. A page
	 * ends when LIMIT_SCAN_RECORDS or LIMIT_SCAN_BYTES were looked at for it.
	 */
	struct span text;
	bool with_notices; /* of a query other than "all", forward: adds the records of notices.h, and possibly others */
	bool is_live; /* of the log, forward: it omits only withheld events (store_is_withheld) */
	bool with_hidden; /* of a log or a query: events that were truncated or deleted, too, as long as they were not removed */
	uint64_t
		as_of; /* of a raw read: erasures behind this position do not count yet; 0: all do */
};

struct page {
	struct buffer records; /* stored records are appended here; the caller inits and closes */
	uint32_t count;
	uint64_t next; /* position (version) that the next page begins at */
	bool end;      /* there is nothing more in this direction as of `head` */
	uint64_t head; /* the head that this page was read at */
};

struct stream_status {
	enum stream_state state; /* STREAM_NONE: never existed */
	uint64_t version;        /* of the last event */
	uint64_t
		first_version; /* of the first event that can be read; above version: there is none */
	uint64_t recreated_version; /* of the first event after the latest deletion; 0: none */
	uint64_t kept_from;         /* no undelete restores an earlier version */
	uint64_t count;             /* readable events */
	int64_t updated;            /* ns: of the last event, whether it can be read or not */
	int64_t undelete_until;     /* STREAM_DELETED: ns; 0: that cannot be undone any more */
	uint64_t head;
};

int store_read_stream(struct store *store, struct span stream, const struct read_range *range,
		      struct page *page, struct stream_status *status, struct error *error);
/*
 * Read the page only if it is small, in memory, and no thread holds the lock. True: page and status are as
 * store_read_stream gives them. False: neither says anything, and store_read_stream must be called.
 */
bool store_read_stream_at_once(struct store *store, struct span stream,
			       const struct read_range *range, struct page *page,
			       struct stream_status *status);
int store_stream_status(struct store *store, struct span stream, struct stream_status *status,
			struct error *error);
/* Also finds *created: the time of the first readable event, or status->updated if there is none. */
int store_stream_info(struct store *store, struct span stream, struct stream_status *status,
		      int64_t *created, struct error *error);
/*
 * The log. `with_system`: records of `$` streams are in the page, too. Without them a page can be empty
 * although more follows, when LIMIT_SCAN_RECORDS were skipped: read on from page->next.
 */
int store_read_all(struct store *store, const struct read_range *range, bool with_system,
		   struct page *page, struct error *error);
/*
 * The events that match a query, found by the lists of streams, categories, types and tags; other events are not
 * looked at. Only a prefix is checked event by event, so a page can be empty although more follows, when
 * LIMIT_SCAN_RECORDS were looked at: read on from page->next. The query "all" is store_read_all.
 */
int store_read_query(struct store *store, const struct query *query, const struct read_range *range,
		     struct page *page, struct error *error);
/*
 * The log as it is stored, forward only: all records, and in the place of records that were dropped a hole
 * (format/hole.h). Nodes that catch up and backups take this, and store_ingest reads it. page->next is the position
 * behind the last record or hole.
 */
int store_read_raw(struct store *store, const struct read_range *range, struct page *page,
		   struct error *error);

/* ---- counts ---- */

struct lost_tags;

struct query_tally {
	uint64_t count, next, head;
	bool end;
	struct lost_tags *lost_tags;      /* the caller may set it: see search/matcher.h */
	struct hidden_snapshot *snapshot; /* owned until the count ends, fails or is canceled */
};
/*
 * Count the events that match, in steps of bounded length, so that the caller can stop in between. The caller begins
 * with a tally of zeros and repeats the call until tally->end. The first call sets tally->head; events behind it do not
 * count.
 */
int store_count(struct store *store, const struct query *query, struct query_tally *tally,
		struct error *error);
/* Releases a count that the caller gives up before its end. Does nothing for any other tally. */
void store_cancel_count(struct store *store, struct query_tally *tally);

/* ---- names ---- */

enum name_kind { NAMES_STREAMS, NAMES_CATEGORIES, NAMES_TYPES, NAMES_TAGS };

struct name_range {
	enum name_kind kind;
	struct span prefix;   /* empty: all names but those of system streams */
	struct span category; /* NAMES_STREAMS: only streams of this category; empty: of all */
	struct span after;    /* the last name of the page before; empty: from the first name on */
	bool with_deleted;    /* NAMES_STREAMS: deleted ones, too, as long as that can be undone */
	bool with_ended; /* all deleted and tombstoned streams; types and categories without readable events, and inexact counts */
	int64_t now;     /* with_deleted: the current time, if it is later than that of the head */
	uint32_t limit;  /* 1 to LIMIT_NAMES */
};

struct name_entry {
	uint32_t offset, size; /* of the name in name_page.text */
	uint64_t
		count; /* a stream's version; the readable events of a category or type, never 0; for a tag, not exact */
};

/* Names in the order of their bytes. Names over 400 bytes come in the order of their keys (tables/tables.h). */
struct name_page {
	struct buffer entries; /* struct name_entry; the caller inits and closes both buffers */
	struct buffer text;
	uint32_t count;
	bool end;
	uint64_t head;
};

static inline const struct name_entry *name_page_entry(const struct name_page *page, uint32_t index)
{
	ASSERT(index < page->count);
	return (const struct name_entry *)(const void *)page->entries.data + index;
}

static inline struct span name_page_name(const struct name_page *page, uint32_t index)
{
	const struct name_entry *entry = name_page_entry(page, index);

	return span_of(page->text.data + entry->offset, entry->size);
}

int store_list_names(struct store *store, const struct name_range *range, struct name_page *page,
		     struct error *error);

/* ---- single records: appended to `into` ---- */

int store_read_position(struct store *store, uint64_t position, struct buffer *into,
			struct error *error);
/* Returns -ENOENT for a deleted event that has lost its id (stream_has_forgotten), whether or not this node still has it. */
int store_read_id(struct store *store, const uint8_t id[UUID_BYTES], struct buffer *into,
		  struct error *error);
/* Like store_read_id, without the record. Unless `may_decompress`, returns -EAGAIN, without a message, if it is compressed. */
int store_check_id(struct store *store, const uint8_t id[UUID_BYTES], bool may_decompress,
		   struct error *error);
int store_read_version(struct store *store, struct span stream, uint64_t version,
		       struct buffer *into, struct error *error);

/* One of these: a position, an id, or a version of a stream. */
struct record_place {
	uint64_t position;
	const uint8_t *id;
	struct span stream;
	uint64_t version;
};

/* Also reads truncated and deleted records. Returns -EIDRM if this node, or the peer that it caught up from, has removed it. */
int store_read_kept(struct store *store, const struct record_place *place, struct buffer *into,
		    struct error *error);
/*
 * Like store_read_kept for several positions, and fastest if they ascend. After an error, `into` may have some of the records.
 * Also returns -EIDRM for an event that garbage collection has emptied. With `at_once`, returns -EAGAIN, without a message, if
 * the tail is locked or lacks a record.
 */
int store_read_positions(struct store *store, const uint64_t *positions, uint32_t count,
			 bool at_once, struct buffer *into, struct error *error);

/* Whether the record at this position was truncated or deleted. Cheap. */
bool store_is_hidden(struct store *store, uint64_t position);
/* Sets *head, and returns whether a record that was just read is neither truncated nor deleted at exactly that head. */
bool store_is_visible(struct store *store, uint64_t position, uint64_t *head);
/* Returns whether even live subscribers must skip the event: it is hidden, and not merely by a recent count limit. */
bool store_is_withheld(struct store *store, uint64_t position);
/* Returns the number of the latest erasure, or 0. One atomic load. */
uint64_t store_last_erasure(struct store *store);
/* Returns the position of that erasure's record, or of a later one's. */
uint64_t store_last_erasure_position(struct store *store);
/* Returns whether reads omit data that was erased after this head. That begins just before the head reaches the erasure. */
bool store_has_erased_after(struct store *store, uint64_t head);
/* Whether an event has lost something by an erasure. Cheap. */
bool store_is_erased(struct store *store, uint64_t position);
/* Returns whether an erasure covers a failure reason of the event that was reported at log position `stored`. */
bool store_is_reason_erased(struct store *store, uint64_t event, uint64_t stored);
/* Appends the positions of the erased events among `records` as MessagePack integers. Returns their number. */
uint32_t store_find_erased(struct store *store, struct span records, struct buffer *positions);
/*
 * Like store_find_erased for the records from offset `start` on, which were read at `head` or later. It also rewrites those that it
 * lists, so that none is flagged as erased and still has its data.
 */
uint32_t store_flag_erased(struct store *store, struct buffer *records, size_t start, uint64_t head,
			   struct buffer *positions);
/* Appends a record that was read a moment ago, without what has been erased since. */
void store_append_current(struct store *store, struct span record, struct buffer *into);
/* Whether an erasure has taken something of this record, a snapshot maybe, since it was read a moment ago. */
bool store_has_erased(struct store *store, struct span record);

/* ---- positions ---- */

/* Finds the first readable record, other than a checkpoint, that was created at that time (ns) or later; else head + 1. */
int store_position_at(struct store *store, int64_t created, uint64_t *position,
		      struct error *error);
/*
 * Finds the last record that is likely to last: no checkpoint, no snapshot, and no event of a stream that has lost its beginning, as
 * under a count limit. *position is 0 if there is none. After LIMIT_SCAN_RECORDS snapshots and such events, it takes the next one.
 */
int store_last_change(struct store *store, uint64_t *position, struct error *error);
/*
 * The running hash over all records up to *position. With *position 0 it is that of the head, and *position
 * becomes the head. -ENOENT: the position is beyond the head, or inside of a hole.
 */
int store_digest(struct store *store, uint64_t *position, uint64_t *hash, struct error *error);

/* ---- the latest records ---- */

/*
 * Call visit() with each record from `first` to `last` that is still in the tail and not withheld, oldest first. The tail
 * is locked meanwhile, so visit() copies what it needs and returns soon. -ENOENT: `first` has left the tail, and visit() was not
 * called; read pages instead.
 */
int store_visit_tail(struct store *store, uint64_t first, uint64_t last,
		     void (*visit)(void *arg, struct span record), void *arg);
/* The same, including withheld events. */
int store_visit_whole_tail(struct store *store, uint64_t first, uint64_t last,
			   void (*visit)(void *arg, struct span record), void *arg);

#endif
