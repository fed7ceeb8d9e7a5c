"""The default snapshot type of update(), which keeps the folds of one stream from loading each other's snapshots."""

from __future__ import annotations

import functools
import hashlib
from types import CodeType, FunctionType, MethodType
from typing import Any

PREFIX = "fold:"
DEPTH_MAX = 4  # of functions that wrap or capture other functions


def fold_type(fold: Any) -> str:
    """Return a type that depends on the fold's name, its code and the simple values that it captures."""
    return PREFIX + hashlib.sha256(_describe(fold, DEPTH_MAX).encode(errors="replace")).hexdigest()[:16]


def is_default(snapshot_type: str) -> bool:
    """The default of releases up to 0.3 is the empty string."""
    return not snapshot_type or snapshot_type.startswith(PREFIX)


def _describe(value: Any, depth: int) -> str:
    """Return a text that is the same in every process."""
    if value is None or isinstance(value, (str, bytes, int, float)):
        return repr(value)
    if isinstance(value, CodeType):
        return _describe_code(value)
    parts: list[Any] = []
    if isinstance(value, FunctionType):
        parts = [value.__qualname__, value.__code__, value.__defaults__, *(value.__kwdefaults__ or {}).items()]
        parts += map(_content, value.__closure__ or ())
    elif isinstance(value, MethodType):
        parts = [value.__func__, value.__self__]
    elif isinstance(value, functools.partial):
        parts = [value.func, *value.args, *value.keywords.items()]
    elif isinstance(value, tuple):
        parts = list(value)
    if parts and depth > 0:
        return "(" + ",".join(_describe(part, depth - 1) for part in parts) + ")"
    return (value if isinstance(value, type) else type(value)).__qualname__


def _content(cell: Any) -> Any:
    try:
        return cell.cell_contents
    except ValueError:  # the variable is not assigned yet
        return None


@functools.lru_cache(maxsize=256)
def _describe_code(code: CodeType) -> str:
    constants = [
        sorted(map(repr, one)) if isinstance(one, frozenset) else _describe(one, DEPTH_MAX) for one in code.co_consts
    ]
    return hashlib.sha256(code.co_code + ascii((code.co_names, constants)).encode()).hexdigest()
