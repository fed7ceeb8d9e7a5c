/* State that the files of `annal import` share. */
#ifndef CLIENT_TOOL_TRANSFER_IMPORT_INSIDE_H
#define CLIENT_TOOL_TRANSFER_IMPORT_INSIDE_H

#include "base/limits.h"
#include "base/map.h"
#include "client/tool/shared/calls.h"
#include "client/tool/transfer/line.h"
#include "client/tool/transfer/probe.h"
#include "client/tool/transfer/source.h"
#include "client/tool/transfer/transfer.h"

#define BATCH_EVENTS 2048u
#define BATCH_BYTES  (1 * MIB)

#define IMPORT_CHANGED "the file changed during the import; run the command again to resume"

#define IMPORT_OTHER_EVENTS                                                                        \
	"the store has other events there, which this line's deletion, snapshot or retention "     \
	"policy must not affect. To import only the events, export them with --events-only"

enum import_pass { IMPORT_CHECKING, IMPORT_STORING, IMPORT_PASSES };

/* What the store has under the ID of an event of the file. */
enum import_match {
	MATCH_UNKNOWN, /* nothing, or it has not been read yet */
	MATCH_SETTLED, /* the event was sent and has been counted or reported */
	MATCH_SAME,
	MATCH_ERASED,
	MATCH_ABSENT, /* a read omitted it, for one of the next three reasons */
	MATCH_DELETED,
	MATCH_RECOVERABLE, /* deleted, but its stream can be undeleted */
	MATCH_FORBIDDEN,
	MATCH_DIFFERENT,
	MATCH_FAILED, /* see `read_failure` */
};

struct batch_event {
	struct tool_line line;
	uint8_t line_id[ANNAL_ID_BYTES]; /* the ID if DERIVE_FROM_LINE is chosen later */
	uint64_t number;   /* of the line in the file, which can hold several events */
	uint64_t index;    /* among the input's events, from 1 */
	uint64_t position; /* of the stored event with this ID, once that is known */
	uint64_t version;  /* likewise, once it has been read */
	size_t size;       /* of its bytes in the batch, from the stream's name on */
	const struct batch_event
		*original; /* the batch's first event with this ID and stream, if that is another */
	enum import_match match;
	bool has_other_time; /* than the stored event */
	bool is_held;        /* it must not be appended, so it is rejected unless it is stored */
};

/* Consecutive events of the file. */
struct batch {
	struct buffer bytes;
	uint32_t count;
	uint32_t done;         /* events that were stored, found or rejected */
	uint32_t probed_until; /* the IDs before this index were probed */
	bool has_held;
	bool has_new_positions;          /* some events may not have been compared yet */
	struct annal_error read_failure; /* only the code and the message */
	struct batch_event events[BATCH_EVENTS];
};

/* The append of the next new events of the batch. */
struct import_append {
	uint32_t count;             /* 0: there is no append */
	struct annal_error outcome; /* only the code and the message */
	bool retry;                 /* the next attempt will not request the versions that failed */
	struct map streams;         /* name -> its first write */
	uint32_t indexes[BATCH_EVENTS]; /* of the events in the batch */
	uint64_t counts
		[BATCH_EVENTS]; /* for a stream's first write, the stream's number of events */
	uint32_t writes_count;
	struct annal_write writes[BATCH_EVENTS];
	struct annal_new_event events[BATCH_EVENTS];
	const char *tags[BATCH_EVENTS * LIMIT_TAGS];
	bool has_times; /* otherwise, the events get the current time */
	int64_t created_ns[BATCH_EVENTS];
	uint64_t first_versions[BATCH_EVENTS];
	struct span held; /* the category whose timers this append begins to hold; no data: none */
};

struct arguments {
	const char *path;
	uint64_t rate; /* events per second; 0: unlimited */
	uint64_t give_up_seconds;
	bool skip_bad, marks_erased, shifts_times;
	struct tool_fields fields;
	const char *from; /* --source, or "" */
};

struct import_check {
	struct map stream_offsets; /* hash of a stream's name -> offset in `streams` */
	struct buffer streams;
	struct map ids;           /* ID -> hash of the event's content */
	struct map positions;     /* the set of the stored events that the input lists */
	struct map skipped, held; /* sets of indexes */
	/* How events without an ID get one. Release 0.1 used the text and number of the line. */
	enum { DERIVE_UNDECIDED, DERIVE_FROM_CONTENT, DERIVE_FROM_LINE } derivation;
	uint32_t part;       /* how many parts of the input have been stored */
	bool is_store_empty; /* at the start, so nothing needs a probe */
	uint64_t
		undecided_line; /* a new line that only later lines can tell from an edited one, or 0 */
	bool found_without_id; /* an event without an ID was already stored */
	int64_t latest_ns;   /* the highest timestamp that must have passed before storing begins */
	int64_t progress_ms; /* when progress is shown next */
	uint64_t first_new_line; /* the first line that is not stored, or 0 */
};

