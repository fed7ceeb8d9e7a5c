/* What the protocol's methods mean for a session. The typed functions know this for their own method. */
#include "client/c/session.h"

#include <string.h>

/* The methods that take `consistency`. */
static const char *const reads[] = {"read_stream",   "read_all",       "read_event",
				    "load",          "stream_info",    "stream_list",
				    "category_list", "type_list",      "count",
				    "position_at",   "checkpoint_get", "checkpoint_list",
				    "snapshot_get",  "retention_get",  "erasure_status",
				    "erasure_list",  "user_list",      "token_list",
				    "digest",        "tag_list",       NULL};

/* These writes report their place in the log as `position`. Elsewhere, that key can be any number. */
static const char *const position_writes[] = {"append",
					      "stream_truncate",
					      "stream_delete",
					      "stream_undelete",
					      "stream_tombstone",
					      "retention_put",
					      "metadata_put",
					      "erase",
					      NULL};

static bool is_listed(const char *const *names, const char *method)
{
	while (*names != NULL && strcmp(*names, method) != 0)
		names++;
	return *names != NULL;
}

uint64_t session_position_for(const struct annal_client *client, const char *method)
{
	return is_listed(reads, method) ? client_session_position(client) : 0;
}

void session_observe_result(struct annal_client *client, const char *method, struct span result)
{
	uint64_t position = 0;
	const char *written = is_listed(position_writes, method) ? "position" : "log_position";
	const struct decode_field fields[] = {
		{is_listed(reads, method) ? "head" : written, DECODE_U64, &position}};

	if (DECODE_FIELDS(result, fields))
		client_observe(client, position);
}
