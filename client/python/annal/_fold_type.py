"""The default snapshot type of update(), which keeps the folds of one stream from loading each other's snapshots.

A function is described by its syntax tree, which is the same in every version of Python. Without its source, only the
bytecode is available.
"""

import __future__

import ast
import functools
import hashlib
import linecache
from collections.abc import Callable, Iterator, Mapping
from types import CodeType, FunctionType, MethodType
from typing import Any

PREFIX = "fold:"
DEPTH_MAX = 4  # of functions that wrap or capture other functions
LINE_MARK = 1_000_000  # added to the line numbers of one function, to find its code in a compiled module
WITHOUT_EFFECT = ("annotation", "returns", "type_comment", "type_params", "decorator_list", "kind")  # fields of nodes


def fold_type(fold: Any, prefix: str = PREFIX, upcasters: str = "") -> str:
    """Return a type that depends on the fold's name, its code and the simple values that it captures. The other
    arguments describe the fold's input, and come from prefix_for() and describe_upcasters()."""
    return prefix + _digest(_describe(fold, DEPTH_MAX, _describe_source) + upcasters)


def prefix_for(current_names: Mapping[str, str]) -> str:
    """Return the start of every default type in a client that gives these current names to former ones."""
    return f"renamed:{_digest(ascii(sorted(current_names.items())))}:" if current_names else PREFIX


def describe_upcasters(upcasters: Mapping[str, Any]) -> str:
    return "".join(f"{name!r}:{_describe(upcasters[name], DEPTH_MAX, _describe_source)}" for name in sorted(upcasters))


def bytecode_fold_type(fold: Any) -> str:
    """Return the fold's type as a hash of its bytecode, which some stored snapshots have."""
    return PREFIX + _digest(_describe(fold, DEPTH_MAX, _describe_code))


def _digest(description: str) -> str:
    return hashlib.sha256(description.encode(errors="replace")).hexdigest()[:16]


def is_default(snapshot_type: str, prefix: str) -> bool:
    """A stored snapshot without a type counts as a default of a client that renames no event types."""
    return (snapshot_type or PREFIX).startswith(prefix)


def _describe(value: Any, depth: int, describe_code: Callable[[CodeType], str]) -> str:
    """Return a text that is the same in every process."""
    if value is None or isinstance(value, (str, bytes, int, float)):
        return repr(value)
    if isinstance(value, CodeType):
        return describe_code(value)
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
        return "(" + ",".join(_describe(part, depth - 1, describe_code) for part in parts) + ")"
    return (value if isinstance(value, type) else type(value)).__qualname__


def _content(cell: Any) -> Any:
    try:
        return cell.cell_contents
    except ValueError:  # the variable is not assigned yet
        return None


@functools.lru_cache(maxsize=256)
def _describe_code(code: CodeType) -> str:
    constants = [
        sorted(map(repr, one)) if isinstance(one, frozenset) else _describe(one, DEPTH_MAX, _describe_code)
        for one in code.co_consts
    ]
    return hashlib.sha256(code.co_code + ascii((code.co_names, constants)).encode()).hexdigest()


def _describe_source(code: CodeType) -> str:
    return _describe_in_file(code, code.co_filename)  # code objects from different files can be equal


@functools.lru_cache(maxsize=256)
def _describe_in_file(code: CodeType, path: str) -> str:
    """Describe the function in the file that compiles to `code`. There is none if the file has changed since."""
    bytecode = _describe_code(code)
    try:
        module = ast.parse("".join(linecache.getlines(path)))
        for node in ast.walk(module):
            if isinstance(node, (ast.FunctionDef, ast.Lambda)) and _first_line(node) == code.co_firstlineno:
                ast.increment_lineno(node, LINE_MARK)  # a line can have several lambdas
                compiled = compile(
                    module, path, "exec", code.co_flags & __future__.annotations.compiler_flag, dont_inherit=True
                )
                ast.increment_lineno(node, -LINE_MARK)
                marked = (one for one in _nested(compiled) if one.co_firstlineno == code.co_firstlineno + LINE_MARK)
                if any(_describe_code(one) == bytecode for one in marked):
                    return _describe_syntax(node)
    except SyntaxError, ValueError, RecursionError:
        pass
    return bytecode


def _first_line(function: ast.FunctionDef | ast.Lambda) -> int:
    return min(int(node.lineno) for node in (function, *getattr(function, "decorator_list", ())))


def _nested(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _nested(constant)


def _describe_syntax(node: Any) -> str:
    """Unlike ast.dump(), leave out empty fields, because new versions of Python add fields."""
    if isinstance(node, list):
        return "[" + ",".join(map(_describe_syntax, node)) + "]"
    if not isinstance(node, ast.AST):
        return ascii(node)
    if isinstance(node, ast.JoinedStr):  # some versions add empty strings to an f-string
        return "f" + _describe_syntax([part for part in node.values if getattr(part, "value", None) != ""])
    fields = [field for field in ast.iter_fields(node) if field[0] not in WITHOUT_EFFECT and field[1] not in (None, [])]
    return type(node).__name__ + "(" + ",".join(f"{name}={_describe_syntax(value)}" for name, value in fields) + ")"
