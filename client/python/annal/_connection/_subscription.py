"""
A subscription has a connection of its own, so that a slow reader slows nothing else. What was received last is the
place to go on from, on whichever node: nothing is left out, nothing comes twice.

    RESTING --a node is usable--> ASKING --accepted--> LIVE
       ^                            |                   |
       +--connection lost, dropped--+-------------------+--refused for good--> ended
"""

import logging
import math
import random
from collections import deque
from collections.abc import Callable, Sequence
from itertools import repeat
from typing import Any

from .. import _errors as errors
from .._events import Batch, Event, Life, mark_erased
from . import _choice as choice
from ._link import NOTIFICATION, Link, Owner
from ._machine import Machine
from ._node import HELLO, OUTAGE_FAILURES, describe_outdated, farewell

ASKING_SECONDS = 3.0  # until the node has accepted it
CONNECT_SECONDS = 0.5  # for a TCP connection after a failure, until each node has been tried
PING_SECONDS = 1.0  # of silence
DEAD_SECONDS = 4.0  # of silence although it was pinged
REST_SECONDS = (0.02, 0.5)  # first, most
OUTAGE_REST_SECONDS = (0.5, 1.5)  # the range once the nodes have rejected many handshakes
LEADERLESS_PINGS = 3  # the node hears no leader: it may be cut off or removed, and others have newer events
LEADERLESS_SECONDS = 10.0  # when no node hears one, any will do for so long
WARN_SECONDS = (2.0, 30.0)  # without a working node: until the first warning, and between warnings

WINDOW = 8192  # events on their way at most
BATCH = 1024
COMBINED_SECONDS = 0.01  # that the handling of combined appends may take, or twice as long as that of a single one
BYTES_MAX = 32 << 20  # received and not taken: then nothing more is read

SUBSCRIBE, STATE = 1, 2  # message ids
RESUMED = ("NO_LEADER", "NOT_LEADER", "TIMEOUT", "OVERLOADED", "NOT_READY", "SHUTTING_DOWN", "INTERNAL")

log = logging.getLogger("annal")


def _with_lists(value: Any) -> Any:
    if type(value) is tuple:
        return [_with_lists(part) for part in value]
    return {key: _with_lists(part) for key, part in value.items()} if type(value) is dict else value


