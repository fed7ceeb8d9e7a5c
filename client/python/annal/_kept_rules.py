"""Keeps a renamed type from escaping the cluster's tag rules, which know only stored names.

An event under a name that no rule lists would be stored without its tag, and conditions would overlook it. So a client
with former names reads the kept rules before its first write, and again before it rejects an event.
"""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import Any

from . import _errors as errors
from ._tags import type_of
lazy from ._client import AsyncClient

type Rule = Mapping[str, Any]


def _applies(rule: Rule, name: str, category: str) -> bool:
    return name in rule.get("types", [name]) and category in rule.get("categories", [category])


def _is_replaced(rule: Rule, by: Sequence[Rule], tags: Sequence[str]) -> bool:
    """Return whether other rules, or an event's own tags, give the kind of tag that `rule` gives."""
    prefix = rule.get("prefix")
    return any(one.get("prefix") == prefix for one in by) or bool(prefix and any(t.startswith(prefix) for t in tags))


class KeptRules:
    def __init__(self, all_names: Mapping[str, Sequence[str]]) -> None:
        self._all_names = all_names
        self._rules: list[Rule] | None = None
        self._waiting = 0  # asyncio's appends, which must be sent in the order of their calls
        self._turn: AbstractAsyncContextManager[Any] = nullcontext()

    def _problems(self, writes: Sequence[Mapping[str, Any]]) -> Iterator[str]:
        rules = self._rules or []
        for write in writes if rules else ():
            category = str(write["stream"]).partition("-")[0]
            for event in write["events"]:
                name = type_of(event)
                for other in self._all_names.get(name, ()):
                    own = [rule for rule in rules if _applies(rule, name, category)]
                    for rule in rules:
                        if _applies(rule, other, category) and not _is_replaced(rule, own, event.get("tags", ())):
                            yield (
                                f"the kept tag rule for {rule['field']} covers {other} but not {name}, so conditions"
                                f" would overlook this event; keep the same rule for {name} with"
                                " `annal tag add --keep --allow-unseen`"
                            )

    def _must_read(self, writes: Sequence[Mapping[str, Any]]) -> bool:
        return self._rules is None or any(self._problems(writes))

    async def check(self, store: AsyncClient, writes: Sequence[Mapping[str, Any]], timeout: float | None) -> None:
        """Raise InvalidArgument if an event would lack a tag that it would get under another name of its type."""
        if not (self._waiting or self._must_read(writes)):
            return
        if store._io.suspends and not self._waiting:
            self._turn = asyncio.Lock()
        self._waiting += store._io.suspends
        try:
            async with self._turn:
                if self._must_read(writes):
                    await self._read(store, timeout)
        finally:
            self._waiting -= store._io.suspends
        for problem in self._problems(writes):
            raise errors.InvalidArgument(problem, {"argument": "events"})

    async def _read(self, store: AsyncClient, timeout: float | None) -> None:
        try:
            listed = await store._call("tag_list", {"consistency": "linearizable"}, timeout)
        except errors.AccessDenied:  # an account that may read nothing cannot see the rules
            listed = {"rules": []}
        self._rules = [kept["rule"] for kept in listed["rules"]]
