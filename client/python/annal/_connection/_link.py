"""One connection as bytes in and bytes out. Whoever has the sockets moves them."""

import struct
from collections.abc import Sequence
from typing import Any

import msgpack  # type: ignore

from ._secure import Secure

MESSAGE_BYTES_MAX = 64 << 20  # more than any node sends

BAD_MESSAGE = (msgpack.UnpackException, ValueError, LookupError, TypeError, AttributeError)  # what one raises

UNENCODABLE = (TypeError, ValueError, OverflowError, RecursionError, BufferError)

REQUEST, RESPONSE, NOTIFICATION = 0, 1, 2
REQUEST_START = struct.Struct(">3sI")  # an array of 4, REQUEST, and the message ID as a uint32
PARAMS_START = struct.Struct(">2sI")  # an array of 1, and a map32


class Owner:
    """What a connection is for."""

    uses_tuples = False
    """Whether received() gets arrays as tuples, which the garbage collector soon stops scanning, instead of lists."""

    def received(self, message: Sequence[Any]) -> None:
        """A whole message, of three elements at least."""
        raise NotImplementedError

    def broken(self, why: str, untrusted: bool = False) -> None:
        """Handle the end of the connection. `untrusted` means that the node's certificate was rejected."""
        raise NotImplementedError


class Link:
    """
    OPENING --opened--> OPEN --close--> closed
       |                                   ^
       +---------------close---------------+
    """

    __slots__ = (
        "address",
        "closed",
        "greeted",
        "handle",
        "heard",
        "is_open",
        "out",
        "owner",
        "partial",
        "paused",
        "place",
        "resolving",
        "secure",
        "unpacker",
    )

    def __init__(self, address: str, owner: Owner, now: float) -> None:
        self.address = address
        self.owner = owner
        self.out = bytearray()
        self.heard = now
        self.partial = float("-inf")  # when bytes last arrived without completing a message
        self.resolving = False  # it waits for a name server
        self.is_open = False
        self.closed = False
        self.greeted = False  # a node of the cluster has responded to the handshake
        self.place: Any = None  # the socket address that was chosen for `address`
        self.paused = False  # what has come is enough for now
        self.handle: Any = None  # of whoever has the sockets
        self.secure: Secure | None = None  # None: not encrypted, or not connected yet
        self.unpacker = msgpack.Unpacker(
            raw=False,
            use_list=not owner.uses_tuples,
            strict_map_key=False,
            unicode_errors="surrogateescape",
            max_buffer_size=MESSAGE_BYTES_MAX,
        )

    def take_out(self) -> bytearray:
        """What waits for the socket, which takes it from the front."""
        if self.secure is None:
            return self.out
        self.secure.send(self.out)
        self.out.clear()
        return self.secure.out


class Writer:
    """Messages as bytes."""

    def __init__(self) -> None:
        self._packer = msgpack.Packer(unicode_errors="surrogateescape")

    def pack(self, message: Any) -> bytes:
        return self._packer.pack(message)  # type: ignore[no-any-return]

    def request(self, msgid: int, method: str, params: dict[str, Any]) -> bytes:
        return self.pack((REQUEST, msgid, method, (params,)))

    def arguments(self, method: str, params: dict[str, Any]) -> bytes:
        """Encode a call's parameters as map entries. Raises TypeError or ValueError, naming the invalid argument."""
        try:
            packed: bytes = self._packer.pack(params)
            return packed[1 if len(params) < 16 else 3 if len(params) < 1 << 16 else 5 :]
        except UNENCODABLE as error:
            kind = TypeError if isinstance(error, TypeError) else ValueError
            raise kind(f"{method}: cannot encode {self._find_invalid(params, 8).lstrip('.')}: {error}") from None

    def attempt(self, msgid: int, method: str, arguments: bytes, count: int, more: dict[str, Any]) -> bytes:
        """Encode a request from `count` encoded entries, and the parameters that differ between attempts."""
        pack = self._packer.pack
        start = REQUEST_START.pack(b"\x94\x00\xce", msgid)
        params = PARAMS_START.pack(b"\x91\xdf", count + len(more))
        return b"".join((start, pack(method), params, pack(more)[1:], arguments))

    def _find_invalid(self, value: Any, depth: int) -> str:
        """Return the path to the part of a value that cannot be encoded."""
        parts = (
            value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, (list, tuple)) else ()
        )
        for key, part in parts if depth else ():
            try:
                self.pack(part)
            except UNENCODABLE:
                return (f"[{key}]" if isinstance(key, int) else f".{key}") + self._find_invalid(part, depth - 1)
        return ""
