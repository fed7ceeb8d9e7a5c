"""Applications that authenticate with token_file, and a real OpenID Connect provider."""

import json
import os
import subprocess
import sys
from pathlib import Path

import jwt
from audit import latest_audit_entries
from cluster import program
from jwt_case import HOUR, ISSUER, JwtCase, Key, replace_file
from keys import fingerprint_of

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
APPLICATIONS = ROOT / "tests/faults/applications"
ENVIRONMENT = os.environ | {"NODE_PATH": f"{ROOT}/build/typescript/user/node_modules:{ROOT}/build/oidc/node_modules"}
CONNECT = "const store = require('@annal/client').connect(process.argv[1]);"
READERS = (
    (program("annal"), "streams", "--url"),
    (sys.executable, "-c", "import annal, sys; list(annal.connect(sys.argv[1]).streams())"),
    ("node", "-e", CONNECT + "store.streams().next().finally(() => store.close())"),
)


class TokenCase(JwtCase):
    def url(self, credentials=None):
        addresses = ",".join(node.address for node in self.cluster.nodes.values())
        credentials = credentials or f"token_file={self.directory}/token"
        return f"annals://{addresses}?ca=sha256:{fingerprint_of(self.cluster.key)}&timeout_ms=300000&{credentials}"

    def renew(self, **claims):
        replace_file(self.directory / "token", self.token(**claims) + "\n")

    def start(self, name, *command):
        with (self.directory / name).open("w") as out, (self.directory / f"{name}.log").open("w") as log:
            process = subprocess.Popen(command, cwd=self.directory, env=ENVIRONMENT, stdout=out, stderr=log)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def lines(self, name):
        return (self.directory / name).read_text().split("\n")[:-1]

    def execute(self, *command, **variables):
        options = {"cwd": self.directory, "env": ENVIRONMENT | variables, "timeout": 300}
        return subprocess.run(command, capture_output=True, text=True, check=False, **options)


class ProviderTest(TokenCase):
    def test_the_manual_works_with_both_algorithms(self):
        page = (ROOT / "docs/operations/authentication.md").read_text().split("## Identity providers\n")[1]
        for algorithm in ("RS256", "ES256"):
            self.start(algorithm, "node", HERE / "provider.cjs", algorithm)
            issuer = self.until(lambda name=algorithm: self.lines(name))[0]
            text = page.replace(ISSUER, issuer).replace("/etc/annal", str(self.directory))
            providers, download, use = text.split("```")[1:6:2]
            with self.reloading():
                self.assertEqual(self.execute("bash", "-ec", download).returncode, 0)
            with self.reloading():
                replace_file(self.providers_file, providers.removeprefix("json"))
            path = f"{Path(program('annal')).parent}:{os.environ['PATH']}"
            done = self.execute("bash", "-ec", use, PATH=path, SECRET="secret", URL=self.url("client=guide"))
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertEqual(jwt.get_unverified_header(self.lines("token")[0])["alg"], algorithm)
        self.assertEqual(len(self.read(self.client, "Order-1")["events"]), 2)


class FileTest(TokenCase):
    def test_every_client_reads_the_file_or_names_the_problem(self):
        long, path = self.token(padding="x" * 5000), self.directory / "token"
        for content, url, problem in (
            (None, self.url() + "&timeout_ms=500", "token file"),
            ("", self.url() + "&timeout_ms=500", "token file"),
            (self.token(aud="other"), self.url(), "(audience)"),
            (long, self.url() + "&user=anna", "cannot be combined"),
            (long, self.url(f"token_file={long}"), "must be the path"),
            (f"\ufeff{long}\r\n", self.url(), None),
            (f"{self.cluster.token()}\r\n".encode("utf-16"), self.url(), None),
            ("", self.url(f"token={long}"), None),
        ):
            if content is not None:
                replace_file(path, content)
            for reader in READERS:
                with self.subTest(reader[0], problem=problem):
                    done = self.execute(*reader, url)
                    self.assertEqual(done.returncode != 0, bool(problem), done.stderr)
                    self.assertNotIn(long[:30], done.stderr)
                    if problem == "token file":  # a busy machine can use up the timeout before the first attempt
                        self.until(lambda command=(*reader, url): "token file" in self.execute(*command).stderr)
                    elif problem:
                        self.assertIn(problem, done.stderr)

    def test_subscribers_and_workers_stop_if_the_file_is_rejected_too(self):
        python = "import annal, sys; store = annal.connect(sys.argv[1]); source = annal.query(streams='Source-1')\n"
        follow = "for await (const batch of store.follow('Source-1')) console.log(batch);"
        commands = (
            (program("annal"), "tail", "Source-1", "--url"),
            (sys.executable, "-uc", python + "for batch in store.follow(source): print(batch)"),
            (sys.executable, "-uc", python + "store.group('python', source)(print); store.run()"),
            ("node", "-e", f"{CONNECT} (async () => {{ {follow} }})()"),
            ("node", "-e", CONNECT + "store.group('node', {streams: 'Source-1'}, console.log); store.run()"),
        )
        stored = self.client.call("token_make", {"token": "app", "grants": ["writer:*"]})["token"]
        self.account["subject"] = "another"
        for token, revoke in (
            (stored, lambda: self.client.call("token_revoke", {"token": "app"})),
            (self.token(), self.declare),
        ):
            for group in self.client.call("group_list", {})["groups"]:  # a revoked worker cannot release its lease
                self.client.call("group_delete", {"group": group["group"]})
            replace_file(self.directory / "token", token)
            running = {f"app{n}": self.start(f"app{n}", *command, self.url()) for n, command in enumerate(commands)}
            for name in running:
                self.until(lambda name=name: self.append(self.client, "Source-1") and self.lines(name))
            revoke()
            for name, process in running.items():
                self.assertNotEqual(process.wait(120), 0, name)
            for name in "app1", "app3":
                self.assertIn("AccessDenied", str(self.lines(f"{name}.log")))

    def test_the_renewal_thread_of_typescript_reads_the_file_again(self):
        block = "() => { console.log('blocked'); Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0); }"
        worker = f"{CONNECT} store.group('g', {{streams: 'Source-1'}}, {block}, {{leaseMs: 2000}}); store.run()"
        self.provider["accounts"].append({**self.account, "name": "renewed", "subject": "second"})
        self.declare()
        self.renew()
        self.append(self.client, "Source-1")
        self.start("worker", "node", "-e", worker, self.url())
        self.until(lambda: self.lines("worker"))
        self.pass_time()
        self.renew(sub="second")
        self.until(lambda: "jwt renewed" in str(latest_audit_entries(self.client)))


