/* What the files of `annal import` share. */
#ifndef CLIENT_TOOL_TRANSFER_IMPORT_INSIDE_H
#define CLIENT_TOOL_TRANSFER_IMPORT_INSIDE_H

#include "base/limits.h"
#include "client/tool/transfer/compare.h"
#include "client/tool/transfer/history.h"
#include "client/tool/transfer/line.h"
#include "client/tool/transfer/order.h"
#include "client/tool/transfer/prescan.h"
#include "client/tool/transfer/source.h"
#include "client/tool/transfer/transfer.h"

#define BATCHES      512u
#define BATCH_EVENTS HISTORY_EVENTS

struct import;

struct batch {
	struct import *import;
	struct batch *next_free;
	struct batch *blocked; /* the next batch of the same stream */
	struct batch *same_hash;
	enum tool_history_kind history; /* kept: then it is of many streams, and alone in flight */
	const char *stream;
	uint32_t count;
	uint32_t
		single; /* the event that is in flight when they are sent one by one; else UINT32_MAX */
	struct tool_compare same; /* while its events are compared with those that are stored */
	struct buffer bytes;
	struct tool_line lines[BATCH_EVENTS];
	uint64_t numbers[BATCH_EVENTS];
};

struct import_arguments {
	const char *path;
	uint64_t rate; /* events a second; 0: no bound */
	uint64_t give_up_seconds;
	bool skip_bad;
	struct tool_fields fields;
	const char *from; /* "": any file */
};

struct import {
	struct tool *tool;
	const struct import_arguments *arguments;
	struct tool_source source;
	struct batch *batches;
	struct batch *free;
	struct batch *filling;
	struct batch *by_stream[BATCHES]; /* the last batch of each stream, by hash */
	size_t pending_bytes;
	struct tool_prescan look;
	struct tool_order order;
	struct tool_fields fields;
	struct tool_history history;
	enum tool_history_kind sent_history; /* by the last batch */
	uint64_t lines, sent, stored, duplicates, bad;
	uint64_t placed_anew; /* exported events that have another time now */
	uint64_t with_blanks,
		first_with_blanks; /* events with names that begin or end with a blank; the first line */
	uint64_t known_without_id,
		first_of_those; /* events without an id that were stored already; the first line */
	int64_t begin_ns, acknowledged_ns, longest_gap_ns;
	int64_t progress_ms;
	enum tool_exit outcome;
	bool stop;
	bool told_interrupted;
	/* Used for one append at a time. */
	struct annal_new_event events[BATCH_EVENTS];
	const char *tags[BATCH_EVENTS * LIMIT_TAGS];
};

/* ---- batches on their way (import_batches.c) ---- */

/* Wait until there is room for another batch and the rate allows it. */
void import_wait_for_room(struct import *import);
/* Sends the batch that is being filled, or queues it behind the last batch of its stream. */
void import_submit(struct import *import);
void import_wait_for_all(struct import *import);

/* Reports a line or an event that cannot be stored. */
void import_tell_bad(struct import *import, uint64_t number, const char *message);
void import_stop(struct import *import, enum tool_exit outcome);
/* After an interruption no line is read any more, but appends that are in flight are waited for. */
void import_look_for_interruption(struct import *import);
void import_show_progress(struct import *import);

#endif
