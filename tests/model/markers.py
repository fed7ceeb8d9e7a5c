"""Markers are unique words in the data, metadata and tags of events and in snapshots. This module finds them in files.

The search does not depend on a file's structure, so it also covers free pages, spare segments and partly overwritten
data. It decompresses whatever looks like a compressed Raft entry or a zstd frame
(docs/internals/file-formats.md).
"""

import contextlib
import ctypes
import pathlib
import re
import struct

MARKER = re.compile(rb"~mk[0-9a-f]{12}~")
PAYLOAD = re.compile(rb"ANP1.{28}\x03", re.DOTALL)  # a payload header, then a command of the kind "packed batch"
ZSTD_FRAME = re.compile(rb"\x28\xb5\x2f\xfd")
DECOMPRESSED_MAX = 16 << 20

lz4 = ctypes.CDLL("liblz4.so.1")
zstd = ctypes.CDLL("libzstd.so.1")
zstd.ZSTD_findFrameCompressedSize.restype = zstd.ZSTD_decompress.restype = ctypes.c_ssize_t
output = ctypes.create_string_buffer(DECOMPRESSED_MAX)


def new_marker(random):
    return f"~mk{random.getrandbits(48):012x}~"


def markers_in(content):
    return set(MARKER.findall(content))


def decompressed_entries(content):
    for match in PAYLOAD.finditer(content):
        start = match.start()
        (body_size,) = struct.unpack_from("<I", content, start + 4)
        size = min(int.from_bytes(content[start + 48 : start + 52], "little"), DECOMPRESSED_MAX)
        block = content[start + 52 : start + 32 + body_size]
        # The status is ignored: the start of a partly overwritten entry is decoded all the same.
        ctypes.memset(output, 0, size)
        lz4.LZ4_decompress_safe(block, output, len(block), size)
        yield ctypes.string_at(output, size)


def decompressed_frames(content):
    for match in ZSTD_FRAME.finditer(content):
        rest = content[match.start() : match.start() + 2 * DECOMPRESSED_MAX]
        frame_size = zstd.ZSTD_findFrameCompressedSize(rest, ctypes.c_size_t(len(rest)))
        if frame_size > 0:
            size = zstd.ZSTD_decompress(output, ctypes.c_size_t(DECOMPRESSED_MAX), rest, ctypes.c_size_t(frame_size))
            yield ctypes.string_at(output, max(size, 0))


def search(path):
    """Returns {marker: name of a file that has it} for a file, or for every file below a directory."""
    path, found = pathlib.Path(path), {}
    for file in [path] if path.is_file() else path.rglob("*"):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError):  # a running node removes files
            content = file.read_bytes()
            for part in (content, *decompressed_entries(content), *decompressed_frames(content)):
                found.update(dict.fromkeys(markers_in(part), str(file)))
    return found
