"""Iteration over the pages of a list method."""

from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any


class Listing:
    """The items under `key`, page by page. It is no generator, which the end of an event loop would close."""

    def __init__(self, read_after: Callable[[Any], Awaitable[Any]], key: str) -> None:
        self._read_after = read_after
        self._key = key
        self._items: deque[Any] = deque()
        self._after: Any = None
        self._is_last_page = False

    def __aiter__(self) -> Listing:
        return self

    async def __anext__(self) -> Any:
        while not self._items:
            if self._is_last_page:
                raise StopAsyncIteration
            page = await self._read_after(self._after)
            self._items.extend(page[self._key])
            self._is_last_page = page["end"]
            self._after = page.get("next")
        return self._items.popleft()
