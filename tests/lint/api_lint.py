#!/usr/bin/env python3
"""Checks that the API description agrees with the node and the clients, and that generated files are up to date.

Prints each difference, and exits with 1 if there is any. It reads sources only; `make check-openapi` tests a real node.
"""

import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "docs"))

import client_tables  # noqa: E402
from api import BLOCK, COMMON_PARAMETERS, Api  # noqa: E402
from api_description import (  # noqa: E402
    DESCRIPTION_PATH,
    ERRORS_H,
    REPLY_C,
    SOURCE_PATH,
    SourceError,
    description_file,
    read_statuses,
)
from method_table import METHODS_H  # noqa: E402

PROTOCOL = "docs/reference/protocol.md"
# The HTTP API has neither: only a node that is catching up may send `raw`, and `joined` is for MessagePack clients.
NOT_OVER_HTTP = {"raw", "joined"}
# Generated clients send every default. A write may declare one only if sending it never differs from leaving it out.
DEFAULTS_OF_WRITES = {"checkpoint_put.epoch"} | {
    f"group_{name}" for name in ("fetch.limit", "fetch.max_bytes", "fetch.wait_ms", "get.limit", "list.limit")
}
# Generators take any other format of an integer for 32 bits.
FORMATS = {"int32", "int64", "date-time", "uuid"}


def read(root, path):
    return (root / path).read_text(encoding="utf-8")


def differences(path, what, found, described):
    for name in sorted(set(found) - set(described)):
        yield f"{path}: {what} {name} is not in {SOURCE_PATH}"
    for name in sorted(set(described) - set(found)):
        yield f"{path}: {what} {name} of {SOURCE_PATH} is missing"


def check_parameters(root, api):
    """The method table has only the names of parameters, so each one needs a schema with its type."""
    for method, parameter, feature, _ in api.additions:
        if parameter is not None and parameter not in api.method_table[method].parameters:
            yield f"{METHODS_H}: the feature {feature} names {parameter}, which is not a parameter of {method}"
    for name, row in api.method_table.items():
        described = api.parameters(name).keys() - COMMON_PARAMETERS
        yield from differences(METHODS_H, f"{name}: parameter", set(row.parameters) - NOT_OVER_HTTP, described)


def any_of_lists(value):
    if isinstance(value, dict):
        if "anyOf" in value:
            yield value["anyOf"]
        value = list(value.values())
    if isinstance(value, list):
        for part in value:
            yield from any_of_lists(part)


def check_generated_clients(root, api):
    for name, method in api.methods.items():
        for parameter, schema in api.parameters(name).items():
            if method["x-write"] and "default" in schema and f"{name}.{parameter}" not in DEFAULTS_OF_WRITES:
                yield f"{SOURCE_PATH}: {name}: generated clients would always send the default of {parameter}"
            if "enum" in schema and "default" in schema:
                yield f"{SOURCE_PATH}: {name}: a generated Go client cannot compile the default of {parameter}"
    for parts in any_of_lists(api.description):
        kinds = [api.resolve(part).get("type") for part in parts]
        if "string" in kinds and ("object" in kinds or "array" in kinds):
            yield f"{SOURCE_PATH}: use oneOf for {kinds}, because generated TypeScript clients merge an anyOf"
    for name in sorted(set(re.findall(r'"format": "([^"]*)"', read(root, SOURCE_PATH))) - FORMATS):
        yield f"{SOURCE_PATH}: generated clients do not know the format {name}"


def check_errors(root, api):
    statuses = {code: str(status) for code, status in read_statuses(root).items()}
    yield from differences(ERRORS_H, "error", statuses, api.error_codes)
    described = api.statuses()
    for code in sorted(statuses.keys() | described.keys()):
        if statuses.get(code) != described.get(code):
            yield f"{REPLY_C}: {code} has status {statuses.get(code)}, not {described.get(code)}"


def check_clients(root, api):
    writes = {name for name, method in api.methods.items() if method["x-write"]}
    for path in client_tables.ERROR_ROWS:
        source = read(root, path)
        for name in sorted(set(map(client_tables.class_name, api.error_codes))):
            if not re.search(rf"\bclass {name}\b", source):
                yield f"{path}: the error class {name} is missing"
    public_codes = re.findall(r"^\tANNAL_(\w+),", read(root, "client/c/annal.h"), re.M)
    yield from differences("client/c/annal.h", "error", set(public_codes) & set(api.error_codes), api.error_codes)
    for path in sorted(root.glob("client/c/*.c")):
        forwardable = set(re.findall(r'wire_request_begin\([^,]*,\s*"(\w+)",[^;]*\btrue\);', read(root, path)))
        yield from differences(path.relative_to(root), "write method", forwardable, forwardable & writes)


def check_reference(root, api):
    page = read(root, PROTOCOL)
    blocks = [block[2] for block in BLOCK.finditer(page)]
    yield from differences(PROTOCOL, "generated block for", blocks, api.methods)
    if set(blocks) <= api.methods.keys() and api.with_tables(page) != page:
        yield f"{PROTOCOL}: the parameter tables differ from {SOURCE_PATH}: run `make docs`"


def check_generated_files(root, api):
    if read(root, DESCRIPTION_PATH) != description_file(api.description):
        yield f"{DESCRIPTION_PATH}: out of date: make any change in {SOURCE_PATH} instead, and run `make docs`"
    for path, text in client_tables.sources(api, root).items():
        if read(root, path) != text:
            yield f"{path.relative_to(root)}: a generated table is out of date: run `make docs`"


def findings(root):
    checks = (check_parameters, check_generated_clients, check_errors, check_clients, check_reference)
    try:
        api = Api(root)
        return [finding for check in (*checks, check_generated_files) for finding in check(root, api)]
    except SourceError as error:
        return [str(error)]


if __name__ == "__main__":
    sys.exit("\n".join(findings(ROOT)) or 0)
