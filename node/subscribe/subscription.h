/* The inside of subscriptions, shared by the files of this folder. See subscribe.h and notify.h. */
#ifndef NODE_SUBSCRIPTION_H
#define NODE_SUBSCRIPTION_H

#include "base/buffer.h"
#include "base/format/status_code.h"
#include "base/hash_table.h"
#include "base/list.h"
#include "node/core/core.h"
#include "node/net/session.h"
#include "node/subscribe/live_queries.h"
#include "node/subscribe/subscribers.h"

enum subscription_state {
	SUBSCRIPTION_NEW,
	SUBSCRIPTION_LOCATING, /* a worker looks where its stream ends */
	SUBSCRIPTION_QUEUED,   /* waits for a page of history */
	SUBSCRIPTION_READING,  /* a worker reads it */
	SUBSCRIPTION_DRAINING, /* waits until its client has read some, or the node has room for a large event */
	SUBSCRIPTION_UNPAID,      /* waits for credit */
	SUBSCRIPTION_UNCONFIRMED, /* waits for the node's lease on the accounts */
	SUBSCRIPTION_LIVE,
	SUBSCRIPTION_ENDED,
	SUBSCRIPTION_STATES
};

struct history_page;
struct request;

/* What the subscriptions of one session share; freed with the last of them. */
struct subscriber {
	struct session *session;
	struct activity *activity; /* of the session when it first subscribed; one reference */
	struct subscription *last_in_row; /* of them, in the row of progress.c; NULL: not known */
	uint32_t count;
};

/* Ten thousand idle ones must be cheap: keep it small. */
struct subscription {
	struct hash_table_link link; /* by number */
	LIST_ENTRY(subscription) in_session;
	/* LIVE: among those that are fed together; QUEUED, UNCONFIRMED: in that queue */
	TAILQ_ENTRY(subscription) in_place;
	struct notifier *notifier;
	struct subscriber *subscriber;
	/* It follows a stream, or a query with items; neither: all records. */
	struct live_stream *live_stream;
	struct live_query *live_query;
	struct history_page *page; /* LOCATING, READING */
	struct session_drain drain;
	uint64_t number;
	uint64_t position; /* everything up to it was sent; while LIVE, everything up to `seen` */
	uint64_t version;  /* of a stream: of the last event that was sent or skipped */
	uint64_t last_reported;           /* the last position that its client was told */
	TAILQ_ENTRY(subscription) in_row; /* LIVE: see progress.c */
	uint64_t allowed;                 /* events that the window still allows */
	uint32_t batch;
	uint32_t reported_tick;
	uint8_t state;
	bool windowed;
	bool with_system;
	bool life; /* what is done to streams is told, too (life.h) */
	bool skip_erased;
	bool marks;       /* notifications list their erased events */
	bool narrowed;    /* the answer says so */
	bool need_leader; /* notifier_cut_off() ends it */
	bool cut_off;     /* LIVE: its client was told that this node may lack events */
	bool at_end;      /* `after` was "end"; otherwise a stream must have reached `version` */
	bool sure;        /* the same: see subscription_beyond */
	bool is_deferred; /* it has left LIVE because the node was busy; see subscribe.h */
	bool seems_live;  /* it is deferred, and its client has not got `fell_behind` */
	bool needs_room;  /* its next event is large */
	bool owes_end;    /* its last `events` passed the rest of an append; see progress_hurry() */
	uint8_t end_tick; /* the low bits of the tick of that notification */
};
static_assert(sizeof(struct subscription) <= 200, "ten thousand of them are cheap");

/* A stream that subscriptions follow; shared by them, and freed with the last of them. */
struct live_stream {
	struct hash_table_link link;
	struct subscribers subscribers;
	uint32_t references;
	struct span name; /* behind the struct */
};

/* A record that is being handed out. */
struct feed_entry {
	size_t offset;      /* in records */
	uint64_t kept_from; /* see count_limit_find */
	uint32_t size;
	bool system;
	bool is_continued;               /* the next record may belong to the same append */
	bool concerns;                   /* a live query may match it */
	struct live_stream *live_stream; /* NULL: no live subscription follows its stream */
};

/* Some subscribers want an entry. */
struct feed_link {
	uint32_t entry;
	uint32_t next; /* the next link of the same subscribers: index + 1; 0: none */
};

struct feed {
	struct buffer records;
	struct feed_entry *entries;
	uint32_t count, capacity;
	struct feed_link *links;
	uint32_t link_count, link_capacity;
	struct subscribers *touched;
	uint64_t last; /* everything that is wanted up to this position is in the feed */
	bool busy;
};

struct feed_page;

struct notifier {
	struct node *node;
	struct hash_table numbers; /* subscriptions */
	struct hash_table live_streams;
	struct live_queries live_queries;
	struct progress *progress;
	struct subscription_list live; /* of all records */
	uint32_t live_count;           /* of any kind */
	uint32_t live_system_count;    /* those of `live` that want system records, too */
	uint32_t seeming_live;         /* subscriptions with seems_live */
	struct fan_out *fan_out;
	struct subscription_list unconfirmed;
	uint32_t pages; /* of history, on workers or waiting for their turn */
	uint64_t next_number;
	uint64_t seen, target;
	uint64_t
		last_work; /* the last visited record that a consumer must pass (checkpoint_is_work) */
	struct feed feed;
	struct feed_page *page; /* being read for the live ones, NULL: none */
	struct buffer message;
	uint64_t events, bytes, fell_behind, feeds;
	bool cut_off; /* see notifier_cut_off() */
	bool paused;  /* the queue waits until catch-up has made the store complete */
};

