"""The wheel of `make wheel`, installed as users install it."""

import base64
import csv
import hashlib
import re
import subprocess
import sys
import tempfile
import unittest
import zipfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
USE = """
import subprocess, annal, annal.postgres, annal.testing
with annal.testing.node() as url, annal.connect(url + "?timeout_ms=60000") as store:
    cli = annal.testing.find_program("annal")
    append = [cli, "append", "Order-1", "--type", "Placed", "--url", url, "--timeout", "60000"]
    subprocess.run(append, check=True, stdout=subprocess.DEVNULL)
    print(*[event.type for event in store.read("Order-1")], annal.testing.find_program(), cli)
"""


def run(*command, **options):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, **options).stdout


class WheelTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        (cls.wheel,) = (ROOT / "build" / "packages").glob("annal-*+server*.whl")
        cls.work = Path(cls.enterClassContext(tempfile.TemporaryDirectory())).resolve()
        cls.programs = cls.work / "env" / "bin"
        run(sys.executable, "-m", "venv", cls.work / "env")
        run(cls.programs / "pip", "install", "--quiet", "--no-compile", "--only-binary=:all:", cls.wheel)

    def assert_works(self, programs, **variables):
        """Another annald, which fails, is first in the PATH, and the environment is not activated."""
        other = self.work / "annald"
        other.write_text("#!/bin/sh\nexit 1\n")
        other.chmod(0o755)
        environment = {"PATH": f"{self.work}:/usr/bin:/bin", **variables}
        output = run(self.programs / "python", "-c", USE, env=environment, cwd=self.work)
        self.assertEqual(output.split(), ["Placed", str(programs / "annald"), str(programs / "annal")])

    def test_node_and_cli_work_without_activating_the_environment(self):
        self.assert_works(self.programs)

    def test_programs_are_found_in_a_target_directory(self):
        target = self.work / "target"
        run(self.programs / "pip", "install", "--quiet", "--no-compile", "--no-deps", "--target", target, self.wheel)
        self.assert_works(target / "bin", PYTHONPATH=str(target))

    def test_platform_tag_covers_what_the_programs_need(self):
        minor = int(re.search(r"-py3-none-manylinux_2_(\d+)_", self.wheel.name)[1])
        needs = run("readelf", "--dynamic", "--version-info", self.programs / "annald", self.programs / "annal")
        self.assertEqual(max(map(int, re.findall(r"Name: GLIBC_2\.(\d+)", needs))), minor)
        for library in re.findall(r"Shared library: \[(.*)\]", needs):
            self.assertRegex(library, r"^(libc\.|libm\.|ld-linux)")

    def test_every_file_is_recorded_and_the_licenses_are_included(self):
        with zipfile.ZipFile(self.wheel) as wheel:
            files = {name: wheel.read(name) for name in wheel.namelist()}
        info = "-".join(self.wheel.name.split("-")[:2]) + ".dist-info"
        recorded = {row[0]: row[1] for row in csv.reader(files.pop(f"{info}/RECORD").decode().splitlines()) if row[1]}
        digests = {name: base64.urlsafe_b64encode(hashlib.sha256(data).digest()) for name, data in files.items()}
        self.assertEqual(recorded, {name: "sha256=" + digest.decode().rstrip("=") for name, digest in digests.items()})
        self.assertEqual(files[f"{info}/licenses/LICENSE"], (ROOT / "LICENSE").read_bytes())
        for library in (b"libraft", b"liblmdb", b"libuv1"):
            self.assertIn(b"==== " + library, files[f"{info}/licenses/THIRD-PARTY"])
        client = ROOT / "client" / "python"
        self.assertLessEqual({str(path.relative_to(client)) for path in client.glob("annal/**/*.py")}, set(files))


if __name__ == "__main__":
    unittest.main()
