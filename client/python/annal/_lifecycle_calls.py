"""AsyncClient's methods for deletion, retention and erasure."""

from collections.abc import Mapping, Sequence
from typing import Any
from uuid import UUID

from ._codecs import to_bytes
from ._connection._calls import Calls
from ._erasure import DEFAULT_FIELDS, NO_MASK, QUERY_TIMEOUT, Erasure, ErasureStatus, read_erasure, read_erasure_status
from ._errors import AccessDenied, AnnalError, InvalidArgument, NotFound
from ._events import Retention, new_id
from ._log import log
from ._placeholders import breaks_decoding
from ._query import Query


class LifecycleCalls(Calls):
    async def stream_truncate(
        self, stream: str, before: int, *, expect: int | None = None, timeout: float | None = None
    ) -> int:
        """Permanently delete the events before a version. Returns the first remaining version."""
        request = {"stream": stream, "before": before, "expected_version": expect}
        return int((await self._end("stream_truncate", request, timeout))["first_version"])

    async def stream_delete(self, stream: str, *, expect: int | None = None, timeout: float | None = None) -> int:
        """Soft-delete a stream. It can be undeleted until an append recreates it or the undelete period ends. Returns
        its version."""
        request = {"stream": stream, "expected_version": expect}
        return int((await self._end("stream_delete", request, timeout))["version"])

    async def stream_undelete(self, stream: str, *, timeout: float | None = None) -> int:
        """Restore a deleted stream and return its version. Raises NotFound if it is not deleted or can no longer be
        restored."""
        return int((await self._end("stream_undelete", {"stream": stream}, timeout))["version"])

    async def stream_tombstone(self, stream: str, *, expect: int | None = None, timeout: float | None = None) -> int:
        """Permanently delete a stream and reject all future appends to it. Returns its version."""
        request = {"stream": stream, "expected_version": expect}
        return int((await self._end("stream_tombstone", request, timeout))["version"])

    async def _end(self, method: str, params: dict[str, Any], timeout: float | None, needs: str = "") -> Any:
        """Send a write with an ID, by which a node recognizes a retry even after other clients' changes."""
        return await self._call(method, {**params, "id": new_id().bytes}, timeout, writes=True, needs=needs)

    async def retention_put(
        self,
        stream: str | None = None,
        *,
        category: str | None = None,
        max_age_s: int | None = None,
        max_count: int | None = None,
        if_revision: int | None = None,
        timeout: float | None = None,
    ) -> int:
        """Set the retention policy of a stream, or of each stream in a category. A stream's policy overrides its
        category's, and a limit that is not set is inherited. Returns the new revision. Raises WrongExpectedVersion if
        the policy is not at `if_revision`."""
        request = {"stream": stream, "category": category, "max_age_s": max_age_s, "max_count": max_count}
        request["if_revision"] = if_revision
        put = await self._end("retention_put", request, timeout)
        if "warning" in put:
            log.warning("retention policy of %r: %s", stream or category, put["warning"])
        return int(put["revision"])

    async def retention_get(
        self, stream: str | None = None, *, category: str | None = None, timeout: float | None = None
    ) -> Retention:
        """Return the effective retention policy of a stream, or the policy of a category."""
        request = {"stream": stream, "category": category}
        answer = await self._call("retention_get", request, timeout, in_session=True)
        return Retention(answer["max_age_s"], answer["max_count"], answer["revision"], answer["from"])

    async def erase(
        self,
        query: Query | None = None,
        *,
        until: int | None = None,
        positions: Sequence[int] | None = None,
        ids: Sequence[UUID] | None = None,
        stream: str | None = None,
        versions: Sequence[int] | None = None,
        fields: Sequence[str] = DEFAULT_FIELDS,
        mask: Mapping[str, Any] = NO_MASK,
        allow_absent: bool = False,
        allow_tag_copies: bool = False,
        allow_state_loss: bool = False,
        allow_unverified: bool = False,
        replacement: Any = None,
        reason: str | None = None,
        keep_snapshots: bool = False,
        dry_run: bool = False,
        timeout: float | None = None,
    ) -> Erasure:
        """Permanently remove the data, metadata and tags of events, or only `fields`, on all nodes.

        Select the events by a query, by `positions`, by `ids`, or by `stream` and `versions`. A query requires `until`,
        the last position to erase, except in a dry run, which only reports the events and returns a value for `until`.
        `replacement` is new data for the events. With a query, `timeout` defaults to ten minutes.

        `mask` maps JSON paths to placeholders, as in {"data.sender.name": "erased"}. Only these values are overwritten,
        and `fields` defaults to none.

        Raises InvalidArgument, and erases nothing, if the erasure could be incomplete or destroy a stream's only state.
        The error names the `allow_` option that lets it proceed. It is also raised if a mask does not fit an event, or
        if this client could not decode the new data. A dry run logs the reason as a warning."""
        if query is not None and not isinstance(query, Query):
            raise TypeError(f"invalid query {query!r}: expected a query(); to erase a stream, pass query(streams=…)")
        if fields is None:
            raise ValueError(
                "'fields' cannot be None; list the fields to erase, or omit it to erase data, metadata and tags"
            )
        if mask is not NO_MASK:
            if not isinstance(mask, Mapping):
                raise TypeError(f"invalid mask {mask!r}: expected paths and placeholders, as in {{'data.name': None}}")
            if replacement is not None:
                raise ValueError("'mask' cannot be combined with 'replacement', which replaces all data")
            fields, replacement = ["mask"] if fields is DEFAULT_FIELDS else [*fields, "mask"], dict(mask)
        lists = {"positions": positions, "versions": versions, "fields": fields}
        request: dict[str, Any] = {name: list(each) for name, each in lists.items() if each is not None}
        if query is not None:
            request["query"] = self._registry.expand(query).to_wire()
        if ids is not None:
            request["ids"] = [event_id.bytes if isinstance(event_id, UUID) else event_id for event_id in ids]
        if replacement is not None:
            request["replacement"] = to_bytes(replacement)
        request |= {"until": until, "stream": stream, "reason": reason}
        request |= {"keep_snapshots": keep_snapshots, "dry_run": dry_run}
        # A leader without the checks rejects these parameters, even if they are false.
        request |= {"allow_absent": allow_absent, "allow_tag_copies": allow_tag_copies}
        request |= {"allow_state_loss": allow_state_loss, "allow_unverified": allow_unverified}
        if allow_absent and "mask" not in request["fields"]:
            raise ValueError("'allow_absent' requires 'mask'")
        if timeout is None and query is not None:
            # This cheap read needs a quorum and the same grant, so an outage ends the call within the usual timeout.
            await self._call("erasure_list", {"from": 2**32 - 1, "consistency": "linearizable"}, None)
            timeout = QUERY_TIMEOUT
        return await self._erase(request, timeout)

    async def _erase(self, request: dict[str, Any], timeout: float | None) -> Erasure:
        async def send(**more: Any) -> Any:
            return await self._end("erase", request | more, timeout, "erase_checks")

        tries_codecs = bool(request.get("replacement")) and bool(self._registry.decoders)
        answer = await send(dry_run=request["dry_run"] or tries_codecs)
        problem = await self._find_bad_placeholder(request, answer, timeout) if tries_codecs else None
        if request["dry_run"]:
            if rejection := ". Also, ".join(filter(None, (answer["remains"].get("rejection"), problem))):
                answer["remains"]["rejection"] = rejection
                log.warning("erase(): this erasure would be rejected: %s", rejection)
        elif problem:
            raise InvalidArgument(problem, {"argument": "mask" if "mask" in request["fields"] else "replacement"})
        elif tries_codecs:
            answer = await send()
        pages, last = [], answer
        while cursor := last["remains"].get("next_unverified"):
            try:
                last = await send(dry_run=True, unverified_from=cursor)
            except AnnalError:  # the erasure has happened, so only its list is reported as incomplete
                last = {"remains": {}}
            pages.append(last)
        return read_erasure(answer, pages)

    async def _find_bad_placeholder(self, request: dict[str, Any], preview: Any, timeout: float | None) -> str | None:
        """Describe the first event among the samples of a dry run that its mask or replacement makes undecodable."""
        change, choice = ("masked", "placeholder") if "mask" in request["fields"] else ("replaced", "replacement")
        for position in preview["remains"]["samples"]:
            read = {"position": position, "consistency": {"at_least": position}}
            try:
                found = await self._call("read_event", read, timeout)
            except NotFound, AccessDenied:  # erasing requires no read grant
                continue
            (event,) = self._events({**found, "events": [found["event"]]})
            decode = self._registry.decoders.get(event.stored_type)
            if decode and breaks_decoding(decode, event, request["replacement"], request["fields"]):
                return (
                    f"the upcaster or codec of {event.type!r} rejects the event at position {position} once it is"
                    f" {change}; choose another {choice}, or make it accept such events"
                )
        return None

    async def erasures(
        self,
        erasure: int | None = None,
        *,
        before: int | None = None,
        limit: int | None = None,
        timeout: float | None = None,
    ) -> list[ErasureStatus]:
        """Return the latest erasures, or a single one, with each node's progress: hidden, removed and scrubbed."""
        request = {"erasure": erasure, "before": before, "limit": limit}
        answer = await self._call("erasure_status", request, timeout, in_session=True)
        return [read_erasure_status(each) for each in answer["erasures"]]