/* ---- subscribers.c: where subscriptions are found ---- */

/* Counts one more subscription of the session, and returns what they share. */
struct subscriber *subscriber_hold(struct session *session);
void subscriber_release(struct subscriber *subscriber);
struct live_stream *live_stream_hold(struct notifier *notifier, struct span name);
void live_stream_release(struct notifier *notifier, struct live_stream *live_stream);
/* The stream of a record, when it has live subscriptions; else NULL. */
struct live_stream *live_stream_of(const struct notifier *notifier, struct span record);
/* The subscribers that are fed together with this one; NULL: it is fed all records. */
struct subscribers *subscribers_of(const struct subscription *subscription);
/* Everything up to this position was sent. */
uint64_t subscription_cursor(const struct subscription *subscription);

/* ---- feed.c ---- */

/* Positions looked at in one visit of the tail, whose lock keeps apply waiting. */
#define FEED_RECORDS 1024u
#define FEED_BYTES   (4 * MIB)

void feed_begin(struct notifier *notifier);
void feed_end(struct notifier *notifier);
/* Takes one record, in order: copies it when a live subscription wants it, or may want it. */
void feed_visit(void *arg, struct span record);
/* The same for stored records, one after the other. -EBADMSG: they cannot be parsed. */
int feed_records(struct notifier *notifier, struct span records);
/*
 * All records up to `last` have been visited: links them to the subscribers that want them. Returns how far it
 * came: a feed has a bound, and what is behind it comes with the next feed.
 */
uint64_t feed_join(struct notifier *notifier, uint64_t last);
/*
 * Fills the feed from the tail with what one subscription lacks between its position and `seen`; feed_end follows.
 * False: the tail does not reach back that far.
 */
bool feed_for_one(struct notifier *notifier, const struct subscription *only);
/* The same from a page that covers the log up to `last`. It skips unwanted and withheld records. */
void feed_page_for_one(const struct subscription *only, struct span records, uint64_t last);

/* ---- progress.c: subscriptions that get no events learn how far the log has gone ---- */

/* `report` tells a subscription how far it has come; false: its session does not keep up. */
struct progress *progress_new(struct notifier *notifier,
			      bool (*report)(struct subscription *subscription));
/* its memory goes when the loop has closed its timer */
void progress_free(struct progress *progress);
void progress_enter(struct subscription *subscription); /* LIVE */
void progress_leave(struct subscription *subscription);
void progress_reported(struct subscription *subscription); /* LIVE: just now */
void progress_moved(struct progress *progress);            /* `seen` has changed */
/*
 * Sends a `checkpoint` now to the subscriptions whose last event is at this position and is followed by the rest of its append.
 * Clients that expose only the positions of events, such as server-sent events, learn the append's end in no other way.
 */
void progress_hurry(struct progress *progress, uint64_t position);

/* ---- subscription.c ---- */

/*
 * Makes a subscription in state NEW, the first in its session's list, of a stream or (`stream` is empty) of a
 * query. NULL: the queries on this node are as large as they may be.
 */
struct subscription *subscription_new(struct notifier *notifier, struct session *session,
				      struct span stream, const struct query *query, bool life);
/* Responds to `subscribe`. With `at_end`, `after` in the result says where the subscription starts. */
void subscription_answer(const struct subscription *subscription, struct request *request,
			 uint64_t head);
/* From NEW: reads history from its version or position on; or goes live at its position, which is the head. */
void subscription_begin(struct subscription *subscription);
void subscription_begin_at_end(struct subscription *subscription);
/*
 * The place to begin at is behind `last`, the end of the log or of the stream. `sure`: that is so as of everything
 * acknowledged before the request.
 */
typedef void subscription_beyond(struct request *request, bool sure, bool of_stream, uint64_t last);
/* From NEW, for a stream: finds its end, answers the request, which is held meanwhile, and goes on from there. */
void subscription_locate(struct subscription *subscription, struct request *request,
			 subscription_beyond *beyond);
/* Starts pages for the queued subscriptions, as far as the node has room for more. */
void subscriptions_start_pages(struct notifier *notifier);
/* Sends a page to its subscription, if that still exists, and frees the page. */
void subscription_deliver_page(struct history_page *page);
/* Continues with the queue after a pause, if the store is complete by now. */
void subscriptions_resume(struct notifier *notifier);
void subscription_credit(struct subscription *subscription, uint64_t count);
/* LIVE: sends what the feed has for it. */
void subscription_feed(struct subscription *subscription);
/* LIVE: tells its client by a `checkpoint` how far the log has gone. False: its session does not keep up. */
bool subscription_checkpoint(struct subscription *subscription);
/* Sends a live subscription `fell_behind` or `caught_up` if `cut_off` has changed. */
void subscription_cut_off(struct subscription *subscription, bool cut_off);
/* Tells its client that it is over, and why; then it ends. */
void subscription_drop(struct subscription *subscription, enum status_code code,
		       const char *message);
void subscription_end(struct subscription *subscription);

#endif
