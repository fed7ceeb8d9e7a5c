"""Calls every function of annal.h with NULL for each pointer in turn, and with zeroed structs, whose strings are NULL.

usage: null_calls.py LIBRARY URL
Each call runs in its own process. A line of output has the function, the NULL argument or "-", and the outcome.
"""

import ctypes
import os
import re
import sys
from pathlib import Path

HEADER = Path(__file__).resolve().parents[2] / "client/c/annal.h"
CALLBACK = ctypes.CFUNCTYPE(ctypes.c_int)(lambda: 0)
NO_CODE = 200
library = ctypes.CDLL(sys.argv[1])
library.annal_client_new.restype = library.annal_iterate.restype = ctypes.c_void_p
library.annal_code_name.restype = ctypes.c_char_p


class Pair(ctypes.Structure):
    """Stands for annal_bytes and annal_expect, which are passed by value."""

    _fields_ = (("first", ctypes.c_uint64), ("second", ctypes.c_uint64))


def value_for(parameter: str, client: ctypes.c_void_p) -> object:
    zeros = ctypes.create_string_buffer(16384)
    if parameter.endswith("annal_iterator *iterator"):
        return ctypes.c_void_p(library.annal_iterate(client, zeros))
    if parameter.endswith("annal_subscription *subscription"):
        subscription = ctypes.c_void_p()
        library.annal_subscribe(client, zeros, ctypes.byref(subscription))
        return subscription
    values = {
        r"\*client$": client,
        r"\*(options|category)$": None,
        r"\*method$": b"ping",
        r"^const char \*": b"Order-1",
        r"^annal_": CALLBACK,
        r"[*\[]": zeros,
        r"^struct": Pair(),
    }
    return next((value for pattern, value in values.items() if re.search(pattern, parameter)), ctypes.c_uint64(1))


def outcome_of(function: str, parameters: list[str], null: str, has_code: bool) -> str:
    if (child := os.fork()) == 0:
        client = ctypes.c_void_p(library.annal_client_new(sys.argv[2].encode(), None, ctypes.c_size_t(0)))
        code = getattr(library, function)(*(None if one == null else value_for(one, client) for one in parameters))
        while "async" in function and library.annal_in_flight(client):
            library.annal_poll(client, 10)
        os._exit(code + 100 if has_code else NO_CODE)
    status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    if status < 100:
        return "crashed"
    return "returned" if status == NO_CODE else str(library.annal_code_name(status - 100).decode())


for result, name, listed in re.findall(r"^ANNAL_API ([^(]*?)(\w+)\(([^)]*)\);", HEADER.read_text(), re.MULTILINE):
    declared = [" ".join(one.split()) for one in listed.split(",")]
    returns_code = result.startswith("enum annal_code")
    for case in [one for one in declared if re.search(r"[*\[]", one)] + ["-"] * (
        returns_code and "const struct" in listed
    ):
        print(
            name, re.split(r"[ *]", case.split("[")[0])[-1], outcome_of(name, declared, case, returns_code), flush=True
        )
