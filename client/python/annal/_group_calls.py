"""AsyncClient's methods to manage consumer groups, and to fetch and acknowledge events without a handler."""

import os
import socket
from collections.abc import AsyncIterator, Iterable
from typing import Any, Literal

from . import _errors as errors
from ._connection._calls import Calls
from ._connection._node import Call
from ._events import new_id, whole_number
from ._group_types import Acked, Failure, GroupKey, GroupStatus, Lease, Widen, read_status, shorten
from ._log import log
from ._query import Query, check_query

HOST_BYTES_MAX = 53  # leaves room for the process ID in a member's 64 bytes


class GroupCalls(Calls):
    async def group_put(
        self,
        name: str,
        query: Query | None = None,
        *,
        key: GroupKey | None = None,
        after: int | Literal["end"] | None = None,
        lease_ms: int | None = None,
        max_attempts: int | None = None,
        retry_ms: int | None = None,
        max_parked: int | None = None,
        delay_ms: int | None = None,
        metadata: bytes | None = None,
        reset: bool = False,
        widen: Widen | None = None,
        if_revision: int | None = None,
        timeout: float | None = None,
    ) -> int:
        """Create a consumer group, or change the given options. Returns its revision.

        A new group needs `query`, and starts after the position `after`, by default at the beginning of the log.
        `reset` starts an existing group there again, and discards its leases and parked events. Only a reset can change
        `key` or narrow `query`. WrongExpectedVersion is raised if the group is not at `if_revision`; 0 means no group.

        A wider query requires `widen`, which says whether to "deliver" or "skip" the earlier events that only the new
        query matches. Otherwise InvalidArgument is raised, with their number in `fields["earlier_events"]`.

        A lease expires after `lease_ms` (30,000) unless it is renewed. A failed event is retried after `retry_ms`
        (1,000), which doubles up to six times, and is parked after `max_attempts` (10; 0 means never). The group halts
        at `max_parked` (1,000) parked events.

        No event is delivered until `delay_ms` (0) after it was created. A new delay applies at once."""
        if query is not None:
            check_query(query)
            query = self._registry.expand(query)
        request: dict[str, Any] = {"group": name, "query": query and query.to_wire(), "key": key, "after": after}
        request |= {"lease_ms": lease_ms, "max_attempts": max_attempts, "retry_ms": retry_ms, "max_parked": max_parked}
        request |= {"delay_ms": delay_ms, "metadata": metadata, "reset": reset, "if_revision": if_revision}
        request["widen"] = widen
        repeatable = not reset and if_revision is None
        put = await self._call("group_put", request, timeout, writes=True, repeatable=repeatable)
        if "warning" in put:
            log.warning("group %r: %s", name, put["warning"])
        return int(put["revision"])

    async def group_get(
        self, name: str, *, after: int = 0, limit: int | None = None, timeout: float | None = None
    ) -> GroupStatus:
        """Return a group's status, with up to `limit` (100) parked events after the position `after`. Raises NotFound
        if there is no such group."""
        request = {"group": name, "after": after, "limit": limit}
        return read_status(await self._call("group_get", request, timeout))

    async def groups(self, prefix: str | None = None) -> AsyncIterator[GroupStatus]:
        """Iterate over the consumer groups, by name."""
        request = {"prefix": prefix or None}
        while True:
            page = await self._call("group_list", request, None)
            for status in page["groups"]:
                yield read_status(status)
            if page["end"]:
                return
            request["after"] = page["next"]

    async def group_delete(self, name: str, *, timeout: float | None = None) -> None:
        """Delete a group and its progress. Its running workers stop with NotFound."""
        await self._delete("group_delete", {"group": name}, timeout)

    async def group_unpark(
        self, name: str, positions: Iterable[int] | None = None, *, skip: bool = False, timeout: float | None = None
    ) -> int:
        """Retry the parked events at `positions`, by default all of them. With `skip`, mark them as done instead, which
        requires `positions`. Returns the number of events affected."""
        request = {"group": name, "positions": None if positions is None else list(positions), "skip": skip}
        return int((await self._call("group_unpark", request, timeout, writes=True, repeatable=False))["count"])

    async def group_fetch(
        self,
        name: str,
        *,
        limit: int | None = None,
        max_bytes: int | None = None,
        wait_ms: int = 0,
        member: str | None = None,
        timeout: float | None = None,
    ) -> Lease:
        """Lease up to `limit` (100) events of a group, waiting up to `wait_ms` for the first one. The wait is added to
        the timeout. Finish the events with group_ack() or append(ack=…) before the lease expires, or renew it. The
        group() decorator does all of this for you."""
        whole_number(wait_ms, "wait_ms")
        _, deadline = self._left(timeout)
        request = {"group": name, "limit": limit, "max_bytes": max_bytes, "wait_ms": wait_ms, "member": member}
        while True:
            call = self._fetch_call(request, timeout)
            try:
                return await self._fetch(call)
            except errors.AnnalError as error:
                if not error.outcome_unknown or isinstance(error, errors.Closed):
                    raise
                await self.group_ack(Lease(name, call.params["lease"]), release=True, timeout=timeout)
                if self._io.now() >= deadline:
                    raise

    def _fetch_call(self, request: dict[str, Any], timeout: float | None, store: str = "") -> Call:
        """Return a fetch with a new lease name. If its outcome is unknown, the caller must release that lease."""
        member = f"{shorten(socket.gethostname(), HOST_BYTES_MAX)}:{os.getpid()}"
        params = {"lease": str(new_id()), "member": member}
        params |= {name: value for name, value in request.items() if value is not None}
        wait = request["wait_ms"] / 1000
        seconds = wait + max(self._left(timeout)[0], wait)  # a node waits for at most half of the timeout
        return Call("group_fetch", params, seconds, to_leader=True, repeatable=False, store=store)

    async def _fetch(self, call: Call) -> Lease:
        response = await self._io.call(call)
        events = self._events(response)
        for event, attempt in zip(events, response["attempts"]):
            event.note_attempt(attempt)
        return Lease(call.params["group"], call.params["lease"], events, response["keys"], response["lease_ms"])

    async def group_ack(
        self,
        lease: Lease,
        positions: Iterable[int] = (),
        *,
        failed: Iterable[Failure] = (),
        renew: bool = False,
        release: bool = False,
        timeout: float | None = None,
    ) -> Acked:
        """Report that the leased events at `positions` are done, and that those in `failed` have failed. A failure also
        takes the later events of its key out of the lease. `renew` restarts the lease's timer, and `release` returns
        the remaining events to the group.

        InvalidArgument is raised if an earlier event of the same key is not acknowledged. An expired lease is not an
        error: its positions are returned as `stale`."""
        if not isinstance(lease, Lease):
            raise TypeError(f"invalid lease {lease!r}: expected the result of group_fetch()")
        request: dict[str, Any] = {"group": lease.group, "lease": lease.name, "renew": renew, "release": release}
        request |= {"positions": list(positions), "failed": _failures_to_wire(failed)}
        response = await self._call("group_ack", request, timeout, writes=True)
        return Acked(response["stale"], response["held"])


def _failures_to_wire(failed: Iterable[Failure]) -> list[dict[str, Any]]:
    failures = list(failed)
    if not all(isinstance(failure, Failure) for failure in failures):
        raise TypeError(f"invalid 'failed' argument {failed!r}: expected a list of Failure(position, reason)")
    return [failure.to_wire() for failure in failures]
