"""Parameters and answers of the protocol as JSON: bytes are {"hex": …}, or {"zeros": length}."""

from __future__ import annotations

from typing import Any


def to_json(value: Any) -> Any:
    if isinstance(value, bytes):
        return {"zeros": len(value)} if len(value) > 100 and not any(value) else {"hex": value.hex()}
    if isinstance(value, (list, tuple)):
        return [to_json(part) for part in value]
    if isinstance(value, dict):
        return {str(name): to_json(part) for name, part in value.items()}
    return value


def from_json(value: Any) -> Any:
    if isinstance(value, list):
        return [from_json(part) for part in value]
    if not isinstance(value, dict):
        return value
    if list(value) == ["hex"]:
        return bytes.fromhex(value["hex"])
    if list(value) == ["zeros"]:
        return bytes(value["zeros"])
    return {name: from_json(part) for name, part in value.items()}
