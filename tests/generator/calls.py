"""Derives gRPC requests from node/kurrent/kurrent.proto.

Each call starts from a valid request, in which any field of the schema may then be set, removed or made extreme. A
call that has no valid request here receives any request message of the schema.
"""

import uuid

import grpc_client
from grpc_client import message_type
from kurrent_calls import CALLS

PATTERNS = [
    "^a",
    ".*",
    "^[^$]",
    "(a*)*b",
    "(" * 300 + ")" * 300,
    "(?R)",
    "a{65535}",
    r"\w+\b",
    "(?i)É",
    "[",
    "(x+x+)+y",
]
REQUEST_TYPES = sorted(name for name in message_type("Empty").DESCRIPTOR.file.message_types_by_name if "Req" in name)
WEIGHTS = {"append": 8, "batch_append": 5, "append_session": 4, "append_records": 4, "read": 8}
WEIGHTS |= {"group_create": 3, "group_read": 4, "group_delete": 0.3, "tombstone": 0.3, "resign": 0.1}
WEIGHTS |= {"start_scavenge": 0.1}


class ValidRequests:
    """Each public method is named after a call, and returns its request type and its messages."""

    def __init__(self, values):
        self.values = values

    def _uuid(self):
        return str(uuid.UUID(bytes=self.values.id()))

    def _several(self, make):
        values = self.values
        return [make() for _ in range(values.count() if values.is_extreme() else values.choice([1, 1, 2, 3]))]

    def _written(self):
        return self.values.choice(["", "", "", "", "$$"]) + self.values.stream()

    def _source(self):
        stream = self.values.stream()
        views = ["$ce-a", "$et-type0", "$streams", "$category-a", f"$${stream}"]
        return {"stream_name": self.values.choice([stream] * 5 + views)}

    def _write_options(self, stream):
        states = [{"any": {}}] * 4 + [{"no_stream": {}}, {"stream_exists": {}}, {"revision": self.values.randrange(3)}]
        return {"stream_identifier": {"stream_name": stream}, **self.values.choice(states)}

    def _event(self):
        kind = self.values.choice(["type0", "type1", "$>", "$metadata"])
        content_type = self.values.choice(["application/json", "application/octet-stream"])
        pairs = [{"key": "type", "value": kind}, {"key": "content-type", "value": content_type}]
        data = f"{self.values.randrange(3)}@{self.values.stream()}" if kind == "$>" else self.values.payload()
        return {"id": {"string": self._uuid()}, "metadata": pairs, "data": data}

    def _record(self):
        schema = {"format": self.values.randint(1, 4), "name": "type0"}
        return {
            "record_id": self._uuid(),
            "schema": schema,
            "data": self.values.payload(),
            "stream": self.values.stream(),
        }

    def _filter(self):
        expression = self.values.choice([{"regex": self.values.choice(PATTERNS)}, {"prefix": ["a", "type"]}])
        return {self.values.choice(["stream_identifier", "event_type"]): expression, "max": 32}

    def _start(self, key, value):
        return self.values.choice([{"start": {}}, {"start": {}}, {"end": {}}, {key: value}])

    def _origin(self):
        if self.values.chance(0.6):
            return {
                "stream": {"stream_identifier": self._source(), **self._start("revision", self.values.randrange(4))}
            }
        position = self.values.randint(0, self.values.world.head)
        return {"all": self._start("position", {"commit_position": position, "prepare_position": position})}

    def _group(self):
        if self.values.world.subscriptions and self.values.chance(0.85):
            return self.values.choice(self.values.world.subscriptions)
        source = {"all": {}} if self.values.chance(0.4) else {"stream_identifier": self._source()}
        return {**source, "group_name": "g0"}

    def append(self):
        events = self._several(lambda: {"proposed_message": self._event()})
        return "AppendReq", [{"options": self._write_options(self._written())}, *events]

    def batch_append(self):
        def append():
            head = {"correlation_id": {"string": self._uuid()}}
            first = {
                **head,
                "options": self._write_options(self._written()),
                "proposed_messages": self._several(self._event),
            }
            return [{**first, "is_final": True}] if self.values.chance(0.7) else [first, {**head, "is_final": True}]

        return "BatchAppendReq", [message for messages in self._several(append) for message in messages]

    def append_session(self):
        streams = [f"{self._written()}{index or ''}" for index in range(len(self._several(dict)))]
        return "AppendSessionReq", [{"stream": one, "records": self._several(self._record)} for one in streams]

    def append_records(self):
        states = self._several(lambda: self.values.choice([-1, -2, -2, -2, -4, -5, -6, 0]))
        checks = [
            {"stream_state": {"stream": f"{self.values.stream()}{index or ''}", "expected_state": state}}
            for index, state in enumerate(states)
        ]
        return "AppendRecordsReq", [
            {"records": self._several(self._record), "checks": self.values.choice([[], checks])}
        ]

    def read(self):
        values = self.values
        options = {**self._origin(), "resolve_links": values.chance(0.5), "uuid_option": {"string": {}}}
        if "all" in options and values.chance(0.6):
            options["filter"] = self._filter()
        if values.chance(0.3):
            return "ReadReq", [{"options": {**options, "subscription": {}}}]
        return "ReadReq", [
            {"options": {**options, "count": values.choice([1, 20]), "read_direction": values.randrange(2)}}
        ]

    def delete(self):
        return "DeleteReq", [{"options": self._write_options(self.values.stream())}]

    def group_create(self):
        values = self.values
        settings = {"history_buffer_size": 500, "read_batch_size": 20, "max_retry_count": values.randrange(3)}
        settings |= {"message_timeout_ms": values.choice([0, 50]), "named_consumer_strategy": values.randrange(4)}
        options = {**self._origin(), "group_name": "g0", "settings": {**settings, "resolve_links": values.chance(0.5)}}
        if "all" in options and values.chance(0.5):
            options["all"]["filter"] = self._filter()
        return "GroupPutReq", [{"options": options}]

    def group_read(self):
        options = {**self._group(), "buffer_size": self.values.choice([1, 10]), "uuid_option": {"string": {}}}
        return "GroupReadReq", [{"options": options}]

    def group_delete(self):
        return "GroupDeleteReq", [{"options": self._group()}]

    def group_info(self):
        return "GroupInfoReq", [{"options": self._group()}]

    def group_replay(self):
        return "GroupParkedReq", [{"options": self._group() | self.values.choice([{"no_limit": {}}, {"stop_at": 1}])}]

    def group_list(self):
        options = self.values.choice([{"list_all_subscriptions": {}}, {"list_for_stream": {"stream": self._source()}}])
        return "GroupListReq", [{"options": options}]

    tombstone, group_update, group_truncate = delete, group_create, group_replay


