/*
 * The model: what the programs requested, the log that resulted, and what the manual says must follow from that log.
 *
 * The model takes each record when the first node writes it (whole_history.c), so it is never behind any node, and it never
 * removes anything. It can therefore tell what was readable at any head, and every decision and response is checked at
 * once. It shares no rule with the store; it uses the store's code only to parse records.
 */
#ifndef WHOLE_WHOLE_MODEL_H
#define WHOLE_WHOLE_MODEL_H

#include "base/format/status_code.h"
#include "client/c/annal.h"
#include "tests/sim/whole/os.h"

#define WHOLE_EVENTS_MAX   200000U
#define WHOLE_APPENDS_MAX  100000U
#define WHOLE_RECORDS_MAX  400000U
#define WHOLE_WRITES       3
#define WHOLE_WRITE_EVENTS 4
#define WHOLE_SLOTS_MAX    20 /* streams that are busy at one time */
#define WHOLE_STREAMS_MAX  64 /* including retired streams; a set of streams is one uint64_t */
#define WHOLE_CATEGORIES   2
#define WHOLE_TYPES        3
#define WHOLE_TAGS         4 /* that all streams share */
#define WHOLE_TAG_NONE     WHOLE_TAGS
#define WHOLE_TAG_OWNER    (WHOLE_TAGS + 1) /* a tag that only the events of one stream have */
#define WHOLE_COPIES_MAX   8                /* of an append that is retried after its ids expired */
#define WHOLE_DATA_BYTES   4096
#define WHOLE_HOUR_NS      (INT64_C(3600) * (int64_t)OS_SECOND)

/* A growing array in a struct buffer. */
#define WHOLE_ITEMS(buffer, type) ((type *)(void *)(buffer).data)
#define WHOLE_COUNT(buffer, type) ((buffer).size / sizeof(type))

struct record;

/* ---- what the programs requested ---- */

struct whole_event {
	uint8_t id[ANNAL_ID_BYTES]; /* zero: the node generates it */
	uint32_t append, stream, type, tag;
	uint32_t size; /* of the data, which contains the event's marker */
};

struct whole_write {
	uint32_t stream, first_event, events;
	struct annal_expect expect;
};

enum whole_result { WHOLE_OPEN, WHOLE_OK, WHOLE_REFUSED, WHOLE_UNKNOWN };

struct whole_append {
	uint32_t client, writes_count;
	uint32_t connection; /* on which it was sent, once and in order; 0: unknown */
	struct whole_write writes[WHOLE_WRITES];
	struct whole_write check; /* of a stream that it does not write; ANNAL_EXPECT_ANY: none */
	unsigned query;           /* of its condition; 0: none */
	uint32_t query_name;
	uint64_t query_after;
	uint32_t ack_lease, ack_events; /* a lease (0: none), and a bit for each of its events */
	int64_t created;                /* the time that an import gives its events; 0: none */
	uint64_t sent_at;               /* for the first time */
	uint64_t floor; /* the highest position that anybody had acknowledged by then */

	/* What the program was told. */
	enum whole_result result;
	bool once_unknown;    /* or repeated on purpose: an attempt may be unaccounted for */
	uint64_t active_head; /* the end of the log at the last response or decision */

	/* What the nodes decided. */
	uint32_t copies_count;
	uint64_t copies[WHOLE_COPIES_MAX]; /* the first position of each stored copy */
	uint32_t rejections;               /* a bit for each enum status_code */
	bool retry_rejected;               /* after it was stored: a tombstone, or expired ids */
};

/* ---- the log, and the state that follows from it ---- */

struct whole_record {
	uint64_t hash; /* the running hash */
	int64_t created;
	int64_t written; /* later than `created` for an imported event */
	bool is_checkpoint;
	bool continues;                  /* the next record belongs to the same atomic write */
	const struct whole_event *event; /* NULL: a system record */
	uint64_t version;
	/* Of a metadata document: the set that has only its stream, and the marker in its data. */
	uint64_t describes;
	uint32_t document;
	/* The positions of the records that first did this to the event; 0: none did. */
	uint64_t hidden_at, data_erased_at, tags_erased_at;
	uint64_t emptied_at, masked_at; /* data_erased_at is the first of these */
	uint64_t tagged_at; /* it gained the owner tag; this can be one more than the head */
	/* A count limit applied when it was appended, so it can be delivered until a lifecycle change covers it. */
	bool is_counted;
	uint64_t withheld_at;
	/* The numbers of the first erasures whose requests covered the field; 0: none did. */
	uint64_t data_erasure, tags_erasure;
};

