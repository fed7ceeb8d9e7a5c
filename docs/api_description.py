"""Builds the API description, node/http/openapi.json, from openapi_source.json and the node's tables.

The source is an OpenAPI document with an additional key, `methods`, whose entries become operations. It leaves out
what the node's tables determine: a method's grant, whether it writes, its common parameters and its HTTP statuses.
The result is committed, so that annald builds without running this code.
"""

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from typing import Any

from method_table import METHODS_H, Method, read_methods

Schema = dict[str, Any]

SOURCE_PATH = "node/http/openapi_source.json"
DESCRIPTION_PATH = "node/http/openapi.json"
ERRORS_H = "base/format/status_code.h"
REPLY_C = "node/http/reply.c"


class SourceError(Exception):
    """The source does not fit the node's tables. The message names the file to change."""


@dataclass(frozen=True)
class Entry:
    """An entry of `methods` in the source. The parameters of `read_all` are in the schema ReadAllRequest."""

    # The method's group in the reference.
    tag: str
    summary: str
    description: str | None = None
    # Conditions for access that the method table does not express.
    grant_details: str | None = None
    # False for a method that only the MessagePack protocol has.
    http: bool = True
    # False for a method that has METHOD_BEGINS like a write, but never needs the leader.
    write: bool = True
    # The error codes besides `x-common-errors`, and besides NOT_LEADER, which every write has.
    errors: Sequence[str] = ()
    # True if the request needs a body although no single parameter is required.
    body_required: bool = False
    # The name of the result's schema, if it is not named after the method like ReadAllResult.
    result: str | None = None
    # Parameters that succeed when `make check-openapi` sends the examples in the order of the entries.
    example: Schema | None = None


def read_statuses(root: Path) -> dict[str, int]:
    """Returns the HTTP status that the node sends for each error code."""
    codes = re.findall(r'\bX\(([A-Z_]+),[\s\\]*"', (root / ERRORS_H).read_text(encoding="utf-8"))
    listed = re.findall(r"\[STATUS_(\w+)\] = (\d+)", (root / REPLY_C).read_text(encoding="utf-8"))
    return dict.fromkeys(codes, HTTPStatus.BAD_REQUEST.value) | {code: int(status) for code, status in listed}


def without_none(fields: Schema) -> Schema:
    return {key: value for key, value in fields.items() if value is not None}


def grant_details(row: Method, entry: Entry) -> str | None:
    if "METHOD_OF_ALL" not in row.flags:
        return entry.grant_details
    of_all = "The grant must cover all streams." if row.grant == "read" else "The grant `read:*` is also required."
    return f"{of_all} {entry.grant_details}" if entry.grant_details else of_all


class Builder:
    def __init__(self, components: Schema, statuses: dict[str, int]) -> None:
        self.components, self.statuses = components, statuses

    def reference(self, kind: str, name: str) -> Schema:
        if name not in self.components[kind]:
            raise SourceError(f"{SOURCE_PATH}: components.{kind} lacks {name}")
        return {"$ref": f"#/components/{kind}/{name}"}

    def error_responses(self, errors: Sequence[str]) -> Schema:
        """Returns the shared responses for these error codes. Each is named after its status, such as NotFound."""
        if unknown := [code for code in errors if code not in self.statuses]:
            raise SourceError(f"{SOURCE_PATH}: {ERRORS_H} lacks the error {', '.join(unknown)}")
        statuses = sorted({HTTPStatus.BAD_REQUEST.value, *(self.statuses[code] for code in errors)})
        names = {str(status): HTTPStatus(status).phrase.replace(" ", "") for status in statuses}
        return {key: self.reference("responses", name) for key, name in (names | {"default": "CommonError"}).items()}

    def add_common_parameters(self, request: Schema, row: Method, writes: bool) -> None:
        if "consistency" in row.parameters:
            request["properties"]["consistency"] = self.reference("schemas", "Consistency")
        if writes:
            request["properties"]["forward"] = self.reference("schemas", "Forward")
        request["properties"]["timeout_ms"] = self.reference("schemas", "Timeout")

    def operation(self, name: str, row: Method, entry: Entry) -> Schema:
        """Returns the method's operation, and completes its request schema in the components."""
        writes = entry.write and "METHOD_BEGINS" in row.flags and "METHOD_READS" not in row.flags
        errors = [*entry.errors, "NOT_LEADER"] if writes else list(entry.errors)
        title = name.title().replace("_", "")
        body = without_none({"schema": self.reference("schemas", f"{title}Request"), "example": entry.example})
        request = self.components["schemas"][f"{title}Request"]
        self.add_common_parameters(request, row, writes)
        result = {"schema": self.reference("schemas", entry.result or f"{title}Result")}
        return {
            "operationId": name,
            "tags": [entry.tag],
            **without_none({"summary": entry.summary, "description": entry.description}),
            "x-grant": row.grant,
            **without_none({"x-grant-details": grant_details(row, entry)}),
            "x-write": writes,
            "x-errors": errors,
            "requestBody": {
                "required": entry.body_required or "required" in request,
                "content": {"application/json": body},
            },
            "responses": {
                "200": {"description": "Success.", "content": {"application/json": result}},
                **(self.error_responses(errors) if entry.http else {}),
            },
        }


def build_description(root: Path) -> Schema:
    """Returns the complete OpenAPI document. Raises SourceError if it cannot be built."""
    source: Schema = json.loads((root / SOURCE_PATH).read_text(encoding="utf-8"))
    entries, other_paths, components = source.pop("methods"), source.pop("paths"), source.pop("components")
    rows = read_methods(root)
    if unmatched := sorted(rows.keys() ^ entries.keys()):
        raise SourceError(f"{SOURCE_PATH}: {', '.join(unmatched)} must be both in `methods` and in {METHODS_H}")
    builder = Builder(components, read_statuses(root))
    paths, protocol_methods = {}, {}
    for name, fields in entries.items():
        try:
            entry = Entry(**fields)
        except TypeError as error:
            raise SourceError(f"{SOURCE_PATH}: {name}: {error}") from error
        operation = builder.operation(name, rows[name], entry)
        if entry.http:
            paths[f"/v1/{name}"] = {"post": operation}
        else:
            protocol_methods[name] = operation
    return source | {"paths": paths | other_paths, "x-protocol-methods": protocol_methods, "components": components}


def description_file(description: Schema) -> str:
    """Returns the text of openapi.json. Each path and schema has one line, so that Git can merge unrelated changes."""

    def text(value: Any, levels: int, indent: str) -> str:
        if levels == 0 or not isinstance(value, dict):
            return json.dumps(value, ensure_ascii=False)
        lines = (
            f"{indent}  {json.dumps(key)}: {text(part, levels if key == 'components' else levels - 1, indent + '  ')}"
            for key, part in value.items()
        )
        return "{\n" + ",\n".join(lines) + f"\n{indent}}}"

    return text(description, 2, "") + "\n"