def scalar(values, field):
    if field.type == field.TYPE_BOOL:
        return values.chance(0.5)
    if field.type == field.TYPE_DOUBLE:
        return values.choice([0.0, -1.5, 1e308, float("inf"), float("nan")])
    if field.type == field.TYPE_BYTES and "name" not in field.name:
        return values.payload()
    if field.type in (field.TYPE_STRING, field.TYPE_BYTES):
        text = values.text(field.name).encode(errors="surrogateescape")
        return text if field.type == field.TYPE_BYTES else text.decode(errors="replace")
    bits = 32 if field.cpp_type in (field.CPPTYPE_INT32, field.CPPTYPE_UINT32) else 64
    least = 0 if field.cpp_type in (field.CPPTYPE_UINT32, field.CPPTYPE_UINT64) else -(2 ** (bits - 1))
    return max(least, min(values.integer(field.name, least, least + 2**bits - 1), least + 2**bits - 1))


def mutate(values, descriptor, message):
    """Returns a copy of the message with one field changed, at any depth."""
    nested = [field for field in descriptor.fields if field.message_type and message.get(field.name)]
    if not descriptor.fields:
        return message
    field = values.choice(nested if nested and values.chance(0.6) else descriptor.fields)
    old = message.get(field.name)

    def changed(value):
        return mutate(values, field.message_type, value or {}) if field.message_type else scalar(values, field)

    if old is not None and values.chance(0.1):
        return {key: value for key, value in message.items() if key != field.name}
    if not field.is_repeated:
        return {**message, field.name: changed(old)}
    elements = list(old or [None])
    index = values.randrange(len(elements))
    elements[index] = changed(elements[index])
    if values.bytes_left > 17 << 20 and len(repr(elements[index])) < 1000 and values.chance(0.2):
        elements += [elements[index]] * (values.count() - len(elements))
    return {**message, field.name: elements}


def mutated(values, request_type, messages):
    messages = list(messages)
    for _ in range(values.choice([0, 0, 1, 1, 2, 4]) if messages else 0):
        values.extremes = 0.7
        index = values.randrange(len(messages))
        messages[index] = mutate(values, message_type(request_type).DESCRIPTOR, messages[index])
    return messages


def request(values):
    """Returns a call's name, its request type and its messages."""
    (name,) = values.choices(list(CALLS), [WEIGHTS.get(name, 1) for name in CALLS])
    make = getattr(ValidRequests(values), name, None)
    request_type, messages = make() if make else (values.choice(REQUEST_TYPES), [{}])
    return name, request_type, mutated(values, request_type, messages)


def learn(world, name, messages):
    """Records what a successful call reveals."""
    if name == "group_create":
        options = messages[0]["options"]
        source = (
            {"all": {}}
            if "all" in options
            else {"stream_identifier": options.get("stream", options)["stream_identifier"]}
        )
        world.subscriptions.append({**source, "group_name": options["group_name"]})


def settlement(values, responses):
    """Returns an acknowledgment, or a negative one, of some events that a persistent subscription has sent."""
    events = [response.event for response in responses if response.HasField("event")]
    ids = [{"string": (one.link if one.HasField("link") else one.event).id.string} for one in events]
    fields = {"ids": [one for one in ids if values.chance(0.8)], "action": values.randrange(5), "reason": "reason"}
    message = {values.choice(["ack", "nack"]): fields}
    return mutated(values, "GroupReadReq", [message])[0] if values.chance(0.2) else message


def encoded(request_type, messages):
    return b"".join(grpc_client.framed(grpc_client.encode(request_type, message)) for message in messages)