enum whole_life { WHOLE_ABSENT, WHOLE_LIVE, WHOLE_DELETED, WHOLE_TOMBSTONED };

/* A stream from one position on. */
struct whole_state {
	uint64_t since;
	enum whole_life life;
	uint64_t version;
	uint64_t kept_from; /* earlier versions are permanently gone */
	uint64_t begun_at;  /* the version that recreated the stream after a deletion; 0: none */
	int64_t undelete_until;
	bool undeleted; /* and no event was appended since */
};

struct whole_stream {
	char name[16], owner_tag[16];
	struct buffer states;    /* struct whole_state */
	struct buffer positions; /* uint64_t, by version */
	size_t last_found;       /* index of the state that was looked up last */
};

struct whole_model {
	uint32_t events_count, appends_count;
	struct whole_event *events;
	struct whole_append *appends;

	struct whole_record *records; /* by position */
	uint64_t head;
	int64_t latest_ns; /* the latest time of any decision */
	uint64_t erasures; /* how many the log has */
	uint32_t
		last_backdated; /* the last append that is much older than the time it was written */
	struct whole_stream streams[WHOLE_STREAMS_MAX];
	uint32_t streams_count;          /* that programs may use */
	uint32_t slots[WHOLE_SLOTS_MAX]; /* the busy streams */

	uint64_t floor;        /* the highest position that was acknowledged or read linearizably */
	uint64_t acknowledged; /* the highest position that was acknowledged */
	uint64_t stream_floor[WHOLE_STREAMS_MAX]; /* versions, like `floor` */
};

extern struct whole_model model;

/* Reports a violation if `who` shows the log as of a head inside an atomic write. */
void model_check_atomic(const char *who, uint64_t head);

static inline void whole_raise(uint64_t *value, uint64_t least)
{
	if (*value < least)
		*value = least;
}

/* ---- whole_model.c: names, events and streams ---- */

void model_begin(void);
const char *model_category_name(uint32_t category);
const char *model_type_name(uint32_t type);
const char *model_tag_name(const struct whole_event *event); /* NULL: it has no tag */
const char *model_life_name(enum whole_life life);
/* Returns the number of the stream with this name, or WHOLE_STREAMS_MAX. */
uint32_t model_find_stream(struct span name);
/* Returns a busy stream, or with a chance of `any` thousandths any stream. */
uint32_t model_draw_stream(unsigned any);
/* Replaces a busy stream by a new one. Returns false if no name is left. */
bool model_retire_stream(uint32_t stream);

/* A marker is a recognizable number in the data of an event, snapshot or metadata document. It fits into a JSON string. */
#define WHOLE_MARKER_BYTES    10
#define WHOLE_MARKER_FIRST    '~'      /* its first byte */
#define WHOLE_MARKER_SNAPSHOT 0x800000 /* is added to the number of a snapshot */
#define WHOLE_MARKER_DOCUMENT 0x400000 /* is added to the number of a lifecycle change */
void model_write_marker(uint32_t number, uint8_t into[WHOLE_MARKER_BYTES]);
bool model_read_marker(struct span bytes, uint32_t *number);
/* Writes the data of an event. Returns its size. */
/* An event's data is {"m":"MARKER", "o":"OWNER", "p":"PATTERN"}, and a mask overwrites the marker. */
#define WHOLE_DATA_BYTES_MIN (WHOLE_MARKER_BYTES + 26)
#define WHOLE_MASK           "{\"data.m\":null}"
bool model_read_event_marker(struct span data, uint32_t *number);
size_t model_fill_data(const struct whole_event *event, uint8_t into[WHOLE_DATA_BYTES]);

/* The result is valid until the model takes the next record. */
const struct whole_state *model_state(uint32_t stream, uint64_t head);
/* Makes `state` the stream's state from `state->since` on. */
void model_change_state(uint32_t stream, const struct whole_state *state);
uint64_t model_first_visible(const struct whole_state *state);
uint64_t model_position(uint32_t stream, uint64_t version);
/* Returns whether the record is an event that can be read at `head`. */
bool model_is_visible(uint64_t position, uint64_t head);
/* Returns whether that was so at any head from `floor` on. */
bool model_was_visible(uint64_t position, uint64_t floor);
/* The same for a consumer group, which also delivers events that only a count limit has hidden. */
bool model_was_deliverable(uint64_t position, uint64_t floor);
/* Returns whether a node at `head` has forgotten the event's id and may remove the event. */
bool model_is_collectable(uint64_t position, uint64_t head);
/*
 * Checks an event that a program received from a node whose head was at least `floor`. Returns its record, or NULL after a
 * violation.
 */
