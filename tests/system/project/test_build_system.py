"""What `make` does on other systems, which are simulated by os-release files and mock programs."""

import hashlib
import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from cluster import ROOT

UBUNTU = 'ID=ubuntu\nID_LIKE=debian\nVERSION_ID="24.04"\nVERSION_CODENAME=noble\nUBUNTU_CODENAME=noble\n'
MIRROR = "http://mirror.invalid/debian"
LIBRAFT_PACKAGE = "libraft-dev_0.15.0-1_amd64.deb"


class BuildSystemTest(unittest.TestCase):
    def setUp(self):
        self.work = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.release = self.work / "os-release"
        self.mock("uname", "case $1 in -s) echo Linux ;; *) echo x86_64 ;; esac")
        self.mock("curl", f'case "$*" in *file://*) exec {shutil.which("curl")} "$@" ;; *) exit 6 ;; esac')
        for engine in ("docker", "podman"):
            self.mock(engine, f"echo {engine} is stopped >&2; exit 1")

    def mock(self, name, script):
        (self.work / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.work / name).chmod(0o755)

    def run_with_mocks(self, *command, **variables):
        environment = {"PATH": f"{self.work}:{os.environ['PATH']}", **variables}
        return subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)

    def check(self, release):
        self.release.write_text(release)
        result = self.run_with_mocks("cluster/check-system.sh", self.release)
        return "rejected" if result.returncode else "warned" if result.stderr else "accepted"

    def make(self, release, *arguments):
        self.release.write_text(release)
        return self.run_with_mocks("make", f"OS_RELEASE={self.release}", f"B={self.work}/build", *arguments)

    def test_systems_are_accepted_warned_about_or_rejected(self):
        for release, expected in {
            'ID=debian\nVERSION_ID="12"': "accepted",
            'ID=debian\nVERSION_ID="13"': "accepted",
            UBUNTU: "accepted",
            "ID=debian\nVERSION_CODENAME=sid": "warned",
            'ID=ubuntu\nVERSION_ID="26.04"': "warned",
            'ID=linuxmint\nID_LIKE="ubuntu debian"\nVERSION_ID=22\nUBUNTU_CODENAME=noble': "warned",
            'ID=linuxmint\nID_LIKE="ubuntu debian"\nVERSION_ID=21\nUBUNTU_CODENAME=jammy': "rejected",
            'ID=debian\nVERSION_ID="11"': "rejected",
            'ID=ubuntu\nID_LIKE=debian\nVERSION_ID="22.04"': "rejected",
            "ID=fedora\nVERSION_ID=41": "rejected",
            "ID=arch": "rejected",
            "": "rejected",
        }.items():
            with self.subTest(release):
                self.assertEqual(self.check(release), expected)

    def test_kernel_and_cpu_are_checked(self):
        for machine, expected in ("aarch64", "accepted"), ("riscv64", "warned"):
            self.mock("uname", f"case $1 in -s) echo Linux ;; *) echo {machine} ;; esac")
            self.assertEqual(self.check(UBUNTU), expected)
        self.mock("uname", "echo Darwin")
        self.assertEqual(self.check(UBUNTU), "rejected")

    def test_a_gcc_without_c23_is_replaced_by_the_systems_newest_clang(self) -> None:
        for release, suite, status, compiler in (
            ('ID=debian\nVERSION_ID="12"', "bookworm-security", 0, "gcc"),
            ('ID=debian\nVERSION_ID="12"', "bookworm-security", 1, "clang-22"),
            ('ID=debian\nVERSION_ID="12"', "bookworm", 1, "clang-19"),
            ('ID=debian\nVERSION_ID="13"', "trixie", 1, "clang-22"),
            (UBUNTU, "noble", 1, "clang-19"),
            ("ID=linuxmint\nID_LIKE=debian\nVERSION_ID=6\nDEBIAN_CODENAME=bookworm", "bookworm", 1, "clang-19"),
            ("ID=raspbian\nID_LIKE=debian\nVERSION_CODENAME=bookworm", "bookworm", 1, "clang-19"),
            ("ID=debian\nVERSION_CODENAME=sid", "sid", 1, "clang"),
        ):
            with self.subTest(release=release, compiler=compiler):
                self.mock("gcc", f"exit {status}")
                self.mock("apt-get", f"echo Release: {suite}")
                commands = self.make(release, "--dry-run", f"{self.work}/build/base/assert.o").stdout
                self.assertRegex(commands, rf"(?m)^{compiler} -std=c23 .* -c base/assert.c")
                packages = self.run_with_mocks("cluster/build-packages.sh", self.release).stdout.split()
                self.assertEqual({name for name in packages if name.startswith(("gcc", "clang"))}, {"gcc", compiler})

    def test_make_stops_before_any_step_and_names_the_alternatives(self):
        for goal in ((), ("check",), ("demo", "install")):
            result = self.make('ID=fedora\nPRETTY_NAME="Fedora 41"', "--dry-run", *goal)
            self.assertEqual((result.returncode, result.stdout), (2, ""))
            for word in ("Fedora 41", "make demo", "make image", "make wheel", "make tarball", "ANY_SYSTEM=yes"):
                self.assertIn(word, result.stderr)

    def test_help_and_the_override_work_on_any_system(self):
        self.assertEqual(self.make("ID=fedora", "help").returncode, 0)
        self.assertEqual(self.make("ID=fedora", "ANY_SYSTEM=yes", "--dry-run", "docs").returncode, 0)

    def test_dependencies_can_be_supplied_by_hand(self):
        (self.work / "lmdb.pc").write_text(
            "Name: lmdb\nDescription: d\nVersion: 1\nCflags: -I/own/include\nLibs: -L/own/lib -llmdb\n"
        )
        (self.work / "msgpack-c.pc").write_text("Name: msgpack-c\nDescription: d\nVersion: 6\n")
        variables = ["ANY_SYSTEM=yes", f"PKG_CONFIG=PKG_CONFIG_PATH={self.work} pkg-config", "NODE_MODULES=/own/js"]
        variables += ["NANOPB_GENERATOR=/own/generator", "NANOPB_INCLUDE=-I/own/nanopb"]
        result = self.make("ID=fedora", *variables, "--dry-run", "all")
        self.assertEqual(result.returncode, 0, result.stderr)
        for command, part in (
            ("-c node/main.c", "-isystem /own/include"),
            ("-c node/main.c", "-I/own/nanopb"),
            (f"-o {self.work}/build/annald", "-L/own/lib"),
            (f"-o {self.work}/build/libannal.so", "-lmsgpack-c -lmd"),
            (f"-o {self.work}/build/orders", "-lmsgpack-c -lmd"),
            ("main.tsx", "NODE_PATH=/own/js"),
            ("kurrent.options", "/own/generator"),
        ):
            self.assertIn(part, next(line for line in result.stdout.splitlines() if command in line))
        self.assertNotRegex(result.stdout, r"libmd\.a|libmsgpack-?c\.a|-Werror")

    def test_no_package_is_installed_if_the_dependencies_are_supplied_by_hand(self):
        for name in ("dpkg-query", "apt-get", "sudo"):
            self.mock(name, "exit 127")
        self.assertNotEqual(self.make(UBUNTU, "LIBRAFT=", "deps-build").returncode, 0)
        self.assertEqual(self.make("ID=fedora", "ANY_SYSTEM=yes", "LIBRAFT=", "deps-build").returncode, 0)

    def make_package(self):
        """Builds a small package that is laid out like libraft's. Returns its path and its checksum."""
        for name in ("include/raft.h", "include/raft/uv.h", "lib/any/libraft.a", "share/doc/libraft-dev/copyright"):
            (self.work / "usr" / name).parent.mkdir(parents=True, exist_ok=True)
            (self.work / "usr" / name).write_text(name)
        subprocess.run("tar -cJf data.tar.xz usr && ar qc copy.deb data.tar.xz", shell=True, cwd=self.work, check=True)
        package = self.work / "copy.deb"
        return package, hashlib.sha256(package.read_bytes()).hexdigest()

    def fetch_libraft(self, *variables):
        """Returns make's error output, or None if the library has arrived."""
        target = Path(tempfile.mkdtemp(dir=self.work))
        result = self.make(UBUNTU, f"LIBRAFT={target}", *variables, "libraft")
        if result.returncode != 0:
            self.assertEqual(list(target.iterdir()), [])
            return result.stderr
        self.assertEqual((target / "lib" / "libraft.a").read_text(), "lib/any/libraft.a")
        return None

    def test_libraft_comes_from_a_file_or_a_url_without_a_mirror(self):
        package, checksum = self.make_package()
        self.mock("apt-get", "exit 100")
        self.mock("debootstrap", "")
        for mirror in ("DEBIAN_MIRROR=", f"DEBIAN_MIRROR={MIRROR}"):
            self.assertIn("LIBRAFT_FILE", self.fetch_libraft(mirror))
            for source in (f"LIBRAFT_FILE={package}", f"LIBRAFT_URL={package.as_uri()}"):
                self.assertIsNone(self.fetch_libraft(mirror, source, f"LIBRAFT_SHA256={checksum}"))

    def test_libraft_comes_from_a_mirror_without_apt_or_the_error_says_where_it_is(self):
        package, checksum = self.make_package()
        self.mock("apt-get", "exit 127")
        self.mock("debootstrap", "")
        path = f"pool/main/r/raft/{LIBRAFT_PACKAGE}"
        self.assertIn(path, self.fetch_libraft("ANY_SYSTEM=yes"))
        (self.work / path).parent.mkdir(parents=True)
        package.rename(self.work / path)
        variables = "ANY_SYSTEM=yes", f"DEBIAN_MIRROR={self.work.as_uri()}/"
        self.assertIn(checksum, self.fetch_libraft(*variables))
        self.assertIsNone(self.fetch_libraft(*variables, f"LIBRAFT_SHA256={checksum}"))

    def test_libraft_with_a_wrong_checksum_is_rejected_from_every_source(self):
        package, checksum = self.make_package()
        self.mock("debootstrap", "")
        self.mock("apt-get", f'case "$*" in *download*) cp {package} {LIBRAFT_PACKAGE} ;; esac')
        for source in (f"LIBRAFT_FILE={package}", f"DEBIAN_MIRROR={MIRROR}"):
            self.assertIn(checksum, self.fetch_libraft(source))
        self.mock("apt-get", "exit 100")
        self.assertIn(checksum, self.fetch_libraft(f"LIBRAFT_URL={package.as_uri()}"))

    def test_debian_12_needs_no_libraft_from_its_mirror_if_there_is_a_file(self):
        package, checksum = self.make_package()
        self.mock("id", "echo 0")
        self.mock("dpkg-query", "exit 1")
        self.mock("apt-get", 'case "$*" in *libraft*) exit 100 ;; esac')
        variables = f"LIBRAFT={self.work}/libraft", f"LIBRAFT_FILE={package}", f"LIBRAFT_SHA256={checksum}"
        result = self.make('ID=debian\nVERSION_ID="12"\nVERSION_CODENAME=bookworm', *variables, "deps-build")
        self.assertEqual(result.returncode, 0, result.stderr)

    def test_ubuntu_fetches_libraft_from_debootstraps_mirror_without_a_variable(self):
        package, checksum = self.make_package()
        self.mock("id", "echo 0")
        self.mock("dpkg-query", "exit 1")
        self.mock(
            "apt-get",
            f"""case "$*" in
            indextargets*) echo Ubuntu http://mirror.invalid/ubuntu ;;
            install*debootstrap*) echo 'DEF_MIRROR="{MIRROR}"' >>{self.work}/debootstrap ;;
            *download*) cp sources {self.work}/sources; cp {package} {LIBRAFT_PACKAGE} ;;
            esac""",
        )
        self.mock("debootstrap", "")
        result = self.make(UBUNTU, f"LIBRAFT={self.work}/libraft", f"LIBRAFT_SHA256={checksum}", "deps-build")
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertIn(f"] {MIRROR} bookworm main", (self.work / "sources").read_text())
        self.assertTrue((self.work / "libraft" / "lib" / "libraft.a").exists())

    def test_the_variable_and_then_apts_own_mirror_take_precedence(self):
        self.mock("debootstrap", f'DEF_MIRROR="{MIRROR}"')
        self.mock("apt-get", "echo Debian-Security http://security.invalid/; echo Debian http://apt.invalid/")
        script = "cluster/debian-mirror.sh"
        self.assertEqual(self.run_with_mocks(script).stdout, "http://apt.invalid/\n")
        self.assertEqual(self.run_with_mocks(script, DEBIAN_MIRROR="http://own.invalid").stdout, "http://own.invalid\n")
