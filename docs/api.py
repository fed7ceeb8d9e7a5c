"""Looks up methods in the API description (api_description.py), and writes the reference pages' tables from it."""

import json
import re
from collections import Counter
from pathlib import Path

from api_description import Schema, build_description
from method_table import read_additions, read_methods

BLOCK = re.compile(r"(<!-- Generated from openapi\.json: (\w+) -->\n).*?(<!-- End of generated text -->\n)", re.S)
# The same markers, but around a table that belongs to no method. Its title has several words.
SUMMARY = re.compile(
    r"(<!-- Generated from openapi\.json: (\w+ [\w ]+) -->\n).*?(<!-- End of generated text -->\n)", re.S
)
PARAMETER_HEADER = "| Parameter | Type | Description |\n|---|---|---|\n"
# A parameter that this many methods describe in the same words is described once.
SHARED_BY_MIN = 3
# The reference explains these once, for all methods.
COMMON_PARAMETERS = ("timeout_ms", "forward")
# Higher maximums are those of the integer type, which the tables leave out.
LARGEST_SHOWN = 2**53


class Api:
    def __init__(self, root: Path) -> None:
        self.description = build_description(root)
        posts = (item["post"] for item in self.description["paths"].values() if "post" in item)
        self.methods: dict[str, Schema] = {post["operationId"]: post for post in posts}
        self.methods.update(self.description["x-protocol-methods"])
        self.error_codes: list[str] = self.description["components"]["schemas"]["ErrorCode"]["enum"]
        self.method_table = read_methods(root)
        self.additions = read_additions(root)

    def resolve(self, schema: Schema) -> Schema:
        """Returns the schema with its reference followed. Keys next to `$ref` override those of the target."""
        if "$ref" not in schema:
            return schema
        target = self.description["components"]["schemas"][schema["$ref"].rpartition("/")[2]]
        return {**target, **{key: value for key, value in schema.items() if key != "$ref"}}

    def request(self, method: str) -> Schema:
        return self.resolve(self.methods[method]["requestBody"]["content"]["application/json"]["schema"])

    def parameters(self, method: str) -> dict[str, Schema]:
        """Returns the parameters of the MessagePack protocol, which needs no base64."""
        properties = self.request(method)["properties"].items()
        return {name: self.resolve(schema) for name, schema in properties if not name.endswith("_base64")}

    def type_text(self, schema: Schema) -> str:
        schema = self.resolve(schema)
        if "x-label" in schema:
            return str(schema["x-label"])
        if parts := schema.get("anyOf") or schema.get("oneOf"):
            return " or ".join(self.type_text(part) for part in parts if part != {"type": "null"})
        if "enum" in schema:
            return ", ".join(f'`"{value}"`' for value in schema["enum"] if value is not None)
        kind = schema["type"] if isinstance(schema["type"], str) else schema["type"][0]
        if kind == "integer":
            return integer_text(schema)
        if kind == "string" and "maxLength" in schema:
            return f"string, {range_text(schema.get('minLength', 0), schema['maxLength'])} bytes"
        if kind == "array":
            item = re.sub(r"^(integer|string)\b.*", r"\1", self.type_text(schema["items"]))  # without its bounds
            if "maxItems" not in schema:
                return f"array of {item}"
            return f"array of {item} ({range_text(schema.get('minItems', 0), schema['maxItems'])} elements)"
        if kind == "object":
            return "`{" + ", ".join(marked(name, schema) for name in schema["properties"]) + "}`"
        return str(kind)

    def rows(self, method: str) -> dict[str, str]:
        """Returns the type and description cells of each parameter."""
        return {
            name: f"{self.type_text(schema)} | {description_text(schema)}".removesuffix(".")
            for name, schema in self.parameters(method).items()
            if name not in COMMON_PARAMETERS
        }

    def shared_rows(self) -> dict[str, str]:
        """Returns the most frequent cells of each parameter that several methods share."""
        shared: dict[str, str] = {}
        for (name, cells), count in Counter(
            row for one in self.methods for row in self.rows(one).items()
        ).most_common():
            if count >= SHARED_BY_MIN:
                shared.setdefault(name, cells)
        return shared

    def shared_table(self) -> str:
        return PARAMETER_HEADER + "".join(
            f"| `{name}` | {cells} |\n" for name, cells in sorted(self.shared_rows().items())
        )

    def index(self) -> str:
        groups: dict[str, list[str]] = {}
        for name, method in self.methods.items():
            groups.setdefault(method["tags"][0], []).append(f"[`{name}`](#{name})")
        rows = (f"| {group} | {' '.join(links)} |\n" for group, links in groups.items())
        return "| Group | Methods |\n|---|---|\n" + "".join(rows)

    def statuses(self) -> dict[str, str]:
        """Returns the HTTP status of each error code. The description of a shared response lists its codes."""
        statuses = {code: str(status) for code, status in self.description["x-common-errors"].items()}
        for method in self.methods.values():
            for status, response in method.get("responses", {}).items():
                if status != "default" and "$ref" in response:
                    shared = self.description["components"]["responses"][response["$ref"].rpartition("/")[2]]
                    statuses |= dict.fromkeys(re.findall(r"[A-Z_]{4,}", shared["description"]), status)
        return statuses

    def status_table(self) -> str:
        codes: dict[str, list[str]] = {}
        for code, status in self.statuses().items():
            codes.setdefault(status, []).append(f"`{code}`")
        rows = (f"| {status} | {', '.join(codes[status])} |\n" for status in sorted(codes))
        return "| Status | Error codes |\n|---|---|\n" + "".join(rows)

    def table(self, method: str) -> str:
        rows, request, shared = self.rows(method), self.request(method), self.shared_rows()
        own = [
            f"| `{marked(name, request)}` | {cells} |\n" for name, cells in rows.items() if shared.get(name) != cells
        ]
        common = [f"`{marked(name, request)}`" for name, cells in rows.items() if shared.get(name) == cells]
        table = "".join([PARAMETER_HEADER, *own, "\n"]) if own else ""
        if common:
            table += f"[Common parameters](#common-parameters): {', '.join(common)}. "
        grant = self.methods[method]["x-grant"]
        required = f"Grant: `{grant}`." if grant else "No grant is required."
        details = self.methods[method].get("x-grant-details")
        return table + (f"{required} {details}" if details else required) + "\n"

    def with_tables(self, page: str) -> str:
        """Returns the text of a reference page with all generated blocks up to date."""
        summaries = {
            "method index": self.index,
            "common parameters": self.shared_table,
            "status codes": self.status_table,
        }
        page = SUMMARY.sub(lambda block: f"{block[1]}\n{summaries[block[2]]()}\n{block[3]}", page)
        return BLOCK.sub(lambda block: f"{block[1]}\n{self.table(block[2])}\n{block[3]}", page)


def marked(name: str, parent: Schema) -> str:
    return name if name in parent.get("required", ()) else f"{name}?"


def range_text(low: int, high: int) -> str:
    return f"{low:,}–{high:,}"


def integer_text(schema: Schema) -> str:
    low, high = schema.get("minimum", 0), schema.get("maximum")
    if high is not None and high <= LARGEST_SHOWN:
        return f"integer, {range_text(low, high)}"
    return f"integer, at least {low}" if low > 0 else "integer"


def description_text(schema: Schema) -> str:
    sentences = [schema["description"]]
    if "default" in schema:
        default = schema["default"]
        sentences.append(
            f"Defaults to {default:,}." if type(default) is int else f"Defaults to `{json.dumps(default)}`."
        )
    if "x-manual" in schema:
        sentences.append(f"[Details](../{schema['x-manual']}).")
    return " ".join(sentences)
