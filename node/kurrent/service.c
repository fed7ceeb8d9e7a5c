/* Routes each call to its handler, and tells clients which calls there are. */
#include "node/kurrent/service.h"

#include "node/core/core.h"
#include "node/kurrent/calls.h"
#include "node/kurrent/errors.h"
#include "node/leader/read_point.h"
#include <ctype.h>
#include <strings.h>

static const struct grpc_method *const methods[] = {
#define X(name) &(name),
	KURRENT_CALLS(X)
#undef X
};

#define METHOD_COUNT (sizeof methods / sizeof methods[0])

/* ---- routing ---- */

static const char *alternative_to(struct span path)
{
	static const struct {
		const char *path, *advice;
	} alternatives[] = {
		{KURRENT_PROJECTIONS, KURRENT_NO_PROJECTIONS},
		{KURRENT_OPERATIONS "Shutdown",
		 "stop the node with SIGTERM or `systemctl stop annald`"},
		{KURRENT_OPERATIONS "SetNodePriority",
		 "choose the leader with `annal cluster transfer`"},
		{"/event_store.client.users.",
		 "manage accounts with `annal user` and `annal token`"},
		{"/event_store.client.monitoring.",
		 "use `annal stats`, or /metrics for Prometheus"},
		{"/event_store.client.redaction.", "remove data with `annal erase`"},
		{"/kurrentdb.protocol.v2.indexes.",
		 "streams, categories, event types and tags are always indexed; read $ce-CATEGORY "
		 "or $et-TYPE, or filter $all"},
		{"/kurrentdb.protocol.registry.", "keep schemas in an external schema registry"},
		{"/kurrentdb.protocol.v2.registry.", "keep schemas in an external schema registry"},
	};

	for (size_t i = 0; i < sizeof alternatives / sizeof alternatives[0]; i++)
		if (span_begins_with(path, span_of_string(alternatives[i].path)))
			return alternatives[i].advice;
	return "use annal's CLI, its client libraries or its HTTP API";
}

static const struct grpc_method *route(struct grpc_call *call, struct span path)
{
	for (size_t i = 0; i < METHOD_COUNT; i++)
		if (span_equal_string(path, methods[i]->path))
			return methods[i];
	grpc_finish(call, GRPC_UNIMPLEMENTED, "annal does not implement %.*s: %s", (int)path.size,
		    path.size > 0 ? (const char *)path.data : "", alternative_to(path));
	return NULL;
}

const struct grpc_service kurrent_service = {.route = route, .fail = kurrent_fail};

const char *kurrent_consistency(const struct grpc_call *call)
{
	struct span wanted = grpc_header(call, "requires-leader");

	if (wanted.size == 5 && strncasecmp((const char *)wanted.data, "false", 5) == 0)
		return "local";
	return consistency_needs_barrier(grpc_node(call)) ? "linearizable" : "local";
}

/* ---- ServerFeatures ---- */

static void add_feature(struct buffer *list, const struct grpc_method *method)
{
	struct buffer path = {0}, features = {0};

	for (const char *at = method->path + 1; *at != '\0'; at++)
		buffer_append(&path, &(char){(char)tolower((unsigned char)*at)}, 1);
	for (const char *at = method->features; at != NULL && *at != '\0'; at += strspn(at, " ")) {
		proto_list_add_bytes(&features, span_of(at, strcspn(at, " ")));
		at += strcspn(at, " ");
	}
	size_t service_bytes = strcspn(method->path + 1, "/");

	ASSERT(path.size > service_bytes);
	kurrent_SupportedMethod supported = {
		.service_name = span_of(path.data, service_bytes),
		.method_name =
			span_of(path.data + service_bytes + 1, path.size - service_bytes - 1),
		.features = proto_list_of(&features),
	};

	proto_list_add(list, kurrent_SupportedMethod_fields, &supported);
	buffer_close(&path);
	buffer_close(&features);
}

static void list_features(struct grpc_call *call, struct span request)
{
	struct buffer list = {0};

	(void)request;
	for (size_t i = 0; i < METHOD_COUNT; i++)
		add_feature(&list, methods[i]);
	grpc_reply(call, kurrent_SupportedMethods_fields,
		   &(kurrent_SupportedMethods){
			   .methods = proto_list_of(&list),
			   .event_store_server_version = span_of_string(KURRENT_API_VERSION),
		   });
	buffer_close(&list);
}

const struct grpc_method kurrent_features = {
	.path = KURRENT_FEATURES "GetSupportedMethods",
	.flags = GRPC_PUBLIC,
	.message = list_features,
};
