/*
 * The calls of KurrentDB's API that annal serves. This table feeds the routing and the feature list. Every other call returns
 * UNIMPLEMENTED. Handlers include this header for the schema and the call interface.
 */
#ifndef NODE_KURRENT_CALLS_H
#define NODE_KURRENT_CALLS_H

#include "node/grpc/call.h"

#include <kurrent.pb.h>

/* The beginnings of paths. */
#define KURRENT_STREAMS     "/event_store.client.streams.Streams/"
#define KURRENT_STREAMS_V2  "/kurrentdb.protocol.v2.streams.StreamsService/"
#define KURRENT_PERSISTENT  "/event_store.client.persistent_subscriptions.PersistentSubscriptions/"
#define KURRENT_FEATURES    "/event_store.client.server_features.ServerFeatures/"
#define KURRENT_GOSSIP      "/event_store.client.gossip.Gossip/"
#define KURRENT_OPERATIONS  "/event_store.client.operations.Operations/"
#define KURRENT_PROJECTIONS "/event_store.client.projections.Projections/"

/* clang-format off */
/* X(the name of a struct grpc_method) */
#define KURRENT_STREAM_CALLS(X) \
	X(kurrent_append) \
	X(kurrent_batch_append) \
	X(kurrent_read) \
	X(kurrent_append_session) \
	X(kurrent_append_records)

/* Deletion. */
#define KURRENT_LIFECYCLE_CALLS(X) \
	X(kurrent_delete) \
	X(kurrent_tombstone)

/* Persistent subscriptions. */
#define KURRENT_PERSISTENT_CALLS(X) \
	X(kurrent_group_create) \
	X(kurrent_group_update) \
	X(kurrent_group_delete) \
	X(kurrent_group_read) \
	X(kurrent_group_info) \
	X(kurrent_group_list) \
	X(kurrent_group_replay) \
	X(kurrent_group_truncate) \
	X(kurrent_group_restart)

/* Discovery and administration. */
#define KURRENT_SERVER_CALLS(X) \
	X(kurrent_features) \
	X(kurrent_gossip) \
	X(kurrent_start_scavenge) \
	X(kurrent_stop_scavenge) \
	X(kurrent_merge_indexes) \
	X(kurrent_restart_subscriptions) \
	X(kurrent_resign) \
	X(kurrent_enable_projection)

#define KURRENT_CALLS(X) \
	KURRENT_STREAM_CALLS(X) \
	KURRENT_LIFECYCLE_CALLS(X) \
	KURRENT_PERSISTENT_CALLS(X) \
	KURRENT_SERVER_CALLS(X)
/* clang-format on */

#define X(name) extern const struct grpc_method name;
KURRENT_CALLS(X)
#undef X

/*
 * Returns the `consistency` for the first page of a read or the start of a subscription: "local" on a leader that has applied an
 * entry of its term, or if the client has sent `requires-leader: false`, and otherwise "linearizable".
 */
const char *kurrent_consistency(const struct grpc_call *call);

#endif
