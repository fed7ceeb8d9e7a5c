"""Reads the audit log, which nodes write in the background."""

from annal_rpc import REQUEST_SECONDS, RpcError


def latest_audit_entries(source):
    """Returns the entries of a node or connection, newest first. The stream does not exist until an entry commits."""
    params = {"stream": "$audit", "direction": "backward", "limit": 500, "timeout_ms": REQUEST_SECONDS * 1000}
    try:
        return source.call("read_stream", params)["events"]
    except RpcError as error:
        if error.code != "STREAM_NOT_FOUND":
            raise
        return []
