/* The methods `compact` and `compact_status`. Both concern only the node that receives them (storage/compaction.h). */
#include "node/core/core.h"
#include "node/request/methods.h"
#include "raft/disk_watch.h"
#include "storage/compaction.h"

#define ROOM_BYTES_MIN (16 * MIB) /* for the flushes that continue during the copy */

static const char *const state_names[] = {
	[COMPACTION_IDLE] = "idle",
	[COMPACTION_WAITING] = "waiting",
	[COMPACTION_COLLECTING] = "collecting",
	[COMPACTION_COPYING] = "copying",
	[COMPACTION_CLEANING] = "cleaning",
	[COMPACTION_DONE] = "done",
	[COMPACTION_FAILED] = "failed",
	[COMPACTION_CANCELED] = "canceled",
};

/*
 * The copy may use the reserve below disk-free-bytes, because a full disk is the usual reason to compact. It stops well above
 * the point at which the node rejects all writes.
 */
static uint64_t room_to_keep(const struct node *node)
{
	uint64_t room = disk_watch_last_bytes(node->settings.disk_free_bytes) * 5 / 4;

	return room > ROOM_BYTES_MIN ? room : ROOM_BYTES_MIN;
}

void method_compact_status(struct request *request)
{
	struct compaction_status status;
	struct buffer result;

	compaction_get_status(flusher_compaction(request->node->flusher), &status);
	bool has_failed = status.state == COMPACTION_FAILED;

	buffer_init(&result);
	mp_write_map(&result, has_failed ? 7 : 6);
	mp_put_u64(&result, "node_id", request->node->settings.node_id);
	mp_put_string(&result, "state", state_names[status.state]);
	mp_put_u64(&result, "done_bytes", status.done_bytes);
	mp_put_u64(&result, "total_bytes", status.total_bytes);
	mp_put_u64(&result, "before_bytes", status.before_bytes);
	mp_put_u64(&result, "after_bytes", status.after_bytes);
	if (has_failed)
		mp_put_string(&result, "error", status.error.message);
	request_answer_result(request, buffer_span(&result));
	buffer_close(&result);
	request_release(request);
}

void method_compact(struct request *request)
{
	struct node *node = request->node;
	bool cancel = false;

	if (!request_arg_bool(request, "cancel", &cancel)) {
		request_release(request);
		return;
	}
	if (cancel)
		compaction_cancel(flusher_compaction(node->flusher));
	else
		flusher_compact(node->flusher, room_to_keep(node));
	method_compact_status(request);
}
