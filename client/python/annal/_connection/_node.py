"""A server as a client sees it, and the calls that are on their way to it."""

import random
from collections.abc import Callable, Sequence
from enum import IntEnum
from typing import Any

from .. import _errors as errors
from ._link import MESSAGE_BYTES_MAX, NOTIFICATION, RESPONSE, Link, Owner
from ._secure import CLOSED
lazy from ._machine import Machine

GREETING_SECONDS = 2.0  # for each step of connecting, apart from the name lookup
SWAMPED_SECONDS = 5.0  # instead, while that is too short for several nodes
PASSWORD_SECONDS = 3.0  # in addition, while a password is checked
PING_SECONDS = 0.5  # of silence while answers are awaited
DEAD_SECONDS = 2.0  # of silence although it was pinged
RETRY_SECONDS = (0.025, 0.8)  # before a node is connected to again: first, most
OUTAGE_FAILURES = 8  # after this many in a row, a node that starts handshakes without completing them is spared
OUTAGE_SECONDS = (1.5, 3.5)  # the range of the delay from then on
STATUS_SECONDS = 1.0  # how often a connection in use asks for the node's state and the cluster's members
PROBE_BYTES = 10_000  # more than a jumbo frame

LEVEL_MIN = 21  # the feature level of release 1.3

UNRESOLVED = "no name server has responded"
UNREADY = ("NO_LEADER", "NOT_READY", "OVERLOADED", "TIMEOUT")
HELLO, PING, FIRST_CALL = 0, 1, 2  # message ids


class Call:
    """One request until its end: `done`, then `result` or `error`."""

    __slots__ = (
        "address",
        "arguments",
        "attempts",
        "deadline",
        "done",
        "due",
        "error",
        "has_ids",
        "in_session",
        "last_error",
        "maybe_happened",
        "method",
        "msgid",
        "needs",
        "node",
        "params",
        "patient",
        "repeatable",
        "result",
        "store",
        "timeout",
        "to_leader",
        "wake",
    )

    def __init__(
        self,
        method: str,
        params: dict[str, Any],
        timeout: float,
        *,
        to_leader: bool = False,
        repeatable: bool = True,
        has_ids: bool = False,
        in_session: bool = False,
        patient: bool = False,
        needs: str = "",
        store: str = "",
    ) -> None:
        self.method = method
        self.params = params
        self.arguments = b""  # the encoded parameters
        self.timeout = timeout
        self.to_leader = to_leader  # it writes, and has an outcome that matters
        self.repeatable = repeatable  # may be tried again although the outcome is unknown
        self.has_ids = has_ids  # what an earlier attempt did is recognized
        self.in_session = in_session  # a read that must see what this client knows of
        self.patient = patient  # a read without its own timeout: it outlasts its deadline during a download
        self.needs = needs  # a feature that the application requires of the node
        self.store = store  # the ID of the cluster that its positions belong to
        self.node: Node | None = None
        self.address = ""  # of the node that got the last attempt
        self.msgid = 0
        self.attempts = 0
        self.due = 0.0
        self.deadline = 0.0
        self.maybe_happened = False
        self.last_error: errors.AnnalError | None = None  # why it waits again
        self.done = False
        self.result: Any = None
        self.error: errors.AnnalError | None = None
        self.wake: Callable[[], None] | None = None

    def finish(self, result: Any = None, error: errors.AnnalError | None = None) -> None:
        assert not self.done
        if error is not None and self.maybe_happened:
            error.outcome_unknown = True
        self.done, self.result, self.error = True, result, error
        if self.wake is not None:
            self.wake()


class Health(IntEnum):
    """A lower value is better."""

    WORKING = 0  # or not known to be worse
    STALLED = 1
    UNPROVEN = 2
    SILENT = 3


def describe_outdated(address: str, hello: dict[str, Any]) -> str:
    """Return the error message for a node that is too old for this client, or "" if the node is new enough."""
    if hello.get("max_level", 0) >= LEVEL_MIN:
        return ""
    version = hello.get("version")
    return f"the node at {address} runs annal {version}, but this client requires 1.3 or later; upgrade the node"


def _lags(status: dict[str, Any]) -> bool:
    return status.get("stalled") == "behind" or status.get("spare") is True


def _is_stalled(status: dict[str, Any]) -> bool:
    return _lags(status) or status.get("stalled") == "no_leader"


