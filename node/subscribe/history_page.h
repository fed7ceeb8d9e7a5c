/*
 * A page of history on its way from a worker to a subscription: its records as the notifications that they will be. Internal to
 * this directory.
 */
#ifndef NODE_HISTORY_PAGE_H
#define NODE_HISTORY_PAGE_H

#include "node/subscribe/subscription.h"

#include <stdatomic.h>

/* [n, [event…], position] with fixed widths: an array of 3, a u64, an array of 32-bit count. */
#define EVENTS_HEADER_BYTES 15

/* What goes into one notification. */
struct piece {
	size_t end; /* of its records in the page */
	uint32_t count;
	uint64_t last;  /* position of its last record */
	bool is_notice; /* its only record is told by `life` */
};

struct history_page {
	struct work work;
	struct node_post post;
	struct notifier *notifier;
	struct subscription *subscription; /* NULL: it has ended meanwhile */
	struct request *request;           /* LOCATING: to be answered */
	subscription_beyond *beyond;       /* the same */
	struct live_stream *live_stream;   /* one of these is held; neither: all records */
	struct live_query *live_query;
	struct activity *activity; /* one reference */
	STAILQ_ENTRY(history_page) in_fan_out;
	atomic_bool given_up; /* the subscription has ended */
	int64_t busy_ns;
	uint64_t passed;         /* the subscription's position */
	struct read_range range; /* with is_live, the page is for feed_page_for_one() */
	uint64_t head_before;    /* the store's head when the page was requested */
	bool with_system, life;
	bool skips_undone; /* KurrentDB's API has no event for an undelete, so it gets no deletion that was undone */
	struct page page;
	struct buffer expiries; /* see life_read_page */
	struct stream_status stream;
	uint32_t batch;
	struct piece *pieces; /* at most batch records in each */
	uint32_t piece_count;
	int status;
	struct error error;
};

/* Leaves room for the header; records follow it. */
static inline void message_begin(struct buffer *message)
{
	buffer_clear(message);
	buffer_reserve(message, EVENTS_HEADER_BYTES);
	message->size = EVENTS_HEADER_BYTES;
}

/* Returns whether the subscription may be owed events that a count limit has hidden. */
bool history_needs_live_log(const struct subscription *subscription);
/* Reads the next page on a worker, and then posts `arrived`. With a `request`, it only finds the end of the stream. */
void history_page_start(struct subscription *subscription, struct request *request,
			size_t bytes_max, void (*arrived)(struct node_post *post));
/* Frees the page and releases its stream, query and request. Loop thread. */
void history_page_free(struct history_page *page);

#endif
