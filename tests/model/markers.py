"""Markers are unique words in the data, metadata and tags of events and in snapshots. This module finds them."""

import re

from stored import contents

MARKER = re.compile(rb"~mk[0-9a-f]{12}~")


def new_marker(random):
    return f"~mk{random.getrandbits(48):012x}~"


def markers_in(content):
    return set(MARKER.findall(content))


def search(path):
    """Returns {marker: name of a file that has it} for a file, or for every file below a directory."""
    return {marker: str(file) for file, part in contents(path) for marker in markers_in(part)}
