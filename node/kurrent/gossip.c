#include "node/kurrent/gossip.h"

#include "base/json/write.h"
#include "base/uuid.h"
#include "node/cluster/member_monitor.h"
#include "node/core/core.h"
#include "node/kurrent/calls.h"
#include "node/kurrent/service.h"
#include <ctype.h>
#include <time.h>

enum state {
	STATE_UNKNOWN = 2,
	STATE_CATCHING_UP = 4,
	STATE_FOLLOWER = 6,
	STATE_LEADER = 8,
	STATE_SHUTTING_DOWN = 10,
	STATE_READ_ONLY_REPLICA = 14,
};

static const char *const state_names[] = {
	[STATE_UNKNOWN] = "Unknown",
	[STATE_CATCHING_UP] = "CatchingUp",
	[STATE_FOLLOWER] = "Follower",
	[STATE_LEADER] = "Leader",
	[STATE_SHUTTING_DOWN] = "ShuttingDown",
	[STATE_READ_ONLY_REPLICA] = "ReadOnlyReplica",
};

struct gossip_member {
	uint8_t id[UUID_BYTES];
	enum state state;
	bool is_alive;
	struct address address;
};

/* A node that is cut off from the majority, or does not keep up with it, must not attract clients. */
static enum state state_of(const struct node *node, const struct replica_status *status,
			   const struct member *member)
{
	bool is_self = member->id == node->settings.node_id;

	if (is_self && node->stopping)
		return STATE_SHUTTING_DOWN;
	if (is_self && (status->state == REPLICA_PULLING || status->joining))
		return STATE_CATCHING_UP;
	if (is_self && (node->leaderless || node_has_rival(node)))
		return STATE_UNKNOWN;
	if (member->id == status->leader_id)
		return STATE_LEADER;
	if (stall_of_member(node, member->id) == STALL_BEHIND)
		return STATE_CATCHING_UP;
	return member->role == MEMBER_STANDBY ? STATE_READ_ONLY_REPLICA : STATE_FOLLOWER;
}

/* A frozen node keeps its connections, but stops responding to pings. */
static bool is_alive(const struct node *node, const struct member *member)
{
	const struct member_report *report =
		member_monitor_report(node->member_monitor, member->id);

	return member->id == node->settings.node_id ||
	       (member->reached && (report->is_current || report->received_ms == 0));
}

/* Returns the number of members. */
static uint32_t list_members(struct node *node, struct gossip_member members[LIMIT_MEMBERS])
{
	const struct replica_status *status = node_replica_status(node);
	struct store_identity identity;
	struct error error;
	uint32_t count = 0;

	if (store_get_identity(node->store, &identity, &error) != 0)
		return 0;
	for (uint32_t i = 0; i < status->member_count; i++) {
		const struct member *member = &status->members[i];
		uint8_t number[8];

		if (member->role == MEMBER_SPARE ||
		    address_parse(member->client_address, &members[count].address, &error) != 0)
			continue;
		bytes_set_be64(number, member->id);
		uuid5_of_name(identity.cluster_id, span_of(number, sizeof number),
			      members[count].id);
		members[count].state = state_of(node, status, member);
		members[count++].is_alive = is_alive(node, member);
	}
	return count;
}

static void read_gossip(struct grpc_call *call, struct span request)
{
	struct gossip_member members[LIMIT_MEMBERS];
	uint32_t count = list_members(grpc_node(call), members);
	struct buffer list = {0};

	(void)request;
	/* Python's client asks the next host only if this one fails, so it would never find the leader. */
	if (grpc_node(call)->leaderless || node_has_rival(grpc_node(call)) ||
	    node_replica_status(grpc_node(call))->joining) {
		grpc_finish(
			call, GRPC_UNAVAILABLE,
			"this node is joining, or has no contact with a leader; ask another node");
		return;
	}
	for (const struct gossip_member *member = members; member < members + count; member++) {
		kurrent_MemberInfo info = {
			.has_instance_id = true,
			.instance_id = {.has_structured = true,
					.structured = {(int64_t)bytes_be64(member->id),
						       (int64_t)bytes_be64(member->id + 8)}},
			.time_stamp = cluster_clock_ns(&grpc_node(call)->clock) / 100,
			.state = (int32_t)member->state,
			.is_alive = member->is_alive,
			.has_http_end_point = true,
			.http_end_point = {span_of_string(member->address.host),
					   member->address.port},
		};

		proto_list_add(&list, kurrent_MemberInfo_fields, &info);
	}
	grpc_reply(call, kurrent_ClusterInfo_fields, &(kurrent_ClusterInfo){proto_list_of(&list)});
	buffer_close(&list);
}

