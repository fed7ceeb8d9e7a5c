"""Saves the files of each first-service page, runs its commands, and compares what they print.

The packages that other suites have installed take the place of the page's setup.
"""

import os
import re
import subprocess
import sys
import tempfile
import unittest
from importlib import import_module
from pathlib import Path

# These modules have no type annotations. The first one adds the second one's directory to the path.
cluster = import_module("cluster")
tutorial = import_module("test_tutorial")

ROOT = Path(__file__).resolve().parents[2]
STEP = re.compile(r"(?:Save this as `([\w.-]+)`:\n\n```\w+|^```console)\n(.*?)^```$", re.M | re.S)
NODE_MODULES = {"@annal": "user", ".bin": "user", "@types": "package", "libsql": "drivers"}


class FirstServiceTest(unittest.TestCase):
    def setUp(self) -> None:
        self.project = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="annal-test-")))
        stop = [cluster.SCRIPT, "stop", "--dir", self.project / "cluster"]
        self.addCleanup(subprocess.run, stop, capture_output=True)

    def follow(self, page: str) -> None:
        base_port = cluster.free_base_port()
        ports = {"7200": base_port, "7280": base_port + 201}
        text = re.sub(r"\b72[08]0\b", lambda port: str(ports[port[0]]), (ROOT / page).read_text("utf-8"))
        steps = STEP.findall(text)
        self.assertEqual(len(steps), text.count("\n```\n") - 1, "every block but the setup is a step")

        variables = {"REPO": str(ROOT), "PYTHONPATH": str(ROOT / "client/python")}
        variables["PATH"] = os.path.dirname(cluster.program("annal")) + os.pathsep + os.environ["PATH"]
        variables |= {"NO_COLOR": "1", "npm_config_progress": "false", "npm_config_update_notifier": "false"}
        shell = tutorial.Shell(os.environ | variables)
        self.addCleanup(shell.close)
        shell.run(f"cd '{self.project}'")
        for name, block in steps:
            if name:
                (self.project / name).write_text(block, "utf-8")
            else:
                tutorial.check_steps(self, shell, block.replace("python3", sys.executable))

    def test_python(self) -> None:
        self.follow("docs/first-service-python.md")

    def test_typescript(self) -> None:
        modules = self.project / "node_modules"
        modules.mkdir()
        for name, installation in NODE_MODULES.items():
            (modules / name).symlink_to(ROOT / "build/typescript" / installation / "node_modules" / name)
        self.follow("docs/first-service-typescript.md")


if __name__ == "__main__":
    unittest.main()
