"""Process file descriptors, through glibc. conda-forge's Python is built without them."""

import ctypes
import os

_libc = ctypes.CDLL(None, use_errno=True)


def _checked(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def pidfd_open(pid: int) -> int:
    return _checked(_libc.pidfd_open(pid, 0))


def pidfd_send_signal(process: int, number: int) -> None:
    _checked(_libc.pidfd_send_signal(process, number, None, 0))
