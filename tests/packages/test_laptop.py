"""The README's commands and the tutorials' tests on a system that cannot build annal. Requires root.

usage: test_laptop.py STORAGE_DIRECTORY [UNITTEST_ARGUMENT]...

The clone is made as Git for Windows makes it. Only `podman build` and debootstrap leave the private network, to reach
the Debian mirror."""

import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from podman import ROOT, enter_namespaces, podman, run, until

CLONE, TOOLS, BASE_IMAGE = Path("/run/storage/clone"), Path("/run/tools"), "localhost/debian-base"
# Builds use the network outside, through a descriptor that this program holds.
PODMAN = """#!/bin/sh
[ "$1" = build ] || exec {podman} "$@"
shift
exec {outside} {podman} build --network host "$@"
"""
DEMO_URL = "annal://127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003?timeout_ms=120000"
NODE_MODULES = {"@annal": "user", ".bin": "package", "@types": "package", "libsql": "drivers"}
# Each starts a node with the settings in its arguments, stores an event, prints a line, and reads its input.
PYTHON_PROGRAM = """
import annal, sys
with annal.testing.node(dict(word.split("=") for word in sys.argv[1:])) as url, annal.connect(url) as store:
    print(url.split(":")[0], store.append(annal.new("Order-1", "Placed"), timeout=60).position > 0, flush=True)
    sys.stdin.read()
"""
JAVASCRIPT_PROGRAM = """
const settings = Object.fromEntries(process.argv.slice(2).map((word) => word.split("=")));
require("@annal/client/testing").startNode(settings).then(async (node) => {
  const store = require("@annal/client").connect(node.url);
  const { position } = await store.append({ stream: "Order-1", type: "Placed" }, { timeoutMs: 60000 });
  await store.close();
  console.log(node.url.split(":")[0], position > 0 ? "True" : "False");
  process.stdin.resume().on("end", () => node.stop());
}).catch((error) => {
  console.error(String(error));
  process.exitCode = 1;
});
"""


