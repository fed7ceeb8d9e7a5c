#!/usr/bin/env python3
"""Makes Client, in annal/_client_blocking.py, out of AsyncClient in annal/_client.py: the same names, types and
docstrings, each method a line. `generate.py --check` exits with 1 when the file is not what it would write."""

import ast
import os
import subprocess
import sys
from collections.abc import Iterator

HERE = os.path.dirname(os.path.abspath(__file__))
# AsyncClient, and the base classes that have public methods.
SOURCES = ("_client.py", "_group_calls.py", "_lifecycle_calls.py")
TARGET = os.path.join(HERE, "annal", "_client_blocking.py")

HEAD = '''"""Client, the blocking counterpart of AsyncClient. Generated from _client.py by generate.py."""

import os
'''
CLASS = '''

class Client:
    """
    A blocking client that is safe to share between threads. It opens connections on demand.

    {more}
    """

    def __init__(self, url: str | None = None, *, upcast: Mapping[str, Upcast] = frozendict(), types: EventTypes = (),
                 metadata: MetadataHook | None = None, renamed: Mapping[str, Renamed] = frozendict(),
                 strict_types: bool | Names | None = None, tags: DeclaredTags = frozendict(),
                 tracing: bool = False) -> None:
        """{init}"""
        self._client = AsyncClient(url, upcast=upcast, types=types, metadata=metadata, renamed=renamed,
                                   strict_types=strict_types, tags=tags, tracing=tracing, _io=BlockingIo)

    def __enter__(self) -> Client:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()
'''


type Function = ast.FunctionDef | ast.AsyncFunctionDef


def doc_of(part: Function | ast.ClassDef) -> str:
    return ast.get_docstring(part, clean=False) or ""


def arguments(function: Function) -> str:
    """As they are passed on."""
    given = [one.arg for one in function.args.args[1:]]
    given += ["*" + function.args.vararg.arg] if function.args.vararg else []
    return ", ".join(given + [f"{one.arg}={one.arg}" for one in function.args.kwonlyargs])


def method(function: Function) -> str:
    signature = ast.unparse(function.args)
    assert function.returns is not None
    returns = ast.unparse(function.returns).replace("AsyncIterator", "Iterator")
    signature = signature.replace("MaybeAwaitable[Made]", "Made")
    call = f"self._client.{function.name}({arguments(function)})"
    decorators = [f"    @{ast.unparse(one)}" for one in function.decorator_list]
    if decorators:
        call = f"self._client.{function.name}"
    elif function.name == "read":
        passed = arguments(function).replace(" marks=marks,", "")
        call = f"(event for page in iterate(self._client._pages({passed})) for event in page)"
    elif "Iterator" in returns:
        call = f"iterate({call})"
    elif isinstance(function, ast.AsyncFunctionDef):
        call = f"run({call})"
    generic = f"[{', '.join(map(ast.unparse, function.type_params))}]" if function.type_params else ""
    lines = [*decorators, f"    def {function.name}{generic}({signature}) -> {returns}:"]
    doc = doc_of(function)
    lines += [f'        """{doc}"""'] if doc else []
    return "\n".join([*lines, f"        {'' if returns == 'None' else 'return '}{call}"])


def public_methods(client: ast.ClassDef) -> Iterator[Function]:
    for part in client.body:
        if isinstance(part, (ast.FunctionDef, ast.AsyncFunctionDef)) and not part.name.startswith("_"):
            yield part


def generate() -> str:
    parts: list[ast.stmt] = []
    for source in SOURCES:
        with open(os.path.join(HERE, "annal", source), encoding="utf-8") as file:
            parts += ast.parse(file.read()).body
    classes = [part for part in parts if isinstance(part, ast.ClassDef)]
    client = classes[0]
    init = next(part for part in client.body if isinstance(part, ast.FunctionDef) and part.name == "__init__")
    more = doc_of(client).strip().split("\n\n", 1)[1].strip()
    imports = [ast.unparse(part) for part in parts if isinstance(part, ast.ImportFrom)]
    imports += ["from collections.abc import Iterator", "from ._connection._blocking import BlockingIo, iterate, run"]
    imports += ["from ._client import AsyncClient, Consistency, Handler, Made, MetadataHook"]
    text = HEAD + "\n".join(imports) + CLASS.format(more=more, init=doc_of(init))
    return text + "\n" + "\n\n".join(method(function) for one in classes for function in public_methods(one)) + "\n"


def ruff(*command: str, text: str) -> str:
    done = subprocess.run(
        [os.environ.get("RUFF", "ruff"), *command, "--stdin-filename", TARGET, "-"],
        input=text,
        stdout=subprocess.PIPE,
        text=True,
        check=True,
        cwd=HERE,
    )
    return done.stdout


def main() -> None:
    text = ruff("check", "--fix", "--quiet", "--select", "I,F401", text=generate())
    text = ruff("format", "--quiet", text=text)
    if sys.argv[1:] == ["--check"]:
        with open(TARGET, encoding="utf-8") as file:
            sys.exit(0 if file.read() == text else f"{TARGET} is not what generate.py makes of _client.py: run it")
    with open(TARGET, "w", encoding="utf-8") as file:
        file.write(text)


if __name__ == "__main__":
    main()