struct import_times {
	int64_t log_ns;      /* the log's last timestamp before the import */
	int64_t file_ns;     /* the highest timestamp of the lines so far */
	uint64_t timed;      /* events that have a timestamp */
	struct map late;     /* the indexes of the new events that are late */
	uint64_t late_count; /* includes the stored ones, so that a resumed import decides alike */
	uint64_t first_late_line; /* of a new event in the current part, or 0 */
};

struct import {
	struct tool *tool;
	const struct arguments *arguments;
	struct tool_source source;
	struct buffer spool; /* the lines of a pipe's current part */
	struct import_check check;
	struct import_times times;
	struct tool_fields fields;

	struct batch batches[2];
	struct batch *filling, *sending;
	struct import_append append;
	uint32_t
		append_limit; /* lowered while searching for a rejected event, and by timeouts under --timeout */
	uint32_t timeouts; /* since the last response */
	struct tool_probe probes[BATCH_EVENTS];
	struct map renumbered;   /* names of streams whose versions differ from the file's */
	struct tool_call *calls; /* BATCH_EVENTS of them */
	struct map ids;          /* of `sending` -> the first index */
	uint64_t first_appended; /* the position of the first event that was appended, or 0 */
	int64_t clock_ns;        /* the cluster's time minus the monotonic clock; 0: unknown */
	int64_t latest_ns;       /* the log's last timestamp, as far as it is known */
	uint64_t max_event;      /* the node's setting */
	uint64_t level;          /* the cluster's feature level, once a line has needed it */

	struct buffer tag_list; /* that method's result, once a stored event has differed */

	struct map timer_categories; /* of the timers so far -> whether this run has held them */

	struct buffer marks;     /* the events to mark as erased */
	struct map mark_streams; /* their stream names */
	uint64_t marked, unmarked;
	uint64_t unreadable_marks; /* erased in the file, and deleted or forbidden in the store */

	uint64_t lines[IMPORT_PASSES]; /* that each pass has read, except blank ones */
	uint64_t submitted, stored, duplicates, bad;
	uint64_t deleted;  /* duplicates that are no longer readable */
	uint64_t adjusted; /* events that got another timestamp or version than in the file */
	uint64_t with_blanks, first_with_blanks;   /* names that start or end with a space */
	uint64_t known_without_id, first_of_those; /* duplicates among events without an ID */
	int64_t begin_ns, acknowledged_ns, longest_gap_ns;
	int64_t storing_since_ns; /* for --rate */
	int64_t waiting_since_ns; /* for --give-up */
	int64_t progress_ms;
	enum tool_exit outcome;
	bool stop;
	bool told_interrupted;
};

static inline const char *batch_stream(const struct batch *batch, uint32_t index)
{
	return (const char *)batch->bytes.data + batch->events[index].line.stream_at;
}

static inline bool batch_is_full(const struct batch *batch)
{
	return batch->count == BATCH_EVENTS || batch->bytes.size >= BATCH_BYTES;
}

/* ---- import_append.c ---- */

/* Sets `clock_ns`, `latest_ns` and `max_event`. */
void import_inspect_cluster(struct import *import);
/* Returns the cluster's time, or this machine's if that is unknown. */
int64_t import_now_ns(const struct import *import);
/* Returns whether the line's timestamp is sent. Otherwise the event gets the current time. */
bool import_keeps_time(const struct import *import, const struct tool_line *line);
/* Returns how far a timestamp is in the cluster's future, or 0 if it is not or that is unknown. */
int64_t import_ahead_ns(const struct import *import, int64_t time_ns);
/*
 * Starts to append as many of the next events of `sending` as fit in one append, but at least one.
 * The response sets the outcome. If it succeeds, the events have their positions.
 */
void import_append_start(struct import *import);

/* ---- import_batches.c ---- */

/* Returns the timeout of a request that may transfer all of `sending`. It grows with each timeout, unless --timeout is set. */
uint32_t import_timeout_ms(const struct import *import);
/* Finishes the previous batch, and starts to send the one that is being filled. */
void import_submit(struct import *import);
/* Stores all events that have been read. */
void import_flush(struct import *import);
/* Lets the client send and receive, notices an interruption, and shows progress. */
void import_poll(struct import *import, uint32_t timeout_ms);
/* Reports a line that cannot be stored, and stops the import unless --skip-bad is set. */
void import_tell_bad(struct import *import, uint64_t number, const char *format, ...)
	__attribute__((format(printf, 3, 4)));
