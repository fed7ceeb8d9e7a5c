#include "node/request/needs_level.h"

#include "base/format/feature_level.h"
#include "node/core/core.h"
#include "node/request/methods.h"
#include <stdio.h>

/* The method table: each method is followed by its features. */
static const struct row {
	const char *method, *feature;
	uint32_t level;
	const char *const *arguments;
} rows[] = {
#define X(name, ...)               {.method = name},
#define SINCE(feature, level, ...) {NULL, feature, level, (const char *const[]){__VA_ARGS__, NULL}},
	METHODS_AND_FEATURES(X, SINCE){.method = ""}};
#define ROW_COUNT (sizeof rows / sizeof rows[0])

/*
 * The features that need no level above LEVEL_LOWEST. The clients of release 1.3 reject a call unless `hello` names its feature.
 * That release lacks only `timers`, which says that this node fires them when it leads.
 */
static const char *const base_features[] = {"strict",
					    "account_stats",
					    "advance",
					    "alias",
					    "at_end",
					    "backup_follow",
					    "backup_read",
					    "checkpoint_wait",
					    "claim",
					    "claim_status",
					    "created",
					    "delay_ms",
					    "echo",
					    "erase",
					    "erase_checks",
					    "erase_mask",
					    "expected_stream_version",
					    "first_version",
					    "groups",
					    "include_masked",
					    "joined",
					    "keep",
					    "last_event",
					    "life",
					    "limit_put",
					    "live",
					    "metadata",
					    "metadata_delete",
					    "metadata_if_revision",
					    "on_duplicate",
					    "positions",
					    "retention",
					    "retention_own",
					    "stopped",
					    "subscribe_from",
					    "subscribe_life",
					    "subscribe_marks",
					    "tag_add",
					    "tag_keep",
					    "text",
					    "timers",
					    "to",
					    "truncate_before",
					    "unverified_from",
					    "unwritten",
					    "users",
					    "widen"};
#define BASE_FEATURE_COUNT (sizeof base_features / sizeof base_features[0])

/* The level counts once it is applied here: one that is only proposed may be taken back. */
#define WHEN                                                                                       \
	"level %u, but the cluster is at level %u: the level is raised once all nodes run a "      \
	"version that supports it and no node holds it back with max-feature-level"

/*
 * Asks the client to retry if this node's level may be out of date: after a restart or during catch-up, the command that raised
 * the level may not be applied yet. A follower can also apply it before the leader that proposed it. Returns true if it has responded.
 */
static bool defer_while_behind(struct request *request, uint32_t level)
{
	const struct replica_status *status = node_replica_status(request->node);
	bool is_replaying =
		!status->has_applied_term &&
		(status->applied_index < status->last_index || status->applied_index == 0);
	const char *reason = status->joining ? NODE_FORMING_REASON : NULL;

	if (status->removed || status->leader_id == 0)
		request_answer_retry(request, STATUS_NO_LEADER,
				     status->removed ? NODE_REMOVED_REASON : reason,
				     "the request was not executed: this node cannot determine the "
				     "cluster's feature level until a leader is elected");
	else if (status->state != REPLICA_RUNNING || status->joining || is_replaying ||
		 status->level >= level)
		request_answer_retry(request, STATUS_OVERLOADED, "catching_up",
				     "the request was not executed: this node cannot determine the "
				     "cluster's feature level until it has caught up");
	else
		return false;
	return true;
}

/* Responds that an argument, or the method if `name` is NULL, requires the level. Returns false. */
static bool refuse_level(struct request *request, const char *name, uint32_t level)
{
	const char *method = request->method->name;
	uint32_t now = store_level(request->node->store);
	char message[256];

	if (defer_while_behind(request, level))
		return false;
	if (name != NULL) {
		request_answer_invalid(request, name, "%s requires " WHEN, name, level, now);
		return false;
	}
	snprintf(message, sizeof message, "'%s' requires " WHEN, method, level, now);
	request_answer_error_about(request, STATUS_UNKNOWN_METHOD, message, "method",
				   span_of_string(method));
	return false;
}

bool request_check_level(struct request *request, const char *name, uint32_t level)
{
	return store_level(request->node->store) >= level || refuse_level(request, name, level);
}

bool request_check_levels(struct request *request)
{
	uint32_t now = store_level(request->node->store);
	const struct row *row = rows;

	if (now >= LEVEL_HIGHEST)
		return true;
	while (row->method == NULL || strcmp(row->method, request->method->name) != 0)
		row++;
	while ((++row)->feature != NULL) {
		if (row->level > now && row->arguments[0] == NULL)
			return refuse_level(request, NULL, row->level);
		for (const char *const *name = row->arguments; row->level > now && *name != NULL;
		     name++)
			if (arguments_given(&request->arguments, *name))
				return refuse_level(request, *name, row->level);
	}
	return true;
}

void features_write(struct buffer *into)
{
	const char *names[BASE_FEATURE_COUNT + ROW_COUNT];
	uint32_t count = BASE_FEATURE_COUNT;

	memcpy(names, base_features, sizeof base_features);
	for (size_t i = 0; i < ROW_COUNT; i++) {
		bool is_new = rows[i].feature != NULL;

		for (uint32_t j = 0; is_new && j < count; j++)
			is_new = strcmp(names[j], rows[i].feature) != 0;
		if (is_new)
			names[count++] = rows[i].feature;
	}
	mp_put_array(into, "features", count);
	for (uint32_t i = 0; i < count; i++)
		mp_write_string(into, names[i]);
}