def make(*arguments):
    """Returns the output. There is no time limit, because a build can take long."""
    command = ["make", "OS_RELEASE=/run/os-release", f"BASE_IMAGE={BASE_IMAGE}", *arguments]
    done = subprocess.run(command, cwd=CLONE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    if done.returncode != 0:
        raise AssertionError(done.stdout[-6000:])
    return done.stdout


def containers():
    return podman("ps", "--all", "--quiet").split()


def prepare(storage):
    if "OUTER_NETWORK" not in os.environ:
        descriptor = os.open("/proc/self/ns/net", os.O_RDONLY)
        os.set_inheritable(descriptor, True)
        os.environ["OUTER_NETWORK"] = str(descriptor)
    enter_namespaces(storage, "overlay")
    outside = f"nsenter --net=/proc/{os.getpid()}/fd/{os.environ['OUTER_NETWORK']}"
    TOOLS.mkdir()
    (TOOLS / "podman").write_text(PODMAN.format(podman=shutil.which("podman"), outside=outside))
    (TOOLS / "podman").chmod(0o755)
    Path("/run/os-release").write_text('ID=fedora\nPRETTY_NAME="Fedora Linux 43"\n')
    path = [folder for folder in os.environ["PATH"].split(":") if not Path(folder, "annald").exists()]
    os.environ.update(PATH=":".join([str(TOOLS), *path]), CONTAINER_ENGINE="podman", DO_NOT_TRACK="1")
    os.environ.update(PYTHONPATH=f"{CLONE}/client/python", ANNAL_IMAGE="localhost/annal")

    if run("podman", "image", "exists", BASE_IMAGE, check=False).returncode != 0:
        mirror = run(ROOT / "cluster/debian-mirror.sh").stdout.strip()
        script = f"""{outside} debootstrap --variant=minbase bookworm /run/base {mirror} >/dev/null &&
            tar -C /run/base --exclude '*.deb' -c . | podman import --quiet - {BASE_IMAGE} && umount /run/base"""
        subprocess.run(["mount", "--mkdir", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run/base"], check=True)
        subprocess.run(script, shell=True, check=True)
    if not CLONE.exists():
        windows = ["-c", "core.autocrlf=true", "-c", "core.symlinks=false", "-c", "safe.directory=*"]
        run("git", *windows, "clone", "--quiet", "--depth", "1", f"file://{ROOT}", CLONE)


class CommandsTest(unittest.TestCase):
    def setUp(self):
        self.addCleanup(podman, "volume", "rm", "--all", "--force")
        self.addCleanup(podman, "rm", "--all", "--force", "--time", "0")

    def advised(self, text, label):
        return run("sh", "-c", re.search(f"{label}: +(.*)", text)[1]).stdout

    def python(self, code):
        program = f"import annal\nwith annal.connect('{DEMO_URL}') as store: print({code})"
        return run(sys.executable, "-c", program).stdout.strip()

    def test_the_demo_serves_the_host_through_a_failover_and_keeps_its_events(self):
        text = make("demo")
        self.assertIn("runs in a container, with podman", text)
        self.assertIn("no acknowledged event was lost", text)
        self.assertEqual(podman("inspect", "--format", "{{.HostConfig.NetworkMode}}", "annal-demo"), "bridge")
        for port in (7001, 7002, 7003):
            self.assertIn("<script", run("curl", "--fail", "--silent", f"http://127.0.0.1:{port}/").stdout)
        self.advised(text, "Kill a node")
        self.assertNotEqual(run("curl", "--fail", "http://127.0.0.1:7001/", check=False).returncode, 0)
        self.python("store.append(annal.new('Mine-1', 'Kept'))")
        self.advised(text, "Restart it")
        run("podman", "exec", "annal-demo", "annal", "ready", "--timeout", "2m")

        text = make("demo")
        self.assertIn("Reusing the image", text)
        self.assertNotIn("STEP", text)
        self.advised(text, "Stop the cluster")
        self.advised(text, "stop the new cluster and run")
        self.assertEqual(self.python("[event.type for event in store.read('Mine-1')]"), "['Kept']")
        self.advised(text, "free its ports")
        self.advised(text, "delete the data")
        self.assertEqual((containers(), podman("volume", "ls", "--quiet")), ([], ""))

    def test_failover(self):
        self.assertIn("No acknowledged event was lost", make("failover", "ARGS=--seconds 10"))
        self.assertEqual(containers(), [])

    def test_an_interrupted_command_leaves_no_container(self):
        command = ["make", "OS_RELEASE=/run/os-release", f"BASE_IMAGE={BASE_IMAGE}", "failover", "ARGS=--seconds 3600"]
        with subprocess.Popen(command, cwd=CLONE, stdout=subprocess.PIPE, text=True, start_new_session=True) as process:
            self.assertTrue(any("appends acknowledged" in line for line in process.stdout))
            os.killpg(process.pid, signal.SIGTERM)
            until(lambda: not containers())

    def test_the_core_tests(self):
        self.assertRegex(make("test"), r"\n\d{3,} passed, 0 failed\n")
        self.assertEqual(containers(), [])


class TestNodeTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        podman("image", "inspect", make("image").split()[-1], "localhost/annal")

    def setUp(self):
        self.project = Path(self.enterContext(tempfile.TemporaryDirectory(dir="/run/storage")))
        (self.project / "node_modules").mkdir()
        for name, installation in NODE_MODULES.items():
            (self.project / "node_modules" / name).symlink_to(
                ROOT / f"build/typescript/{installation}/node_modules/{name}"
            )
        (self.project / "program.py").write_text(PYTHON_PROGRAM)
        (self.project / "program.cjs").write_text(JAVASCRIPT_PROGRAM)
        bun = ROOT / "build/bun/node_modules/.bin/bun"
        self.programs = [[sys.executable, "program.py"], ["node", "program.cjs"], [bun, "--no-install", "program.cjs"]]

    def tearDown(self):
        self.assertEqual((containers(), podman("volume", "ls", "--quiet")), ([], ""))

    def save_files(self, page):
        text = (ROOT / "docs" / page).read_text()
        for name, body in re.findall(r"Save this as `([\w.-]+)`:\n\n```\w+\n(.*?)^```$", text, re.M | re.S):
            (self.project / name).write_text(body)

    def test_the_python_tutorial(self):
        self.save_files("first-service-python.md")
        self.assertIn("Ran 2 tests", run(sys.executable, "-m", "unittest", cwd=self.project).stderr)

    def test_the_typescript_tutorial(self):
        self.save_files("first-service-typescript.md")
        run("node_modules/.bin/tsc", cwd=self.project)
        self.assertIn("pass 2", run("node", "--test", "box-office.test.mts", cwd=self.project).stdout)

    def test_a_secure_node(self):
        key = self.project / "cluster.key"
        script = 'annald --make-cluster-key /tmp/key >&2 && echo "$(</tmp/key)"'
        key.write_text(run("podman", "run", "--rm", "--entrypoint=bash", "localhost/annal", "-c", script).stdout)
        for program in self.programs:
            self.assertEqual(
                run(*program, f"cluster-key-file={key}", cwd=self.project, input="").stdout, "annals True\n"
            )

    def test_errors_name_their_cause(self):
        for program in self.programs:
            for settings, image, cause in (
                (["no-such-setting=1"], "localhost/annal", "no-such-setting"),
                (["data-dir=/tmp/mine"], "localhost/annal", "cannot have the setting data-dir"),
                ([], "localhost/missing", "make image"),
                ([], "", "set ANNAL_IMAGE"),
            ):
                variables = {**os.environ, "ANNAL_IMAGE": image}
                self.assertIn(
                    cause, run(*program, *settings, cwd=self.project, env=variables, input="", check=False).stderr
                )

    def test_a_killed_test_leaves_no_container(self):
        for program in self.programs:
            for kills_engine in (False, True):
                pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
                with subprocess.Popen(program, cwd=self.project, **pipes) as process:
                    self.assertEqual(process.stdout.readline(), "annal True\n")
                    self.assertEqual(len(containers()), 1)
                    if kills_engine:  # as a CI system does, which kills the whole process tree
                        for child in run("pgrep", "--parent", str(process.pid)).stdout.split():
                            os.kill(int(child), signal.SIGKILL)
                    process.kill()
                until(lambda: not containers() and not podman("volume", "ls", "--quiet"))


if __name__ == "__main__":
    prepare(sys.argv[1])
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
