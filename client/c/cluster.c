/* annal_call() for any method, and functions for the methods about nodes and the cluster. */
#include "client/c/client.h"

#include "client/c/require.h"
#include "client/c/session.h"

/*
 * A call with the route that the target asks for; NULL with the error set. A call to the leader is
 * not repeated once it may have been done.
 */
static struct call *new_call(struct annal_client *client, enum annal_target target)
{
	return target == ANNAL_TARGET_LEADER ? call_new_write(client, false)
					     : call_new_read(client);
}

static bool is_one_value(struct span params)
{
	struct mp_scanner scanner;

	/* The request puts two arrays around the parameters, which are two levels. */
	mp_scanner_init(&scanner, LIMIT_MESSAGE_BYTES - 4096, LIMIT_DEPTH - 2);
	return mp_scan(&scanner, params.data, params.size) == MP_SCAN_VALUE &&
	       scanner.offset == params.size;
}

enum annal_code annal_call(struct annal_client *client, enum annal_target target,
			   const char *method, struct annal_bytes params,
			   struct annal_bytes *result)
{
	REQUIRE(client, method, result);
	struct call *call = new_call(client, target);
	uint32_t timeout_ms = 0;
	struct span answer;

	if (call == NULL)
		return ANNAL_MISUSE;
	if (wire_bytes_problem(params) != NULL || strlen(method) > LIMIT_METHOD_NAME_BYTES ||
	    (params.size > 0 && !is_one_value(decode_span(params))) ||
	    !wire_generic(&call->request, method, decode_span(params),
			  session_position_for(client, method), &timeout_ms)) {
		call_abandon(client, call);
		return client_fail(client, ANNAL_INVALID_ARGUMENT,
				   "invalid request: params must be a single MessagePack map, and "
				   "the method name must be at most %u bytes long",
				   LIMIT_METHOD_NAME_BYTES);
	}
	enum annal_code code = call_run(client, call, timeout_ms, &answer);

	if (code != ANNAL_OK)
		return code;
	session_observe_result(client, method, answer);
	*result = decode_bytes(answer);
	return ANNAL_OK;
}

/* A method without parameters. */
static enum annal_code call_plain(struct annal_client *client, const char *method,
				  struct span *answer)
{
	struct annal_bytes result;
	enum annal_code code =
		annal_call(client, ANNAL_TARGET_READ, method, (struct annal_bytes){0}, &result);

	if (code == ANNAL_OK)
		*answer = decode_span(result);
	return code;
}

/* A copy that waits to be added has a cluster ID but lists no members, so the other addresses are asked too. */
static enum annal_code call_status(struct annal_client *client, struct span *answer)
{
	for (uint32_t asked = 1;; asked++) {
		enum annal_code code = call_plain(client, "cluster_status", answer);

		if (code != ANNAL_OK || asked >= client->servers_count || client->chosen == NULL)
			return code;
		MP_UNPACK(status, *answer);
		const msgpack_object *nodes = mp_get(status, "nodes");

		if (nodes == NULL || nodes->type != MSGPACK_OBJECT_ARRAY ||
		    nodes->via.array.size > 0)
			return code;
		client->chosen->is_empty = true;
		server_prefer_another(client, client->chosen);
	}
}

enum annal_code annal_hello(struct annal_client *client, struct annal_server *server)
{
	REQUIRE(client, server);
	struct annal_server decoded = {0};
	struct span answer, limits = {0};
	const struct decode_field fields[] = {
		{"version", DECODE_TEXT, &decoded.version},
		{"protocol", DECODE_U64, &decoded.protocol},
		{"cluster", DECODE_TEXT, &decoded.cluster},
		{"node_id", DECODE_U64, &decoded.node_id},
		{"role", DECODE_TEXT, &decoded.role},
		{"leader_id", DECODE_U64, &decoded.leader_id},
		{"leader", DECODE_TEXT, &decoded.leader},
		{"head", DECODE_U64, &decoded.head},
		{"limits", DECODE_RAW, &limits},
	};
	const struct decode_field limit_fields[] = {
		{"max_event", DECODE_U64, &decoded.max_event},
		{"max_append", DECODE_U64, &decoded.max_append},
		{"max_message", DECODE_U64, &decoded.max_message},
		{"max_depth", DECODE_U64, &decoded.max_depth},
	};
	enum annal_code code = call_plain(client, "hello", &answer);

	if (code != ANNAL_OK)
		return code;
	if (!DECODE_FIELDS(answer, fields) || !DECODE_FIELDS(limits, limit_fields))
		return call_bad_answer(client, "hello");
	*server = decoded;
	return ANNAL_OK;
}

enum annal_code annal_ping(struct annal_client *client, struct annal_pong *pong)
{
	REQUIRE(client, pong);
	struct annal_pong decoded = {0};
	struct span answer;
	const struct decode_field fields[] = {{"time", DECODE_I64, &decoded.time_ns},
					      {"head", DECODE_U64, &decoded.head},
					      {"role", DECODE_TEXT, &decoded.role}};
	enum annal_code code = call_plain(client, "ping", &answer);