const struct grpc_method kurrent_gossip = {
	.path = KURRENT_GOSSIP "Read",
	.flags = GRPC_PUBLIC,
	.message = read_gossip,
};

/* Clients that parse this require the fields that annal has no equivalent for, so those are present and zero. */
static void write_member(struct buffer *into, const struct gossip_member *member, const char *now)
{
	char id[UUID_TEXT_BYTES];

	uuid_format(member->id, id);
	buffer_append_format(
		into,
		"{\"instanceId\":\"%s\",\"timeStamp\":\"%s\",\"state\":\"%s\","
		"\"isAlive\":%s,\"isReadOnlyReplica\":%s,\"httpEndPointPort\":%u,"
		"\"httpEndPointIp\":",
		id, now, state_names[member->state], member->is_alive ? "true" : "false",
		member->state == STATE_READ_ONLY_REPLICA ? "true" : "false", member->address.port);
	json_write_string(into, span_of_string(member->address.host));
	buffer_append_string(into, ",\"internalTcpIp\":\"\",\"internalTcpPort\":0,"
				   "\"internalSecureTcpPort\":0,\"externalTcpIp\":\"\","
				   "\"externalTcpPort\":0,\"externalSecureTcpPort\":0,"
				   "\"lastCommitPosition\":0,\"writerCheckpoint\":0,"
				   "\"chaserCheckpoint\":0,\"epochPosition\":0,\"epochNumber\":0,"
				   "\"epochId\":\"00000000-0000-0000-0000-000000000000\","
				   "\"nodePriority\":0}");
}

void kurrent_gossip_write_json(struct buffer *into, struct node *node)
{
	struct gossip_member members[LIMIT_MEMBERS];
	uint32_t count = list_members(node, members);
	time_t seconds = cluster_clock_ns(&node->clock) / 1000000000;
	char now[32] = "";
	struct tm parts;

	if (gmtime_r(&seconds, &parts) != NULL)
		(void)strftime(now, sizeof now, "%Y-%m-%dT%H:%M:%SZ", &parts);
	buffer_append_string(into, "{\"members\":[");
	for (uint32_t i = 0; i < count; i++) {
		if (i > 0)
			buffer_append_string(into, ",");
		write_member(into, &members[i], now);
	}
	buffer_append_string(into, "]}\n");
}

void kurrent_info_write_json(struct buffer *into, struct node *node)
{
	const struct replica_status *status = node_replica_status(node);
	enum state state = STATE_UNKNOWN;

	for (uint32_t i = 0; i < status->member_count; i++)
		if (status->members[i].id == node->settings.node_id)
			state = state_of(node, status, &status->members[i]);
	buffer_append_string(into, "{\"dbVersion\":\"" KURRENT_API_VERSION
				   "\",\"esVersion\":\"" KURRENT_API_VERSION "\",\"state\":\"");
	for (const char *at = state_names[state]; *at != '\0'; at++)
		buffer_append(into, &(char){(char)tolower((unsigned char)*at)}, 1);
	buffer_append_format(into,
			     "\",\"features\":{\"projections\":false,\"userManagement\":false,"
			     "\"atomPub\":false},\"authentication\":{\"type\":\"%s\"}}\n",
			     node->access != NULL ? "internal" : "insecure");
}
