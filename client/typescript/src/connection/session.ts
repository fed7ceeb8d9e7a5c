/** What the protocol's methods mean for a session, in which reads include the client's earlier writes. */

/** The methods that take `consistency`. */
export const READS = new Set([
  ...["read_stream", "read_all", "read_event", "load", "stream_info", "stream_list", "category_list", "type_list"],
  ...["count", "position_at", "checkpoint_get", "checkpoint_list", "snapshot_get", "retention_get"],
  ...["erasure_status", "erasure_list", "user_list", "token_list", "digest", "tag_list"],
]);

/** These writes report their place in the log as `position`. Elsewhere, that key can be any number. */
const POSITION_WRITES = new Set([
  ...["append", "stream_truncate", "stream_delete", "stream_undelete", "stream_tombstone"],
  ...["retention_put", "metadata_put", "erase"],
]);

/** Returns the position that a node must have reached to include a write, if the result has one. */
export function writtenPosition(method: string, result: Record<string, unknown>): unknown {
  return POSITION_WRITES.has(method) ? result.position : result.log_position;
}
