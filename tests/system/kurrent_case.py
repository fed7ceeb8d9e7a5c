"""Short ways to append and read through KurrentDB's API."""

import uuid

import cluster  # noqa: F401 (makes the test modules importable)
from grpc_client import STREAMS
from test_grpc import GrpcCase

PATIENT = {"grpc-timeout": "60S"}
JSON, BINARY = "application/json", "application/octet-stream"


def proposed(data=b"{}", type="happened", id=None, content_type=JSON, metadata=b""):
    pairs = [{"key": "type", "value": type}, {"key": "content-type", "value": content_type}]
    return {"id": {"string": id or str(uuid.uuid4())}, "metadata": pairs, "data": data, "custom_metadata": metadata}


def write_options(stream, expected="any"):
    expectation = {expected: {}} if isinstance(expected, str) else {"revision": expected}
    return {"stream_identifier": {"stream_name": stream}, **expectation}


def read_options(stream, start):
    """`stream` is None for $all. `start` is "start", "end", or a revision or position."""
    if stream is None:
        place = {start: {}} if isinstance(start, str) else {"position": {"commit_position": start}}
        return {"all": place, "uuid_option": {"string": {}}}
    place = {start: {}} if isinstance(start, str) else {"revision": start}
    return {"stream": {"stream_identifier": {"stream_name": stream}, **place}, "uuid_option": {"string": {}}}


def kind(response):
    return response.ListFields()[0][0].name


def events_of(responses):
    return [response.event.event for response in responses if response.HasField("event")]


def revisions(responses):
    return [event.stream_revision for event in events_of(responses)]


def pair(event, key):
    return next(entry.value for entry in event.metadata if entry.key == key)


def until_caught_up(call):
    responses = [call.receive()]
    while kind(responses[-1]) != "caught_up":
        responses.append(call.receive())
    return responses


def next_event(call):
    return next(response.event for response in call if response.HasField("event"))


class Calls:
    """Uses the channel `self.grpc`."""

    def write(self, stream, events, expected="any"):
        call = self.grpc.call(STREAMS + "Append", "AppendReq", "AppendResp", PATIENT)
        call.send({"options": write_options(stream, expected)})
        for event in events:
            call.send({"proposed_message": event})
        call.finish()
        return call.result()

    def written(self, stream, events, expected="any"):
        """Returns the revision and position of a successful append."""
        response = self.write(stream, events, expected)
        self.assertEqual(kind(response), "success", response)
        return response.success.current_revision, response.success.position.commit_position

    def open(self, options):
        call = self.grpc.call(STREAMS + "Read", "ReadReq", "ReadResp")
        call.send({"options": options}, last=True)
        return call

    def fetch(self, stream, start="start", backward=False, count=2**63 - 1, **more):
        return list(self.open({**read_options(stream, start), "read_direction": int(backward), "count": count, **more}))

    def follow(self, stream, start="start", **more):
        call = self.open({**read_options(stream, start), "subscription": {}, **more})
        self.assertEqual(kind(call.receive()), "confirmation")
        return call


class StreamsCase(Calls, GrpcCase):
    """A single node never loses its leader, so its subscriptions survive a busy machine."""

    nodes = 1

    def setUp(self):
        super().setUp()
        self.grpc = self.channel()
        self.stream = self.new_stream()

    def native(self, method, **params):
        return self.client.call(method, {"timeout_ms": 60000, **params}, 70)

    def new_category(self):
        return self.new_stream().replace("-", "_")
