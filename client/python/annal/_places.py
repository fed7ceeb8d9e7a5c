"""Host name resolution. A name can have several addresses, and connections try them in turn."""

from __future__ import annotations

import socket
from typing import Any

from ._address import split_node
from ._link import Link

Place = Any  # an entry of getaddrinfo()


def look_up(address: str, flags: int = 0) -> list[Place]:
    """Resolve HOST:PORT. Raises OSError, also for a malformed name."""
    host, port = split_node(address)
    try:
        return socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=flags)
    except ValueError as error:
        raise socket.gaierror(f"the host name is invalid: {error}") from None


class Places:
    """Remembers the addresses at which no node responded, whether they refused the connection or stayed silent."""

    def __init__(self) -> None:
        self._failed: dict[str, set[Any]] = {}

    def choose(self, link: Link, found: list[Place]) -> Place:
        """Return the first address that has not failed. Once all have failed, start again."""
        failed = self._failed.get(link.address, set())
        place = next((one for one in found if one[4] not in failed), None)
        if place is None:
            failed.clear()
            place = found[0]
        link.place = place[4]
        return place

    def note_closed(self, link: Link) -> None:
        if link.place is not None and not link.greeted:
            self._failed.setdefault(link.address, set()).add(link.place)
