"""What the protocol's methods mean for a session, in which reads include the client's earlier writes."""

from __future__ import annotations

from typing import Any

# The methods that take `consistency`.
READS = frozenset(
    "read_stream read_all read_event load stream_info stream_list category_list type_list count position_at"
    " checkpoint_get checkpoint_list snapshot_get retention_get erasure_status erasure_list user_list token_list"
    " digest tag_list".split()
)
# These writes report their place in the log as `position`. Elsewhere, that key can be any number.
POSITION_WRITES = frozenset(
    "append stream_truncate stream_delete stream_undelete stream_tombstone retention_put metadata_put erase".split()
)


def written_position(method: str, result: dict[str, Any]) -> Any:
    """Return the position that a node must have reached to include a write, or None."""
    return result.get("position" if method in POSITION_WRITES else "log_position")
