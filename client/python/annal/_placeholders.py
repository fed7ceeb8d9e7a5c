"""Tries a mask or replacement on a copy of an event, to find data that the client's upcaster or codec would reject."""

import json
import re
from collections.abc import Mapping, Sequence
from typing import Any

from ._codecs import Upcast, from_bytes, to_bytes
from ._events import Event
from ._registry import Decoder, Envelope

# A quoted key, [] or a plain key. The node has already validated the path.
_STEP = re.compile(r'"(?:[^"\\]|\\.)*"|\[\]|[^.\["]+')


def _overwrite(value: Any, steps: Sequence[str], placeholder: Any) -> Any:
    if not steps:
        return placeholder
    if steps[0] == "[]":
        return [_overwrite(one, steps[1:], placeholder) for one in value] if isinstance(value, list) else value
    key = json.loads(steps[0]) if steps[0].startswith('"') else steps[0]
    if isinstance(value, dict) and key in value:
        return {**value, key: _overwrite(value[key], steps[1:], placeholder)}
    return value


def _masked(stored: bytes, field: str, mask: Mapping[str, Any]) -> bytes:
    for path, placeholder in mask.items():
        first, *steps = _STEP.findall(path)
        if first == field:
            stored = to_bytes(_overwrite(from_bytes(stored, "the event", field), steps, placeholder))
    return stored


def _accepts(decode: Upcast, event: Event, stored: bytes, metadata: bytes, mask: Mapping[str, Any] | None) -> bool:
    """`mask` is None for the event as it is now."""
    try:
        data = from_bytes(_masked(stored, "data", mask or {}), event, "data")
        if isinstance(decode, Decoder):
            metadata = _masked(metadata, "metadata", mask or {})
            decode(data, Envelope(event.stored_type, metadata, event.erased or mask is not None))
        else:
            decode(data)
    except Exception:
        return False
    return True


def breaks_decoding(decode: Upcast, event: Event, replacement: bytes, fields: Sequence[str]) -> bool:
    """Return whether an erasure makes the event undecodable, or fails to correct an earlier one that has."""
    if event.data_bytes and not (event.erased or _accepts(decode, event, event.data_bytes, event.metadata_bytes, None)):
        return False
    data, mask = (event.data_bytes, json.loads(replacement)) if "mask" in fields else (replacement, {})
    return bool(data) and not _accepts(decode, event, data, b"" if "metadata" in fields else event.metadata_bytes, mask)
