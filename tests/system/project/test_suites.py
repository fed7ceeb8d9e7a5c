"""How tests/suites.sh tells a suite that hangs from a slow one."""

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

ROOT = Path(__file__).resolve().parents[3]
with mock.patch.object(sys, "path", [str(ROOT / "tests"), *sys.path]):
    import watchdog


class SuiteTest(unittest.TestCase):
    def run_suite(self, command: str, silent_seconds: int) -> tuple[int, str, bool]:
        """Returns the exit code, the last line, and whether a hang was reported."""
        logs = self.enterContext(tempfile.TemporaryDirectory())
        script = 'SILENT_SECONDS=$3; . tests/suites.sh; suites_begin "$1"; suite one sh -c "$2"; suites_end'
        arguments = ["bash", "-c", script, "-", logs, command, str(silent_seconds)]
        done = subprocess.run(arguments, cwd=ROOT, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout.splitlines()[-1], "a test hangs" in done.stdout

    def test_the_exit_code_decides(self) -> None:
        self.assertEqual(self.run_suite("echo checked 3 things", 900), (0, "3 passed, 0 failed", False))
        self.assertEqual(self.run_suite("echo checked 3 things; exit 2", 900), (1, "3 passed, 1 failed", False))

    def test_a_silent_suite_is_stopped_whether_it_sleeps_or_spins(self) -> None:
        for command in ("sleep 600", "ulimit -t 60; while :; do :; done"):
            self.assertEqual(self.run_suite(command, 1), (1, "0 passed, 1 failed", True))

    def is_stopped(self, *, cpu_share: float, writes: bool) -> bool:
        """Watches a runnable process for ten times the limit, in virtual time."""
        log = self.enterContext(tempfile.NamedTemporaryFile(buffering=0))
        trees = [[watchdog.Process(2, 1, "test", True, second * cpu_share)] for second in range(600)]
        with (
            mock.patch("watchdog.process_tree", side_effect=[*trees, []]),
            mock.patch("watchdog.time", sleep=lambda _: log.write(b"." if writes else b"")),
            mock.patch("watchdog.stop") as stop,
        ):
            watchdog.watch(2, Path(log.name), 60)
        return stop.called

    def test_neither_a_long_run_nor_waiting_for_a_cpu_is_a_hang(self) -> None:
        self.assertTrue(self.is_stopped(cpu_share=1, writes=False))
        self.assertFalse(self.is_stopped(cpu_share=1, writes=True))
        self.assertFalse(self.is_stopped(cpu_share=0.05, writes=False))
