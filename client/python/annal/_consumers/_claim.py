"""A consumer's claim: the lease that lets one instance work while the others wait.

    acquire() --granted--> held --release()--> free
        ^                   |
        +--taken by another instance, or not renewed in time

A thread with its own connection renews the claim, so a slow handler keeps it even if it blocks an event loop. A frozen
or dead process renews nothing. The claim only prevents wasted work: safety comes from the epoch, which fences writes.
"""

import os
import re
import socket
from collections.abc import Awaitable, Callable
from typing import Any

from .. import _errors as errors
from .._connection._io import Io
from .._connection._node import Call
from .._events import new_id
from .._group_types import REASON_BYTES_MAX, Widen, shorten
from .._query import Query

CLAIM_SECONDS = 10.0
RELEASE_SECONDS = 1.0


def new_holder() -> str:
    """Return a unique name that also tells an operator where the instance runs."""
    host = re.sub(r"[^\w.-]", "_", socket.gethostname(), flags=re.ASCII)[:64]
    return f"{host}:{os.getpid()}:{new_id()}"


class Claim:
    """One run's claim. Create it when the run starts, so that forked processes are different holders."""

    def __init__(
        self,
        io: Io,
        consumer: str,
        at_end: bool = False,
        query: Query | None = None,
        widen: Widen | None = None,
        narrow: bool = False,
    ) -> None:
        """The leader stores `query` with the checkpoint, and accepts another one only with `widen` or `narrow`."""
        self.seconds = CLAIM_SECONDS
        self.epoch = 0
        """The fencing token, or 0 until the claim is first acquired."""
        self.held_until = 0.0
        """Another instance may be working after this time. Renewals move it forward, and a lost claim sets it to 0."""
        self.was_deleted = False
        """The checkpoint was deleted. The consumer clears this when it has logged that."""
        self.passed: list[tuple[Query, int]] = []
        """Former queries, whose events up to those positions are done."""
        self.hidden: list[int] = []
        """The checkpoint's ranges of events that may have been passed while they were deleted."""
        self._query = query
        # Only the first claim declares a change. Otherwise, two releases could take the claim from each other forever.
        self._change = {name: value for name, value in (("widen", widen), ("narrow", narrow)) if value}
        self._io = io
        self._names = {"consumer": consumer, "holder": new_holder()}
        self._at_end = at_end  # where a claim or a renewal creates the checkpoint again after a deletion
        self._requested = False
        self._stop_renewing: Callable[[], None] | None = None

    async def acquire(self, sleep: Callable[[float], Awaitable[bool]]) -> bool:
        """Wait until this instance holds the claim, and start renewing it. Returns False as soon as `sleep` does."""
        self._end_renewals()
        while True:
            asked_at = self._io.now()
            try:
                self._requested = True
                response = await self._request_with_query()
            except errors.ClaimHeld:
                self._requested = False
                self._change = {}
                if not await sleep(self.seconds / 10):
                    return False
            else:
                self._change = {}
                self.epoch, self.hidden = int(response["epoch"]), response.get("hidden", [])
                passed = [response["passed"], *response["passed"].get("older", ())] if "passed" in response else []
                self.passed = [(Query(() if p["query"] == "all" else tuple(p["query"])), p["until"]) for p in passed]
                self.held_until = asked_at + self.seconds
                self._stop_renewing = self._io.repeat(self._renew, self.seconds / 3)
                return True

    async def _request_with_query(self) -> Any:
        timeout = self._io.machine.address.timeout
        if self._query is not None:
            try:
                return await self._request(self._io, timeout, query=self._query.to_wire(), **self._change)
            except errors.InvalidArgument as error:
                if (
                    "widen" in self._change or error.argument != "query"
                ):  # otherwise, the cluster cannot store a query yet
                    raise
        return await self._request(self._io, timeout)

    async def is_current(self) -> bool:
        """Ask the leader whether the claim is still held under the same epoch."""
        try:
            return await self._has_epoch(self._io, self._io.machine.address.timeout)
        except errors.ClaimHeld:
            return False

    async def report_failure(self, reason: str, position: int | None) -> None:
        """Tell the leader why the consumer is stuck, if it is reachable."""
        request: dict[str, Any] = {**self._names, "reason": shorten(reason, REASON_BYTES_MAX)}
        if position is not None:
            request["position"] = position
        try:
            await self._io.call(Call("claim_fail", request, RELEASE_SECONDS, to_leader=True))
        except errors.AnnalError:
            pass

    async def release(self) -> None:
        """Let another instance take over at once. If this fails, the claim expires."""
        self._end_renewals()
        if self._requested:
            try:
                await self._io.call(Call("release", self._names, RELEASE_SECONDS))
            except errors.AnnalError:
                pass

    async def _has_epoch(self, io: Io, timeout: float) -> bool:
        return int((await self._request(io, timeout))["epoch"]) == self.epoch

    async def _request(self, io: Io, timeout: float, **more: Any) -> Any:
        request = {**self._names, "ttl_ms": int(self.seconds * 1000), **more}
        if self._at_end:
            request["at_end"] = True
        response = await io.call(Call("claim", request, timeout, to_leader=True))
        if response.get("recreated"):
            self.was_deleted = True
        return response

    async def _renew(self, io: Io) -> float | None:
        """Run in the renewal thread. Returns the delay until the next renewal, or None if the claim is lost."""
        asked_at = io.now()
        try:
            held = await self._has_epoch(io, max(self.seconds / 3, 1.0))
        except errors.ClaimHeld:
            held = False
        except errors.AnnalError:
            return self.seconds / 10  # if the error persists, the consumer meets it when it claims again
        self.held_until = asked_at + self.seconds if held else 0.0
        return self.seconds / 3 if held else None

    def _end_renewals(self) -> None:
        stop, self._stop_renewing = self._stop_renewing, None
        if stop is not None:
            stop()
