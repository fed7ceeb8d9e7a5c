"""Finds the differences between a read model's database and a rebuild: after a change of the model's query or tables,
or after earlier events have gained tags."""

import math
import struct
from contextlib import aclosing

import msgpack  # type: ignore

from .. import _errors as errors
from .._consumers._consumer import Restart, current, describe
from .._query import Query, matches
from ._bookmark import Bookmark, Scope
from ._model_contract import NeedsRebuild
from ._replay import widened
lazy from ._read_model import Projection

TAGGINGS = "$taggings"
TAGGED_EVENT = struct.Struct("<HB")  # in a tagging: the event's offset, and how many tags it had


class Gaps:
    def __init__(self, owner: Projection, scope: Scope) -> None:
        self.owner, self.store, self.query, self._scope = owner, owner.store, owner.query, scope
        self.taggings: int | None = None  # how many have been checked; None if they are not followed
        self._covered = (scope, 0)  # up to this position, a model with this scope has missed no event
        self._rebuild = f"call rebuild({owner.name!r})"

    async def check(self, bookmark: Bookmark) -> None:
        """Raise NeedsRebuild unless this instance can continue from the bookmark."""
        if problem := await self.find_missing(bookmark) or await self._find_surplus(bookmark):
            raise NeedsRebuild(problem)
        self.taggings = None
        if any("tags" in item for item in self.query.items):
            try:
                known = bookmark.taggings if bookmark.position else None
                self.taggings = await self._count_taggings(bookmark.position) if known is None else known
                await self.check_taggings(bookmark.position)
            except errors.AccessDenied:  # the nodes of release 1.3 show taggings only to administrators
                self.taggings = None

    def _check_stop(self) -> None:
        if self.owner.stopping and current.get() is self.owner:
            raise Restart

    async def find_missing(self, bookmark: Bookmark, deadline: float = math.inf) -> str | None:
        """Describe what a database with this bookmark lacks, compared to a rebuild by this instance."""
        owner, scope, position = self.owner, bookmark.scope, bookmark.position
        if scope is None or not position:
            return None
        for table in self._scope.tables or ():
            if scope.tables and table not in scope.tables:
                return f"read model '{owner.name}' has run without its table {table}; {self._rebuild} to fill it"
        # A takeover checks everything again, because an undelete can bring events back.
        after = self._covered[1] if self._covered[0] == scope and current.get() is not owner else 0
        if position <= after or scope.includes(self.query):
            return None
        timeout = None if deadline == math.inf else max(deadline - owner.io.now(), 0.001)
        async for event in self.store.read(self.query, after=after, to=position, consistency=position, timeout=timeout):
            if not matches(scope.query, event.stream, event.stored_type, event.tags):
                return (
                    f"the query of read model '{owner.name}' has changed, and now matches earlier events, such as"
                    f" {describe(event)}; {self._rebuild} to apply them"
                )
            self._covered = scope, event.position
            self._check_stop()
            if owner.io.now() >= deadline:
                raise errors.Timeout(
                    f"read model '{owner.name}' runs with another query, which was not checked in time"
                )
        self._covered = scope, position
        return None

    async def _find_surplus(self, bookmark: Bookmark) -> str | None:
        """Describe the rows that a narrower query would keep even after their events are deleted or erased."""
        scope, position = bookmark.scope, bookmark.position
        if scope is None or not position or self._scope.includes(scope.query):
            return None
        problem = f"the query of read model '{self.owner.name}' has changed, and no longer matches"
        try:
            async for event in self.store.read(scope.query, to=position, consistency=position):
                if not matches(self.query, event.stream, event.stored_type, event.tags):
                    return f"{problem} earlier events, such as {describe(event)}; {self._rebuild} to remove their rows"
                self._check_stop()
            if removed_at := await self._find_unseen_removal(scope.query, position):
                return f"{problem} the events that were removed at position {removed_at}; {self._rebuild}"
        except errors.AccessDenied:
            return f"{problem} streams that this account cannot read; {self._rebuild} to remove their rows"
        return None

    async def _find_unseen_removal(self, former: Query, position: int) -> int | None:
        """Return the position of a waiting removal in a stream that only the former query selects."""
        selected = widened(self.query)
        if Scope(selected).includes(widened(former)):
            return None
        batches = self.store.follow(former, after=position, life=True)
        async with aclosing(batches):  # type: ignore[type-var]
            async for batch in batches:
                life = batch.life
                if life and (life.what == "erased" or not matches(selected, life.stream, "", [])):
                    return batch.position
                if batch.live:
                    break
                self._check_stop()
        return None

    async def _count_taggings(self, position: int) -> int:
        """Return the number of taggings up to this position, or of all if it is 0."""
        async for tagging in self.store.read(TAGGINGS, backward=True, limit=None if position else 1):
            if tagging.position <= position or not position:
                return tagging.version
        return 0

    async def check_taggings(self, position: int, is_subscribed: bool = False) -> None:
        """Raise NeedsRebuild if an event up to this position matches the query only since it has gained a tag."""
        if self.taggings is None:
            return
        async for record in self.store.read(TAGGINGS, after=self.taggings):
            tagging = msgpack.unpackb(record.data_bytes)
            had = {tagging["from"] + offset: count for offset, count in TAGGED_EVENT.iter_unpack(tagging["had"])}
            if had and min(had) <= position:
                last = min(max(had), position)
                async for event in self.store.read(
                    self.query, after=min(had) - 1, to=last, consistency=record.position
                ):
                    if not matches(self.query, event.stream, event.stored_type, event.tags[: had.get(event.position)]):
                        raise NeedsRebuild(
                            f"the query of read model '{self.owner.name}' now matches earlier events that have gained"
                            f" a tag, such as {describe(event)}; {self._rebuild} when all tags are added"
                        )
            if is_subscribed and had and max(had) > position:
                raise Restart  # the subscription may hold pages from before the tagging
            self.taggings = record.version
            self._check_stop()
