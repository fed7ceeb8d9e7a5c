/*
 * Commands: what one raft entry carries (inside the raft payload, see raft/format/payload.h).
 * Little-endian.
 *
 *   command, 16 bytes and the items
 *        0     1  kind (enum command_kind)
 *        1     1  level by which it is decided (base/format/feature_level.h); 1 in all that the first release wrote
 *        2     2  zero
 *        4     4  number of items
 *        8     8  created, ns since 1970 (i64): the leader's clock when it proposed
 *       16     …  the items, one after the other, nothing behind them
 *     kind 1  COMMAND_BATCH: items are appends, decided one after the other, in order
 *     kind 2  COMMAND_TERM: no items: the first command of a leader in its term (raft/engine/fsm.h)
 *     kind 3  COMMAND_PACKED: a batch made smaller (pack.h); nothing here but the header knows of it
 *   item
 *        0     4  bytes of the rest of the item
 *        4     …  sections, one after the other
 *   section
 *        0     1  tag (enum command_section_tag)
 *        1     3  bytes of the content (u24)
 *        4     …  content
 *   content of COMMAND_EXPECTATION: one for each distinct stream, in order of first mention, before
 *   the records; each stream that is written has one (kind EXPECTATION_ANY when nothing is expected)
 *        0     1  kind (enum expectation_kind)
 *        1     1  1: the append writes this stream; 0: only checked
 *        2     2  zero
 *        4     4  index: place in the request, told in violations
 *        8     8  version, for EXPECTATION_VERSION, _AT_LEAST and _BEHIND, else 0
 *       16     …  stream name, 1 byte to RECORD_STREAM_BYTES_MAX
 *   content of COMMAND_CONDITION: the append fails when an event behind `after` matches. Before the
 *   records; LIMIT_CONDITIONS at most in an item.
 *        0     4  index: place in the request, told when it fails
 *        4     4  zero
 *        8     8  after: a position
 *       16     …  query (query.h)
 *   content of COMMAND_RECORD: one stored record with blanks (record.h), of any stream but one that
 *   keeps checkpoints. In order of the global log. From level 7 on with its salt before it (seal.h).
 *   content of COMMAND_CREATED: at most one in an item, before the records; from level 3 on
 *        0     8  created, ns since 1970 (i64): of the events, instead of the leader's clock
 *        8     …  from level 4 on: that of the second event, and so on, for all of them or for none
 *   content of COMMAND_CHECKPOINT: at most one in an item, the last section
 *        0     1  flags (enum checkpoint_flag); from level 3 on others than bit 0
 *        1     7  zero
 *        8     8  if_position: the stored one must be at it (none stored: 0); with CHECKPOINT_CLAIMS the
 *                 epoch that it must have
 *       16     …  the record with blanks that stores or deletes a checkpoint (system_record.h)
 *   content of COMMAND_LIFE: at most one in an item, the last section; from level 6 on. The item has nothing else but
 *   expectations and, from level 14 on, the records that storage/decide/life.h lists
 *        0     1  what to do (enum life_action)
 *        1     7  zero
 *        8     8  truncate: the first version that stays; delete: for how many ns it can be undone; else 0
 *       16    16  id of the record that is written (life.h)
 *       32     …  name of the stream: of events or, from level 7 on, $audit
 *   content of COMMAND_ALIAS: at most one in an item, before the records; from level 14 on
 *        0    16  an ID under which an earlier attempt may have stored an event of the item
 *
 * Unknown kinds, levels and tags stop the node: an older node must never skip what a newer leader
 * decided. (Which is why a leader raises the level only when all members read it.)
 */
#ifndef STORAGE_COMMAND_H
#define STORAGE_COMMAND_H

#include "base/error.h"
#include "storage/format/life_action.h"
#include "storage/format/query.h"
#include "storage/format/record.h"

enum command_kind { COMMAND_BATCH = 1, COMMAND_TERM = 2, COMMAND_PACKED = 3 };

enum command_section_tag {
	COMMAND_EXPECTATION = 1,
	COMMAND_RECORD = 2,
	COMMAND_CONDITION = 3,
	COMMAND_CHECKPOINT = 4,
	COMMAND_CREATED = 5,
	COMMAND_LIFE = 6,
	COMMAND_ALIAS = 7,
};

enum expectation_kind {
	EXPECTATION_ANY,
	EXPECTATION_VERSION, /* exactly this version; 0: never had an event */
	EXPECTATION_NO_STREAM,
	EXPECTATION_STREAM_EXISTS,
	/*
	 * This version or a later one, and not deleted since; only annal itself asks for it, when a snapshot is stored.
	 */
	EXPECTATION_AT_LEAST,
	EXPECTATION_BEHIND, /* exactly this version; a stream that never had an event begins behind it; from level 4 on */
};

struct expectation {
	enum expectation_kind kind;
	bool written;     /* false: a check on a stream that this append does not write */
	uint64_t version; /* for EXPECTATION_VERSION, _AT_LEAST and _BEHIND */
	struct span stream;
	uint32_t index; /* place in the request's `writes` (or `checks`), told in violations */
};

