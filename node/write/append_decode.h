/*
 * From the arguments of `append` to the command item that is proposed (storage/format/command.h), in one pass over
 * the events, with every bound checked (docs/reference/protocol.md, `append`). No I/O; an event without an id gets one,
 * and each a salt.
 */
#ifndef NODE_APPEND_DECODE_H
#define NODE_APPEND_DECODE_H

#include "base/format/status_code.h"
#include "base/map.h"
#include "node/core/cluster_clock.h"
#include "node/request/arguments.h"
#include "node/write/salts.h"
#include "storage/format/command.h"
#include "storage/format/query.h"

#define APPEND_ITEM_BYTES_MAX (LIMIT_ENTRY_BYTES_MAX - 64 * KIB)

static_assert(LIMIT_APPEND_BYTES + 10 * KIB < APPEND_ITEM_BYTES_MAX,
	      "a largest append with ordinary names fits");

/* Memory that one append leaves for the next. */
struct append_decoder {
	uint64_t max_append, max_event;
	/* every stream that the append mentions; see mention() in append_decode.c */
	struct map streams;
	struct map ids;       /* of the append, when more than one is given */
	struct buffer writes; /* struct append_write, private */
	struct query query;   /* of a condition */
	struct buffer text;   /* of the checkpoint's record */
	struct salts salts;
	const struct cluster_clock *clock; /* NULL: this node's clock */
	struct store *store;               /* for its retention policies; NULL: there are none */
};

void append_decoder_init(struct append_decoder *decoder, uint64_t max_append, uint64_t max_event);
void append_decoder_close(struct append_decoder *decoder);

struct append_problem {
	enum status_code code; /* INVALID_ARGUMENT or TOO_LARGE */
	char argument[96];     /* "events[2].type" */
	char message[256];
	uint64_t limit, size; /* TOO_LARGE */
};

struct append_form {
	bool one_stream;        /* the form with `stream` */
	bool with_events;       /* on_conflict: "events" */
	bool refuses_duplicate; /* on_duplicate: "refuse" */
	bool has_others;        /* conditions, a checkpoint */
	uint32_t event_count;
	struct span ack; /* the argument, raw; no data: none */
	uint64_t bytes;  /* data and metadata of the events */
};

/*
 * `arguments` have their numbers in the list of the method (arguments_name). True: the item has been appended to `item`. False: *problem says why not, and `item` is as it was.
 */
bool append_decode(struct append_decoder *decoder, const struct arguments *arguments,
		   struct buffer *item, struct append_form *form, struct append_problem *problem);

/* The argument `expected_version`, raw; absent: any. False: it is none of APPEND_EXPECTED_WORDS. */
bool append_read_expected(struct span raw, struct expectation *expectation);
#define APPEND_EXPECTED_WORDS                                                                      \
	"must be an integer of at least 0, \"any\", \"no_stream\" or \"stream_exists\""

#endif