	if (code != ANNAL_OK)
		return code;
	if (!DECODE_FIELDS(answer, fields))
		return call_bad_answer(client, "ping");
	*pong = decoded;
	return ANNAL_OK;
}

enum annal_code annal_last_event(struct annal_client *client, uint64_t *position)
{
	REQUIRE(client, position);
	struct call *call = call_new_read(client);
	uint64_t decoded = 0;
	struct span answer;
	const struct decode_field fields[] = {{"last_event", DECODE_U64, &decoded}};

	if (call == NULL)
		return ANNAL_MISUSE;
	wire_request_begin(&call->request, "ping", 0, false);
	enum annal_code code = call_run(client, call, 0, &answer);

	if (code != ANNAL_OK)
		return code;
	if (!DECODE_FIELDS(answer, fields))
		return call_bad_answer(client, "ping");
	*position = decoded;
	return ANNAL_OK;
}

enum annal_code annal_digest(struct annal_client *client, uint64_t *position,
			     struct annal_bytes *hash)
{
	REQUIRE(client, position, hash);
	struct call *call = new_call(client, ANNAL_TARGET_READ);
	struct annal_bytes text = {0};
	uint64_t at = 0;
	struct span answer;
	const struct decode_field fields[] = {{"position", DECODE_U64, &at},
					      {"hash", DECODE_BIN, &text}};

	if (call == NULL)
		return ANNAL_MISUSE;
	wire_request_begin(&call->request, "digest", *position > 0, false);
	if (*position > 0)
		wire_write_number(&call->request.bytes, "position", *position);
	enum annal_code code = call_run(client, call, 0, &answer);

	if (code != ANNAL_OK)
		return code;
	if (!DECODE_FIELDS(answer, fields))
		return call_bad_answer(client, "digest");
	*position = at;
	*hash = text;
	return ANNAL_OK;
}

static enum annal_code read_info(struct annal_client *client, const char *stream,
				 struct annal_stream_info *info, int64_t *undelete_until_ns)
{
	struct call *call = new_call(client, ANNAL_TARGET_READ);
	struct annal_stream_info decoded = {0};
	struct span answer;
	const struct decode_field fields[] = {
		{"state", DECODE_TEXT, &decoded.state},
		{"version", DECODE_U64, &decoded.version},
		{"first_version", DECODE_U64, &decoded.first_version},
		{"count", DECODE_U64, &decoded.count},
		{"created", DECODE_I64, &decoded.created_ns},
		{"updated", DECODE_I64, &decoded.updated_ns},
		{"head", DECODE_U64, &decoded.head},
		{"undelete_until", DECODE_I64, undelete_until_ns},
	};

	if (call == NULL)
		return ANNAL_MISUSE;
	read_begin(client, call, "stream_info", 1);
	wire_write_text(&call->request.bytes, "stream", stream);
	enum annal_code code = call_run(client, call, 0, &answer);

	if (code != ANNAL_OK)
		return code;
	if (!DECODE_FIELDS(answer, fields))
		return call_bad_answer(client, "stream_info");
	client_observe(client, decoded.head);
	*info = decoded;
	return ANNAL_OK;
}

enum annal_code annal_stream_info(struct annal_client *client, const char *stream,
				  struct annal_stream_info *info)
{
	REQUIRE(client, info);
	int64_t until_ns;

	return read_info(client, stream, info, &until_ns);
}

enum annal_code annal_stream_undelete_until(struct annal_client *client, const char *stream,
					    int64_t *until_ns)
{
	REQUIRE(client, until_ns);
	struct annal_stream_info info;
	int64_t found_ns = 0;
	enum annal_code code = read_info(client, stream, &info, &found_ns);

	if (code == ANNAL_OK)
		*until_ns = found_ns;
	return code;
}

/* ---- cluster ---- */

static bool decode_member(const msgpack_object *map, struct annal_member *member)
{
	const struct decode_field fields[] = {
		{"id", DECODE_U64, &member->id},
		{"address", DECODE_TEXT, &member->address},
		{"client_address", DECODE_TEXT, &member->client_address},
		{"role", DECODE_TEXT, &member->role},
		{"state", DECODE_TEXT, &member->state},
		{"match", DECODE_U64, &member->match},
		{"head", DECODE_U64, &member->head},
		{"lag", DECODE_U64, &member->lag},
		{"last_contact_ms", DECODE_U64, &member->last_contact_ms},
	};

	*member = (struct annal_member){.match = ANNAL_ABSENT,
					.head = ANNAL_ABSENT,
					.lag = ANNAL_ABSENT,
					.last_contact_ms = ANNAL_ABSENT};
	return DECODE_MAP(map, fields);
}

