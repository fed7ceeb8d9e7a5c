"""What `make install` puts in place works from there: programs, library, the unit of the service."""

import glob
import json
import os
import pwd
import re
import resource
import shutil
import subprocess
import tarfile
import tempfile
import time
import unittest

from cluster import ROOT, free_base_port, program

BUILT = os.path.realpath(os.path.dirname(program("annald"))) == os.path.join(ROOT, "build", "release")
WAIT_SECONDS = 30
SAYS_ITS_VERSION = """
#include <annal.h>
#include <stdio.h>
#include <string.h>
#if ANNAL_VERSION_NUMBER < 200
#error "an older annal.h"
#endif
int main(void)
{
	annal_client_free(annal_client_new("annal://127.0.0.1:7001", NULL, 0));
	puts(annal_version());
	return strcmp(annal_version(), ANNAL_VERSION);
}
"""
HAS_ITS_OWN_LIBRARIES = """
#include <msgpack.h>
#include <sha1.h>
void *theirs[] = {msgpack_unpack, msgpack_zone_new, SHA1Init};
"""
CMAKE_PROJECT = """
cmake_minimum_required(VERSION 3.13)
project(user C)
find_package(annal 0.2 REQUIRED)
foreach(how annal static)
  add_executable(with-${how} user.c)
  target_link_libraries(with-${how} annal::${how})
endforeach()
"""


def settings_of(path):
    """Of a unit; each of these stands there once."""
    with open(path, encoding="utf-8") as file:
        pairs = (line.rstrip("\n").split("=", 1) for line in file if "=" in line and not line.startswith("#"))
        return dict(pairs)


def install(*variables):
    environment = {name: value for name, value in os.environ.items() if not name.startswith("MAKE")}
    command = ["make", "--no-print-directory", "-C", ROOT, "--assume-old=all", "install", *variables]
    subprocess.run(command, env=environment, stdout=subprocess.DEVNULL, check=True)


