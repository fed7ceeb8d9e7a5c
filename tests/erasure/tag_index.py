"""Reads the tag index of a stopped node with LMDB's own library. storage/tables/tables.h describes the layout."""

import ctypes
import itertools
import struct
from dataclasses import dataclass

NO_LOCK, READ_ONLY, NEXT, NOT_FOUND = 0x400000, 0x20000, 8, -30798
CHECKSUM_BYTES = 4

lmdb = ctypes.CDLL("liblmdb.so.0")


class Value(ctypes.Structure):
    _fields_ = [("size", ctypes.c_size_t), ("data", ctypes.c_void_p)]


@dataclass
class Entry:
    times: tuple  # the timestamps of the tag's first and last event
    positions: list


def call(name, *arguments):
    if status := getattr(lmdb, name)(*arguments):
        raise OSError(f"{name} failed with status {status}")


def rows(directory, table):
    """Returns all (key, value) pairs of a table."""
    env, txn, cursor, dbi = ctypes.c_void_p(), ctypes.c_void_p(), ctypes.c_void_p(), ctypes.c_uint()
    key, value, found = Value(), Value(), []
    call("mdb_env_create", ctypes.byref(env))
    call("mdb_env_set_maxdbs", env, 32)
    call("mdb_env_open", env, f"{directory}/store".encode(), NO_LOCK | READ_ONLY, 0)
    call("mdb_txn_begin", env, None, READ_ONLY, ctypes.byref(txn))
    call("mdb_dbi_open", txn, table.encode(), 0, ctypes.byref(dbi))
    call("mdb_cursor_open", txn, dbi, ctypes.byref(cursor))
    while (status := lmdb.mdb_cursor_get(cursor, ctypes.byref(key), ctypes.byref(value), NEXT)) == 0:
        found.append((ctypes.string_at(key.data, key.size), ctypes.string_at(value.data, value.size)))
    lmdb.mdb_cursor_close(cursor)
    lmdb.mdb_txn_abort(txn)
    lmdb.mdb_env_close(env)
    if status != NOT_FOUND:
        raise OSError(f"cannot read table {table}: status {status}")
    return found


def varints(data):
    """Yields each number, and the offset after it."""
    number = shift = 0
    for offset, byte in enumerate(data, 1):
        number, shift = number | (byte & 0x7F) << shift, shift + 7
        if byte < 0x80:
            yield number, offset
            number = shift = 0


def positions_in(chunk):
    return list(itertools.accumulate(difference for difference, _ in varints(chunk[:-CHECKSUM_BYTES])))


def read(directory):
    """Returns {tag: Entry}. Chunks that belong to no tag are listed under the number of their list."""
    closed, index = {}, {}
    for key, value in rows(directory, "tag_record"):
        closed.setdefault(int.from_bytes(key[:8], "big"), []).extend(positions_in(value))
    for tag, row in rows(directory, "tag"):
        (number, _), _, (_, size) = itertools.islice(varints(row[1:]), 3)
        rest = row[1 + size :]
        index[tag.decode()] = Entry(struct.unpack_from("<qq", rest), closed.pop(number, []) + positions_in(rest[16:]))
    return index | {number: Entry((), positions) for number, positions in closed.items()}