class Node(Owner):
    """A server as this client sees it."""

    def __init__(self, machine: Machine, address: str) -> None:
        self.machine = machine
        self.address = address
        self.link: Link | None = None
        self.greeted = False
        self.features: frozenset[str] = frozenset()
        self.version = ""
        self.message_bytes_max = MESSAGE_BYTES_MAX
        self.in_flight: dict[int, Call] = {}
        self.failures = 0  # in a row
        self.retry_at = 0.0  # not connected to before
        self.asked = 0.0  # since when an answer is owed
        self.owes = False  # something was sent, and nothing has come since
        self.silent = False  # it owed an answer at the deadline of a call: others are asked first
        self.doubted = False  # its last connection went silent, and it has not responded to a probe or call since
        self.swamped = False  # it accepted its last connection, but the handshake timed out
        self.stalled = False  # it has reported that it receives no new events
        self.twin: Node | None = None  # the other connection to the same address
        self.node_id: int | None = None
        self.opened_at = 0.0
        self.status_at = float("inf")  # when to ask for its state again
        self.pinged = 0.0
        self.problem = ""  # why it was closed last
        self.untrusted = False  # that was its certificate
        self.outdated = False  # its last handshake showed a release that is too old

    def usable(self) -> bool:
        if self.link is not None:
            return True
        return self.retry_at <= self.machine.now and not (self.twin is not None and self.twin.is_working())

    def is_working(self) -> bool:
        return self.greeted and not (self.silent or self.doubted or self.stalled)

    def health(self, patience: float) -> Health:
        """A new connection counts as silent after `patience` seconds."""
        if not self.greeted:
            is_slow = self.link is not None and self.machine.now - self.opened_at > patience + self._login_seconds() / 3
            return Health.SILENT if self.doubted or is_slow else Health.WORKING
        if self.silent:
            return Health.SILENT
        return Health.UNPROVEN if self.doubted else Health.STALLED if self.stalled else Health.WORKING

    def _login_seconds(self) -> float:
        return PASSWORD_SECONDS if "password" in self.machine.greeting else 0.0

    def connect(self) -> None:
        if self.link is None:
            self.opened_at = self.machine.now
            self.link = self.machine.open(self.address, self)

    def expect_response(self) -> None:
        if not self.owes:
            self.owes, self.asked = True, self.machine.now

    def _ping(self, **params: Any) -> None:
        assert self.link is not None
        self.machine.write(self.link, self.machine.writer.request(PING, "ping", params))

    def ask_for_status(self, **params: Any) -> None:
        if self.machine.now >= self.status_at:
            self.status_at = self.machine.now + STATUS_SECONDS
            self._ping(**params)
            self.expect_response()

    def probe(self) -> None:
        """Find out in the background whether a node that calls avoid works again, also with large packets."""
        self.connect()
        if self.greeted and not self.owes:
            self.ask_for_status(**({"echo": "." * PROBE_BYTES} if self.doubted else {}))

    def received(self, message: Sequence[Any]) -> None:
        self.owes = self.silent = False
        if message[0] == NOTIFICATION:
            if message[1] == "error":
                self._repeat_if_unexecuted(message[2])
                self.failed(farewell(message))
        elif message[1] == HELLO:
            self._take_greeting(message[2], message[3])
        elif message[1] == PING:
            self._take_ping(message[3] if isinstance(message[3], dict) else {})
        else:
            call = self.in_flight.pop(message[1], None)
            if call is not None:  # else it has reached its deadline before
                call.node, self.doubted = None, False
                self.machine.answered(self, call, message[2], message[3])

    def _repeat_if_unexecuted(self, params: Any) -> None:
        """A node responds to all that it has executed before it closes a session whose token has expired."""
        error = params[0] if isinstance(params, list) and params else None
        if isinstance(error, dict) and error.get("reason") == "expired":
            for msgid in list(self.in_flight):
                self.received((RESPONSE, msgid, error, None))

    def broken(self, why: str, untrusted: bool = False) -> None:
        self.failed(why)
        if untrusted:
            self.untrusted = True
            self.machine.give_up_if_none_is_trusted()

    def _take_greeting(self, error: Any, answer: Any) -> None:
        twin = self.twin if self.twin is not None and self.twin.greeted else None
        problem = self.machine.examine(self.address, error, answer)
        if problem:
            self.failed(problem, busy=isinstance(error, dict) and error.get("code") in UNREADY)
            if twin is None:  # otherwise, the calls still have a session
                self.machine.give_up_if_refused(error)
            return
        if problem := describe_outdated(self.address, answer):
            self.failed(problem)
            self.outdated = True
            self.machine.give_up_if_all_are_outdated(problem)
            return
        self.node_id, store = answer.get("node_id"), answer.get("cluster_id")
        is_other_store = self.machine.store not in ("", store)
        if twin is not None and (_is_stalled(answer) or twin.node_id == self.node_id or is_other_store):
            self.failed("the address has led to no other working node", busy=True)
            self.doubted = True  # so that no call waits for the next attempt
            return
        self.machine.note_store(store)
        assert self.link is not None
        self.greeted = self.link.greeted = True
        self.failures = 0
        self.problem = ""
        self.untrusted = self.outdated = self.swamped = False
        self.features = frozenset(answer.get("features") or ())
        self.version = str(answer.get("version"))
        self.message_bytes_max = (answer.get("limits") or {}).get("max_message", MESSAGE_BYTES_MAX)
        is_watched = not self.machine.is_pinned()
        self.status_at = self.machine.now + (0.0 if self.doubted else STATUS_SECONDS) if is_watched else float("inf")
        self._take_status(answer)

    def _take_ping(self, answer: dict[str, Any]) -> None:
        was_stalled = self.stalled
        self.doubted &= "echo" not in answer
        self._take_status(answer)
        if self.stalled and not was_stalled:
            self.machine.move_calls_from(self)

    def _take_status(self, answer: dict[str, Any]) -> None:
        """Take what a response to hello or ping says about the node and its cluster."""
        machine = self.machine
        machine.learn_members(answer)
        self.stalled = _is_stalled(answer)
        if self.stalled:
            machine.add_twin(self)
        if _lags(answer):
            machine.prefer_another(self)
        if answer.get("role") == "leader":
            machine.leader = self
            return
        if "role" in answer:
            machine.forget_leader(self)
        if machine.leader is None or not machine.leader.is_working():
            machine.learn_leader(answer.get("leader"))

    def failed(self, why: str, silent: bool = False, busy: bool = False) -> None:
        """Close the connection. `busy` means that the node has spent work on a handshake that did not complete."""
        machine = self.machine
        if self.link is not None:
            machine.close(self.link)
            self.link = None
        # A failed probe must not interrupt forwarding. The forwarding node's pings will name any new leader.
        is_probe = (silent or not self.greeted) and not self.in_flight
        if not (is_probe and machine.forwarder):
            machine.forget_leader(self)
        self.greeted = self.owes = self.silent = self.stalled = self.untrusted = self.outdated = False
        self.doubted, self.swamped = silent, silent and busy
        first, most = RETRY_SECONDS
        is_spared = busy and self.failures >= OUTAGE_FAILURES
        delay = random.uniform(*OUTAGE_SECONDS) if is_spared else min(first * 2 ** min(self.failures, 6), most)
        self.retry_at = machine.now + delay
        self.failures += 1
        self.problem = why
        machine.prefer_another(self)
        calls, self.in_flight = list(self.in_flight.values()), {}
        for call in calls:
            call.node = None
            machine.call_lost(call, self.describe())

    def check_silence(self) -> None:
        link, now = self.link, self.machine.now
        if link is None:
            return
        if not self.greeted:
            # Several slow nodes are probably overloaded by handshakes. Starting again would only add to their work.
            is_queued = link.is_open and sum(node.swamped for node in self.machine.nodes) > 1
            seconds = SWAMPED_SECONDS if is_queued else GREETING_SECONDS
            if not link.resolving and now - link.heard > seconds + self._login_seconds():
                self.failed("no response to the handshake", silent=True, busy=link.is_open)
            return
        if not self.in_flight and not self.owes:
            return
        since = max(link.heard, self.asked)
        if now - since > DEAD_SECONDS:
            self.failed("the node does not respond", silent=True)
        elif now - since > PING_SECONDS and self.pinged <= since:
            self.pinged = now
            self._ping()
        elif now - since > DEAD_SECONDS / 2:
            for other in self.machine.nodes:
                other._check_idle(since)

    def _check_idle(self, since: float) -> None:
        """A NAT that has forgotten one connection has probably forgotten the others, so let them time out together."""
        if self.link is not None and self.greeted and not (self.owes or self.in_flight) and self.link.heard <= since:
            self.owes, self.asked, self.pinged = True, self.machine.now - DEAD_SECONDS / 2, self.machine.now
            self._ping()

    def describe(self) -> str:
        if self.link is not None and self.link.resolving:
            return f"{self.address} ({UNRESOLVED})"
        state = "connected" if self.greeted else "the node does not respond" if self.link else "not tried"
        return f"{self.address} ({self.problem or state})"


def farewell(message: Sequence[Any]) -> str:
    """What a node says before it closes a connection."""
    try:
        return str(message[2][0]["message"])
    except LookupError, TypeError:
        return CLOSED
