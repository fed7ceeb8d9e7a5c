"""
Nodes, connections and calls as a state machine: no sockets, no clock, no threads.

The story of a call: it is started, gets a deadline and waits. work() hands every waiting call that is due to the
node that its route asks for, once that node has answered the greeting. The answer finishes it, or makes it wait
again when trying again is safe. A connection that ends makes all its calls wait that may be tried again, and
finishes the others with an unknown outcome. The deadline finishes whatever is left. A call is finished once.

    WAITING --sent--> IN FLIGHT --answer, deadline--> finished
       ^                  |
       +--connection lost, refused for now

Whoever has the sockets sets `now`, tells opened(), received(), lost() and then calls work(). After that it does
with each link in `changed` what the link says: open it, send `out`, close it, read on or not.
"""

import random
from collections.abc import Mapping, Sequence
from typing import Any

from .. import _errors as errors
from .._codecs import Upcast
from .._events import Event
from . import _choice as choice
from ._address import Address, exposes_secret, split_node
from ._link import BAD_MESSAGE, NOTIFICATION, RESPONSE, Link, Owner, Writer
from ._node import FIRST_CALL, HELLO, Call, Health, Node
from ._places import Places
from ._secure import CLOSED, Untrusted
from ._session import written_position
from ._token_file import may_pass, read_token
lazy from ._subscription import Subscription

BACKOFF_SECONDS = (0.01, 0.4)  # before a call is sent again
RETRY_AFTER_SECONDS_MAX = 2.0
LARGE_REQUEST_BYTES = 65536  # pings wait behind such a request, so the node is asked for signs of life
CHECK_SECONDS = 0.1  # how often silence is looked for
ABSENT_SECONDS = 0.2  # nobody has looked at what came for so long: that is no silence of the nodes
NODES_MAX = 32

REFUSED_EVERYWHERE = ("UNAUTHENTICATED", "ACCESS_DENIED", "INVALID_ARGUMENT")
PARAMS_DEPTH_MAX = 14  # a message can have 16 levels
RETRIED = ("NO_LEADER", "NOT_LEADER", "SHUTTING_DOWN", "NOT_READY", "OVERLOADED")


def is_final(error: errors.AnnalError) -> bool:
    """Return True if no attempt of an append is stored or ever will be.

    A node compares versions only after it has looked for the IDs, and a stream never returns to an earlier version. Any
    other cause of a rejection can disappear before a delayed attempt arrives.
    """
    violations = error.violations if isinstance(error, errors.WrongExpectedVersion) else ()
    return any(isinstance(one.expected, int) and one.expected < one.actual for one in violations)


def _is_deeper(value: object, depth: int) -> bool:
    """Returns whether a value has more than `depth` levels of lists and maps."""
    parts = value.values() if isinstance(value, dict) else value if isinstance(value, (list, tuple)) else None
    return parts is not None and (depth == 0 or any(_is_deeper(part, depth - 1) for part in parts))


