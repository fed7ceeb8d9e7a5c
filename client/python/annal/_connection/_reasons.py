"""Readable reasons for socket errors, on every operating system."""

import os
import socket
import ssl
import sys

FIRST_WINSOCK_CODE = 10000


def reason_of(error: OSError) -> str:
    """Return the system's description of the error. asyncio replaces it with its own text, and SO_ERROR has none."""
    if not error.errno or isinstance(error, (socket.gaierror, ssl.SSLError)):  # these two have their own codes
        return error.strerror or str(error) or type(error).__name__
    if sys.platform == "win32" and (error.winerror or error.errno >= FIRST_WINSOCK_CODE):
        import ctypes  # some builds of Python for other systems lack it

        return ctypes.FormatError(error.winerror or error.errno).rstrip(". \r\n")
    return os.strerror(error.errno)
