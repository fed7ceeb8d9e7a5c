"""Runs the setup commands of docs/operations/deployment.md verbatim on three hosts, each with its own network, name,
/etc, /usr/local and /var/lib. `scp` copies between them, and `systemctl` runs the unit's command as its user."""

import os
import re
import shutil
import subprocess
import tempfile
import time
import unittest

from cluster import ROOT

HOSTS = ("db1", "db2", "db3")
PLACES = ("etc", "usr/local", "var/lib")
SECTION = re.compile(r"## Set up a three-node cluster\n(.*?)\n## ", re.DOTALL)
STEP = re.compile(r"^On (each host|`db1`)[^\n]*:\n\n```\n(.*?)\n```", re.DOTALL | re.MULTILINE)

SHIMS = """
scp() { cp -p "$1" "$HOSTS_FOLDER/${2%%:*}${2#*:}"; }
systemctl() {
    local unit=/usr/local/lib/systemd/system/annald.service user command
    ls $unit || return
    user=$(sed -n 's/^User=//p' $unit) command=$(sed -n 's/^ExecStart=//p' $unit)
    install -d -m 700 -o "$user" -g "$user" /var/lib/annal
    setsid setpriv --reuid "$user" --regid "$user" --clear-groups $command </dev/null >/var/lib/log 2>&1 &
}
"""


def environment_of_a_new_host():
    """An inherited PREFIX would make `make install` write outside the host's own directories."""
    names = ("PREFIX", "LIBDIR", "UNITDIR", "DESTDIR")
    flags = re.sub(rf"\b({'|'.join(names)})=\S*", "", os.environ.get("MAKEFLAGS", ""))
    return {name: value for name, value in os.environ.items() if name not in names} | {"MAKEFLAGS": flags}


class Host:
    """A shell in its own namespaces. The first host has the bridge, so that the machine's network stays unchanged."""

    def __init__(self, folder, number, name, first):
        self.name = name
        self.script = os.path.join(folder, f"{name}.sh")
        for place in PLACES:
            os.makedirs(os.path.join(folder, name, place))
        shutil.rmtree(os.path.join(folder, name, "etc"))
        subprocess.run(["cp", "-a", "/etc", os.path.join(folder, name, "etc")], check=True)
        with open(os.path.join(folder, name, "etc", "hosts"), "w", encoding="ascii") as file:
            file.write("127.0.0.1 localhost\n" + "".join(f"10.77.0.{of} {host}\n" for of, host in enumerate(HOSTS, 1)))
        command = ["unshare", "--net", "--uts", "--mount", "--pid", "--fork", "--kill-child", "bash"]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        self.shell = subprocess.Popen(command, **pipes, text=True, cwd=ROOT, env=environment_of_a_new_host())
        os.makedirs(os.path.join(folder, name, "var/lib/dpkg"))  # tells which packages are there
        binds = f"mount --bind /var/lib/dpkg {folder}/{name}/var/lib/dpkg\n"
        binds += "".join(f"mount --rbind {folder}/{name}/{place} /{place}\n" for place in PLACES)
        self.run(f"hostname {name}\n{binds}HOSTS_FOLDER={folder}\n{SHIMS}\nip link set lo up")
        if first:
            link = f"link add {name} netns {first.shell.pid} type veth peer name eth0 netns {self.shell.pid}"
            subprocess.run(["ip", *link.split()], check=True)
            first.run(f"ip link set {name} master eth0 up")
        else:
            self.run("ip link add eth0 address 02:00:00:00:00:01 type bridge")
        self.run(f"ip addr add 10.77.0.{number}/24 dev eth0; ip link set eth0 up")

    def run(self, commands):
        """What they write. All of them must succeed."""
        with open(self.script, "w", encoding="utf-8") as file:
            file.write(commands)
        self.shell.stdin.write(f"failed=0; trap failed=1 ERR; source {self.script} </dev/null; echo \"=== $failed\"\n")
        self.shell.stdin.flush()
        said = ""
        for line in self.shell.stdout:
            if line.startswith("=== "):
                if line != "=== 0\n":
                    raise AssertionError(f"{self.name}: {commands}\n{said}{line}")
                return said
            said += line
        raise AssertionError(f"{self.name} has ended: {said}")

    def end(self):
        self.shell.stdin.close()
        self.shell.kill()
        self.shell.wait()
        self.shell.stdout.close()


def why_not():
    if os.geteuid() != 0:
        return "needs root"
    return None if shutil.which("ip") and shutil.which("unshare") else "needs iproute2"


@unittest.skipIf(why_not(), why_not())
class SecureHostsTest(unittest.TestCase):
    def test_the_page_makes_a_secure_cluster(self):
        with open(os.path.join(ROOT, "docs", "operations", "deployment.md"), encoding="utf-8") as file:
            steps = STEP.findall(SECTION.search(file.read())[1])
        self.assertEqual(len(steps), 4)
        folder = tempfile.mkdtemp(prefix="annal-test-")
        self.addCleanup(shutil.rmtree, folder, ignore_errors=True)
        hosts = []
        for number, name in enumerate(HOSTS, 1):
            hosts.append(Host(folder, number, name, hosts[0] if hosts else None))
            self.addCleanup(hosts[-1].end)
        for where, commands in steps[:-1]:
            for host in hosts if where == "each host" else hosts[:1]:
                host.run(commands)
        deadline = time.monotonic() + 120
        while True:
            try:
                said = hosts[0].run(steps[-1][1])
                break
            except AssertionError as error:  # they have just been started
                if time.monotonic() > deadline:
                    self.fail("\n".join([str(error), *(host.run("tail /var/lib/log") for host in hosts)]))
                time.sleep(0.5)
        self.assertEqual(said.count('"state":"follower"') + said.count('"state":"leader"'), 3, said)
        url = hosts[0].run("echo $ANNAL_URL").strip()
        self.assertRegex(url, "^annals://[0-9a-f]{64}@db1:7001,db2:7001,db3:7001[?]ca=sha256:[0-9a-f]{64}$")
        hosts[2].run(f"annal append Order-1 --type Placed --data '{{}}' --timeout 30s --url '{url}'")
        hosts[1].run("openssl x509 -in /etc/annal/cluster.key -out annal.pem".replace("annal.pem", "/etc/annal.pem"))
        shown = hosts[1].run(
            "openssl s_client -connect db1:7001 -CAfile /etc/annal.pem -verify_return_error "
            "-verify_hostname annal.cluster -brief </dev/null"
        )
        self.assertIn("Verification: OK", shown)


if __name__ == "__main__":
    unittest.main()
