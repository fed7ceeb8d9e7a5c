/* The state of a catch-up, which catch_up.c and catch_up_ranges.c share. Loop thread, except where noted. */
#ifndef NODE_CATCH_UP_CATCH_UP_INSIDE_H
#define NODE_CATCH_UP_CATCH_UP_INSIDE_H

#include "node/core/core.h"
#include "node/leader/peer_client.h"

#include <uv.h>

#define PAGE_BYTES (2 * MIB)

enum catch_up_state {
	CATCH_UP_IDLE,
	CATCH_UP_BEGINNING,
	CATCH_UP_FETCHING,
	CATCH_UP_ENDING,
	CATCH_UP_FAILED,
	CATCH_UP_STATES
};

/*
 *   FREE ──► WANTED ──asked──► ASKED ──answer──► FILLED ──first in order──► INGESTING ─┬─ all of it ─► FREE
 *              ▲                 │ peer lost                                           │
 *              └─────────────────┴──────────────────────────── a part of it ───────────┘
 *
 * A slot that is ASKED or FILLED also becomes WANTED again when its range moves (ranges_shorten).
 */
enum slot_state { SLOT_FREE, SLOT_WANTED, SLOT_ASKED, SLOT_FILLED, SLOT_INGESTING, SLOT_STATES };

/* A range of positions that is being fetched. */
struct slot {
	struct peer_call call;
	struct catch_up *catch_up;
	enum slot_state state;
	uint64_t from, to;
	int64_t asked_ms;
	bool has_moved;       /* ASKED: the response will be for another range */
	uint32_t peer_number; /* which peer was asked, as counted by `peer_number` … */
	uint64_t peer_id;     /* … and its id */
	struct buffer answer; /* FILLED, INGESTING: the whole result */
};

struct catch_up {
	struct node *node;
	enum catch_up_state state;
	struct manifest manifest; /* the store is brought to this one: `asked`, or a newer one */
	struct manifest asked;    /* what raft wants */
	/*
	 * The manifest must be of this position or later: it is the store's horizon, or its head. That is beyond
	 * raft's manifest when this node was killed while it followed a newer one.
	 */
	uint64_t needed;
	uv_timer_t timer;
	bool is_paused;      /* for lack of disk space */
	uint64_t tick_bytes; /* of the pages ingested since the last tick */

	/* The ring of slots: `first` holds the lowest positions. */
	struct slot slots[LIMIT_PULLS_IN_FLIGHT];
	uint32_t first, used;
	uint64_t next_from;     /* of the next range to be made */
	uint64_t range_records; /* of a new range: as many as one page is expected to hold */

	struct peer_client *peer; /* NULL: none */
	char peer_address[ADDRESS_TEXT_BYTES];
	uint64_t peer_id;
	uint32_t peer_number;  /* counts the peers that were used */
	const char *peer_lost; /* the reason to leave it; NULL: there is none */
	uint32_t peers_tried;  /* since the last progress */
	/* The peer that was last unreachable, now and when this pull began; 0: none. */
	uint64_t unreachable_id, avoided_id;
	int64_t pause_ms, resume_ms;
	/* Members whose records did not fit, since those of another one did. */
	uint64_t refused[LIMIT_MEMBERS];
	uint32_t refused_count;

	/* One piece of work at a time: to begin, to ingest or to end. */
	struct work work;
	struct node_post post;
	bool working;
	int status;
	struct error error;
	/* the store's head after the work; this and what follows is the worker's until then */
	uint64_t ingested;
	uint64_t page_items;    /* the records and holes in the last page */
	uint64_t worker_needed; /* as `needed` */
	bool has_newer;
	struct manifest newer;

	uint64_t started_from, reported_head;
	int64_t reported_ms;
	uint64_t rate;
};

static inline bool needs_newer(const struct catch_up *catch_up)
{
	return catch_up->needed > catch_up->manifest.position;
}

static inline uint64_t last_wanted(const struct catch_up *catch_up)
{
	return needs_newer(catch_up) ? catch_up->needed : catch_up->manifest.position;
}

static inline struct slot *slot_at(struct catch_up *catch_up, uint32_t place)
{
	return &catch_up->slots[(catch_up->first + place) % LIMIT_PULLS_IN_FLIGHT];
}

void slot_move(struct slot *slot, enum slot_state to);
/* Gives each free slot the next range. */
void ranges_make(struct catch_up *catch_up);
/* Sizes later ranges by the page that was just ingested. `is_cut`: it ended before its range did. */
void ranges_resize(struct catch_up *catch_up, size_t page_bytes, bool is_cut);
/* Spreads the rest of the first range over all slots, if it would need many pages. */
void ranges_shorten(struct catch_up *catch_up);

#endif
