"""A server as a client sees it, and the calls that are on their way to it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Callable

from . import _errors as errors
from ._link import MESSAGE_BYTES_MAX, NOTIFICATION, Link, Owner
from ._secure import CLOSED

if TYPE_CHECKING:
    from ._machine import Machine

GREETING_SECONDS = 2.0  # for connecting and the answer to the greeting
SLOW_SECONDS = 0.25  # of these; then another node is tried beside it
PASSWORD_SECONDS = 3.0  # more for both, while a password is checked: that takes long
PING_SECONDS = 0.5  # of silence while answers are awaited
DEAD_SECONDS = 2.0  # of silence although it was pinged
RETRY_SECONDS = (0.025, 0.8)  # before a node is connected to again: first, most

HELLO, PING, FIRST_CALL = 0, 1, 2  # message ids


class Call:
    """One request until its end: `done`, then `result` or `error`."""

    __slots__ = (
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
        self.needs = needs  # a feature of the node
        self.store = store  # the ID of the cluster that its positions belong to
        self.node: Node | None = None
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
        self.pinged = 0.0
        self.problem = ""  # why it was closed last
        self.untrusted = False  # that was its certificate

    def usable(self) -> bool:
        return self.link is not None or self.retry_at <= self.machine.now

    def received(self, message: Sequence[Any]) -> None:
        self.owes = self.silent = False
        if message[0] == NOTIFICATION:
            if message[1] == "error":  # its last word
                self.failed(farewell(message))
        elif message[1] == HELLO:
            self._take_greeting(message[2], message[3])
        elif message[1] == PING:
            self.machine.take_ping(self, message[3])
        else:
            call = self.in_flight.pop(message[1], None)
            if call is not None:  # else it has reached its deadline before
                call.node = None
                self.machine.answered(self, call, message[2], message[3])

    def broken(self, why: str, untrusted: bool = False) -> None:
        self.failed(why)
        if untrusted:
            self.untrusted = True
            self.machine.give_up_if_none_is_trusted()

    def _take_greeting(self, error: Any, answer: Any) -> None:
        problem = self.machine.examine(self.address, error, answer)
        if problem:
            self.failed(problem)
            self.machine.give_up_if_refused(error)
            return
        self.machine.note_store(answer.get("cluster_id"))
        assert self.link is not None
        self.greeted = self.link.greeted = True
        self.failures = 0
        self.problem = ""
        self.untrusted = False
        self.features = frozenset(answer.get("features") or ())
        self.version = str(answer.get("version"))
        self.message_bytes_max = (answer.get("limits") or {}).get("max_message", MESSAGE_BYTES_MAX)
        self.machine.learn_members(answer)
        if answer.get("role") == "leader":
            self.machine.leader = self
        elif self.machine.leader in (None, self):
            self.machine.learn_leader(answer.get("leader"))

    def failed(self, why: str) -> None:
        machine = self.machine
        if self.link is not None:
            machine.close(self.link)
            self.link = None
        self.greeted = self.owes = self.silent = self.untrusted = False
        first, most = RETRY_SECONDS
        self.retry_at = machine.now + min(first * 2 ** min(self.failures, 6), most)
        self.failures += 1
        self.problem = why
        if machine.leader is self:
            machine.leader = None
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
            more = PASSWORD_SECONDS if "password" in dict(self.machine.address.greeting) else 0.0
            if now - self.asked > GREETING_SECONDS + more:
                self.failed("no response to the handshake")
            elif now - self.asked > SLOW_SECONDS + more / 3:
                self.machine.prefer_another(self)
            return
        if not self.in_flight and not self.owes:
            return
        since = max(link.heard, self.asked)
        if now - since > DEAD_SECONDS:
            self.failed("the node does not respond")
        elif now - since > PING_SECONDS and self.pinged <= since:
            self.pinged = now
            self.machine.write(link, self.machine.writer.request(PING, "ping", {}))

    def describe(self) -> str:
        state = "connected" if self.greeted else "the node does not respond" if self.link else "not tried"
        return f"{self.address} ({self.problem or state})"


def farewell(message: Sequence[Any]) -> str:
    """What a node says before it closes a connection."""
    try:
        return str(message[2][0]["message"])
    except (LookupError, TypeError):
        return CLOSED
