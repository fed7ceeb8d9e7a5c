/* KurrentDB's administrative calls. Most have nothing to do in annal, and succeed so that scheduled jobs keep working. */
#include "node/kurrent/dealer.h"

#include "base/uuid.h"
#include "node/core/core.h"

enum scavenge_result { SCAVENGE_STARTED = 0, SCAVENGE_STOPPED = 2 };

static void reply_empty(struct grpc_call *call, struct span request)
{
	(void)request;
	grpc_reply(call, kurrent_Empty_fields, &(kurrent_Empty){0});
}

/* Consumer groups need no restart, but an operator expects subscribers to be dropped. */
static void restart_subscriptions(struct grpc_call *call, struct span request)
{
	if (grpc_allows(call, NEEDS_OPERATE, span_of_string("")))
		dealers_drop_all(grpc_node(call));
	reply_empty(call, request);
}

/* annal collects garbage continuously. */
static void start_scavenge(struct grpc_call *call, struct span request)
{
	uint8_t id[UUID_BYTES];
	char text[UUID_TEXT_BYTES];

	(void)request;
	uuid7_generate(id);
	uuid_format(id, text);
	grpc_reply(call, kurrent_ScavengeResp_fields,
		   &(kurrent_ScavengeResp){span_of_string(text), SCAVENGE_STARTED});
}

static void stop_scavenge(struct grpc_call *call, struct span bytes)
{
	kurrent_NamedReq request;

	if (GRPC_DECODE(call, kurrent_NamedReq, bytes, &request))
		grpc_reply(call, kurrent_ScavengeResp_fields,
			   &(kurrent_ScavengeResp){request.options.name, SCAVENGE_STOPPED});
}

static void on_transferred(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	(void)arg;
	if (failed)
		kurrent_fail(call, answer);
	else
		reply_empty(call, answer);
}

/* Only a leader has something to resign from, and a single node has no successor. */
static void resign(struct grpc_call *call, struct span request)
{
	const struct replica_status *status = node_replica_status(grpc_node(call));

	if (status->role == REPLICA_LEADER && status->member_count > 1)
		grpc_invoke(call, "cluster_transfer", MP_EMPTY_MAP, on_transferred, NULL);
	else
		reply_empty(call, request);
}

/* Clients enable these system projections before they read the views, which annal always serves. */
static void enable_projection(struct grpc_call *call, struct span bytes)
{
	static const char *const views[] = {"$by_category", "$by_event_type", "$streams",
					    "$stream_by_category"};
	kurrent_NamedReq request;

	if (!GRPC_DECODE(call, kurrent_NamedReq, bytes, &request))
		return;
	for (size_t i = 0; i < sizeof views / sizeof views[0]; i++) {
		if (span_equal_string(request.options.name, views[i])) {
			reply_empty(call, bytes);
			return;
		}
	}
	grpc_finish(call, GRPC_UNIMPLEMENTED, KURRENT_NO_PROJECTIONS);
}

const struct grpc_method kurrent_start_scavenge = {.path = KURRENT_OPERATIONS "StartScavenge",
						   .message = start_scavenge};
const struct grpc_method kurrent_stop_scavenge = {.path = KURRENT_OPERATIONS "StopScavenge",
						  .message = stop_scavenge};
const struct grpc_method kurrent_merge_indexes = {.path = KURRENT_OPERATIONS "MergeIndexes",
						  .message = reply_empty};
const struct grpc_method kurrent_restart_subscriptions = {.path = KURRENT_OPERATIONS
							  "RestartPersistentSubscriptions",
							  .message = restart_subscriptions};
const struct grpc_method kurrent_group_restart = {.path = KURRENT_PERSISTENT "RestartSubsystem",
						  .features = "stream all",
						  .message = restart_subscriptions};
const struct grpc_method kurrent_resign = {.path = KURRENT_OPERATIONS "ResignNode",
					   .message = resign};
const struct grpc_method kurrent_enable_projection = {.path = KURRENT_PROJECTIONS "Enable",
						      .message = enable_projection};