static bool decode_members(struct span array, struct annal_cluster_status *status)
{
	MP_UNPACK(list, array);

	for (uint32_t i = 0; i < mp_count(list); i++)
		if (i == ANNAL_NODES_MAX ||
		    !decode_member(mp_at(list, i), &status->nodes[status->nodes_count++]))
			return false;
	return mp_is(list, MSGPACK_OBJECT_ARRAY);
}

enum annal_code annal_cluster_status(struct annal_client *client,
				     struct annal_cluster_status *status)
{
	REQUIRE(client, status);
	struct span answer, nodes = {0};
	const struct decode_field fields[] = {
		{"cluster", DECODE_TEXT, &status->cluster},
		{"term", DECODE_U64, &status->term},
		{"leader_id", DECODE_U64, &status->leader_id},
		{"nodes", DECODE_RAW, &nodes},
		{"head", DECODE_U64, &status->head},
		{"commit_index", DECODE_U64, &status->commit_index},
		{"applied_index", DECODE_U64, &status->applied_index},
	};
	enum annal_code code = call_status(client, &answer);

	if (code != ANNAL_OK)
		return code;
	*status = (struct annal_cluster_status){0};
	if (!DECODE_FIELDS(answer, fields) || !decode_members(nodes, status))
		return call_bad_answer(client, "cluster_status");
	return ANNAL_OK;
}

enum annal_code annal_cluster_identity(struct annal_client *client,
				       struct annal_cluster_identity *identity)
{
	REQUIRE(client, identity);
	struct annal_cluster_identity decoded = {.level = 1};
	const struct decode_field fields[] = {{"cluster_id", DECODE_TEXT, &decoded.id},
					      {"level", DECODE_U64, &decoded.level}};
	struct span answer;
	enum annal_code code = call_status(client, &answer);

	if (code != ANNAL_OK)
		return code;
	if (!DECODE_FIELDS(answer, fields))
		return call_bad_answer(client, "cluster_status");
	*identity = decoded;
	return ANNAL_OK;
}

enum annal_code annal_cluster_add(struct annal_client *client, uint64_t id,
				  const char *peer_address, const char *client_address,
				  const char *role)
{
	REQUIRE(client);
	struct call *call = new_call(client, ANNAL_TARGET_LEADER);
	struct span answer;

	if (call == NULL)
		return ANNAL_MISUSE;
	wire_request_begin(&call->request, "cluster_add", 3u + (role != NULL), false);
	wire_write_number(&call->request.bytes, "id", id);
	wire_write_text(&call->request.bytes, "peer_address", peer_address);
	wire_write_text(&call->request.bytes, "client_address", client_address);
	if (role != NULL)
		wire_write_text(&call->request.bytes, "role", role);
	return call_run(client, call, 0, &answer);
}

enum annal_code annal_cluster_move(struct annal_client *client, uint64_t id,
				   const char *peer_address, const char *client_address)
{
	REQUIRE(client);
	struct call *call = new_call(client, ANNAL_TARGET_LEADER);
	struct span answer;

	if (call == NULL)
		return ANNAL_MISUSE;
	wire_request_begin(&call->request, "cluster_move", 3, false);
	wire_write_number(&call->request.bytes, "id", id);
	wire_write_text(&call->request.bytes, "peer_address", peer_address);
	wire_write_text(&call->request.bytes, "client_address", client_address);
	return call_run(client, call, 0, &answer);
}

enum annal_code annal_cluster_assign(struct annal_client *client, uint64_t id, const char *role)
{
	REQUIRE(client);
	struct call *call = new_call(client, ANNAL_TARGET_LEADER);
	struct span answer;

	if (call == NULL)
		return ANNAL_MISUSE;
	wire_request_begin(&call->request, "cluster_assign", 2, false);
	wire_write_number(&call->request.bytes, "id", id);
	wire_write_text(&call->request.bytes, "role", role);
	return call_run(client, call, 0, &answer);
}

/* Calls a method whose only parameter is the id of a node; 0: no parameter. */
static enum annal_code call_about_node(struct annal_client *client, const char *method, uint64_t id)
{
	struct call *call = new_call(client, ANNAL_TARGET_LEADER);
	struct span answer;

	if (call == NULL)
		return ANNAL_MISUSE;
	wire_request_begin(&call->request, method, id > 0, false);
	if (id > 0)
		wire_write_number(&call->request.bytes, "id", id);
	return call_run(client, call, 0, &answer);
}

enum annal_code annal_cluster_remove(struct annal_client *client, uint64_t id)
{
	REQUIRE(client);
	if (id == 0)
		return client_fail(client, ANNAL_INVALID_ARGUMENT,
				   "invalid node ID 0: node IDs start at 1");
	return call_about_node(client, "cluster_remove", id);
}

enum annal_code annal_cluster_transfer(struct annal_client *client, uint64_t id)
{
	REQUIRE(client);
	return call_about_node(client, "cluster_transfer", id);
}
