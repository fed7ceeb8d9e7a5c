/* What the files that decode an append share. See append_decode.h. */
#ifndef NODE_APPEND_DECODING_H
#define NODE_APPEND_DECODING_H

#include "node/write/append_decode.h"

#define APPEND_PATH_BYTES 64u

/* The arguments of an append, in the order of APPEND_ARGUMENT_NAMES in node/request/methods.h. */
enum append_argument {
	APPEND_STREAM, /* these four are also those of each of `writes` and `checks` */
	APPEND_EXPECTED_VERSION,
	APPEND_FIRST_VERSION,
	APPEND_EVENTS,
	APPEND_WRITES,
	APPEND_CHECKS,
	APPEND_CONDITION,
	APPEND_CHECKPOINT,
	APPEND_ON_CONFLICT,
	APPEND_ON_DUPLICATE,
	APPEND_CREATED,
	APPEND_ACK,
	APPEND_ALIAS,
	APPEND_ARGUMENTS
};

/* What one decode carries along. */
struct decode {
	struct append_decoder *decoder;
	struct span given[APPEND_ARGUMENTS]; /* raw; no data when absent */
	bool strict;                         /* no unknown key is passed over */
	struct append_problem *problem;
	struct buffer *item;
	struct append_form *form;
	uint64_t bytes;     /* data and metadata so far */
	uint64_t ids;       /* given so far */
	uint32_t names;     /* in the queries of conditions so far */
	uint32_t times;     /* in `created`, when that is an array */
	int64_t date;       /* the current time if `created` is given, for the seals; else 0 */
	size_t alias_bytes; /* the gRPC API adds the alias, so it does not count toward the limit */
	uint8_t first_id[UUID_BYTES];
	uint32_t streams; /* mentioned so far, in writes and checks */
	struct span first_stream;
	/* the first stream's; those of all streams are in decoder->streams, once there are two */
	uint64_t first_mention;
	/* Where we are, for the path in a problem. */
	const char *list; /* "writes", "checks", or NULL */
	uint32_t list_index;
	bool in_event;
	uint32_t event_index;
};

/* ---- append_refuse.c: what is wrong with an append; each of them returns false ---- */

/* `name` is that of an argument at this place; "": the place itself is wrong. */
bool decode_refuse(struct decode *decode, const char *name, const char *format, ...)
	__attribute__((format(printf, 3, 4)));
bool decode_refuse_type(struct decode *decode, const char *name, const char *wanted,
			struct span value);
bool decode_refuse_pairs(struct decode *decode, uint32_t pairs);
bool decode_too_large(struct decode *decode, uint64_t size, uint64_t limit, const char *what);
/* The path of the place where we are: "", "writes[3]", "writes[3].events[2]". */
void decode_write_place(const struct decode *decode, char path[APPEND_PATH_BYTES]);

bool decode_refuse_unknown(struct decode *decode, const char *name,
			   const struct unknown_key *unknown);
/* Returns true if the item, without its alias, has at most APPEND_ITEM_BYTES_MAX bytes. Otherwise sets the problem. */
bool decode_check_item_size(struct decode *decode);
/*
 * Drops the keys that are not `known` from the index of a map. False, with the problem told: one of them may not be
 * passed over. `name` is that of a map below this place; "": the map is at this place.
 */
bool decode_keep_known(struct decode *decode, const char *name, struct arguments *arguments,
		       const char *const *known);

/* ---- parts of an append: each is added to the item; false: the problem has been told ---- */

/* append_event.c: the events of one write, raw. */
bool decode_events(struct decode *decode, struct span stream, struct span raw);
/* append_history.c: `first_version`, as what is expected of the stream; `created`; whether that fits the events. */
bool decode_first_version(struct decode *decode, struct span raw, struct expectation *expectation);
bool decode_created(struct decode *decode, struct span raw);
bool decode_check_times(struct decode *decode);
/* append_condition.c: the arguments `condition` and `checkpoint`, raw. */
bool decode_conditions(struct decode *decode, struct span raw);
bool decode_checkpoint(struct decode *decode, struct span raw);

#endif
