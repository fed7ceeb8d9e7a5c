"""Messages and progress reports, written to stderr."""

import sys
import time
from collections.abc import Iterable

from .._log import visible

LINE_SECONDS = 10.0  # between progress lines when stderr is not a terminal


class Failure(Exception):
    """An error that the user can fix. It is printed without a traceback."""


def say(text: str, *details: str) -> None:
    """Print a message, and each detail on an indented line."""
    text = "\n  ".join(map(visible, (text, *details)))
    clear = "\r\x1b[K" if sys.stderr.isatty() else ""
    print(f"{clear}annal: {text}", file=sys.stderr, flush=True)


def counted(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def examples(names: Iterable[str], most: int = 3) -> str:
    ordered = sorted(names)
    return ", ".join(ordered[:most]) + (", ..." if len(ordered) > most else "")


class Progress:
    """Updates one line on a terminal, and otherwise prints a line periodically."""

    def __init__(self, verb: str, total: int) -> None:
        self.verb = verb
        self.total = total
        self.done = 0
        self.started = self.reported = time.monotonic()
        self.terminal = sys.stderr.isatty()

    def add(self, count: int) -> None:
        self.done += count
        now = time.monotonic()
        if now - self.reported < (0.2 if self.terminal else LINE_SECONDS):
            return
        self.reported = now
        speed = self.done / (now - self.started)
        left = max(self.total - self.done, 0) / speed if speed else 0
        text = f"{self.verb} {self.done:,} of {self.total:,} events ({speed:,.0f} per second, {left:,.0f} s left)"
        if self.terminal:
            print(f"\r\x1b[K{text}", end="", file=sys.stderr, flush=True)
        else:
            say(text)

    def end(self) -> None:
        if self.done:
            seconds = time.monotonic() - self.started
            speed = self.done / max(seconds, 0.001)
            say(f"{self.verb} {counted(self.done, 'event')} in {seconds:,.1f} s ({speed:,.0f} per second)")
