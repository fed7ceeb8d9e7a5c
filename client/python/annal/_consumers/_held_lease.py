"""A lease that a group's worker holds, and its pending acknowledgments.

The worker shares it with the renewal thread, which also sends the acknowledgments that a slow handler would delay.
Neither waits for the other's calls. That is safe because group_ack is idempotent, and each call repeats all positions
that are not confirmed yet. An append is different: it fails if one of its positions is already acknowledged, so it may
only take positions that were never sent.

Once a batch is overdue, the thread returns all keys to the group except those that the worker has in hand, so that a
handler that hangs holds only its own key and those of waiting outputs. The worker then begins no further event of that
batch.
"""

import math
import threading
from typing import Any

from .. import _errors as errors
from .._connection._io import Io
from .._connection._node import Call
from .._events import Event
from .._group_types import Failure, Lease

ACK_SECONDS = 0.05  # the age at which acknowledgments are sent, and the period of the thread that checks it


class HeldLease:
    def __init__(self, lease: Lease, asked_at: float) -> None:
        self.lease = lease
        """It has no events until the fetch returns. Renewals start before that, because a blocked event loop can delay
        the response."""
        self.renewed_at = asked_at
        """When the last successful renewal, or the fetch, was sent."""
        self.ended = False
        """Whether the leader has reported that the lease holds nothing."""
        self.overdue_at = math.inf
        """When the thread returns the other keys."""
        self._failed_keys: set[int] = set()
        self._keys: dict[int, int] = {}  # by position, once an event has failed
        self._lock = threading.Lock()  # for the fields below; never held during a call
        self._pending: list[int] = []
        self._pending_since = 0.0
        self._sent: set[int] = set()  # the pending positions that a group_ack may have acknowledged
        self._in_hand: list[int] = []  # the current event, and those that the next append acknowledges
        self._is_cut = False  # other keys may have been returned

    @property
    def seconds(self) -> float:
        return self.lease.lease_ms / 1000

    @property
    def has_pending(self) -> bool:
        return bool(self._pending)

    def fail(self, event: Event) -> None:
        """Note a failure, which takes the later events of the same key out of the lease."""
        self._keys = self._keys or {one.position: key for one, key in zip(self.lease.events, self.lease.keys)}
        self._failed_keys.add(self._keys[event.position])

    def has_failed(self, event: Event) -> bool:
        return self._keys.get(event.position) in self._failed_keys

    def begin(self, position: int, keeps_earlier: bool) -> bool:
        """Take an event in hand. Returns False if it may have been returned to the group."""
        with self._lock:
            if not self._is_cut:
                self._in_hand = self._in_hand if keeps_earlier else []
                self._in_hand.append(position)
            return not self._is_cut

    def add(self, positions: list[int], now: float) -> None:
        """Add events that are done."""
        with self._lock:
            if not self._pending:
                self._pending_since = now
            self._pending += positions

    def take(self) -> list[int] | None:
        """Remove the pending positions for an append. Returns None if report() has to confirm some of them first."""
        with self._lock:
            if self._sent:
                return None
            taken, self._pending = self._pending, []
            self._in_hand += taken
            return taken

    async def report(
        self,
        io: Io,
        timeout: float,
        *,
        failure: Failure | None = None,
        renew: bool = False,
        release: bool = False,
        cut: bool = False,
    ) -> None:
        """Send one group_ack with all pending positions."""
        with self._lock:
            positions = list(self._pending)
            self._sent.update(positions)
            self._is_cut |= cut
            keep = {"keep": list(self._in_hand)} if cut else {}
        request: dict[str, Any] = {"group": self.lease.group, "lease": self.lease.name, "positions": positions}
        request |= {"failed": [failure.to_wire()] if failure else [], "renew": renew, "release": release, **keep}
        asked_at, was_granted = io.now(), bool(self.lease.events)
        try:
            held = (await io.call(Call("group_ack", request, timeout, to_leader=True)))["held"]
        except errors.NotFound:  # the next fetch reports the missing group
            held = 0
        confirmed = set(positions)
        with self._lock:
            self._pending = [position for position in self._pending if position not in confirmed]
            self._sent -= confirmed
            self.ended |= was_granted and held == 0
            if renew:
                self.renewed_at = max(self.renewed_at, asked_at)

    async def tend(self, io: Io) -> None:
        """Run in the renewal thread: return the other keys, renew the lease and send acknowledgments, if due."""
        now = io.now()
        if not self.ended and now >= self.overdue_at:
            await self.report(io, io.machine.address.timeout, renew=True, cut=True)
            self.overdue_at = math.inf
        acks_due = self.has_pending and now >= self._pending_since + ACK_SECONDS
        if not self.ended and (acks_due or now >= self.renewed_at + self.seconds / 3):
            await self.report(io, io.machine.address.timeout, renew=True)
