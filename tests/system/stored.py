"""Searches files for a text, independently of annald. Every test of erasure must search with this module.

The search does not depend on a file's structure, so it also covers free pages, spare segments and partly overwritten
data. It decompresses whatever looks like a compressed Raft entry or a zstd frame (docs/internals/file-formats.md).
"""

import contextlib
import ctypes
import pathlib
import re
import struct
from collections.abc import Iterator

PAYLOAD = re.compile(rb"ANP1.{28}\x03", re.DOTALL)  # a payload header, then a command of the kind "packed batch"
ZSTD_FRAME = re.compile(rb"\x28\xb5\x2f\xfd")
DECOMPRESSED_MAX = 16 << 20

lz4 = ctypes.CDLL("liblz4.so.1")
zstd = ctypes.CDLL("libzstd.so.1")
zstd.ZSTD_findFrameCompressedSize.restype = zstd.ZSTD_decompress.restype = ctypes.c_ssize_t


def decompressed_entries(content: bytes) -> Iterator[bytes]:
    for match in PAYLOAD.finditer(content):
        start = match.start()
        (body_size,) = struct.unpack_from("<I", content, start + 4)
        size = min(int.from_bytes(content[start + 48 : start + 52], "little"), DECOMPRESSED_MAX)
        block = content[start + 52 : start + 32 + body_size]
        output = ctypes.create_string_buffer(size)
        # The status is ignored: the start of a partly overwritten entry is decoded all the same.
        lz4.LZ4_decompress_safe(block, output, len(block), size)
        yield output.raw


def decompressed_frames(content: bytes) -> Iterator[bytes]:
    base = ctypes.cast(ctypes.c_char_p(content), ctypes.c_void_p).value or 0
    output = None
    for match in ZSTD_FRAME.finditer(content):
        frame = ctypes.c_void_p(base + match.start())
        frame_size = zstd.ZSTD_findFrameCompressedSize(frame, ctypes.c_size_t(len(content) - match.start()))
        if frame_size > 0:
            output = output or ctypes.create_string_buffer(DECOMPRESSED_MAX)
            size = zstd.ZSTD_decompress(output, ctypes.c_size_t(DECOMPRESSED_MAX), frame, ctypes.c_size_t(frame_size))
            yield ctypes.string_at(output, max(size, 0))


def files_at(path: pathlib.Path) -> Iterator[pathlib.Path]:
    """Yields a file, or every file below a directory. Unlike rglob, it allows a node to remove a subdirectory."""
    if not path.is_dir():
        yield path
        return
    with contextlib.suppress(FileNotFoundError):
        for child in path.iterdir():
            yield from files_at(child)


def contents(path: str | pathlib.Path) -> Iterator[tuple[pathlib.Path, bytes]]:
    """Yields the raw bytes and each decompressed part of a file, or of every file below a directory."""
    for file in files_at(pathlib.Path(path)):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError):  # a running node removes files
            content = file.read_bytes()
            for part in (content, *decompressed_entries(content), *decompressed_frames(content)):
                yield file, part


def files_with(path: str | pathlib.Path, text: bytes) -> list[str]:
    """Returns the paths of the files that contain the text."""
    return sorted({str(file) for file, part in contents(path) if text in part})