void import_tell_rejected(struct import *import, uint64_t number, enum annal_code code,
			  const char *message, const char *stream);
/* Reports a problem that --skip-bad cannot skip, and stops the import. */
void import_fail(struct import *import, const char *message);
void import_stop(struct import *import, enum tool_exit outcome);
/* Returns false if the cluster did not respond. The caller then repeats its step or stops. */
bool import_has_responded(struct import *import, const struct annal_error *outcome);
/* Runs the first `count` of `calls` until the cluster has responded to each, or the import stops. */
void import_call_all(struct import *import, uint32_t count);

/* ---- import_check.c ---- */

void import_check_begin(struct import *import);
void import_check_close(struct import_check *check);
/* Takes the next line of the checking pass. It uses `filling`, so nothing may be waiting to be stored. */
void import_check_line(struct import *import, struct span text, uint64_t number);
/* Finishes checking the lines taken so far, and reports the bad ones. */
void import_check_flush(struct import *import);
/* Stops the import if the part of a pipe that was checked cannot be stored safely without seeing the rest. */
void import_check_part_suffices(struct import *import);
/*
 * Parses the next line of the storing pass into the next place of `filling`, but does not count it
 * there. Returns NULL if the line was rejected.
 */
struct batch_event *import_check_admit(struct import *import, struct span text, uint64_t number);
/* Reports a held event that is not stored. */
void import_check_reject_held(struct import *import, uint64_t number, const char *name);
/* Returns whether the stream, which the store has at `version`, has no readable events but the file's. It can use `calls`. */
bool import_check_is_imported(struct import *import, struct span name, uint64_t version);
/* Returns whether the store had this stream when its state was checked. */
bool import_check_had_stream(struct import *import, const char *name);

/* ---- import_times.c ---- */

/* Takes the next event of the checking pass, and stops the import if a new one must not lose its timestamp. */
void import_times_check(struct import *import, const struct batch_event *event, bool is_stored);
/* Stops the import if too many of the lines so far are late. Call it after each part has been checked. */
void import_times_check_part(struct import *import);
/* Stops the import if an event that was just appended after `latest_ns` has lost its timestamp unexpectedly. */
void import_times_check_appended(struct import *import, const struct batch_event *event);

/* ---- import_states.c ---- */

/* Returns why this line is not a valid state, or NULL. */
const char *import_state_problem(const struct tool_line *line, const uint8_t *bytes);
/* Returns whether the line is the state of a stream of which the file has no events. */
bool import_state_creates_stream(const struct tool_line *line, const uint8_t *bytes);
/* Returns false, and reports the line of `filling`, if its state does not fit what the store has. */
bool import_state_check(struct import *import, const struct batch_event *event,
			const struct tool_probe *probe);
/* Settles the next state of `sending`, and those that follow it. */
void import_states(struct import *import);

/* ---- import_documents.c ---- */

/* Returns why no node would accept this metadata document, or NULL. */
const char *import_document_problem(const struct tool_line *line, const uint8_t *bytes);
/* Returns whether the document carries a retention policy with a limit. */
bool import_document_has_limit(const struct tool_line *line, const uint8_t *bytes);
/* Settles the next metadata document of `sending`, and those of other streams that follow it. */
void import_documents(struct import *import);

/* ---- import_stored.c ---- */

/* Sets the match of each event of `sending` that has a position, unless the import stops. */
void import_stored_compare(struct import *import);
/* Counts or reports an event of `sending` according to its match. */
void import_stored_settle(struct import *import, uint32_t index);

/* ---- import_timers.c ---- */

/* Returns false for a timer that could never fire. The node cannot tell it from an erased one. */
bool import_timers_are_valid(const struct tool_line *line, const uint8_t *bytes);
/* Notes the category of an event that sets a timer. Returns that category unless it is held already, and otherwise no data. */
struct span import_timers_note(struct import *import, const struct batch *batch,
			       const struct batch_event *event);
/* Returns the name of the checkpoint that holds a category's timers, which is valid until the buffer changes. */
const char *import_timers_hold_name(struct span category, struct buffer *name);
/* Lets the timers fire or, if the import has stopped, reports that they stay held. Call it once, at the end. */
void import_timers_release(struct import *import);

/* ---- import_erased.c ---- */

/* Notes that an erased event of `sending` is stored with the file's content, but is not marked. */
void import_erased_add(struct import *import, uint32_t index, uint64_t position, uint64_t version);
/* Marks the events, unless the import has stopped. Call it once, after the last event is stored. */
void import_erased_mark(struct import *import);

#endif
