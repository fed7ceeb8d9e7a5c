"""What the manual promises per connection also holds while many HTTP/2 requests share one.

HTTP_SEED chooses the workload of ConcurrentTest. `make hunt` tries fresh ones.
"""

import base64
import json
import os
import random

from annal_rpc import Connection
from case import OwnCase
from grpc_client import Channel
from http_client import Http
from limit_case import KIB, MIB, LimitCase
from test_grpc import MERGE
from test_http2 import begin, post, read_until, response_of

SEED = int(os.environ.get("HTTP_SEED", "1"))
HOUR_MS = 3_600_000


def open_post(channel, method, headers=None):
    """Sends only the headers."""
    fields = {":authority": "127.0.0.1", "content-type": None, "te": None}
    return channel.call(f"/v1/{method}", headers=fields | (headers or {}))


def begin_post(channel, method, params, headers=None):
    return begin(channel, "POST", f"/v1/{method}", json.dumps(params).encode(), headers)


def result_of(call):
    status, body = response_of(call)
    return status, json.loads(body)


class ConcurrentTest(LimitCase):
    """Tasks share one connection to a follower, and an account that may have only one connection."""

    nodes = 3
    secure = True
    TASKS, ROUNDS = 8, 60

    def setUp(self):
        super().setUp()
        self.follower = self.cluster.followers()[0]
        self.tokens = []
        for name in (self.new_stream("token").replace(".", "-") for _ in range(2)):
            self.tokens.append(self.client.call("token_make", {"token": name, "grants": ["writer:*"]})["token"])
            self.client.call("limit_put", {"token": name, "connections": 1})

    def task(self, dice):
        """Yields requests, and receives their results. A follower often applies a large event after its response."""
        stream = self.new_stream()
        for version in range(1, self.ROUNDS + 1):
            data = dice.randbytes(dice.choice([10, 30_000, 30_000, 80_000])).hex()
            result = yield "append", {"stream": stream, "events": [{"type": "T", "data": data}]}
            self.assertEqual(result["version"], version)
            method = dice.choice(["stream_info", "read_stream"])
            result = yield method, {"stream": stream, **({"limit": 1, "to": 1} if method == "read_stream" else {})}
            self.assertEqual(result["version"], version, f"seed {SEED}: a read missed its connection's write")

    def send(self, dice, channel, method, params):
        """Frames the body in one of the ways that clients do."""
        body = json.dumps(params).encode()
        headers = {"authorization": "Bearer " + self.tokens[dice.random() < 0.05]}
        headers |= {"content-length": str(len(body))} if dice.random() < 0.5 else {}
        expects = dice.random() < 0.1
        call = open_post(channel, method, headers | ({"expect": "100-continue"} if expects else {}))
        channel.http2.increment_flow_control_window(MIB, call.stream_id)
        if expects:
            read_until(call, lambda: call.may_continue)
        cut = dice.choice([0, dice.randrange(len(body)), len(body)])
        call.send_raw(body[:cut])
        call.send_raw(body[cut:], last=True)
        return call

    def test_a_read_sees_the_acknowledged_writes_of_its_http2_connection(self):
        dice, channel = random.Random(SEED), Channel.to(self.follower)
        self.addCleanup(channel.close)
        tasks = [self.task(dice) for _ in range(self.TASKS)]
        waiting = {task: self.send(dice, channel, *next(task)) for task in tasks}
        while waiting:
            ended = [task for task, call in waiting.items() if call.ended]
            if not ended:
                channel.pump()
            for task in ended:
                status, result = result_of(waiting.pop(task))
                self.assertEqual(status, 200, f"seed {SEED}: {result}")
                if request := next_request(task, result):
                    waiting[task] = self.send(dice, channel, *request)

    def test_a_read_sees_the_writes_of_its_http1_connection_under_other_credentials(self):
        dice, connection = random.Random(SEED), Http(self.follower, version=1)
        self.addCleanup(connection.close)
        task, result = self.task(dice), None
        while request := next_request(task, result):
            connection.token = dice.choice(self.tokens)
            result = connection.call(*request)


def next_request(task, result):
    try:
        return task.send(result)
    except StopIteration:
        return None


