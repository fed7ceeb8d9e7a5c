"""The README's commands on a system that cannot build annal, with mock engines. `make check-laptop` uses a real one."""

import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from cluster import ROOT

HOST_TOOLS = ("make", "sh", "uname", "dirname", "find", "cksum", "sort", "tr", "sed")
HOST_FILES = (
    "Makefile",
    "client/c/annal.h",
    "cluster/check-system.sh",
    "cluster/in-container.mk",
    "cluster/in-container.sh",
)
# Records its calls, and remembers the label of the last image that it has built.
ENGINE = """
echo "${0##*/} $*" >>../calls
case "$1 $2" in
build*) for word; do case $word in annal.sources=*) echo "${word#*=}" >../label ;; esac; done ;;
"image inspect") read -r label <../label && echo "$label" ;;
"container inspect") [ -n "$OTHER_CONTAINER" ] ;;
run*) exit "${RUN_STATUS:-0}" ;;
esac
"""


class OtherSystemTest(unittest.TestCase):
    def setUp(self):
        self.work = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.clone, self.bin = self.work / "clone", self.work / "bin"
        for name in HOST_FILES:
            (self.clone / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(Path(ROOT, name), self.clone / name)
        self.bin.mkdir()
        for name in HOST_TOOLS:
            (self.bin / name).symlink_to(shutil.which(name))
        (self.work / "os-release").write_text("ID=fedora\n")

    def install(self, name, script=ENGINE):
        (self.bin / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.bin / name).chmod(0o755)

    def make(self, *arguments, fails=False):
        """Returns make's output, and the calls of the engines."""
        (self.work / "calls").write_text("")
        command = ["make", f"OS_RELEASE={self.work}/os-release", *arguments]
        done = subprocess.run(command, cwd=self.clone, env={"PATH": str(self.bin)}, capture_output=True, text=True)
        self.assertEqual(done.returncode != 0, fails, done.stdout + done.stderr)
        self.assertTrue(fails or not done.stderr, done.stderr)
        return done.stdout + done.stderr, (self.work / "calls").read_text()

    def test_without_an_engine_each_command_says_what_to_install(self):
        for goal in ("demo", "failover", "test", "image"):
            self.assertIn("Install Docker or Podman", self.make(goal, fails=True)[0])

    def test_another_makefile_gets_the_container_too_even_without_execute_bits(self):
        self.install("docker")
        for name in HOST_FILES:
            (self.clone / name).chmod(0o666)
        (self.work / "Makefile").write_text("it:\n\t$(MAKE) -C clone image\n")
        self.assertIn("docker build", self.make("-C", self.work)[1])

    def test_the_image_has_its_compiler_before_the_sources(self):
        recipe = Path(ROOT, "cluster/packaging/containers/Containerfile").read_text()
        self.assertRegex(recipe.partition("COPY . ")[0], r"RUN .*install-packages.sh .*build-packages.sh")

    def test_a_test_node_gets_a_port_that_is_really_free_and_says_if_it_is_unreachable(self):
        engine = (
            "import socket, sys",
            "for word in sys.argv:",
            "    if word.startswith('--publish='):",
            "        socket.socket().bind(('127.0.0.1', int(word.split(':')[1])))",
            "        sys.stdin.readline()",
        )
        self.install("docker", f'exec {sys.executable} -c "' + "\n".join(engine) + '" "$@"')
        program = "import annal.testing as t; t.START_SECONDS = 3; t._container_node('image', {}, '.').__enter__()"
        environment = {"PATH": str(self.bin), "PYTHONPATH": str(Path(ROOT, "client/python"))}
        done = subprocess.run([sys.executable, "-c", program], cwd=self.work, env=environment, capture_output=True)
        self.assertIn(b"its port is unreachable", done.stderr.rpartition(b"AnnalError")[2])

    def test_a_stopped_engine_is_reported_or_passed_over(self):
        self.install("docker", "echo the daemon is stopped >&2; exit 1")
        self.assertIn("the daemon is stopped", self.make("demo", fails=True)[0])
        self.install("podman")
        self.assertIn("in a container, with podman", self.make("demo")[0])
        self.make("demo", "CONTAINER_ENGINE=docker", fails=True)

    def test_the_demo_publishes_its_ports_on_loopback(self):
        self.install("docker")
        calls = self.make("demo")[1]
        self.assertIn(" --publish 127.0.0.1:7001-7003:7001-7003 ", calls)
        self.assertNotIn("--network", calls)
        self.assertIn(" 127.0.0.1:7401-7403:7401-7403 ", self.make("demo", "ANNAL_DEMO_PORT=7400")[1])
        self.assertNotIn("docker run", self.make("demo", "ANNAL_DEMO_PORT=many", fails=True)[1])

    def test_the_demo_leaves_another_container_of_its_name_alone(self):
        self.install("docker")
        self.assertNotIn("docker rm", self.make("demo", "OTHER_CONTAINER=yes", fails=True)[1])

    def test_an_image_is_reused_until_a_source_changes(self):
        self.install("docker")
        self.assertIn("docker build", self.make("demo")[1])
        for name in ("client/build/a.py", ".git/index", "client/__pycache__/a.pyc", "client/node_modules/a.js"):
            (self.clone / name).parent.mkdir()
            (self.clone / name).write_text("new")
        self.assertNotIn("docker build", self.make("demo")[1])
        (self.clone / "client/c/new.c").write_text("new")
        self.assertIn("docker build", self.make("demo")[1])

    def test_a_failed_test_fails_make_and_keeps_its_container(self):
        self.install("docker")
        calls = self.make("failover", "ARGS=--seconds 5")[1]
        self.assertRegex(calls, r"ARGS=--seconds 5 .* failover\ndocker rm ")
        text, calls = self.make("test", "RUN_STATUS=1", fails=True)
        self.assertIn("docker cp annal-test-", text)
        self.assertNotIn("docker rm", calls)

    def test_the_manual_and_the_messages_use_only_tags_that_the_build_creates(self):
        self.install("docker")
        tag = re.compile(r"localhost/annal(?![\w-])(?::([\w.-]*\w))?")

        def tags_in(text):
            return {name or "latest" for name in tag.findall(text)} - {"VERSION"}

        built = tags_in(self.make("image")[1])
        self.assertEqual(len(built), 2)
        self.assertLessEqual(tags_in(self.make(fails=True)[0]), built)
        files = [Path(ROOT, "README.md"), *Path(ROOT, "docs").rglob("*.md")]
        for path in files + list(Path(ROOT, "cluster/packaging/containers").iterdir()):
            text = path.read_text().replace("\\\n", "")
            self.assertLessEqual(tags_in(text), built, path)
            for command in re.findall(r"(?:docker|podman) build .*", text):
                self.assertEqual(tags_in(command), built, path)

    def test_git_converts_no_line_endings(self):
        shutil.copy(Path(ROOT, ".gitattributes"), self.clone)
        script = "git init -q && git add . && git -c core.autocrlf=true checkout-index --all --prefix=../windows/"
        subprocess.run(script, shell=True, cwd=self.clone, check=True, capture_output=True)
        for name in HOST_FILES:
            self.assertNotIn(b"\r", (self.work / "windows" / name).read_bytes())
