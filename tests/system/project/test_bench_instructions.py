"""`make bench-pairs COUNT=instructions` must read callgrind's profiles correctly, and reject what it cannot count."""

import json
import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

PEERS = Path(__file__).resolve().parents[2] / "bench" / "peers"
PROFILE = """\
events: Ir
summary: 127

fl=store.c
fn=apply
10 5
+2 7
cfn=hash
calls=3 40
* 100
-1 3
fn=apply.part.0'2
20 11
fn=hash
40 100
fn=0x00000000000035e0
0 1
"""


class Instructions(unittest.TestCase):
    def test_a_function_counts_without_its_callees_and_with_its_clones(self) -> None:
        """Runs in another process, because the benchmarks and the system tests have modules with the same names."""
        program = "import instructions, json, sys; print(json.dumps(instructions.parse_profile(sys.stdin.read())))"
        output = subprocess.check_output([sys.executable, "-c", program], cwd=PEERS, input=PROFILE, text=True)
        self.assertEqual(json.loads(output), {"apply": 26, "hash": 100, "(no symbol)": 1})

    def test_bad_arguments_are_named(self) -> None:
        with tempfile.TemporaryDirectory() as build:
            for name in ("annald", "annal"):
                Path(build, name).touch(0o755)
            for before, count, rows, named in (
                (build, "cycles", "read-all", "cycles"),
                (build, "instructions", "deliver", "deliver"),
                ("", "instructions", "read-all", "BEFORE"),
            ):
                with self.subTest(named):
                    done = subprocess.run(
                        [sys.executable, PEERS / "pairs.py", before, build],
                        env=os.environ | {"COUNT": count, "ROWS": rows},
                        cwd=PEERS,
                        capture_output=True,
                        text=True,
                        check=False,
                    )
                    self.assertEqual(done.returncode, 1)
                    self.assertRegex(done.stderr, f"^pairs.py: .*{named}")


if __name__ == "__main__":
    unittest.main()
