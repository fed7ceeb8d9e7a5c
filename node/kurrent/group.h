/*
 * The identity and definition of a persistent subscription. It is the consumer group "kurrent/STREAM::GROUP", whose events are
 * unordered and whose metadata holds KurrentDB's settings. Loop thread.
 */
#ifndef NODE_KURRENT_GROUP_H
#define NODE_KURRENT_GROUP_H

#include "base/mp_tree.h"
#include "node/kurrent/calls.h"
#include "node/kurrent/errors.h"
#include "node/kurrent/source.h"

#define KURRENT_GROUP_PREFIX "kurrent/"
#define KURRENT_GROUP_ALL    "$all"
#define KURRENT_PLACE_BYTES  48u
#define KURRENT_GROUP_END    (-1) /* as a start */

/* The first three are the values of `named_consumer_strategy`. */
enum kurrent_strategy {
	KURRENT_DISPATCH_TO_SINGLE,
	KURRENT_ROUND_ROBIN,
	KURRENT_PINNED,
	KURRENT_PINNED_BY_CORRELATION,
	KURRENT_STRATEGIES,
};
extern const char *const kurrent_strategy_names[KURRENT_STRATEGIES];

/* Starts zeroed. */
struct kurrent_group {
	struct buffer name;        /* of the consumer group */
	struct span stream, group; /* point into `name` */
	struct buffer query;       /* of the consumer group, encoded; set by kurrent_group_decode */
	struct buffer metadata;    /* the stored form of the following fields */
	/* Times are in milliseconds, and the strategy is in named_consumer_strategy. */
	kurrent_GroupSettings settings;
	int64_t start;           /* a revision or position, which is only reported */
	uint64_t after;          /* the position at which the group began */
	uint64_t first_revision; /* earlier events of a stream are skipped */
	struct span filter;      /* an encoded Filter, or data is NULL */
};

void kurrent_group_init(struct kurrent_group *group, struct span stream, struct span name);
void kurrent_group_close(struct kurrent_group *group);
bool kurrent_group_is_of_all(const struct kurrent_group *group);
/* Appends the metadata that stores the group's fields. */
void kurrent_group_encode(const struct kurrent_group *group, struct buffer *into);
/* Replaces the group with a result of group_get or group_list. Returns false if that is not a persistent subscription. */
bool kurrent_group_decode(struct kurrent_group *group, const msgpack_object *map);
/* Returns -EINVAL with a message for the client. Close the source in either case. */
int kurrent_group_source(const struct kurrent_group *group, bool is_stored,
			 struct kurrent_source *source, struct error *error);

/* ---- steps of a call; those that return false have finished it ---- */

bool kurrent_group_require_leader(struct grpc_call *call);
/* The same for GetInfo and List, which KurrentDB never redirects. Python's client would take a redirect for an empty list. */
bool kurrent_group_require_ready(struct grpc_call *call);
/* Checks the names in a request and that this node leads, and initializes the group. */
bool kurrent_group_begin(struct grpc_call *call, struct kurrent_group *group, bool all,
			 struct span stream, struct span name);
/* Invokes group_get, with details and at most `limit` parked events after a position. */
void kurrent_group_get(struct grpc_call *call, const struct kurrent_group *group, uint64_t after,
		       uint64_t limit, grpc_answered *answered);
/* Loads the definition from the response to kurrent_group_get. */
bool kurrent_group_load(struct grpc_call *call, struct kurrent_group *group, bool failed,
			struct span answer);
void kurrent_group_end(struct grpc_call *call, const struct kurrent_group *group,
		       enum kurrent_group_error error);
/* Translates the error of a group method. */
void kurrent_group_fail(struct grpc_call *call, const struct kurrent_group *group,
			struct span error);

/* ---- group_checkpoint.c; a place is a revision of a stream, or a position in $all or a view ---- */

void kurrent_group_format_place(const struct kurrent_group *group, int64_t place,
				char text[KURRENT_PLACE_BYTES]);
/* Returns the position up to which every event is done or parked. `head` is the store's head from before the group was described. */
uint64_t kurrent_group_done(const msgpack_object *map, uint64_t head);
/* Reads the group's last event up to a position, which is UINT64_MAX for the whole log. */
void kurrent_group_read_last(struct grpc_call *call, const struct kurrent_group *group,
			     uint64_t position, grpc_answered *answered);
/* Returns the place of the event in that response, or -1. An event before the subscription's start is not a checkpoint. */
int64_t kurrent_group_place_of(const struct kurrent_group *group, struct span answer,
			       bool is_checkpoint);

#endif
