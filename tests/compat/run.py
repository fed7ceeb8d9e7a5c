#!/usr/bin/env python3
"""Runs the tests of compatibility: all of test_*.py, or those named (`test_data`,
`test_upgrade.UpgradeTest`, …). Ends with a line that tests/check.sh counts: each command, flag,
setting or method that was asked is one."""

from __future__ import annotations

import os
import signal
import sys
import time
import unittest
from types import FrameType
from typing import Any

HERE = os.path.dirname(os.path.abspath(__file__))


class Result(unittest.TestResult):
    """Counts subtests one by one. SIGTERM and Ctrl-C end the test that runs, so that its nodes are
    stopped, and then all."""

    def __init__(self) -> None:
        super().__init__()
        self.checked = 0
        self.begun = 0.0
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, self.end)

    def end(self, number: int, _: FrameType | None) -> None:
        self.stop()
        self.failfast = True  # after a part of a test, too
        sys.exit(128 + number)

    def startTest(self, test: unittest.TestCase) -> None:
        super().startTest(test)
        self.begun = time.monotonic()
        print(f"{test.id()} ...", flush=True)

    def stopTest(self, test: unittest.TestCase) -> None:
        super().stopTest(test)
        self.checked += 1
        print(f"    {time.monotonic() - self.begun:.1f} s", flush=True)

    def addSkip(self, test: unittest.TestCase, reason: str) -> None:
        super().addSkip(test, reason)
        print(f"    left out: {reason}", flush=True)

    def addSubTest(self, test: unittest.TestCase, subtest: unittest.TestCase, error: Any) -> None:
        super().addSubTest(test, subtest, error)
        self.checked += 1


def main() -> int:
    os.environ.pop("NODE_EXTRA_CA_CERTS", None)  # no test needs them, and parsing them triples Node.js's startup time
    if sys.argv[1:]:
        suite = unittest.defaultTestLoader.loadTestsFromNames(sys.argv[1:])
    else:
        suite = unittest.defaultTestLoader.discover(HERE, pattern="test_*.py")
    result = Result()
    suite.run(result)
    failures = result.failures + result.errors
    for test, text in failures:
        print(f"\n---- {test}\n{text}")
    print(f"checked {result.checked} promises of releases")
    skipped = len(result.skipped)
    if failures:
        print(f"FAILED (failures={len(failures)}, skipped={skipped})")
    elif skipped:
        print(f"OK (skipped={skipped})")
    return 0 if result.checked > skipped and not failures and not result.shouldStop else 1


if __name__ == "__main__":
    sys.exit(main())