const struct whole_record *model_check_event(const char *who, const struct annal_event *event,
					     uint64_t floor);

/* ---- whole_query.c: queries and conditions ---- */

/* A query is a kind and a name, which selects the type, tag, category or stream. */
enum whole_query_kind {
	WHOLE_QUERY_ALL,
	WHOLE_QUERY_TYPE,
	WHOLE_QUERY_TAG,
	WHOLE_QUERY_CATEGORY,
	WHOLE_QUERY_STREAM,
	WHOLE_QUERY_TYPE_AND_TAG,
	WHOLE_QUERY_SHORT_PREFIX,   /* a part of a category's name: every event is a candidate */
	WHOLE_QUERY_LONG_PREFIX,    /* a stream's name: the events of its category are candidates */
	WHOLE_QUERY_STREAM_OR_SCAN, /* two items: a stream, and a prefix that matches nothing */
	WHOLE_QUERY_OWNER,
	WHOLE_QUERIES
};

uint32_t model_draw_query_name(unsigned kind);
/* Returns NULL for WHOLE_QUERY_ALL. The query is valid for the whole run. */
const struct annal_query *model_query(unsigned kind, uint32_t name);
/* Returns whether the event, visible or not, matches with the tags that it has at `head`. */
bool model_matches(unsigned kind, uint32_t name, uint64_t position, uint64_t head);
/* The same, but also with a tag that it gains after `head`, which a node may already show. */
bool model_may_match(unsigned kind, uint32_t name, uint64_t position, uint64_t head);
/* Returns the set of streams that the query selects by name alone, without types or tags. */
uint64_t model_whole_streams(unsigned kind, uint32_t name);
/* Gives the append a condition, often one whose cost is at or next to the limit. */
void model_draw_condition(struct whole_append *append, uint64_t known_head);
/* Returns OK, CONDITION_FAILED with the first match in *match, or INVALID_ARGUMENT if it costs too much. */
enum status_code model_decide_condition(const struct whole_append *append, uint64_t head,
					uint64_t *match);

/* ---- whole_history.c: the decisions of all nodes ---- */

/* Checks, when all programs have ended, that no append is stored that was reported as failed. */
void model_check_appends(void);

/* ---- system records: each function checks a new record and updates the model ---- */

void lifecycle_take_record(const struct record *record);  /* whole_lifecycle.c */
void document_take_record(const struct record *record);   /* whole_lifecycle.c */
void retention_take_record(const struct record *record);  /* whole_retention.c */
void erasure_take_record(const struct record *record);    /* whole_erasure.c */
void tagging_take_record(const struct record *record);    /* whole_tagging.c */
void kept_rules_take_record(const struct record *record); /* whole_kept_rules.c */
void kept_rules_take_event(uint64_t position);
void snapshot_take_expiry(const struct record *record);
void snapshot_take_record(const struct record *record);   /* whole_snapshot.c */
void checkpoint_take_record(const struct record *record); /* whole_checkpoint.c */
void group_take_record(const struct record *record);      /* whole_group_model.c */
void account_take_record(const struct record *record);    /* whole_access.c */
#define WHOLE_TIMER_PREFIX "Timer-"
void timer_take_event(const struct record *record); /* whole_timer.c */
void timer_take_life(const struct record *record);
void timer_take_checkpoint(const struct record *record);

/* Returns the position of the erasure with this number. */
uint64_t erasure_position(uint64_t number);

struct whole_retention {
	uint64_t max_count, max_age_s; /* 0: no limit */
};

/* Returns the limits that apply to the stream at `head`, its category's included. */
struct whole_retention retention_of_stream(uint32_t stream, uint64_t head);

struct whole_snapshot {
	uint32_t stream;
	uint64_t version;
	uint64_t position;              /* 0: not stored */
	uint64_t deleted_at, erased_at; /* positions; 0: it was not */
	uint64_t erasure;               /* the first whose request covered it; 0: none did */
	bool rejected;                  /* its program was told that it is not stored */
	bool has_expired;               /* the leader has truncated it */
};

/* Returns the snapshot with this number, or NULL after the last one. */
struct whole_snapshot *snapshot_of_number(uint32_t number);

#endif