class RenewalTest(TokenCase):
    nodes = 3

    def prepare(self):
        self.account["grants"] += ["users"]

    def versions(self, name, role):
        self.assertIsNone(self.processes[name].poll(), self.lines(f"{name}.log"))
        return [int(line.split()[1]) for line in self.lines(name) if line.startswith(f"{role} ")]

    def feed(self):
        self.cluster.wait_writable()
        self.client = self.connect(self.cluster.leader())
        self.append(self.client, "Source-1", 5)
        self.count += 5

    def await_progress(self):
        goals = {(name, 0): len(self.versions(name, 0)) + 2 for name in self.writers}
        for role, goal in (goals | dict.fromkeys(self.readers, self.count)).items():
            self.until(lambda role=role, goal=goal: goal in self.versions(*role), f"{role} has stopped", 120)

    def start_applications(self):
        roles = (self.url(), "20", "writer", "subscriber", "consumer")
        commands = {
            "C": (Path(program("annal")).parent / "faults/application", *roles),
            "Python": (sys.executable, APPLICATIONS / "application.py", *roles),
            "TypeScript": ("node", APPLICATIONS / "application.cjs", *roles),
            "python-consumers": (sys.executable, HERE / "consumers.py", self.url()),
            "typescript-consumers": ("node", HERE / "consumers.cjs", self.url()),
        }
        self.count, self.writers = 0, list(commands)[:3]
        self.readers = [(name, role) for name in commands for role in range(name in self.writers, 3)]
        self.processes = {name: self.start(name, *command) for name, command in commands.items()}

    def test_applications_outlast_a_revocation_if_the_file_has_a_valid_token(self):
        def store_token(name):
            made = self.client.call("token_make", {"token": name, "grants": ["writer:*"]})
            replace_file(self.directory / "token", made["token"])

        def check_progress():
            self.feed()
            self.await_progress()

        store_token("first")
        self.start_applications()
        check_progress()
        store_token("second")
        self.client.call("token_revoke", {"token": "first"})
        check_progress()
        self.renew()
        self.client.call("token_revoke", {"token": "second"})
        check_progress()
        self.account["name"] = "renamed"
        self.declare()
        check_progress()
        for name in self.writers:
            for versions in self.versions(name, 0), self.versions(name, 1):
                self.assertEqual(versions, list(range(1, len(versions) + 1)), name)

    def test_applications_outlast_tokens_keys_and_leaders(self):
        self.renew()
        self.start_applications()
        backup = self.start("backup", program("annal"), "backup", "--follow", "copy", "--every=1s", "--url", self.url())
        self.feed()
        self.await_progress()

        # The next token arrives in time.
        self.renew(exp=self.claims()["exp"] + 2 * HOUR)
        self.feed()
        self.pass_time()
        self.feed()
        self.await_progress()

        # It is late, and then it is ahead of its key.
        self.pass_time()
        self.feed()
        self.key = Key("next")
        self.renew()
        self.until(lambda: all("reason=unknown_key" in node.log_text() for node in self.cluster.running()))
        self.assertEqual({max(self.versions(*role)) for role in self.readers}, {self.count - 5})
        with self.reloading():
            self.publish(self.key)
        self.await_progress()

        self.renew(exp=self.claims()["exp"] + 2 * HOUR)
        self.pass_time()
        self.cluster.leader().stop()
        self.feed()
        self.await_progress()

        for name, role in self.readers:
            versions = self.versions(name, role)
            is_group = role == (2 if name in self.writers else 1)  # its handler runs at least once for each event
            self.assertEqual(sorted(set(versions)) if is_group else versions, list(range(1, self.count + 1)), name)
        for name in self.writers:
            versions = self.versions(name, 0)
            self.assertEqual(versions, list(range(1, len(versions) + 1)), name)
            self.processes[name].kill()
        verify = (program("annal"), "verify", "copy", "--current", "--url", self.cluster.url())
        self.until(lambda: self.execute(*verify).returncode == 0, json.dumps(self.lines("backup.log")))
        self.assertIsNone(backup.poll())
        for log in self.directory.glob("*.log"):
            self.assertNotIn("eyJ", log.read_text())
