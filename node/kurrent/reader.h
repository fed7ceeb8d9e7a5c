/*
 * Streams.Read, which also serves catch-up subscriptions.
 *
 *   open ─► page ─► deliver ─► (a read) finish
 *            ▲  └─────┤ the last page
 *            │        ▼
 *            └────── live     when the client is slow, or too many notifications wait for links or a filter
 *
 * A subscription of the core counts its window in events, not in bytes. A reader therefore leaves it as soon as the call is
 * congested and reads pages until it has caught up again, so a slow client costs only about one page. Loop thread.
 */
#ifndef NODE_KURRENT_READER_H
#define NODE_KURRENT_READER_H

#include "node/kurrent/calls.h"
#include "node/kurrent/group.h"
#include "node/kurrent/source.h"

#define READER_LINKS 32u /* that are resolved at once */

/* A link that a client has written, while it is resolved. */
struct link_target {
	uint64_t position;    /* of the link; 0 if the slot is unused */
	struct buffer result; /* of `read_event`; empty if the target is missing or forbidden */
};

/* A query that finds the events which a filter accepts through the indexes. See selection.c. */
struct selection {
	struct buffer query; /* encoded */
	uint64_t last; /* the query misses no event up to this position; 0 if there is no query */
	uint64_t rejected; /* how many more events the filter has recently rejected than accepted */
	uint64_t futile;   /* no selection is attempted for up to this many remaining positions */
	struct type_listing *listing; /* while the query is being made */
};

/* The state of the call. */
struct reader {
	struct kurrent_source source;
	struct selection selection;
	struct kurrent_style style;
	bool backward, subscribes, from_end;
	bool sends_positions;    /* the client understands first_ and last_stream_position */
	const char *consistency; /* of the next request; NULL once the node is known to be fresh */
	bool is_verified;        /* a linearizable request has confirmed the end of the log */

	/* The next version of a stream, or the next position. Backward, 0 is the end. */
	uint64_t from;
	uint64_t remaining; /* events that the client still wants */
	uint64_t page_events, page_next;
	bool page_is_last, has_page;
	int64_t last_revision; /* of the source, as far as it is known, or -1 */
	bool finds_last;       /* a view's last link is being searched, and nothing is sent */
	uint64_t
		view_head; /* the end of the log at the last page, or at the first if the read goes backward */
	int64_t oldest_ns; /* older events have expired */
	bool owes_start;   /* a read of $all must begin with an event or a placeholder */
	bool has_start;    /* such a read has asked for a position, which can be 0 */
	uint64_t start;

	/* For a metadata stream whose stream was recreated: see metadata.h. */
	uint64_t recreated_revision;
	struct buffer recreation; /* the record that follows the stored ones, or empty */

	/* Records whose delivery is suspended. */
	struct buffer suspended;
	size_t suspended_at;
	uint64_t
		at_risk; /* the position of an event that did not fit there, and that a count limit can remove; or 0 */
	grpc_callback *delivered;
	struct link_target *targets; /* READER_LINKS of them, or NULL */
	uint32_t targets_awaited;
	size_t target_bytes;

	struct buffer parked; /* the positions of parked events, as uint64_t */
	size_t parked_read;
	struct kurrent_group group; /* whose checkpoint stream is read */

	/* For subscriptions. */
	uint64_t head; /* for a stream: all its events up to this position come before `from` */
	uint64_t checkpoint, checkpoint_interval; /* the interval is 0 without a filter */
	uint64_t notified;      /* the position to pass once the notified events are delivered */
	bool queues_events;     /* it is live, and its delivery is suspended */
	bool owes_caught_up;    /* `caught_up` arrived meanwhile */
	bool is_replaying;      /* the core's subscription has not caught up yet */
	bool follows_selection; /* the core's subscription has the selection's query */
	bool is_confirmed, is_caught_up;
	bool is_counted; /* toward the account's limit, while the core has no subscription for it */
};

static inline bool reader_counts_versions(const struct reader *reader)
{
	return reader->source.kind == KURRENT_SOURCE_STREAM ||
	       reader->source.kind == KURRENT_SOURCE_METADATA ||
	       reader->source.kind == KURRENT_SOURCE_USERS;
}

/* read.c */
void reader_fetch(struct grpc_call *call);
void reader_invoke(struct grpc_call *call, const char *method, struct buffer *params,
		   grpc_answered *answered);
/* Begins parameters with the reader's consistency, and leaves room for `pairs` more. */
void reader_begin_params(struct reader *reader, struct buffer *params, uint32_t pairs);
void reader_send_not_found(struct grpc_call *call);
/* Ends a read with `last_revision`, if the client understands that message. .NET's client waits forever for a read without any. */
void reader_finish(struct grpc_call *call);
/* Returns true, and finishes the call, if the result of a read or a subscription covers only a part of a $query- view. */
bool reader_denies_narrowed(struct grpc_call *call, const msgpack_object *result);

/*
 * deliver.c: sends the records that the source accepts. Returns true if that is done. Otherwise the call has finished, or the rest
 * has been copied and delivered() is called after it has been sent.
 */
bool reader_deliver(struct grpc_call *call, struct span records, grpc_callback *delivered);
enum reader_queued {
	READER_QUEUED,
	READER_FULL, /* too many records are waiting, so the rest must be read again */
	READER_LOST, /* the same, but a count limit has removed one of them */
};
/* Adds the records that the source accepts to a suspended delivery. */
enum reader_queued reader_queue(struct reader *reader, struct span records);
/* Finishes the call, whose subscriber had caught up, but would miss an event. */
void reader_fail_as_lost(struct grpc_call *call);
void reader_release(struct reader *reader);

/* selection.c */
/* Returns whether the selection covers the reader's next position. */
bool selection_applies(const struct reader *reader);
/* Returns whether a new selection is likely to be cheaper than scanning on. */
bool selection_is_due(const struct reader *reader);
/* Attempts a selection. Returns true if that is done, or false if it will call reader_fetch later. */
bool selection_make(struct grpc_call *call);
/* Appends the value of the parameter `query` for the reader's next position. */
void selection_write_query(const struct reader *reader, struct buffer *into);
/* Discards the query. The selection can be made again. */
void selection_close(struct selection *selection);

/* live.c */
void reader_confirm(struct grpc_call *call);
/* Confirms a subscription that begins with pages, if its account may have another one. Returns false after finishing the call. */
bool reader_admit(struct grpc_call *call);
void reader_set_counted(struct grpc_call *call, bool is_counted);
void reader_go_live(struct grpc_call *call);
/* Notes that everything up to the position has been sent, and sends a checkpoint if one is due. */
void reader_pass(struct grpc_call *call, uint64_t position);
/* Sends an event that is not stored. */
void reader_send_event(struct grpc_call *call, const struct kurrent_event *event);

/* deletion_events.c */
/* Returns whether the call is a subscription to $all or to a $ce- view, which report the deletions of their streams. */
bool reader_hears_deletions(const struct reader *reader);
void reader_send_tombstone(struct grpc_call *call, uint64_t position);
/* Sends KurrentDB's event for a soft delete or a tombstone, if the source accepts it. Returns false after finishing the call. */
bool reader_send_deletion(struct grpc_call *call, struct span stream, bool is_tombstone,
			  uint64_t position);

/* group_checkpoint.c: serves the read or subscription and returns true, if the source is a checkpoint stream. */
bool reader_open_checkpoint(struct grpc_call *call);

/* lists.c */
void reader_list_parked(struct grpc_call *call);
void reader_list_users(struct grpc_call *call);

#endif