class SecureTest(LimitCase):
    secure = True
    settings = ("max-connections=8",)

    def new_token(self, **limits):
        name = self.new_stream("token").replace(".", "-")
        token = self.client.call("token_make", {"token": name, "grants": ["writer:*"]})["token"]
        self.client.call("limit_put", {"token": name, **limits})
        return name, token

    def subscribe(self, channel, count):
        calls = [begin(channel, "GET", "/v1/subscribe?stream=Quiet-1") for _ in range(count)]
        for call in calls:
            read_until(call, lambda call=call: call.data)
            self.assertEqual(call.trailers[":status"], "200")
        return calls

    def test_requests_and_grpc_calls_count_as_one_connection(self):
        _, token = self.new_token(connections=1)
        channel = self.channel(authorization="Bearer " + token)
        self.subscribe(channel, 100)
        self.read_by_grpc_on(channel, token)
        status, error = post(self.channel(authorization="Bearer " + token), "count")
        self.assertEqual((status, error["name"]), (429, "connections"))
        with Connection(self.node.address, certificate=self.cluster.key) as other:
            other.call("hello", {"token": self.new_token(connections=1)[1]})  # max-connections has room too

    def read_by_grpc_on(self, channel, token):
        """Each spelling of the credentials has its own session."""
        for scheme in ("Bearer", "bearer"):
            self.subscribe_by_grpc(channel, "Quiet-1", {"authorization": f"{scheme} {token}"}).receive()

    def test_a_lowered_limit_ends_all_requests_of_the_newest_connection(self):
        name, token = self.new_token(connections=2)
        older, newer = (self.channel(authorization="Bearer " + token) for _ in range(2))
        kept, ended = self.subscribe(older, 3), self.subscribe(newer, 3)
        self.client.call("limit_put", {"token": name, "connections": 1})
        for call in ended:
            response_of(call)
        self.assertEqual([post(channel, "count")[0] for channel in (older, newer)], [200, 429])
        self.assertFalse(any(call.ended for call in kept))

    def test_incomplete_bodies_share_the_limit_before_authentication(self):
        for authorization, rejected in ((None, 9), ("Bearer " + self.cluster.token(), 0)):
            channel = self.channel(authorization=authorization)
            calls = [open_post(channel, "ping") for _ in range(10)]
            for call in calls:
                call.send_raw(b" " * (100 * KIB))
                self.assertEqual(response_of(begin(channel, "GET", "/livez"))[0], 200)
            self.assertEqual(response_of(begin(channel, "GET", "/livez"))[0], 200)
            self.assertEqual([call.trailers[":status"] for call in calls if call.ended], ["401"] * rejected)
            for call in calls[rejected + 1 :]:
                call.finish()
                self.assertEqual(response_of(call)[0], 200)

    def test_a_backup_continues_between_other_requests(self):
        self.append(self.client, self.new_stream(), events=[{"type": "T", "data": os.urandom(200_000)}])
        channel, offset, pieces = self.channel(), 0, 0
        while True:
            status, piece = post(channel, "backup_read", {"offset": offset, "limit": 65536})
            self.assertEqual(status, 200, piece)
            if piece["end"]:
                break
            offset, pieces = offset + len(base64.b64decode(piece["piece"])), pieces + 1
            self.subscribe(channel, 1)
            self.assertEqual(post(channel, "count", headers={"authorization": None})[0], 401)
        self.assertGreater(pieces, 2)


class OpenTest(LimitCase):
    def test_requests_beyond_the_limit_in_flight_wait(self):
        channel, position = self.channel(), self.append(self.client, self.new_stream())[0]["position"]
        self.client.call("checkpoint_put", {"consumer": "awaited", "position": 0})
        wait = {"consumer": "awaited", "position": position, "timeout_ms": HOUR_MS}
        calls = [begin_post(channel, "checkpoint_wait", wait) for _ in range(4096)]
        calls.append(begin_post(channel, "ping", {}))
        self.until(lambda: self.stat("requests_in_flight") >= 4096 + 1)
        channel.unary(MERGE)
        self.assertEqual(sum(call.ended for call in calls), 0)
        self.client.call("checkpoint_put", {"consumer": "awaited", "position": position})
        self.assertEqual({response_of(call)[0] for call in calls}, {200})

    def test_subscriptions_leave_room_for_requests(self):
        channel, stream = self.channel(), self.new_stream()
        calls = [begin(channel, "GET", f"/v1/subscribe?stream={stream}") for _ in range(4200)]
        self.assertEqual(post(channel, "append", {"stream": stream, "events": [{"type": "Seen"}]})[0], 200)
        for call in calls:
            read_until(call, lambda call=call: b'"Seen"' in call.data)

    def test_too_much_incomplete_input_gets_a_json_error(self):
        channel = self.channel()
        calls = [open_post(channel, "ping") for _ in range(6)]
        for call in calls:
            call.send_raw(b" " * (15 * MIB))
        status, error = result_of(calls.pop())
        self.assertEqual((status, error["code"]), (503, "OVERLOADED"))
        for call in calls:
            call.finish()
            self.assertEqual(response_of(call)[0], 200)

    def test_a_request_is_not_executed_unless_it_ends_with_its_declared_length(self):
        channel, stream = self.channel(), self.new_stream()
        body = json.dumps({"stream": stream, "events": [{"type": "T"}]}).encode()
        for length, rest in ((len(body), b" "), (len(body) + 1, b""), (len(body), None)):
            call = open_post(channel, "append", {"content-length": str(length)})
            call.send_raw(body)
            channel.unary(MERGE)
            if rest is None:
                call.cancel()
            else:
                call.send_raw(rest, last=True)
            read_until(call, lambda call=call: call.ended)
            self.assertNotIn(":status", call.trailers)
        self.assertEqual(post(channel, "append", {**json.loads(body), "expected_version": 0})[0], 200)

    def test_a_rejected_body_can_be_finished_unless_it_stalls(self):
        """httpx reads the response only after it has sent the whole body, and loses it if the stream is reset."""
        moving, stalled = (open_post(self.channel(), "ping", {"content-length": str(1 << 30)}) for _ in range(2))
        self.assertEqual([response_of(call)[0] for call in (moving, stalled)], [413, 413])
        moving.ended = False  # only its response has ended

        def is_reset(call):
            call.channel.unary(MERGE)
            return call.channel.http2.streams[call.stream_id].closed

        self.until(lambda: moving.send_raw(bytes(128 * KIB)) or is_reset(stalled))
        self.assertFalse(is_reset(moving))

    def test_headers_that_are_not_finished_are_given_up(self):
        channel = self.channel()
        self.assertEqual(post(channel, "ping")[0], 200)
        channel.flush()
        call = open_post(channel, "ping")
        channel.socket.sendall(channel.http2.data_to_send()[:-1])
        self.assertEqual(response_of(call)[0], 408)


class StopTest(OwnCase):
    nodes = 1

    def test_a_node_that_stops_rejects_an_incomplete_request_as_not_executed(self):
        channel = Channel.to(self.cluster[1])
        self.addCleanup(channel.close)
        call = open_post(channel, "append")
        call.send_raw(b"{")
        channel.unary(MERGE)
        self.cluster[1].stop()
        status, error = result_of(call)
        self.assertEqual((status, error["code"]), (503, "SHUTTING_DOWN"))
