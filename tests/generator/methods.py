"""Derives requests for the native protocol and HTTP from node/http/openapi.json."""

import json
import os
import re
import urllib.parse

from cluster import NODES_MAX, ROOT
from http_client import to_json

with open(os.path.join(ROOT, "node/http/openapi.json"), encoding="utf-8") as file:
    API = json.load(file)
SCHEMAS = API["components"]["schemas"]
GET = {path: verbs["get"].get("parameters", []) for path, verbs in API["paths"].items() if "get" in verbs}
POST = {
    path.removeprefix("/v1/"): verbs["post"]["requestBody"]["content"]["application/json"]["schema"]
    for path, verbs in API["paths"].items()
    if "post" in verbs
}
NUMBER = {"type": "integer", "minimum": 0, "maximum": 2**64 - 1}
# Other methods have the weight 1. Those that build up state have more, and those that take long have less.
WEIGHTS = {
    **{"append": 20, "group_put": 3, "group_fetch": 6, "group_ack": 6, "erase": 3, "read_all": 3, "subscribe": 3},
    **{"group_delete": 0.3, "stream_tombstone": 0.3, "user_put": 0.3, "compact": 0.2, "backup": 0.2},
    **{name: 0.2 for name in POST if name.startswith("cluster_")},
}
# Sets of parameters that chance would take long to find.
SHAPES = {
    "append": [["stream", "events"], ["writes"], ["stream", "events", "ack"], ["writes", "condition", "on_conflict"]],
    "erase": [["positions"], ["ids"], ["stream", "versions"], ["query", "until"]],
    "read_event": [["position"], ["id"], ["stream", "version"]],
    "limit_put": [["token", "subscriptions"], ["token", "events_per_second", "bytes_per_second"]],
    "tag_add": [["rules", "allow_missed"]],
    "user_put": [["user", "password", "grants"]],
    "group_put": [["group"], ["group", "query", "key", "reset"]],
    "group_ack": [["group", "lease", "positions"], ["group", "lease", "failed"]],
}


def native_only():
    """Returns schemas for the methods that HTTP lacks, from the method table and the parameters of /v1/subscribe."""
    known = {parameter["name"]: parameter["schema"] for parameter in GET["/v1/subscribe"]}
    known |= {"stream": SCHEMAS["AnyStream"], "query": SCHEMAS["Query"], "consistency": SCHEMAS["Consistency"]}
    known |= {"events": SCHEMAS["Write"]["properties"]["events"], "timeout_ms": SCHEMAS["Timeout"]}
    with open(os.path.join(ROOT, "node/request/methods.h"), encoding="utf-8") as file:
        rows = re.findall(r'\bX\("([^"]+)",([^)]*)\)', file.read())
    keys = {method: ["timeout_ms", *re.findall(r'"(\w+)"', rest)] for method, rest in rows if method not in POST}
    return {
        method: {"type": "object", "properties": {key: known.get(key, NUMBER) for key in keys[method]}}
        for method in keys
    }


NATIVE = POST | native_only()


def resolve(schema):
    return resolve(SCHEMAS[schema["$ref"].rsplit("/", 1)[1]]) if "$ref" in schema else schema


