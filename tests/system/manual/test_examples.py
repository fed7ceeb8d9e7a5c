"""The example programs do what they show, and so do the lines of the README."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest

from case import SharedCase
from cluster import ROOT, Cluster, program

EXAMPLES = os.path.join(ROOT, "examples")
FOLLOWER = """
import sys
from client import Annal
annal = Annal(*sys.argv[1:])
for number, event in enumerate(annal.subscribe(stream="Order-1"), 1):
    print(event[1], flush=True)
    if sys.stdin.readline():
        annal.call("append", stream="Order-1", expected_version=number, events=[{"type": "Again", "data": b""}])
"""


class ExamplesTest(SharedCase):
    def run_example(self, *command):
        return subprocess.run(command, capture_output=True, text=True, timeout=60)

    def test_the_python_client_appends_reads_and_subscribes(self):
        done = self.run_example(sys.executable, os.path.join(EXAMPLES, "client.py"), self.cluster[2].address)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual(done.stdout.count("OrderPlaced"), 2, done.stdout)

    def test_the_python_client_says_what_it_lacks(self):
        path = os.path.join(EXAMPLES, "client.py")
        done = self.run_example(sys.executable, "-S", path)  # without the packages of the system
        self.assertEqual(done.returncode, 1)
        self.assertEqual(len(done.stderr.splitlines()), 1, done.stderr)
        self.assertIn("pip install msgpack", done.stderr)

    def test_the_c_example_does_its_work(self):
        done = self.run_example(program("orders"), self.cluster.url())
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_an_event_loop_appends_and_follows_at_once(self):
        command = [program("event_loop"), self.cluster.url(), "Room-1"]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen(command, text=True, **pipes) as listener:
            said = "".join(f"line {number}\n" for number in range(5000))
            done = subprocess.run(command, input=said, capture_output=True, text=True, timeout=60)
            self.assertEqual((done.returncode, done.stderr), (0, ""))
            self.assertEqual(sorted(done.stdout.splitlines()), sorted(said.splitlines()))
            heard = [listener.stdout.readline() for _ in range(5000)]
            self.assertEqual("".join(heard), done.stdout)
            listener.stdin.write("and I\n")
            listener.stdin.flush()
            self.assertEqual(listener.stdout.readline(), "and I\n")
            listener.stdin.close()
            self.assertEqual(listener.wait(10), 0)

    def test_the_lines_of_the_readme_append_and_read(self):
        with open(os.path.join(ROOT, "README.md"), encoding="utf-8") as readme:
            lines = readme.read().split("```python\n")[1].split("```")[0]
        environment = {"PYTHONPATH": os.path.join(ROOT, "client", "python"), "ANNAL_URL": self.cluster.url()}
        command = [sys.executable, "-c", lines]
        done = subprocess.run(command, env=os.environ | environment, capture_output=True, text=True, timeout=60)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual(done.stdout, "[{'amount': 42}]\n")


class PageForCTest(unittest.TestCase):
    """The pieces of docs/guides/c-client.md make one program."""

    def test_it_does_what_the_page_says(self):
        cluster = Cluster(1)
        self.addCleanup(cluster.close)
        cluster.start()
        with open(os.path.join(ROOT, "docs", "guides", "c-client.md"), encoding="utf-8") as page:
            pieces = re.findall(r"^```c\n(.*?)^```", page.read(), re.MULTILINE | re.DOTALL)
        folder = tempfile.mkdtemp()
        self.addCleanup(shutil.rmtree, folder)
        shop = os.path.join(folder, "shop")
        library = os.path.join(os.path.dirname(program("annal")), "libannal.a")
        command = ["cc", "-Wall", "-Wextra", "-Werror", "-I", os.path.join(ROOT, "client", "c"), "-x", "c", "-"]
        command += ["-x", "none", library, "-lxxhash", "-o", shop]
        subprocess.run(command, input="".join(pieces), text=True, check=True)
        with subprocess.Popen([shop, cluster.url()], stdout=subprocess.PIPE, text=True) as running:
            lines = [running.stdout.readline().strip() for _ in range(6)]
            running.terminate()
            self.assertEqual(running.wait(10), 0)
        bought = ["Ann-1: has a seat", "Bob-1: has a seat", "Cy-1: sold out"]
        self.assertEqual(lines, [*bought, "Show-7 ShowAnnounced", "Ann-1 SeatSold", "Bob-1 SeatSold"])
        tickets = [program("annal"), "tail", "--url", cluster.url(), "--category", "Ticket", "--limit", "2"]
        with subprocess.Popen([shop, cluster.url(), "worker"]) as worker:
            try:
                issued = subprocess.run(tickets, capture_output=True, text=True, timeout=60, check=True).stdout
            finally:
                worker.terminate()
        self.assertEqual(worker.returncode, 0)
        self.assertEqual(sorted(re.findall(r'"stream":"(.+?)"', issued)), ["Ticket-Ann-1", "Ticket-Bob-1"])


class LostConnectionTest(unittest.TestCase):
    def test_the_python_client_goes_on_at_another_node(self):
        self.check_failover("kill")

    def test_the_python_client_leaves_a_frozen_node(self):
        self.check_failover("pause")

    def check_failover(self, fault):
        cluster = Cluster(3)
        self.addCleanup(cluster.close)
        cluster.start()
        addresses = [node.address for node in cluster.nodes.values()]
        command = [sys.executable, "-c", FOLLOWER, *addresses]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen(command, cwd=EXAMPLES, text=True, **pipes) as process:
            with cluster.leader().connect() as connection:
                connection.call("append", {"stream": "Order-1", "events": [{"type": "Placed", "data": b""}]})
            versions = [process.stdout.readline()]
            getattr(cluster[1], fault)()  # both of its connections are to this one, or will be
            for _ in range(3):
                process.stdin.write("go on\n")
                process.stdin.flush()
                versions.append(process.stdout.readline())
            process.kill()
        self.assertEqual([int(version) for version in versions], [1, 2, 3, 4])


if __name__ == "__main__":
    unittest.main()
