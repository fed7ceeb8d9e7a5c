"""Starts a plain and a secure node, and runs test_flows.py against them under Wine.

usage: tests/windows/run.py WINDOWS_PYTHON_DIRECTORY [TEST]...
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from annal.testing import find_program, node

HERE = Path(__file__).resolve().parent


def main(python: Path, tests: list[str]) -> int:
    with tempfile.TemporaryDirectory() as work:
        key = f"{work}/cluster.key"
        subprocess.run([find_program(), "--make-cluster-key", key], check=True, capture_output=True)
        with node() as plain, node({"cluster-key-file": key}) as secure:
            variables = {
                **os.environ,
                "WINEPREFIX": str(python / "wine"),
                "WINEPATH": f"Z:{python}/Library/bin",
                "WINEDEBUG": "-all",
                "WINEDLLOVERRIDES": "mscoree,mshtml=",  # otherwise, Wine offers to download .NET and a browser
                "PYTHONPATH": f"Z:{HERE.parents[1]}/client/python",
                "PLAIN_URL": plain,
                "SECURE_URL": secure,
            }
            command = ["wine", str(python / "python.exe"), "-B", f"Z:{HERE}/test_flows.py", "--verbose", *tests]
            # Python under Wine cannot use every kind of file as its standard streams, but pipes work.
            done = subprocess.run(command, env=variables, input=b"", capture_output=True, check=False)
    print((done.stdout + done.stderr).decode(errors="replace").replace("\r", ""), end="")
    return done.returncode


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]).resolve(), sys.argv[2:]))