class Requests:
    def __init__(self, values, cluster, is_json):
        self.values = values
        self.cluster = cluster
        self.is_json = is_json

    def value(self, name, schema):
        values, schema = self.values, resolve(schema)
        if parts := schema.get("anyOf") or schema.get("oneOf"):
            return self.value(name, values.choice([one for one in parts if one.get("type") != "null"]))
        if "enum" in schema:
            return values.choice(schema["enum"])
        if schema.get("x-label") == "bytes":
            return values.document() if self.is_json and values.chance(0.3) else values.payload()
        kind = schema["type"] if isinstance(schema["type"], str) else schema["type"][0]
        return getattr(self, kind)(name, schema)

    def boolean(self, _name, _schema):
        return self.values.chance(0.5)

    def integer(self, name, schema):
        value = self.values.integer(name, schema.get("minimum", 0), schema.get("maximum", 2**64 - 1))
        return value if self.is_json or -(2**63) <= value < 2**64 else float(value)

    def string(self, name, schema):
        """A node connects to addresses and writes to paths, so these never leave the cluster's ports and directory."""
        values = self.values
        if schema == SCHEMAS["Address"] or "address" in name:
            unused = self.cluster.base_port + values.choice([0, 100]) + values.randint(NODES_MAX - 3, NODES_MAX)
            return f"127.0.0.1:{values.choice([unused, unused, unused, 65536, '9' * 300])}"
        if "path" in name:
            return os.path.join(
                self.cluster.parent, values.choice(["backup", "no/backup", "x" * values.size(255, 4000)])
            )
        if name == "rules" and values.chance(0.8):
            field = values.choice(["data", "data[]", "data.a", "metadata.a"])
            return json.dumps([{"field": field, "prefix": values.choice(["", "added:", "x" * 254])}])
        if schema.get("format") == "uuid":
            return values.choice(values.world.ids) if name == "ids" else values.id()
        return values.text(name, *(schema[key] for key in ("minLength", "maxLength") if key in schema))

    def array(self, name, schema):
        values = self.values
        bounds = [schema[key] for key in ("minItems", "maxItems", "maxItems") if key in schema]
        count = values.count(*bounds) if values.is_extreme() else values.choice([1, 1, 2, 3])
        elements = [self.value(name, schema["items"]) for _ in range(count)]
        if count > 3 and values.chance(0.7):  # ordinary values repeat
            return [self.made_distinct(element, index) for index, element in enumerate(elements)]
        return elements

    def made_distinct(self, element, index):
        if isinstance(element, dict):
            distinct = {
                key: self.made_distinct(element[key], index) for key in ("stream", "position") if key in element
            }
            return element | distinct | ({"id": self.values.randbytes(16)} if "id" in element else {})
        return f"{element}{index}" if isinstance(element, str) else index + 1 if isinstance(element, int) else element

    def object(self, _name, schema, keys=None):
        properties = {key: one for key, one in schema["properties"].items() if not key.endswith("_base64")}
        if keys is None:
            keys = [key for key in properties if key in schema.get("required", ()) or self.wants(key)]
        if not keys and schema.get("minProperties"):
            keys = [self.values.choice(list(properties))]
        result = {key: self.value(key, properties[key]) for key in keys}
        if "lease" in result and "positions" in properties and self.values.world.leases and self.values.chance(0.9):
            self.use_lease(result)
        return result

    def wants(self, key):
        likely = {
            "data": 1 - self.values.extremes / 4,
            "stream": 0.6,
            "events": 0.6,
            "tags": 0.4,
            "timeout_ms": 0.05,
            "forward": 0.05,
        }
        return self.values.chance(likely.get(key, self.values.options))

    def use_lease(self, ack):
        ack["group"], ack["lease"], positions = self.values.choice(self.values.world.leases)
        positions = self.values.sample(positions, len(positions))
        for failure in ack.get("failed", [])[: len(positions)]:
            failure["position"] = positions.pop()
        if 0 < len(ack.get("positions", [])) <= 3:
            ack["positions"] = positions[: self.values.choice([1, 1000])]

    def call(self, schemas):
        """Returns a method and its parameters. Many parameters exclude each other, so successful sets are reused."""
        values = self.values
        (method,) = values.choices(list(schemas), [WEIGHTS.get(name, 1) for name in schemas])
        schema, shapes = resolve(schemas[method]), values.world.shapes[method]
        shapes = [*shapes, *SHAPES.get(method, ())]
        keys = None
        if shapes and values.chance(0.8):
            keys = set(values.choice(shapes))
            if values.chance(0.4):
                keys ^= {values.choice([key for key in schema["properties"] if not key.endswith("_base64")])}
            keys = sorted(keys)
        params = self.object("", schema, keys)
        if not self.is_json and values.chance(0.02):  # as if another node had forwarded the request
            params |= {"forward": False, **{key: self.integer(key, NUMBER) for key in ("forward_turn", "forward_term")}}
        changes_member = method.startswith("cluster_") and method != "cluster_transfer"
        if changes_member and params.get("id") in self.cluster.nodes:  # an operator can break a cluster
            params["id"] += NODES_MAX
        return method, params

    def target(self):
        """Returns the target of a GET request."""
        (path,) = self.values.choices(list(GET), [1 + len(parameters) for parameters in GET.values()])
        query = {}
        for parameter in GET[path]:
            name = parameter["name"]
            if parameter["in"] == "query" and self.values.chance(self.values.options / 2):
                value = to_json(self.value(name, SCHEMAS["Query"] if name == "query" else parameter["schema"]))
                query[name] = json.dumps(value) if name == "query" or isinstance(value, bool) else value
        return f"{path}?{urllib.parse.urlencode(query, True, errors='surrogateescape')}".removesuffix("?")


def learn(world, method, params, result):
    """Records what a successful request reveals."""
    if "forward_term" not in params and sorted(params) not in world.shapes[method]:
        world.shapes[method].append(sorted(params))
    if not isinstance(result, dict):
        return
    if method == "append":
        world.head = max(world.head, result.get("position") or 0)
        world.ids.extend(event["id"] for event in params.get("events", [])[:3] if "id" in event)
    elif method == "token_make":
        world.tokens.append(result["token"])
    elif method == "group_fetch" and result["events"]:
        positions = [event["position"] if isinstance(event, dict) else event[0] for event in result["events"]]
        world.leases.append((params["group"], params["lease"], positions))
