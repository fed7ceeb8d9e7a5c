"""Keeps a renamed type from escaping the cluster's tag rules, which know only stored names.

An event under a name that no rule lists would be stored without its tag, and conditions would overlook it. So a client
reads the kept rules before it writes a renamed type, unless it has just read them, and before it rejects an event.
"""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import Any

from . import _errors as errors
from ._tags import Tag, derived_tags, type_of
lazy from ._client import AsyncClient

type Rule = Mapping[str, Any]
REFRESH_SECONDS = 5


def _applies(rule: Rule, name: str, category: str) -> bool:
    return name in rule.get("types", [name]) and category in rule.get("categories", [category])


def _tags_of(rule: Rule, event: Mapping[str, Any]) -> list[str] | None:
    """Return the tags that the rule gives the event, or None if the event's data does not fit it."""
    try:
        return derived_tags(Tag(rule["field"], rule.get("prefix", ""), rule.get("optional", False)), event)
    except ValueError:
        return None


def _is_replaced(rule: Rule, by: Sequence[Rule], event: Mapping[str, Any]) -> bool:
    """Return whether other rules, or the event's own tags, give the tags that `rule` would give."""
    prefix = rule.get("prefix", "")
    if any((one["field"], one.get("prefix", "")) == (rule["field"], prefix) for one in by):
        return True
    tags = {*event.get("tags", ()), *(tag for one in by for tag in _tags_of(one, event) or ())}
    wanted = _tags_of(rule, event)
    if wanted is None:  # the field was renamed too, so only the kind of tag is known
        return any(tag.startswith(prefix) for tag in tags)
    return tags.issuperset(wanted)


class KeptRules:
    def __init__(self, all_names: Mapping[str, Sequence[str]]) -> None:
        self._all_names = all_names
        self._rules: list[Rule] = []
        self._expires = float("-inf")
        self._waiting = 0  # asyncio's appends, which must be sent in the order of their calls
        self._turn: AbstractAsyncContextManager[Any] = nullcontext()

    def _problems(self, writes: Sequence[Mapping[str, Any]]) -> Iterator[str]:
        rules = self._rules
        for write in writes if rules else ():
            category = str(write["stream"]).partition("-")[0]
            for event in write["events"]:
                name = type_of(event)
                for other in self._all_names.get(name, ()):
                    own = [rule for rule in rules if _applies(rule, name, category)]
                    for rule in rules:
                        if _applies(rule, other, category) and not _is_replaced(rule, own, event):
                            yield (
                                f"the kept tag rule for {rule['field']} covers {other} but not {name}, so conditions"
                                f" would overlook this event; keep the same rule for {name} with"
                                " `annal tag add --keep --allow-unseen`"
                            )

    def _must_read(self, writes: Sequence[Mapping[str, Any]], now: float) -> bool:
        if now < self._expires:
            return any(self._problems(writes))
        return any(type_of(event) in self._all_names for write in writes for event in write["events"])

    async def check(self, store: AsyncClient, writes: Sequence[Mapping[str, Any]], timeout: float | None) -> None:
        """Raise InvalidArgument if an event would lack a tag that it would get under another name of its type."""
        now = store._io.now
        if not (self._waiting or self._must_read(writes, now())):
            return
        _, deadline = store._left(timeout)
        if store._io.suspends and not self._waiting:
            self._turn = asyncio.Lock()
        self._waiting += store._io.suspends
        try:
            async with self._turn:
                if self._must_read(writes, now()):
                    await self._read(store, max(deadline - now(), 0.001))
        finally:
            self._waiting -= store._io.suspends
        for problem in self._problems(writes):
            raise errors.InvalidArgument(problem, {"argument": "events"})

    async def _read(self, store: AsyncClient, timeout: float) -> None:
        try:
            listed = await store._call("tag_list", {"consistency": "linearizable"}, timeout)
        except errors.AccessDenied:  # a node of release 1.3 shows the rules only to accounts that may read
            listed = {"rules": []}
        self._rules = [kept["rule"] for kept in listed["rules"]]
        self._expires = store._io.now() + REFRESH_SECONDS
