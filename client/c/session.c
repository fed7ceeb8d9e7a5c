/* What the protocol's methods mean for a session. The typed functions know this for their own method. */
#include "client/c/session.h"

#include <string.h>

/* clang-format off */
/* The methods that take `consistency`. */
/* Generated from methods.h by `make docs`. */
static const char *const reads[] = {
	"category_list",
	"checkpoint_get",
	"checkpoint_list",
	"count",
	"digest",
	"erasure_list",
	"erasure_status",
	"load",
	"position_at",
	"read_all",
	"read_event",
	"read_stream",
	"retention_get",
	"snapshot_get",
	"stream_info",
	"stream_list",
	"tag_digest",
	"tag_list",
	"timer_list",
	"token_list",
	"type_list",
	"user_list",
	NULL,
};

/* These writes report their place in the log as `position`. Elsewhere, that key can be any number. */
/* Generated from methods.h by `make docs`. */
static const char *const position_writes[] = {
	"append",
	"erase",
	"metadata_put",
	"retention_put",
	"stream_delete",
	"stream_tombstone",
	"stream_truncate",
	"stream_undelete",
	NULL,
};
/* clang-format on */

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

/* A handler's reads must include the events that it has fetched. */
static void observe_events(struct annal_client *client, struct span result)
{
	struct span events = {0}, event;
	const struct decode_field fields[] = {{"events", DECODE_RAW, &events}};
	uint32_t count;
	uint64_t position;

	if (!DECODE_FIELDS(result, fields))
		return;
	struct mp_reader reader = mp_reader_of(events);

	if (!mp_read_array(&reader, &count))
		return;
	while (mp_read_raw(&reader, &event)) {
		struct mp_reader parts = mp_reader_of(event);

		if (mp_read_array(&parts, &count) && mp_read_u64(&parts, &position))
			client_observe(client, position);
	}
}

void session_observe_result(struct annal_client *client, const char *method, struct span result)
{
	uint64_t position = 0;
	const char *written = is_listed(position_writes, method) ? "position" : "log_position";
	const struct decode_field fields[] = {
		{is_listed(reads, method) ? "head" : written, DECODE_U64, &position}};

	if (DECODE_FIELDS(result, fields))
		client_observe(client, position);
	if (strcmp(method, "group_fetch") == 0)
		observe_events(client, result);
}