class Machine:
    def __init__(self, address: Address, upcast: Mapping[str, Upcast] = frozendict()) -> None:
        self.address = address
        self.upcast = upcast
        self.now = 0.0
        self.position = 0  # highest known: the token for reading own writes
        self.writer = Writer()
        self.places = Places()
        self.greeting: dict[str, Any] = {"client": "annal-python", "strict": True, "read_ahead": True}
        self.greeting.update(address.greeting)
        self.changed: dict[Link, None] = {}
        self.nodes = [Node(self, node) for node in address.nodes[:NODES_MAX]]
        self.leader: Node | None = None
        self.last_leader: Node | None = None
        self.current = 0  # the node that serves when there is a choice
        self.chosen: Node | None = None  # the last node other than the leader that a call was given
        self.forwarder: Node | None = None  # the last node that was asked to forward a write
        self.forwarded_at = 0.0
        self.cluster = ""  # its name, when a node has told it
        self.store = ""  # cluster_id: another one after a restore
        self.followed_store = ""  # the last one that a subscription saw, for a client that makes no calls
        self.waiting: dict[Call, None] = {}
        self.subscriptions: dict[Subscription, None] = {}
        self.subscriptions_due = float("inf")  # no subscription has work before, so calls do not pay for idle ones
        self.closed = False
        self.was_revoked = False  # a node has ended a session of the token file, and none has accepted a new one
        self.recreated: set[tuple[str, int]] = set()  # streams, with a version at which they were recreated
        self._msgid = FIRST_CALL
        self._deadline = float("inf")  # no call has an earlier one
        self._wanted = float("inf")  # when work() should have been called

    def sibling(self) -> Machine:
        """Return a machine for the same cluster and session, with connections of its own."""
        other = Machine(self.address, self.upcast)
        other.nodes = [Node(other, node.address) for node in self.distinct_nodes()]
        other.cluster, other.store, other.position, other.closed = self.cluster, self.store, self.position, self.closed
        return other

    # ---- links ----

    def open(self, address: str, owner: Owner) -> Link:
        """A connection that is greeted first."""
        link = Link(address, owner, self.now)
        self.write(link, b"" if self.address.token_file else self.hello())  # opened() reads the file
        return link

    def hello(self, msgid: int = HELLO) -> bytes:
        """Encode a handshake, or a later request for the node's state, which must not cost a signature check."""
        greeting = self.greeting
        if msgid == HELLO and self.address.token_file:
            greeting = {**greeting, "token": read_token(self.address.token_file)}
        elif msgid != HELLO and greeting.get("token", "").startswith("eyJ"):
            greeting = {}
        return self.writer.request(msgid, "hello", greeting)

    def write(self, link: Link, data: bytes) -> None:
        link.out += data
        self.changed[link] = None

    def close(self, link: Link) -> None:
        link.closed = True
        self.places.note_closed(link)
        self.changed[link] = None

    def opened(self, link: Link) -> None:
        if self.address.token_file:
            try:
                self.write(link, self.hello())
            except OSError as error:
                self.lost(link, str(error))
                return
        if self.address.trust is not None:
            try:
                link.secure = self.address.trust.connect(split_node(link.address)[0])
            except (OSError, ValueError) as error:  # a host name that TLS cannot carry
                self.lost(link, f"cannot set up TLS: {error}", untrusted=True)
                return
        link.is_open, link.heard = True, self.now
        self.changed[link] = None

    def received(self, link: Link, data: bytes) -> None:
        link.heard = self.now
        if link.secure is not None:
            try:
                data = link.secure.receive(data)
            except OSError as error:
                self.lost(link, str(error), untrusted=isinstance(error, Untrusted))
                return
            self.changed[link] = None  # a handshake answers
        try:
            link.unpacker.feed(data)
            message = None
            for message in link.unpacker:
                if link.closed:
                    return
                if type(message) not in (list, tuple) or len(message) != (4 if message[0] == RESPONSE else 3):
                    raise ValueError(message)
                link.owner.received(message)
            if message is None and link.greeted:
                link.partial = self.now
        except BAD_MESSAGE:
            if not link.closed:
                link.owner.broken("the node sent a message that is not part of the annal protocol")

    def lost(self, link: Link, why: str, untrusted: bool = False) -> None:
        """The connection ended, or could not be made."""
        if link.closed:
            return
        if why == CLOSED and not link.greeted:
            why = f"{CLOSED} before the handshake; check that this is a client port"
        link.owner.broken(why, untrusted)

    # ---- nodes ----

    def _learn(self, address: Any, members: Sequence[Any] = ()) -> Node | None:
        """Return the node at an address that the cluster has named, or None if it must not be used."""
        for node in self.nodes:
            if node.address == address:
                return node
        try:
            named = self.address._replace(nodes=(address,))
            split_node(address)
        except TypeError, ValueError:
            return None
        if not self.address.follow or exposes_secret(named):
            return None
        node = Node(self, address)
        if len(self.nodes) < NODES_MAX:
            self.nodes.append(node)
            return node
        for place, former in enumerate(self.nodes):
            if (
                former.link is None
                and former is not self.leader
                and former.address not in (*self.address.nodes, *members)
            ):
                self.nodes[place] = node
                return node
        return None

    def learn_leader(self, address: Any) -> None:
        if (node := self._learn(address)) is not None:
            self.leader = node.twin if node.twin is not None and node.twin.greeted else node

    def learn_members(self, answer: Any) -> None:
        """Take the members from a response to hello or ping."""
        members = answer.get("other_members") if isinstance(answer, dict) else None
        if isinstance(members, list) and self.address.follow:
            for address in members:
                self._learn(address, members)

    def forget_leader(self, node: Node) -> None:
        if self.leader is node:
            self.leader = None

    def has_choice(self) -> bool:
        return self.address.follow or len(self.address.nodes) > 1

    def is_pinned(self) -> bool:
        """Return whether the URL addresses exactly one node, whatever its state."""
        return not self.has_choice() and self.address.read_from == "any"

    def add_twin(self, node: Node) -> None:
        """Allow a second connection to the URL's only address, which a load balancer may lead to another node."""
        is_only = len(self.address.nodes) == 1 and node is self.nodes[0]
        if is_only and node.twin is None and not self.is_pinned() and len(self.nodes) < NODES_MAX:
            twin = node.twin = Node(self, node.address)
            twin.twin, twin.doubted = node, True  # so that no call waits for it
            self.nodes.append(twin)

    def distinct_nodes(self) -> list[Node]:
        return [node for node in self.nodes if node is not self.nodes[0].twin]

    def prefer_another(self, node: Node) -> None:
        """If calls use this node by choice, make them start with the next one."""
        if node in (self.nodes[self.current], self.chosen) and node in self.nodes:
            self.current, self.chosen = (self.nodes.index(node) + 1) % len(self.nodes), None

    def move_calls_from(self, node: Node) -> None:
        """Repeat a stalled node's calls elsewhere, unless that would make the outcome of a write unknown."""
        if not any(other.usable() and other.health(choice.SLOW_SECONDS) == Health.WORKING for other in self.nodes):
            return
        for call in list(node.in_flight.values()):
            if not call.repeatable or (call.to_leader and not call.maybe_happened):
                continue
            del node.in_flight[call.msgid]
            call.node = None
            self.call_lost(call, f"{node.address} (the node is stalled)")

    def examine(self, address: str, error: Any, answer: Any) -> str:
        """Return why a node with this response to the handshake cannot be used, or "" if it can."""
        if error is not None:
            message = error.get("message") if isinstance(error, dict) else error
            return f"the node rejected the handshake: {message}"
        self.was_revoked = False
        if not isinstance(answer, dict) or answer.get("server") != "annal":
            return "the handshake response is not from an annal node"
        if answer.get("protocol") != 1:
            return "the node does not support protocol version 1"
        cluster = str(answer.get("cluster"))
        self.cluster = self.cluster or cluster
        if cluster != self.cluster:  # addresses change hands
            return f"the node belongs to cluster '{cluster}', not to '{self.cluster}'"
        # Only an address of the URL can bring a new ID, as after a restore. An advertised one may be another cluster's.
        store = answer.get("cluster_id")
        known = self.store or self.followed_store
        if store and known and store != known and address not in self.address.nodes:
            return f"the node has the cluster ID {store}, not {known}; check the members' client-advertise setting"
        return ""

    def note_store(self, store: Any) -> None:
        """After a restore no read must wait for positions of the store before."""
        if isinstance(store, str) and store != self.store:
            if self.store:
                self.position = 0
            self.store = store

    def refuses_everywhere(self, error: Any, was_revoked: bool) -> bool:
        """Return True if retrying cannot cure this error of a handshake."""
        if not isinstance(error, dict) or (self.address.token_file and may_pass(error.get("reason"), was_revoked)):
            return False
        return error.get("code") in REFUSED_EVERYWHERE

    def give_up_if_refused(self, greeting_error: Any) -> None:
        """No other node would answer differently."""
        for call in list(self.waiting) if self.refuses_everywhere(greeting_error, self.was_revoked) else ():
            del self.waiting[call]
            call.finish(error=errors.of_answer(greeting_error))

    def give_up_if_none_is_trusted(self) -> None:
        """Fail the waiting calls, because retrying does not fix a certificate."""
        for call in list(self.waiting) if all(node.untrusted for node in self.nodes) else ():
            del self.waiting[call]
            call.finish(error=errors.Unavailable(f"no node could be verified: {self.problems()}"))

    def give_up_if_all_are_outdated(self, problem: str) -> None:
        """Fail the waiting calls. The next call checks every node again at once, because any may be upgraded."""
        if not all(node.outdated for node in self.nodes):
            return
        for node in self.nodes:
            node.outdated, node.retry_at, node.failures = False, 0.0, 0
        for call in list(self.waiting):
            del self.waiting[call]
            call.finish(error=errors.Unsupported(problem))

    def problems(self) -> str:
        return ", ".join(node.describe() for node in self.distinct_nodes())

    # ---- calls ----

    def start(self, call: Call) -> None:
        """Queue a call. Its arguments are encoded here, so that an invalid one fails this call alone, and at once."""
        if self.closed:
            raise errors.Closed("the client is closed")
        if call.done:  # another thread has aborted it
            return
        call.arguments = self.writer.arguments(call.method, call.params)
        call.due = self.now
        call.deadline = self.now + call.timeout
        self._deadline = min(self._deadline, call.deadline)
        self.waiting[call] = None

    def calls(self) -> list[Call]:
        return [*self.waiting, *(call for node in self.nodes for call in node.in_flight.values())]

    def cancel(self, call: Call) -> None:
        """Nobody waits for it any more."""
        self.waiting.pop(call, None)
        if call.node is not None:
            call.node.in_flight.pop(call.msgid, None)
        call.wake = None

    def abort(self, call: Call) -> None:
        """End a call with Closed, unless it has ended."""
        if not call.done:
            call.maybe_happened |= call.node is not None and call.to_leader
            call.finish(error=errors.Closed("the call was aborted before the response arrived"))
            self.cancel(call)

    def _attempt_ms(self, call: Call) -> int:
        """Leaves time for another attempt, and for the answer to come back before the deadline."""
        left = (call.deadline - self.now) * 1000
        left = left / 2 if call.repeatable and left > 1000 else left - min(left / 10, 50)
        return max(1, int(left))

    def _send(self, call: Call, node: Node) -> None:
        assert node.link is not None
        self.last_leader = self.leader or self.last_leader
        forward = choice.may_forward(self, call, node)
        if call.store and call.store != self.store:
            call.finish(error=errors.OtherStore("the store was restored or recreated"))
            return
        if call.needs and call.needs not in node.features:
            call.finish(
                error=errors.Unsupported(
                    f"{node.address} runs annal {node.version}, which does not support '{call.needs}', "
                    "so the request was not sent"
                )
            )
            return
        self._msgid = self._msgid + 1 if self._msgid < 0xFFFFFFFF else FIRST_CALL
        params: dict[str, Any] = {"timeout_ms": self._attempt_ms(call)}
        if call.in_session and self.position > 0 and self.address.session:
            params["consistency"] = {"at_least": self.position}
        if not forward and "forward" not in call.params:
            params["forward"] = False
        request = self.writer.attempt(self._msgid, call.method, call.arguments, len(call.params), params)
        if len(request) > node.message_bytes_max:
            told = {"size": len(request), "limit": node.message_bytes_max}
            text = (
                f"the request was not sent: it has {len(request)} bytes, "
                f"but {node.address} accepts at most {node.message_bytes_max}"
            )
            call.finish(error=errors.TooLarge(text, told))
            return
        if forward and call.to_leader and node is not self.leader:
            self.forwarder, self.forwarded_at = node, self.now
        node.ask_for_status()
        if len(request) >= LARGE_REQUEST_BYTES:
            self.write(node.link, self.writer.pack((NOTIFICATION, "progress", ())))
        self.write(node.link, request)
        node.expect_response()
        call.msgid, call.node, call.address = self._msgid, node, node.address
        call.attempts += 1
        node.in_flight[call.msgid] = call

    def _wait_again(self, call: Call, error: errors.AnnalError, at_least: float = 0.0) -> None:
        first, most = BACKOFF_SECONDS
        delay = min(first * 2 ** min(call.attempts, 6) / 2, most)
        call.due = self.now + max(delay, min(at_least, RETRY_AFTER_SECONDS_MAX)) + random.random() * 0.008
        call.last_error = error
        self.waiting[call] = None

    def answered(self, node: Node, call: Call, error: Any, result: Any) -> None:
        if error is None:
            self._observe(call.method, result)
            call.finish(result)
            return
        fields = error if isinstance(error, dict) else {"code": "INTERNAL", "message": str(error)}
        refusal = errors.of_answer(fields, [Event(one, self.upcast) for one in fields.get("events") or ()])
        self._refused(node, call, refusal)

    def observe(self, position: Any) -> None:
        """Reads see everything up to there from now on."""
        if isinstance(position, int) and position > self.position:
            self.position = position

    def _observe(self, method: str, result: Any) -> None:
        if isinstance(result, dict):
            self.observe(result.get("head"))
            self.observe(written_position(method, result))
            if method == "group_fetch" and result.get("events"):  # a handler's reads must include its event
                self.observe(max(event[0] for event in result["events"]))

    def _refused(self, node: Node, call: Call, error: errors.AnnalError) -> None:
        code = error.code
        if code == "UNAUTHENTICATED" and self.address.token_file:  # a new connection reads the file again
            self.was_revoked = True
            self._wait_again(call, errors.Unavailable(str(error)))
            node.failed(str(error))
            return
        if code == "TIMEOUT" and error.outcome_unknown and call.to_leader:
            call.maybe_happened = True
        # A detour through another node would let later calls overtake each other.
        is_queued = error.fields.get("queued") is True
        if code in ("NO_LEADER", "NOT_LEADER", "TIMEOUT", "SHUTTING_DOWN", "NOT_READY") and not is_queued:
            self.prefer_another(node)
            self.forget_leader(node)
        if code in ("NO_LEADER", "NOT_READY"):
            # Until its next ping, it is no better than a stalled node, which may still serve local reads.
            node.stalled = any(other.stalled for other in self.nodes)
        if code == "NOT_LEADER":
            self.learn_leader(error.fields.get("leader"))
        may_retry = code in RETRIED or (code == "TIMEOUT" and (call.repeatable or not error.outcome_unknown))
        if not may_retry or error.fields.get("reason") == "groups":  # waiting does not lift that limit
            if call.maybe_happened and call.has_ids and is_final(error):
                call.maybe_happened = False
            elif call.maybe_happened:
                error.args = (f"{error}; the outcome of an earlier attempt is unknown",)
            call.finish(error=error)
            return
        retry_after = error.fields.get("retry_after_ms")
        self._wait_again(call, error, retry_after / 1000 if isinstance(retry_after, int) else 0.0)
        if code == "NOT_LEADER" and self.leader not in (None, node) and call.attempts <= len(self.nodes):
            call.due = self.now

    def call_lost(self, call: Call, why: str) -> None:
        """Its connection has ended."""
        if _is_deeper(call.params, PARAMS_DEPTH_MAX):  # for which a node ends the connection
            too_deep = ValueError(f"{call.method}: the parameters nest more than {PARAMS_DEPTH_MAX} levels deep")
            call.finish(error=too_deep)  # type: ignore[arg-type]
            return
        error = errors.Unavailable(why)
        call.maybe_happened |= call.to_leader
        if call.repeatable:
            self._wait_again(call, error)
        else:
            call.finish(error=error)

    def _expire(self, call: Call) -> None:
        node = call.node
        within = f"within {round(call.timeout, 3):g} s"
        error: errors.AnnalError
        if node is not None:
            node.in_flight.pop(call.msgid, None)
            call.node = None
            node.silent = node.silent or node.owes
            call.maybe_happened |= call.to_leader
            if call.to_leader:  # it may live, and wait for a leader that it does not hear itself
                self.forget_leader(node)
                self.prefer_another(node)
            error = errors.Timeout(f"no response from {node.address} {within}")
        elif call.maybe_happened:
            error = errors.Timeout(
                f"the request was not confirmed {within}, but it may still happen; last error: {call.last_error}"
            )
        elif call.last_error is not None and call.last_error.code != "NOT_LEADER":
            error = call.last_error
            error.args = (f"{error} (tried {call.attempts} times {within})",)
        elif call.last_error is not None:
            error = errors.NoLeader(f"no leader was found {within}: {self.problems()}")
        else:
            error = errors.Unavailable(f"no node responded {within}: {self.problems()}")
        self.waiting.pop(call, None)
        call.finish(error=error)

    # ---- time ----

    def _forgive_absence(self) -> bool:
        """Nobody has looked at what came meanwhile: that is no silence, and it may be the answer in time."""
        absent = self.now - self._wanted
        if absent < ABSENT_SECONDS:
            return False
        for node in self.nodes:
            node.asked += absent
            if node.link is not None:
                node.link.heard = min(node.link.heard + absent, self.now)
        for one in list(self.subscriptions):
            one.forgive(absent)
        return True

    def _expire_calls(self) -> None:
        calls = self.calls()
        for call in calls:
            link = call.node.link if call.patient and call.node is not None else None
            if link is not None and call.deadline <= self.now < link.partial + call.timeout:
                call.deadline = self.now + CHECK_SECONDS
        self._deadline = min((call.deadline for call in calls if call.deadline > self.now), default=float("inf"))
        for call in calls:
            if call.deadline <= self.now and not call.done:
                self._expire(call)

    def _dispatch(self) -> None:
        kind, node = None, None  # thousands of similar calls can be waiting
        for call in list(self.waiting):
            if call.due > self.now:
                continue
            if kind != (call.to_leader, call.timeout):
                kind, node = (call.to_leader, call.timeout), choice.for_call(self, call)
            if node is not None and node.greeted and not choice.would_overtake(self, call, node):
                del self.waiting[call]
                self._send(call, node)

    def work(self) -> float:
        """All that is due. Returns when to call it again, at the latest."""
        if self._forgive_absence():
            self._wanted = self.now
            self._dispatch()
            return self.now
        for node in self.nodes:
            node.check_silence()
        if self.now >= self._deadline:
            self._expire_calls()
        if self.waiting:
            self._dispatch()
        due = self._deadline
        for call in self.waiting:
            due = min(due, call.due if call.due > self.now else self.now + BACKOFF_SECONDS[0])
        if any(node.in_flight or node.owes or not node.greeted for node in self.nodes if node.link):
            due = min(due, self.now + CHECK_SECONDS)
        if self.now >= self.subscriptions_due:
            self.subscriptions_due = min([one.work() for one in list(self.subscriptions)], default=float("inf"))
        due = self._wanted = min(due, self.subscriptions_due)
        return due

    def disown(self, why: str = "the connection belonged to another process or event loop") -> None:
        """Forget the connections and calls of a parent process or of an earlier event loop."""
        self.places.forget_lookups()
        self.waiting.clear()
        for node in self.nodes:
            node.in_flight.clear()
            if node.link is not None:
                node.failed(why)
            node.retry_at, node.failures = 0.0, 0
        for one in list(self.subscriptions):
            one.broken(why)

    def reconnect(self, awaited: Sequence[Call]) -> None:
        """Start over after an exception has interrupted a step, which may have lost track of an `awaited` call."""
        why = "an exception interrupted the client"
        calls, unsent = dict.fromkeys((*self.calls(), *awaited)), set(self.waiting)
        self.disown(why)
        self._deadline = self.now
        for call in calls:
            call.node = None
            if call in unsent:
                self.waiting[call] = None
            elif not call.done:
                self.call_lost(call, why)

    def shut(self) -> None:
        """Close everything; what waits ends."""
        self.closed = True
        for call in self.calls():
            if not call.done:
                call.maybe_happened |= call.node is not None and call.to_leader
                call.finish(error=errors.Closed("the client was closed before the response arrived"))
        self.waiting.clear()
        for one in list(self.subscriptions):
            one.end(None)
        for node in self.nodes:
            node.in_flight.clear()
            if node.link is not None:
                self.close(node.link)
                node.link = None