class Subscription(Owner):
    uses_tuples = True

    def __init__(self, machine: Machine, what: dict[str, Any], after: int, reader: str = "") -> None:
        """`reader` names the consumer that subscribes, if any."""
        if machine.closed:
            raise errors.Closed("the client is closed")
        machine.writer.arguments("subscribe", {**what, "after": after})  # raises if they cannot be encoded
        self.machine = machine
        self.reader = reader
        self.stays_in_parent = bool(reader)  # after a fork, because one of the parent's threads reads it
        self.what = what  # {"stream": name} or {"query": query}
        self.place = 1 if "stream" in what else 0  # of an event: its version or its position
        self.after = after
        self.ended = False
        self.cancelled = False  # its user waits no longer
        self.error: errors.AnnalError | None = None  # why it ended
        self.wake: Callable[[], None] | None = None
        self.store = machine.store  # the ID of the cluster that `after` refers to
        self._problems: dict[str, str] = {}  # by node, since the subscription last worked
        self._outdated: set[str] = set()  # the addresses of those nodes that are too old
        self._warn_at = 0.0
        self._warned = False
        self._denial: errors.AnnalError | None = None  # ends the subscription if the token file is rejected too
        self._link: Link | None = None
        self._queue: deque[tuple[Batch, int]] = deque()  # with their bytes
        self._queued_bytes = 0
        self._combines = 0  # take() joins the appends that are waiting, up to this many events
        self._has_combined = False  # in the last batch
        self._single_seconds = (0.0, 0.0)  # of the last two live batches that were not combined; one may have stalled
        self._id: int | None = None  # the node's number for it
        self._live = False
        self._cursor = machine.current
        self._failures = 0  # in a row
        self._retry_at = machine.now
        self._since = machine.now  # of asking
        self._setup_seconds = 0.0  # how long it last took to be accepted, which shows how far away the nodes are
        self._pinged = 0.0
        self._consumed = 0  # events since the last credit
        self._leaderless = 0  # answers in a row that name no leader
        self._moves = 0  # from nodes that heard none
        self._patient_until = 0.0
        machine.subscriptions[self] = None
        machine.subscriptions_due = 0.0

    # ---- what its user does ----

    @property
    def is_live(self) -> bool:
        """Whether it is connected, and has caught up."""
        return self._live

    @property
    def has_waiting(self) -> bool:
        return bool(self._queue)

    def take(self) -> Batch | None:
        """The next batch, if there is one."""
        if not self._queue:
            return None
        batch, size = self._queue.popleft()
        self._has_combined = False
        while self._queue and batch.life is None and len(batch) < self._combines:
            more, more_size = self._queue[0]
            if len(batch) + len(more) > self._combines or more.life is not None or more.live != batch.live:
                break
            self._queue.popleft()
            self._has_combined |= bool(batch and more)
            batch += more
            batch.position, size = more.position, size + more_size
        self._queued_bytes -= size
        self._consumed += len(batch)
        link = self._link
        if link is not None and self._id is not None:
            if self._consumed >= WINDOW // 2:
                self.machine.write(link, self.machine.writer.pack((NOTIFICATION, "credit", (self._id, self._consumed))))
                self._consumed = 0
            self._pause(link)
        return batch

    def note_handled(self, batch: Batch, seconds: float) -> None:
        """Let take() combine as many events as can be handled in a short time, at the speed of this batch.

        The appends that arrive during a commit then share the next one, and no lock is held for long."""
        if not batch:
            return
        seconds = max(seconds, 1e-6)
        if batch.live and not self._has_combined:
            self._single_seconds = self._single_seconds[1], seconds
        fitting = len(batch) * max(COMBINED_SECONDS, 2 * min(self._single_seconds)) / seconds
        self._combines = min(math.ceil(fitting), 4 * len(batch), BATCH)

    def end(self, error: errors.AnnalError | None) -> None:
        if self.ended:
            return
        self.ended, self.error = True, error
        self.machine.subscriptions.pop(self, None)
        if self._link is not None:
            self.machine.close(self._link)
            self._link = None
        self.tell()

    def tell(self) -> None:
        if self.wake is not None:
            self.wake()

    # ---- connection ----

    def _pause(self, link: Link) -> None:
        paused = self._queued_bytes > BYTES_MAX
        if paused != link.paused:
            link.paused = paused
            link.heard = self.machine.now
            self.machine.changed[link] = None

    def broken(self, why: str, untrusted: bool = False) -> None:
        first, most = REST_SECONDS
        rest = min(first * 2 ** min(self._failures, 5), most)
        if self._link is not None:
            if self._link.is_open and self._failures >= OUTAGE_FAILURES:
                rest = random.uniform(*OUTAGE_REST_SECONDS)
            self._report(self._link.address, why, untrusted)
            self.machine.close(self._link)
            self._link = None
        self._retry_at = self.machine.now + rest
        self.machine.subscriptions_due = 0.0
        self._failures += 1
        self._cursor += 1
        self._id = None
        self._live = False

    def _report(self, address: str, why: str, untrusted: bool) -> None:
        """Log why no node works. A failover, which ends within moments, is not worth a warning."""
        now, (first, later) = self.machine.now, WARN_SECONDS
        if not self._problems:
            self._warn_at = now + first
        self._problems[address] = why
        all_failed = len(self._problems) >= len(self.machine.distinct_nodes())
        if (all_failed and now >= self._warn_at) or (untrusted and not self._warned):
            self._warn_at, self._warned = now + later, True
            problems = ", ".join(f"{node} ({problem})" for node, problem in self._problems.items())
            log.warning("%s cannot subscribe and will keep trying: %s", self.reader or "follow()", problems)

    def _ask(self) -> None:
        node = choice.for_subscription(self.machine, self._cursor, self._failures)
        if node is None:
            return
        self._cursor = self.machine.nodes.index(node)
        self._since = self._pinged = self.machine.now
        self._consumed = self._leaderless = 0
        self._link = self.machine.open(node.address, self)

    def _subscribe(self) -> None:
        """Send the request, once the handshake has shown that the node is suitable."""
        assert self._link is not None
        self._link.greeted = True
        request = {**self.what, "after": self.after, "window": WINDOW, "batch": BATCH, "marks": True}
        request["timeout_ms"] = int(ASKING_SECONDS * 1000)
        if self.machine.address.session and self.machine.position and self._failures < len(self.machine.nodes):
            # Live means: with what this client has seen, too.
            request["consistency"] = {"at_least": self.machine.position}
        self.machine.write(self._link, self.machine.writer.request(SUBSCRIBE, "subscribe", request))

    def forgive(self, absent: float) -> None:
        self._since = min(self._since + absent, self.machine.now)
        if self._link is not None:
            self._link.heard = min(self._link.heard + absent, self.machine.now)

    def _patience(self, link: Link) -> float:
        if not link.is_open and 0 < self._failures < len(self.machine.nodes):
            return min(max(CONNECT_SECONDS, self._setup_seconds), ASKING_SECONDS)
        return ASKING_SECONDS if self._id is None else DEAD_SECONDS

    def work(self) -> float:
        now, link = self.machine.now, self._link
        if link is None:
            if self._retry_at <= now:
                self._ask()
            return max(self._retry_at, now + 0.01)
        silence = now - max(link.heard, self._since)
        if link.paused:
            return now + PING_SECONDS
        if link.resolving and silence > choice.SLOW_SECONDS:
            self.machine.close(link)  # the lookup continues
            self._link, self._cursor = None, self._cursor + 1
            self._ask()
        elif silence > self._patience(link):
            self.broken("the node does not respond")
            return self._retry_at
        elif self._id is not None and now - self._pinged > PING_SECONDS:
            self._pinged = now
            self.machine.write(link, self.machine.hello(STATE))
        return now + PING_SECONDS / 4

    # ---- what nodes say ----

    def received(self, message: Sequence[Any]) -> None:
        if message[0] != NOTIFICATION or message[1] != "events":
            message = _with_lists(message)  # as on other connections, for example in the fields of an error
        if message[0] != NOTIFICATION:
            self._take_answer(*message[1:])
            return
        method, params = message[1], message[2]
        if method == "events":
            self._take_events(params[1], params[2], params[3] if len(params) > 3 else ())
        elif method in ("caught_up", "checkpoint", "fell_behind"):
            self._take_mark(method, params[1])
        elif method == "life":
            self._take_life(params[1], params[2])
        elif method == "dropped":
            self._refused(params[1])
        elif method == "error":
            self.broken(farewell(message))

    def _take_answer(self, msgid: int, error: Any, answer: Any) -> None:
        if msgid == HELLO:
            assert self._link is not None
            problem = self.machine.examine(self._link.address, error, answer)
            if self.machine.refuses_everywhere(error, self._denial is not None):
                self.end(self._denial or errors.of_answer(error))
            elif problem:
                self.broken(problem)
            elif outdated := describe_outdated(self._link.address, answer):
                self._reject_outdated(self._link.address, outdated)
            else:
                self._check_store(answer.get("cluster_id"))
                if not self.ended:
                    self.machine.learn_members(answer)
                    self._subscribe()
        elif error is not None:
            self._refused(error)
        elif msgid == SUBSCRIBE:
            self._id = answer["subscription"]
            self._setup_seconds = self.machine.now - self._since
            self._failures, self._warned = 0, False
            self._problems.clear()
            self._outdated.clear()
            self._denial = None
            if answer.get("narrowed"):  # its position would pass the events that the account may not read
                self.end(errors.narrowed(self.reader or "follow()"))
        elif msgid == STATE:
            self.machine.learn_members(answer)
            self._check_leader(answer)

    def _reject_outdated(self, address: str, problem: str) -> None:
        """Try another node, or end the subscription if all nodes are too old."""
        self._outdated.add(address)
        if all(node.address in self._outdated for node in self.machine.nodes):
            self.end(errors.Unsupported(problem))
        else:
            self.broken(problem)

    def _check_store(self, store: Any) -> None:
        """A position of another store would leave events out, or repeat them."""
        if self.store and store and store != self.store:
            self.end(
                errors.OtherStore(
                    "the store was restored or recreated; resume from a position that exists in the current store"
                )
            )
        self.store = self.machine.followed_store = store or self.store

    def _check_leader(self, answer: dict[str, Any]) -> None:
        """Leave a node that is cut off, removed or stalled, because other nodes may have newer events."""
        now = self.machine.now
        is_behind = answer.get("stalled") == "behind" or answer.get("spare") is True
        if not is_behind and (answer.get("leader_id") or answer.get("role") == "leader"):
            self._leaderless = self._moves = 0
            return
        self._leaderless += 1
        if self._leaderless < LEADERLESS_PINGS or now < self._patient_until:
            return
        self._moves += 1
        if self._moves > len(self.machine.nodes):
            self._moves = 0
            self._patient_until = now + LEADERLESS_SECONDS
        else:
            self.broken("the node is stalled" if is_behind else "the node has no contact with a leader")

    def _refused(self, fields: Any) -> None:
        error = errors.of_answer(fields)
        if error.code in RESUMED:
            self.broken(str(error))
        elif (
            error.code in ("ACCESS_DENIED", "UNAUTHENTICATED") and self.machine.address.token_file and not self._denial
        ):
            self._denial = error
            self.broken(str(error))
        else:
            self.end(error)

    def _take_events(self, raws: Sequence[Any], position: int, erased: Sequence[int]) -> None:
        assert self._link is not None
        upcast, after, place = self.machine.upcast, self.after, self.place
        if raws and raws[0][place] <= after:
            raws = [raw for raw in raws if raw[place] > after]
        events = list(map(Event, raws, repeat(upcast)))
        mark_erased(events, erased)
        if place:
            position = raws[-1][1] if raws else after
        self._deliver(Batch(events, max(after, position), self._live), sum([len(raw[6]) for raw in raws]))
        self._pause(self._link)

    def _deliver(self, batch: Batch, size: int = 0) -> None:
        """Advance and queue without a call in between, because a signal handler could raise an exception there."""
        self._queued_bytes += size
        self.after = batch.position
        self._queue.append((batch, size))
        self.tell()

    def _take_life(self, told: dict[str, Any], position: int) -> None:
        if position <= self.after and not told.get("count_limit"):  # which has no position of its own
            return
        position = max(self.after, position)
        version = told.get("before") or told.get("version", 0)
        life = Life(told["what"], told.get("stream", ""), version, tuple(told.get("positions", ())))
        self._deliver(Batch((), position, self._live, life))

    def _take_mark(self, method: str, position: int) -> None:
        """Nothing matched up to there. Of a stream the position says nothing."""
        live, before = self._live, self.after
        if method != "checkpoint":
            self._live = method == "caught_up"
        position = before if self.place else max(before, position)
        if position == before and self._live <= live:
            return
        if self._queue and not self._queue[-1][0] and self._queue[-1][0].life is None:
            self._queue.pop()  # told better by this one
        self._deliver(Batch((), position, self._live))
