"""Schemathesis hooks that keep generated requests inside the test's own node and directory, and stricter checks."""

import codecs
import itertools
import math
import os
import re

import schemathesis
from conformance import API, METHODS, mismatches

TIMEOUT_MS_MAX = 3_600_000
SHORT_TIMEOUT_MS = 200
file_numbers = itertools.count()

# A request can match its schema and still be invalid, by rules that depend on several parameters or on the store. These
# are the arguments that such rules apply to. A payload that is given both as JSON and as base64 names no argument.
QUERY = r"query.*"
RULES_BEYOND_SCHEMA = {
    "append": r"|stream|events.*|writes.*|checks.*|condition.*|expected_version|first_version|created.*|ack.*",
    "backup_read": "offset|after|hash|cluster_id",
    "checkpoint_put": "hidden",
    "claim": f"widen|narrow|{QUERY}",
    "cluster_add": "id|peer_address|client_address",
    "cluster_assign": "id",
    "cluster_move": "id|peer_address|client_address",
    "cluster_remove": "id",
    "cluster_transfer": "id",
    "count": QUERY,
    "erase": f"|positions|ids|stream|versions|from|until|replacement|unverified_from|allow_[a-z_]+|{QUERY}",
    "group_ack": "positions|failed",
    "group_fetch": "lease",
    "group_put": f"|key|after|metadata|delay_ms|{QUERY}",
    "group_unpark": "skip",
    "limit_put": "user|token|connections",
    "metadata_put": "|data|delete",
    "position_at": "time",
    "read_all": QUERY,
    "read_event": "position|id|stream|version",
    "retention_get": "stream",
    "retention_put": "stream",
    "snapshot_put": "|data",
    "tag_add": "rules|allow_missed",
    "tag_keep": "rules|complete",
    "tag_stop": "ids",
    "token_make": "token|expires",
    "user_put": "password|grants",
}


def beyond_unsigned(value):
    """The node also accepts unsigned integers, which the description leaves out. Returns one that neither allows."""
    if isinstance(value, dict):
        return {key: beyond_unsigned(one) for key, one in value.items()}
    if isinstance(value, list):
        return [beyond_unsigned(one) for one in value]
    return 2**64 if type(value) is int and 2**63 <= value < 2**64 else value


@schemathesis.hook
def before_call(_context, case, _options):
    """A node would connect to any address and write to any path that it is given, and wait for up to an hour."""
    body = case.body
    if isinstance(body, bytes) and body and not body.removeprefix(codecs.BOM_UTF8).strip(b" \t\r\n"):
        case.body = body + b"x"  # Random bytes are meant to be invalid, but a blank body is valid.
    if not isinstance(body, dict):
        return
    for key, schema in API.parameters(method_of(case)).items() if method_of(case) else ():
        if key in body and "maximum" not in schema:
            body[key] = beyond_unsigned(body[key])
    for key, own in (("peer_address", "OWN_PEER_ADDRESS"), ("client_address", "OWN_CLIENT_ADDRESS")):
        if isinstance(body.get(key), str) and body[key]:
            body[key] = os.environ[own]
    if isinstance(body.get("path"), str) and body["path"].startswith("/"):
        is_valid = re.fullmatch(r"/[^\0]{0,4077}[^/\0]", body["path"])
        body["path"] = os.path.join(os.environ["OWN_DIRECTORY"], f"{next(file_numbers)}.annal" if is_valid else "")
    if isinstance(body.get("timeout_ms"), int | float) and SHORT_TIMEOUT_MS < body["timeout_ms"] <= TIMEOUT_MS_MAX:
        body["timeout_ms"] = SHORT_TIMEOUT_MS + body["timeout_ms"] % 1


def method_of(case):
    """Returns None for a request that calls no method, such as one with another HTTP method."""
    name = case.path.removeprefix("/v1/")
    return name if name in METHODS and case.method.upper() == "POST" else None


def max_length(method, argument):
    schema = API.parameters(method)[argument]
    return API.resolve(schema.get("anyOf", [schema])[0]).get("maxLength", math.inf)


@schemathesis.check
def described_exactly(_context, response, case):
    if method := method_of(case):
        found = mismatches(method, response.status_code, response.json())
        assert not found, "\n".join(found)


@schemathesis.check
def valid_request_accepted(_context, response, case):
    method = method_of(case)
    if method and response.status_code == 400 and case.meta.generation.mode.is_positive:
        error = response.json()
        argument = error.get("argument", "")
        value = case.body.get(argument) if isinstance(case.body, dict) else None
        if isinstance(value, str) and len(value.encode()) > max_length(method, argument):
            return  # JSON Schema counts characters, but the node counts bytes.
        if value == "00000000-0000-0000-0000-000000000000":
            return  # The format `uuid` includes the zero UUID, which is no ID.
        assert re.fullmatch(RULES_BEYOND_SCHEMA.get(method, "(?!)"), argument), f"a valid request was rejected: {error}"
