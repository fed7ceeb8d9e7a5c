#!/usr/bin/env python3
"""Checks that node/http/openapi.json agrees with the node's tables, the clients' tables and the protocol reference.

Prints each difference, and exits with 1 if there is any. It reads sources only; `make check-openapi` tests a real node.
"""

import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "docs"))

import client_tables  # noqa: E402
from api import BLOCK, DESCRIPTION_PATH, METHODS_H, Api  # noqa: E402

PROTOCOL = "docs/reference/protocol.md"
# The HTTP API has neither: only a node that is catching up may send `raw`, and `joined` is for MessagePack clients.
NOT_OVER_HTTP = {"raw", "joined"}
# They are rejected on a stopping node, like writes, but change nothing in the cluster.
BEGIN_WITHOUT_WRITING = {"checkpoint_wait", "backup", "compact"}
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
        yield f"{path}: {what} {name} is not in {DESCRIPTION_PATH}"
    for name in sorted(set(described) - set(found)):
        yield f"{path}: {what} {name} of {DESCRIPTION_PATH} is missing"


def method_table(root):
    """Returns the grant, flags and parameters of each public method."""
    text = read(root, METHODS_H).replace("\\\n", " ")
    append_names = re.search(r"#define APPEND_ARGUMENT_NAMES(.*)", text)[1]
    table = re.search(r"#define METHODS_AND_FEATURES(.*)", text)[1].replace("APPEND_ARGUMENT_NAMES", append_names)
    return {
        name: (None if needs == "NOTHING" else needs.lower(), flags, re.findall(r'"(\w+)"', parameters))
        for name, needs, flags, parameters in re.findall(r'X\("(\w+)",\s*\w+,\s*NEEDS_(\w+),([^,]*),([^)]*)\)', table)
    }


def check_methods(root, api):
    table = method_table(root)
    yield from differences(METHODS_H, "method", table, api.methods)
    for method, parameter, feature, _ in api.additions:
        if parameter is not None and parameter not in table[method][2]:
            yield f"{METHODS_H}: the feature {feature} names {parameter}, which is not a parameter of {method}"
    for name in sorted(table.keys() & api.methods.keys()):
        grant, flags, parameters = table[name]
        writes = "METHOD_BEGINS" in flags and "METHOD_READS" not in flags and name not in BEGIN_WITHOUT_WRITING
        parameters = {*parameters, "timeout_ms", *["forward"] * writes} - NOT_OVER_HTTP
        yield from differences(METHODS_H, f"{name}: parameter", parameters, api.parameters(name))
        for key, value in (("x-grant", grant), ("x-write", writes)):
            if api.methods[name][key] != value:
                yield f"{METHODS_H}: {name}: {key} in {DESCRIPTION_PATH} must be {value}"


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
                yield f"{DESCRIPTION_PATH}: {name}: generated clients would always send the default of {parameter}"
            if "enum" in schema and "default" in schema:
                yield f"{DESCRIPTION_PATH}: {name}: a generated Go client cannot compile the default of {parameter}"
    for parts in any_of_lists(api.description):
        kinds = [api.resolve(part).get("type") for part in parts]
        if "string" in kinds and ("object" in kinds or "array" in kinds):
            yield f"{DESCRIPTION_PATH}: use oneOf for {kinds}, because generated TypeScript clients merge an anyOf"
    for name in sorted(set(re.findall(r'"format": "([^"]*)"', read(root, DESCRIPTION_PATH))) - FORMATS):
        yield f"{DESCRIPTION_PATH}: generated clients do not know the format {name}"


def check_errors(root, api):
    codes = re.findall(r'\bX\(([A-Z_]+),[\s\\]*"', read(root, "base/format/status_code.h"))
    yield from differences("base/format/status_code.h", "error", codes, api.error_codes)
    given = re.findall(r"\[STATUS_(\w+)\] = (\d+)", read(root, "node/http/reply.c"))
    statuses = dict.fromkeys(codes, "400") | dict(given)
    described = api.statuses()
    for code in sorted(statuses.keys() | described.keys()):
        if statuses.get(code) != described.get(code):
            yield f"node/http/reply.c: {code} has status {statuses.get(code)}, not {described.get(code)}"
    for path, item in api.description["paths"].items():
        if "post" in item:
            expected = {"200", "400", "default", *(statuses.get(code, code) for code in item["post"]["x-errors"])}
            yield from differences("node/http/reply.c", f"{path}: status", expected, item["post"]["responses"])


def check_clients(root, api):
    writes = {name for name, method in api.methods.items() if method["x-write"]}
    for path in client_tables.ROWS:
        source = read(root, path)
        if client_tables.with_table(api, path, source) != source:
            yield f"{path}: the error table differs from {DESCRIPTION_PATH}: run `make docs`"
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
        yield f"{PROTOCOL}: the parameter tables differ from {DESCRIPTION_PATH}: run `make docs`"


def findings(root):
    api = Api(root)
    checks = (check_methods, check_generated_clients, check_errors, check_clients, check_reference)
    return [finding for check in checks for finding in check(root, api)]


if __name__ == "__main__":
    sys.exit("\n".join(findings(ROOT)) or 0)
