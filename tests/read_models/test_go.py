"""The Go programs that need PostgreSQL: the package annalpgx, the billing example and the first service."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from contextlib import closing
from importlib import import_module
from pathlib import Path
from typing import Any
from unittest import mock

ROOT = Path(__file__).resolve().parents[2]
CLIENT = ROOT / "client/go"
sys.path[:0] = [str(ROOT / "tests" / name) for name in ("frameworks", "site", "system")]
first_service: Any = import_module("test_first_service")
GUIDES = ("conditional-appends", "consumer-groups", "timers", "read-models", "changing", "erasure")


class GoTest(unittest.TestCase):
    server: Any

    @classmethod
    def setUpClass(cls) -> None:
        cls.server = cls.enterClassContext(closing(import_module("server").Server()))

    def check_package(self, package: str, database: str) -> None:
        command = ["go", "test", "-count=1", "-parallel=4", "-vet=off", "-v", package]
        variables = os.environ | {"DATABASE_URL": self.server.create(database)}
        done = subprocess.run(command, cwd=CLIENT, env=variables, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        self.assertNotIn("--- SKIP", done.stdout)

    def test_the_read_model_package(self) -> None:
        self.check_package("./annalpgx", "models")

    def test_the_billing_example(self) -> None:
        self.check_package("./examples/billing", "billing")

    def test_the_examples_of_the_guides_are_parts_of_the_billing_example(self) -> None:
        source = "".join(path.read_text("utf-8") for path in (CLIENT / "examples/billing").glob("*.go"))
        for guide in GUIDES:
            text = (ROOT / f"docs/guides/{guide}.md").read_text("utf-8")
            blocks = re.findall(r"^```go\n(.*?)^```$", text, re.M | re.S)
            self.assertTrue(blocks, guide)
            self.assertEqual([block for block in blocks if block not in source], [], guide)

    def test_the_first_service(self) -> None:
        # Go fetches a commit, so the page gets a repository with the files as they are now.
        clone = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="annal-test-")))
        shutil.copytree(CLIENT, clone / "client/go")
        identity = ["-c", "user.name=test", "-c", "user.email=test@annal.example", "-c", "commit.gpgsign=false"]
        for arguments in ["init"], ["add", "."], [*identity, "commit", "--message=Copy the Go client"]:
            subprocess.run(["git", *arguments], cwd=clone, check=True, capture_output=True)
        (clone / "cluster").symlink_to(ROOT / "cluster")
        proxies = subprocess.run(["go", "env", "GOPROXY"], check=True, capture_output=True, text=True).stdout
        variables = {"REPO": str(clone), "DATABASE_URL": self.server.create("seats")}
        # The copy is the only repository that Go may use.
        variables |= {"GOPROXY": proxies.strip().removesuffix(",direct"), "GOVCS": "private:git,*:off"}
        variables |= {"GIT_CONFIG_GLOBAL": str(clone / "gitconfig")}
        (clone / "gitconfig").write_text('[protocol]\nallow = never\n[protocol "file"]\nallow = always\n', "utf-8")

        page = first_service.PageTest()
        self.addCleanup(page.doCleanups)
        page.setUp()
        with mock.patch.object(first_service.tutorial, "SILENCE_SECONDS", 900):  # Go prints nothing while it compiles
            page.follow("docs/first-service-go.md", variables)


if __name__ == "__main__":
    unittest.main()