@unittest.skipUnless(BUILT, "make install takes what is in build/release")
class InstallTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.prefix = tempfile.mkdtemp(prefix="annal-install-")
        cls.addClassCleanup(shutil.rmtree, cls.prefix)
        os.chmod(cls.prefix, 0o755)  # the service has a user of its own
        install(f"PREFIX={cls.prefix}")
        cls.unit = os.path.join(cls.prefix, "lib/systemd/system/annald.service")

    def test_destdir_is_not_in_the_unit(self):
        with tempfile.TemporaryDirectory() as folder:
            install(f"DESTDIR={folder}", "PREFIX=/opt/annal")
            unit = settings_of(os.path.join(folder, "opt/annal/lib/systemd/system/annald.service"))
            self.assertEqual(unit["ExecStart"].split()[0], "/opt/annal/bin/annald")
            self.assertTrue(os.access(os.path.join(folder, "opt/annal/bin/annald"), os.X_OK))

    def test_the_node_contains_the_pinned_libraft_instead_of_loading_the_systems(self):
        self.assertNotIn("libraft", subprocess.check_output(["readelf", "-d", f"{self.prefix}/bin/annald"], text=True))

    def test_a_program_is_built_with_the_library(self):
        for link in (["-lannal"], ["-l:libannal.a", "-lxxhash"]):
            with self.subTest(link=link):
                output = os.path.join(self.prefix, "orders")
                source = os.path.join(ROOT, "examples", "orders.c")
                folders = [f"-I{self.prefix}/include", f"-L{self.prefix}/lib"]
                subprocess.run(["cc", "-o", output, source, *folders, *link], check=True)

    def test_the_header_is_valid_c11(self) -> None:
        command = ["cc", "-std=c11", "-pedantic-errors", "-Wall", "-Wextra", "-Werror", "-fsyntax-only", "-x", "c", "-"]
        done = subprocess.run(
            [*command, f"-I{self.prefix}/include"], input="#include <annal.h>\n", capture_output=True, text=True
        )
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_a_program_can_link_its_own_msgpack_c_and_libmd(self):
        user = os.path.join(self.folder_of_a_user(), "user")
        with open(f"{user}.c", "a", encoding="utf-8") as file:
            file.write(HAS_ITS_OWN_LIBRARIES)
        name = "msgpack-c" if glob.glob("/usr/lib/*/libmsgpack-c.a") else "msgpackc"
        for library, listing in (("libannal.so", "--dynamic"), ("libannal.a", "--extern-only")):
            with self.subTest(library):
                path = os.path.join(self.prefix, "lib", library)
                symbols = subprocess.check_output(["nm", listing, path], text=True)
                self.assertNotRegex(symbols, "msgpack_|SHA1")
                link = [path, "-lxxhash", f"-l:lib{name}.a", "-l:libmd.a"]
                subprocess.run(["cc", f"-I{self.prefix}/include", f"{user}.c", "-o", user, *link], check=True)
                self.check_user(user, shared=library.endswith(".so"))

    def folder_of_a_user(self):
        folder = tempfile.mkdtemp(dir=self.prefix)
        for name, text in (("user.c", SAYS_ITS_VERSION), ("CMakeLists.txt", CMAKE_PROJECT)):
            with open(os.path.join(folder, name), "w", encoding="utf-8") as file:
                file.write(text)
        return folder

    def check_user(self, user, shared):
        """It runs, and needs libannal.so or not."""
        environment = os.environ | {"LD_LIBRARY_PATH": os.path.join(self.prefix, "lib")}
        version = subprocess.check_output([user], env=environment, text=True).strip()
        self.assertRegex(version, r"^\d+\.\d+\.\d+(-dev)?$")
        dynamic = subprocess.check_output(["readelf", "-d", user], text=True)
        self.assertEqual("libannal.so.0" in dynamic, shared, dynamic)

    @unittest.skipUnless(shutil.which("pkg-config"), "pkg-config is not installed")
    def test_pkg_config_knows_the_library(self):
        environment = os.environ | {"PKG_CONFIG_PATH": os.path.join(self.prefix, "lib/pkgconfig")}
        user = os.path.join(self.folder_of_a_user(), "user")
        for more in ([], ["--static"]):
            with self.subTest(more=more):
                ask = ["pkg-config", "--cflags", "--libs", *more, "annal >= 0.2"]
                flags = subprocess.check_output(ask, env=environment, text=True).split()
                command = ["cc", *(["-static"] if more else []), f"{user}.c", "-o", user, *flags]
                subprocess.run(command, check=True, stderr=subprocess.PIPE)
                self.check_user(user, shared=not more)

    @unittest.skipUnless(shutil.which("cmake"), "cmake is not installed")
    def test_cmake_finds_the_library(self):
        folder = self.folder_of_a_user()
        build = os.path.join(folder, "build")
        for step in (["-S", folder, "-B", build, f"-DCMAKE_PREFIX_PATH={self.prefix}"], ["--build", build]):
            subprocess.run(["cmake", *step], check=True, stdout=subprocess.DEVNULL)
        self.check_user(os.path.join(build, "with-annal"), shared=True)
        self.check_user(os.path.join(build, "with-static"), shared=False)

    def test_systemd_finds_nothing_wrong_with_the_units(self):
        units = glob.glob(os.path.join(os.path.dirname(self.unit), "*"))
        self.assertEqual(len(units), 4)
        done = subprocess.run(
            ["systemd-analyze", "verify", "--man=no", *units], capture_output=True, text=True, check=False
        )
        about = [line for line in done.stderr.splitlines() if "annal" in line]
        self.assertEqual((done.returncode, about), (0, []), done.stderr)

    def test_the_tarball_has_the_notices_of_all_code_inside(self):
        with tempfile.TemporaryDirectory() as folder:
            script = os.path.join(ROOT, "cluster/packaging/tarball.sh")
            command = [script, "0", os.path.join(self.prefix, "bin"), folder]
            with tarfile.open(subprocess.check_output(command, text=True).strip()) as archive:
                name = next(name for name in archive.getnames() if name.endswith("/THIRD-PARTY"))
                notices = archive.extractfile(name).read().decode()
        sections = set(re.findall(r"^==== (.*) ====$", notices, re.M))
        # d3-color is imported only by other d3 modules.
        expected = {"libraft", "libmd", "liblmdb", "node-preact", "node-d3-scale", "node-d3-color"}
        expected |= {"libnanopb", "libnghttp2", "libpcre2", "libzstd", "liblz4", "zlib1g"}
        self.assertTrue(sections & {"libllhttp", "libhttp-parser"})
        self.assertTrue(sections & {"libmsgpack-c", "libmsgpack"})
        self.assertLessEqual(expected | set(re.findall(r"common-licenses/([\w.-]*\w)", notices)), sections)

    def test_the_journal_shows_why_a_start_was_refused_among_the_errors(self):
        with tempfile.TemporaryFile("w+") as journal:
            of = os.fstat(journal.fileno())
            environment = os.environ | {"JOURNAL_STREAM": f"{of.st_dev}:{of.st_ino}"}
            command = [program("annald"), "--node-idd", "2"]
            self.assertEqual(subprocess.run(command, stderr=journal, env=environment, check=False).returncode, 1)
            journal.seek(0)
            self.assertRegex(journal.read(), r"^<3>annald: .*node-id")

    def test_the_service_starts_as_its_user_with_its_limits(self):
        unit = settings_of(self.unit)
        command = unit["ExecStart"].split()
        port = free_base_port()
        data = os.path.join(self.prefix, "state")
        command[command.index("/etc/annal/annald.conf")] = conf = os.path.join(self.prefix, "annald.conf")
        with open(conf, "w", encoding="utf-8") as file:
            file.write(f"[node]\ndata-dir = {data}\n[client]\nclient-listen = 127.0.0.1:{port + 1}\n")
            file.write(f"[peer]\npeer-listen = 127.0.0.1:{port + 101}\n")
        os.mkdir(data, int(unit["StateDirectoryMode"], 8))
        user = None
        if os.getuid() == 0:  # any user without rights stands for that of the service
            user = pwd.getpwnam("nobody")
            os.chown(data, user.pw_uid, user.pw_gid)
        files = min(int(unit["LimitNOFILE"]), resource.getrlimit(resource.RLIMIT_NOFILE)[1])
        node = subprocess.Popen(
            command,
            stderr=subprocess.DEVNULL,
            user=user and user.pw_uid,
            group=user and user.pw_gid,
            extra_groups=user and [],
            preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (files, files)),
        )
        self.addCleanup(node.wait)
        self.addCleanup(node.terminate)
        self.assertEqual(self.wait_until_ready(f"annal://127.0.0.1:{port + 1}")["role"], "leader")
        node.terminate()
        self.assertEqual(node.wait(WAIT_SECONDS), 0)

    def wait_until_ready(self, url):
        deadline = time.monotonic() + WAIT_SECONDS
        while True:
            ready = [os.path.join(self.prefix, "bin/annal"), "ready", "--write", "--url", url]
            done = subprocess.run(ready, capture_output=True, text=True, check=False)
            if done.returncode == 0:
                return json.loads(done.stdout)
            self.assertLess(time.monotonic(), deadline, done.stderr)
            time.sleep(0.1)


if __name__ == "__main__":
    unittest.main()