struct condition {
	uint32_t index;    /* place in the request's `condition` */
	uint64_t after;    /* a position; only events behind it can match */
	struct span query; /* encoded */
};

enum checkpoint_flag {
	CHECKPOINT_IF_POSITION = 1, /* if_position counts */
	CHECKPOINT_ADVANCES = 2,    /* the stored position never goes back */
	/*
	 * The record names a holder, or none: the epoch becomes the record's own position, or stays. The consumer's
	 * position stays.
	 */
	CHECKPOINT_CLAIMS = 4,
};

struct checkpoint_section {
	bool has_if_position, advances, claims;
	uint64_t if_position; /* claims: the epoch */
	struct span record;   /* bytes; with blanks */
};

struct life_section {
	enum life_action action;
	uint64_t number; /* truncate: the first version that stays; delete: ns */
	const uint8_t *id;
	struct span stream;
};

/* ---- encoding, on the leader ---- */

/*
 * An item is built in a buffer of the caller: begin, then add sections, then end. The leader joins
 * the items of many appends to one command.
 */
size_t command_item_begin(struct buffer *buffer); /* the item's offset, for end */
void command_item_add_expectation(struct buffer *buffer, const struct expectation *expectation);
void command_item_add_condition(struct buffer *buffer, uint32_t index, uint64_t after,
				const struct query *query);
void command_item_add_checkpoint(struct buffer *buffer, const uint64_t *if_position, /* or NULL */
				 const struct record_fields *fields);
/* The same, with all that a section can say; its record is that of the fields. */
void command_item_add_checkpoint_section(struct buffer *buffer,
					 const struct checkpoint_section *asked,
					 const struct record_fields *fields);
void command_item_add_record(struct buffer *buffer, const struct record_fields *fields);
/* The same with a salt; from level 7 on. */
void command_item_add_salted(struct buffer *buffer, const struct record_fields *fields,
			     uint64_t salt);
/* The same with a date, unless that is 0 (base/format/seal.h); from level 10 on. */
void command_item_add_dated(struct buffer *buffer, const struct record_fields *fields,
			    uint64_t salt, int64_t date);
/* `count`: 1, for all events of the item, or as many as there are. */
void command_item_add_created(struct buffer *buffer, const int64_t *created, uint32_t count);
/* Gives the item's records the log's last timestamp, so that they do not shift the timestamps of a later import. */
static inline void command_item_keep_time(struct buffer *buffer)
{
	command_item_add_created(buffer, &(const int64_t){0}, 1);
}
void command_item_add_life(struct buffer *buffer, const struct life_section *life);
void command_item_add_alias(struct buffer *buffer, const uint8_t id[UUID_BYTES]);
void command_item_end(struct buffer *buffer, size_t item_offset);

#define COMMAND_HEADER_BYTES     16
#define EXPECTATION_HEADER_BYTES 16 /* before the name of its stream */
/* Write the header of a command into the COMMAND_HEADER_BYTES at `into`; items follow it. */
void command_header_write(uint8_t *into, enum command_kind kind, uint32_t items, int64_t created);
/* Raise the level of a header, which was written with the first level. */
void command_header_set_level(uint8_t *header, uint32_t level);

/* ---- decoding, when applied ---- */

struct command {
	enum command_kind kind;
	uint32_t level;
	uint32_t item_count;
	int64_t created;
	struct span items; /* of all items */
};

struct command_section {
	enum command_section_tag tag;
	struct span content;
};

/*
 * Each parser returns 0 or -EBADMSG with a message. command_parse checks the frame of all items and
 * sections: kinds, lengths, tags. After that, going through items and sections cannot fail. The
 * other parsers, query_parse and record_parse check the content of sections.
 */
/* Whether a body has to be unpacked (pack.h) before it can be parsed. */
bool command_is_packed(struct span body);
int command_parse(struct span body, struct command *command, struct error *error);
int command_parse_expectation(struct span content, struct expectation *expectation,
			      struct error *error);
int command_parse_condition(struct span content, struct condition *condition, struct error *error);
int command_parse_checkpoint(struct span content, struct checkpoint_section *checkpoint,
			     struct error *error);
/* *times: one i64 or more, for command_time. */
int command_parse_created(struct span content, struct span *times, struct error *error);
/* That of the event at this place of its item, counted from 0. */
int64_t command_time(struct span times, uint32_t event);
int command_parse_life(struct span content, struct life_section *life, struct error *error);

/* Take the first item off `items`: its sections; false when there is none left. */
bool command_next_item(struct span *items, struct span *sections);
/* Appends a copy of a section to an item that is being built. */
void command_item_add_section(struct buffer *buffer, const struct command_section *section);
/* Take the first section off `sections`; false when there is none left. */
bool command_next_section(struct span *sections, struct command_section *section);

#endif
