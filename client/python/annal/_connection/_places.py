"""Host name resolution. A name can have several addresses, and connections try them in turn."""

import encodings.idna  # noqa: F401  # a fork during its import by getaddrinfo() would leave it locked in the child
import socket
import threading
from concurrent.futures import Future
from typing import Any

from .. import _clock
from ._address import split_node
from ._link import Link

Place = Any  # an entry of getaddrinfo()

LOOKUP_SECONDS = 30.0  # how long an unused result waits for a connection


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
        self._lookups: dict[str, tuple[Future[list[Place]], float]] = {}  # with the time at which each began

    def start_lookup(self, link: Link) -> Future[list[Place]]:
        """Resolve a name in a thread. A lookup outlasts a link that gives up on it, and serves the next one."""
        link.resolving = True
        known, began = self._lookups.get(link.address, (None, 0.0))
        if known is not None and (not known.done() or _clock.now() - began < LOOKUP_SECONDS):
            return known
        lookup: Future[list[Place]] = Future()
        lookup.set_running_or_notify_cancel()  # so that no link can cancel it

        def work() -> None:
            try:
                lookup.set_result(look_up(link.address))
            except OSError as error:
                lookup.set_exception(error)

        threading.Thread(target=work, name="annal lookup", daemon=True).start()
        self._lookups[link.address] = (lookup, _clock.now())
        return lookup

    def end_lookup(self, link: Link, now: float) -> None:
        """Note that the link has its result. The next connection resolves the name again."""
        link.resolving, link.heard = False, now
        self._lookups.pop(link.address, None)

    def forget_lookups(self) -> None:
        self._lookups.clear()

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
