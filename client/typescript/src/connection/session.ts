/** What the protocol's methods mean for a session, in which reads include the client's earlier writes. */

/** The methods that take `consistency`. */
// Generated from methods.h by `make docs`.
export const READS = new Set([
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
]);

/** These writes report their place in the log as `position`. Elsewhere, that key can be any number. */
// Generated from methods.h by `make docs`.
const POSITION_WRITES = new Set([
  "append",
  "erase",
  "metadata_put",
  "retention_put",
  "stream_delete",
  "stream_tombstone",
  "stream_truncate",
  "stream_undelete",
]);

/** Returns the position that a node must have reached to include a write, if the result has one. */
export function writtenPosition(method: string, result: Record<string, unknown>): unknown {
  return POSITION_WRITES.has(method) ? result.position : result.log_position;
}
