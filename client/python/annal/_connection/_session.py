"""What the protocol's methods mean for a session, in which reads include the client's earlier writes."""

from typing import Any

# The methods that take `consistency`.
# Generated from methods.h by `make docs`.
READS = {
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
}
# These writes report their place in the log as `position`. Elsewhere, that key can be any number.
# Generated from methods.h by `make docs`.
POSITION_WRITES = {
    "append",
    "erase",
    "metadata_put",
    "retention_put",
    "stream_delete",
    "stream_tombstone",
    "stream_truncate",
    "stream_undelete",
}


def written_position(method: str, result: dict[str, Any]) -> Any:
    """Return the position that a node must have reached to include a write, or None."""
    return result.get("position" if method in POSITION_WRITES else "log_position")
