"""Fails or interrupts each file operation of each operator procedure, one per run. README.md describes the oracle."""

import argparse
import contextlib
import random
import re
import shutil
import signal
import sys
import tempfile
from pathlib import Path

from attempt import COUNT, HANG_SECONDS, KILL, Defect, Process, Strike
from loops import Loops, Row
from procedures import Fixtures, procedures

KINDS = {
    "open": ["EIO", "EMFILE"],
    "read": ["EIO"],
    "stream": ["EIO"],
    "map": ["ENOMEM"],
    "stat": ["EIO"],
    "attribute": ["EIO"],
    "lock": ["EIO"],
    "write": ["ENOSPC", KILL],
    "copy": ["ENOSPC", KILL],
    "sync": ["EIO", KILL],
    "close": ["EDQUOT"],
    "truncate": ["EIO"],
    "allocate": ["ENOSPC"],
    "rename": ["EIO", KILL],
    "unlink": ["EIO", KILL],
    "mkdir": ["ENOSPC"],
}
FAILURE_CODES = {1, 2, 3, 4, 70, 71}
# A lock file holds no data. The database, the Raft log and the hard state are synced in place, and their files stay
# open.
UNCHECKED_CLOSES = re.compile(r"(lock|\.mdb|/wal-\d+|/hardstate)$")


class Sweep:
    """The oracle, as a workload of Loops. A procedure succeeds completely, or it fails loudly, loses nothing, and can
    be repeated."""

    def __init__(self, procedure, fixtures):
        self.name, self.procedure, self.fixtures = procedure.name, procedure, fixtures
        self.expected = None
        # A node makes one full backup at a time, and a port has one listener.
        self.turn = fixtures.turn if procedure.runs_alone else contextlib.nullcontext()

    def prepare(self, scratch, library):
        self.fixtures.prepare(scratch, library)

    def close(self):
        self.fixtures.close()

    def run(self, strike, folder, library):
        command = [str(word) for word in self.procedure.command]
        process = Process(command, strike, library, folder, cwd=folder)
        try:
            if self.procedure.drive:
                self.procedure.drive(Path(folder), process)
                process.end()
            process.wait(HANG_SECONDS, self.name)
        finally:
            process.kill()
        if self.procedure.runs_alone:
            self.fixtures.wait_for_backups()
        return process

    def check_complete(self, here, process):
        found = self.procedure.result(here)
        if found != self.expected:
            raise Defect(f"the result is {found!r:.300} instead of {self.expected!r:.300}: {process.output()[-300:]}")

    def check_noticed(self, here, process, report):
        is_written = report.call in ("close", "fflush", "fsync", "fdatasync", "sendfile") or "write" in report.call
        is_written |= report.call == "fclose" and report.about.endswith(".part")
        is_exempt = UNCHECKED_CLOSES.search(report.about) and (report.call == "close" or "lock" in report.about)
        if is_written and report.about.startswith(str(here)) and not is_exempt:
            if not re.search("warn|cannot", process.output()):
                raise Defect(f"success, although {report.call} has failed")

    def check_failure(self, here, process, library):
        code = process.process.returncode
        if code == 0:
            raise Defect(f"exit code 0 instead of {self.procedure.code}")
        if process.strike.error != KILL or code != -signal.SIGKILL:
            process.check_code(self.procedure.failure_codes or FAILURE_CODES)
        if not self.procedure.is_kept(here, self.expected):
            raise Defect(f"exit code {code}, and something is lost: {process.output()[-300:]}")
        for name in self.procedure.remains:
            shutil.rmtree(here / name) if (here / name).is_dir() else (here / name).unlink(missing_ok=True)
        again = self.run(None, str(here), library)
        if again.process.returncode != self.procedure.code:
            raise Defect(f"cannot be repeated: {again.output()[-300:]}")
        self.check_complete(here, again)

    def attempt(self, strike, folder, library):
        here = Path(folder)
        self.procedure.prepare(here)
        with self.turn:
            process = self.run(strike, folder, library)
            code, report = process.process.returncode, process.report()
            if strike.kind == COUNT:
                self.expected = self.procedure.result(here)
                if code != self.procedure.code or not self.expected:
                    raise Defect(f"{self.name} does not work without a failure: {process.output()}")
                if self.procedure.prints_result and not report.counts["close"]:
                    raise Defect(f"{self.name} does not close its standard output, so it would miss a late write error")
            elif code != self.procedure.code:
                self.check_failure(here, process, library)
            else:
                self.check_complete(here, process)
                if code == 0:
                    self.check_noticed(here, process, report)
        return code, report


def run_chosen(loops, sweeps, options):
    if options.only:
        name, kind, error, nth = options.only.split(":")
        loops.count(sweeps[name])
        loops.rows[name, kind] = Row()
        loops.try_one(sweeps[name], Strike(kind, error, int(nth)))
        return
    chosen = [sweep for name, sweep in sweeps.items() if re.search(options.procedures, name)]
    if options.sample:
        loops.run_sample(chosen, KINDS, options.sample)
    else:
        loops.run(chosen, KINDS)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--library", required=True, help="fail.so")
    parser.add_argument("--procedures", default="", metavar="REGEX", help="only the procedures that match")
    parser.add_argument("--only", metavar="PROCEDURE:KIND:ERROR:N", help="repeat one run")
    parser.add_argument("--sample", type=int, help="this many random runs instead of all")
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(1 << 32))
    parser.add_argument("--jobs", type=int, default=2)
    options = parser.parse_args()
    scratch = Path(tempfile.mkdtemp(prefix="annal-sweep-")).resolve()
    fixtures = Fixtures(scratch / "fixtures")
    loops = Loops(options.library, str(scratch), dense=1000, points=100, jobs=options.jobs, seed=options.seed)
    print(f"sweep: --seed {options.seed}", flush=True)
    try:
        run_chosen(loops, {one.name: Sweep(one, fixtures) for one in procedures(fixtures)}, options)
    finally:
        loops.close()
    tried = sum(row.tried for row in loops.rows.values())
    print(f"fail-loops: {tried} tried, {len(loops.defects)} defects")
    for name, defect, _ in loops.defects:
        print(f"  {defect}\n    again: make sweep ARGS='--only {name}'")
    if not loops.defects:
        shutil.rmtree(scratch)
    return 1 if loops.defects or not tried else 0


if __name__ == "__main__":
    sys.exit(main())
