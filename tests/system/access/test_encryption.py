"""Encrypted connections as standard programs make them, keys and certificates that change, and the way from a cluster
without encryption to one with it, and back."""

import hashlib
import json
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import unittest

from annal_rpc import Connection, packed
from case import Case, OwnCase
from cluster import ROOT, SMALL_SEGMENTS, Cluster, program, with_long_timeout
from keys import certificate_of, fingerprint_of, first_token_of, make_key

sys.path.insert(0, os.path.join(ROOT, "client", "python"))
import annal as client  # noqa: E402

ENDED_CONFIG = """
[ca]
default_ca = ours
[ours]
database = index
serial = serial
new_certs_dir = .
default_md = sha256
policy = any
x509_extensions = extensions
[any]
commonName = supplied
[extensions]
basicConstraints = critical,CA:FALSE
subjectAltName = DNS:annal.cluster
"""
PING = packed([0, 1, "ping", []])


def run_tool(*arguments, url):
    """The tool's answer: exit code, and what it wrote."""
    done = subprocess.run(
        [program("annal"), *arguments, "--url", url], capture_output=True, text=True, timeout=60, check=False
    )
    return done.returncode, done.stdout + done.stderr


class SecureTest(Case):
    """One cluster for all of them."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(3, SMALL_SEGMENTS, secure=True)
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()
        cls.print = fingerprint_of(cls.cluster.key)

    def test_every_node_takes_appends_and_reads(self):
        stream = self.new_stream()
        for node in self.cluster.nodes.values():
            self.append(self.connect(node), stream, count=3)
        self.assertEqual(len(self.read(self.connect(), stream)["events"]), 9)
        self.cluster.wait_converged()

    def test_openssl_s_client_checks_the_file(self):
        certificate = os.path.join(self.cluster.folder, "certificate.pem")
        with open(certificate, "w", encoding="ascii") as file:
            file.write(certificate_of(self.cluster.key))
        command = ["openssl", "s_client", "-connect", self.cluster[1].address, "-CAfile", certificate, "-x509_strict",
                   "-verify_return_error", "-verify_hostname", "annal.cluster", "-quiet"]  # fmt: skip
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as client:
            client.stdin.write(PING)
            client.stdin.flush()
            self.assertEqual(client.stdout.read(3), b"\x94\x01\x01")
            client.kill()

    @unittest.skipUnless(shutil.which("curl"), "there is no curl")
    def test_curl_appends_by_http_inside_of_it(self):
        port = self.cluster[1].address.split(":")[1]
        done = subprocess.run(
            ["curl", "--silent", "--show-error", "--cacert", self.cluster.key,
             "--connect-to", f"annal.cluster:{port}:{self.cluster[1].address}",
             "--header", f"Authorization: Bearer {self.cluster.token()}",
             "--data", '{"stream": "Curl-1", "events": [{"type": "Sent"}]}',
             f"https://annal.cluster:{port}/v1/append"],
            capture_output=True, text=True, timeout=30, check=False,
        )  # fmt: skip
        self.assertIn('"version":1', done.stdout.replace(" ", ""), done.stderr)

    def curl(self, *arguments):
        """Status, headers and body."""
        done = subprocess.run(
            ["curl", "--silent", "--include", "--cacert", self.cluster.key, *arguments],
            capture_output=True, text=True, timeout=30, check=False,
        )  # fmt: skip
        head, _, body = done.stdout.partition("\r\n\r\n")
        return int(head.split()[1]), head, body

    @unittest.skipUnless(shutil.which("curl"), "there is no curl")
    def test_blanks_around_a_token_are_no_part_of_it(self):
        address = f"annal.cluster:{self.cluster[1].address.rpartition(':')[2]}"
        header = f"Authorization: Bearer  {self.cluster.token()} "
        to = ["--connect-to", f"{address}:{self.cluster[1].address}", "--header", header]
        status, _, _ = self.curl(*to, "--data", "{}", f"https://{address}/v1/count")
        self.assertEqual(status, 200)

    @unittest.skipUnless(shutil.which("curl"), "there is no curl")
    def test_a_browser_logs_in_for_a_cookie_that_no_plain_connection_gets(self):
        port = self.cluster[1].address.rsplit(":", 1)[1]
        to = ["--resolve", f"annal.cluster:{port}:127.0.0.1", "--header", "Host: 127.0.0.1"]
        page = f"https://annal.cluster:{port}"
        self.assertEqual(self.curl(*to, f"{page}/")[0], 200)
        self.assertEqual(self.curl(*to, "--data", "{}", f"{page}/v1/read_all")[0], 401)
        for wrong in ('{"token": "wrong"}', '{"token": "a; Path=/x"}', '{"token": 5}', "{}", "["):
            status, head, _ = self.curl(*to, "--data", wrong, f"{page}/login")
            self.assertIn(status, (400, 401), wrong)
            self.assertNotIn("set-cookie", head.lower())
        login = json.dumps({"token": self.cluster.token()})
        status, head, _ = self.curl(*to, "--data", login, f"{page}/login")
        self.assertEqual(status, 204)
        cookie = re.search("(?i)Set-Cookie: ([^;]*);(.*)", head)
        for word in ("HttpOnly", "SameSite=Strict", "Secure"):
            self.assertIn(word, cookie[2])
        with_cookie = [*to, "--cookie", f"other=1; {cookie[1]}", "--data", "{}"]
        self.assertEqual(self.curl(*with_cookie, f"{page}/v1/read_all")[0], 200)
        self.assertNotIn(self.cluster.token(), head)
        key = ["--header", "Annal-Cookie-Key: known to this origin only"]
        _, head, _ = self.curl(*to, *key, "--data", login, f"{page}/login")
        name, value = re.search("(?i)Set-Cookie: ([^=]*)=([^;]*)", head).groups()
        for expected, cookie, header in (
            (200, f"{name}={value}", key),
            (401, f"{name}={value}", []),
            (401, f"annal-token={value}", []),
            (200, f"annal-token={self.cluster.token()}", []),
        ):
            status, _, _ = self.curl(*to, *header, "--cookie", cookie, "--data", "{}", f"{page}/v1/count")
            self.assertEqual(status, expected, cookie)
        status, head, _ = self.curl(f"http://{self.cluster[1].address}/")
        self.assertEqual(status, 307)
        self.assertIn(f"Location: https://{self.cluster[1].address}/", head)

    def test_python_knows_the_cluster_by_its_fingerprint(self):
        """The certificate is fetched, compared, and from then on the only one that is trusted."""
        host, port = self.cluster[2].address.split(":")
        fetched = ssl.get_server_certificate((host, int(port)))
        self.assertEqual(hashlib.sha256(ssl.PEM_cert_to_DER_cert(fetched)).hexdigest(), self.print)
        context = ssl.create_default_context(cadata=fetched)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        with socket.create_connection((host, int(port))) as plain:
            with context.wrap_socket(plain, server_hostname="annal.cluster") as client:
                self.assertEqual(client.version(), "TLSv1.3")
                client.sendall(PING)
                self.assertEqual(client.recv(3), b"\x94\x01\x01")

    def test_who_says_that_it_sends_no_more_is_answered_and_let_go(self):
        context = ssl.create_default_context(cafile=self.cluster.key)
        to_node, from_node = ssl.MemoryBIO(), ssl.MemoryBIO()
        tls = context.wrap_bio(from_node, to_node, server_hostname="annal.cluster")
        host, port = self.cluster[1].address.split(":")
        with socket.create_connection((host, int(port)), timeout=60) as plain:

            def step(action):
                while True:
                    try:
                        return action()
                    except ssl.SSLWantReadError:
                        plain.sendall(to_node.read())
                        from_node.write(plain.recv(65536))

            step(tls.do_handshake)
            tls.write(PING)
            with self.assertRaises(ssl.SSLWantReadError):
                tls.unwrap()  # says it, and waits for the node to say the same
            plain.sendall(to_node.read())
            while data := plain.recv(65536):  # ends when the node closes
                from_node.write(data)
        self.assertGreater(from_node.pending, 50)

    def test_nothing_older_than_tls_1_3_is_spoken(self):
        context = ssl.create_default_context(cafile=self.cluster.key)
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        host, port = self.cluster[2].address.split(":")
        with socket.create_connection((host, int(port))) as plain, self.assertRaises(ssl.SSLError):
            context.wrap_socket(plain, server_hostname="annal.cluster")

    @unittest.skipUnless(shutil.which("node"), "there is no Node.js")
    def test_node_js_checks_the_file(self):
        host, port = self.cluster[3].address.split(":")
        code = """
            const [host, port, file, ping] = process.argv.slice(1);
            const ca = require("fs").readFileSync(file);
            const socket = require("tls").connect({ host, port, ca, servername: "annal.cluster" });
            socket.once("secureConnect", () => socket.write(Buffer.from(ping, "hex")));
            socket.once("data", (data) => {
                console.log(socket.authorized, data.subarray(0, 3).toString("hex"));
                socket.destroy();
            });
            """
        done = subprocess.run(
            ["node", "-e", code, host, port, self.cluster.key, PING.hex()],
            capture_output=True, text=True, timeout=30, check=False,
        )  # fmt: skip
        self.assertEqual(done.stdout, "true 940101\n", done.stderr)

    def test_a_client_without_encryption_is_told_so(self):
        with Connection(self.cluster[1].address) as connection:
            answer = self.assert_error("UNAUTHENTICATED", connection, "ping")
        self.assertIn("annals://", answer["message"])
        code, said = run_tool("ping", url=f"annal://{self.cluster[1].address}")
        self.assertNotEqual(code, 0)
        self.assertIn("annals://", said)

    def test_the_wrong_fingerprint_is_refused_by_a_sentence(self):
        url = self.cluster.url().replace(self.print, "0" * 64) + "&timeout_ms=500"
        code, said = run_tool("ping", url=url)
        self.assertNotEqual(code, 0)
        self.assertIn(f"certificate (sha256:{self.print})", said)

    def test_the_port_of_nodes_is_told_from_that_of_clients(self):
        url = self.cluster.url()
        for node in self.cluster.nodes.values():
            url = url.replace(node.address, node.peer_address)
        code, said = run_tool("ping", url=url + "&timeout_ms=500")
        self.assertNotEqual(code, 0)
        self.assertIn("connect to the client-listen port", said)

    def test_a_fingerprint_without_its_beginning_is_taken_for_a_file(self):
        code, said = run_tool("ping", url=self.cluster.url().replace("sha256:", ""))
        self.assertNotEqual(code, 0)
        self.assertIn("begin with sha256:", said)

    def test_garbage_and_half_handshakes_hold_nothing_up(self):
        node = self.cluster[1]
        host, port = node.address.split(":")
        hello = ssl.MemoryBIO()
        context = ssl.create_default_context(cafile=self.cluster.key)
        with self.assertRaises(ssl.SSLWantReadError):
            context.wrap_bio(ssl.MemoryBIO(), hello, server_hostname="annal.cluster").do_handshake()
        begun = hello.read()
        left = []
        garbage = (b"\x16" * 5000, b"\x16\x03\x01\xff\xff" + bytes(70000))
        for data in (begun[:1], begun[:100], begun, begun + begun, *garbage):
            one = socket.create_connection((host, int(port)))
            self.addCleanup(one.close)
            one.sendall(data)
            left.append(one)
        self.append(self.connect(node), self.new_stream())
        for one in left:  # LIMIT_HANDSHAKE_MS, and what the node takes to say goodbye
            one.settimeout(20)
            try:
                while one.recv(65536):
                    pass
            except ConnectionResetError:
                pass

    def test_certificates_and_warnings_are_in_the_figures(self):
        with self.cluster[1].connect() as connection:
            stats = connection.call("stats")
        self.assertEqual(stats["insecure"], 0)
        self.assertIn(stats["certificate_days"], range(3640, 3653))
        self.assertEqual(stats["certificates_refused"], 0)


class OtherKeyTest(Case):
    def test_a_node_with_another_key_or_none_is_refused_and_both_say_why(self):
        cluster = self.cluster = Cluster(3, SMALL_SEGMENTS, secure=True)
        self.addCleanup(cluster.close)
        cluster.start()
        cluster[3].stop()
        with open(cluster[3].conf, encoding="utf-8") as file:
            conf = file.read()
        other = os.path.join(cluster.folder, "other.key")
        make_key(other)
        for key, why, told in (
            (f"cluster-key-file = {other}", "sha256:", "cluster-key-file"),
            ("", "this cluster uses TLS", "this cluster uses TLS"),
        ):
            with open(cluster[3].conf, "w", encoding="utf-8") as file:
                file.write(re.sub("cluster-key-file = .*", key, conf))
            begun = {number: len(node.log_text()) for number, node in cluster.nodes.items()}
            cluster[3].restart()
            self.wait_for_log(cluster[3], begun[3], why)
            self.wait_for_log(cluster[1], begun[1], told)
            cluster[3].stop()
        with open(cluster[3].conf, "w", encoding="utf-8") as file:
            file.write(conf)
        cluster[3].restart()
        cluster.wait_converged()

    def wait_for_log(self, node, begin, words, seconds=60):
        deadline = time.monotonic() + seconds
        while words not in node.log_text()[begin:]:
            self.assertLess(time.monotonic(), deadline, f"node {node.number} does not say '{words}'")
            time.sleep(0.1)


class EndedKeyTest(Case):
    def test_a_cluster_goes_on_when_its_certificate_has_ended(self):
        """As when the clocks of all machines are years ahead."""
        cluster = self.cluster = Cluster(3, SMALL_SEGMENTS, secure=True)
        self.addCleanup(cluster.close)
        cluster.start()
        cluster.stop()
        self.replace_by_one_that_has_ended(cluster.key)
        cluster.forget_token()
        cluster.start()  # ends when each node takes writes
        self.assertIn("a certificate expires soon or has expired", cluster[1].log_text())
        with client.connect(cluster.url()) as store:
            self.assertGreaterEqual(store.head(), 0)

    def replace_by_one_that_has_ended(self, key):
        """`openssl ca` alone makes certificates of the past."""
        folder = tempfile.mkdtemp(prefix="annal-test-")
        self.addCleanup(shutil.rmtree, folder)
        for name, text in (("index", ""), ("serial", "01"), ("config", ENDED_CONFIG)):
            with open(os.path.join(folder, name), "w", encoding="ascii") as file:
                file.write(text)
        for command in (
            "openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=annal.cluster -keyout key "
            "-out request",
            "openssl ca -batch -selfsign -notext -config config -keyfile key -in request -out certificate "
            "-startdate 20200101000000Z -enddate 20210101000000Z",
        ):
            subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
        with open(key, "wb") as into:
            for name in ("key", "certificate"):
                with open(os.path.join(folder, name), "rb") as file:
                    into.write(file.read())


class OwnCertificateTest(Case):
    """A company's own authority certifies the name `localhost`; clients trust it, nodes go on with the cluster key."""

    def setUp(self):
        self.folder = tempfile.mkdtemp(prefix="annal-test-")
        self.addCleanup(shutil.rmtree, self.folder, ignore_errors=True)
        self.openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout",
                     self.at("ca.key"), "-out", self.at("ca.pem"), "-subj", "/CN=A company", "-days", "3")  # fmt: skip
        self.certify("localhost", 2)
        settings = [f"tls-cert-file={self.at('node.pem')}", f"tls-key-file={self.at('node.key')}"]
        self.cluster = Cluster(3, (*SMALL_SEGMENTS, *settings), secure=True)
        self.addCleanup(self.cluster.close)
        self.cluster.start()  # its nodes and the tool know the cluster's certificate

    def at(self, name):
        return os.path.join(self.folder, name)

    def openssl(self, *arguments):
        subprocess.run(["openssl", *arguments], check=True, capture_output=True, cwd=self.folder)

    def certify(self, name, days, begins=None):
        """The files are written one after the other, as by those who renew certificates."""
        with open(self.at("names"), "w", encoding="ascii") as file:
            file.write(f"subjectAltName=DNS:{name}")
        self.openssl("req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout",
                     self.at("node.key"), "-out", self.at("request"), "-subj", f"/CN={name}")  # fmt: skip
        if begins:  # `openssl ca` alone takes a first day
            for file_name, text in (("index", ""), ("serial", "01"), ("config", ENDED_CONFIG)):
                with open(self.at(file_name), "w", encoding="ascii") as file:
                    file.write(text)
            self.openssl("ca", "-batch", "-notext", "-config", self.at("config"), "-cert", self.at("ca.pem"),
                         "-keyfile", self.at("ca.key"), "-in", self.at("request"), "-out", self.at("node.pem"),
                         "-startdate", begins, "-days", str(days), "-extfile", self.at("names"))  # fmt: skip
            return
        self.openssl("x509", "-req", "-in", self.at("request"), "-CA", self.at("ca.pem"), "-CAkey", self.at("ca.key"),
                     "-out", self.at("node.pem"), "-days", str(days), "-extfile", self.at("names"))  # fmt: skip

    def url(self, host):
        port = self.cluster[1].address.split(":")[1]
        return f"annals://{self.cluster.token()}@{host}:{port}?follow=off&timeout_ms=1000&ca={self.at('ca.pem')}"

    def test_clients_check_the_name_and_renewed_files_are_taken(self):
        load = Appender(self.cluster.url())
        self.addCleanup(load.end)
        self.assertEqual(run_tool("ping", "-t", "30s", url=self.url("localhost"))[0], 0)
        code, said = run_tool("ping", url=self.url("127.0.0.1"))
        self.assertNotEqual(code, 0)
        self.assertIn('not valid for "127.0.0.1"', said)
        self.certify("other.example", 2)
        self.wait_for(lambda: "not valid for" in run_tool("ping", url=self.url("localhost"))[1])
        self.assertEqual(run_tool("ping", "-t", "30s", url=self.cluster.url())[0], 0)
        shutil.copy(self.at("ca.key"), self.at("node.key"))  # belongs to another certificate
        self.wait_for(lambda: self.cluster[1].call("stats")["certificates_refused"] > 0)
        log = self.cluster[1].log_text()
        self.assertIn("does not match the private key", log)
        self.assertNotIn(
            "reloaded the key and certificates", log.splitlines()[-2], "it says that it takes what it refuses"
        )
        self.assertIn("not valid for", run_tool("ping", url=self.url("localhost"))[1])
        self.certify("localhost", 1)
        self.wait_for(lambda: run_tool("ping", url=self.url("localhost"))[0] == 0)
        self.assertIn("a certificate expires soon", self.cluster[1].log_text())
        self.certify("localhost", 20000, begins="20700101000000Z")  # a clock that is off looks the same
        self.wait_for(lambda: "not valid until 2070-01-01" in run_tool("ping", url=self.url("localhost"))[1])
        self.until(lambda: load.count > 100 or load.failures)
        load.end()
        self.assertEqual(load.failures, [])

    def test_a_node_starts_when_its_own_certificate_has_ended(self):
        self.certify("localhost", 0)
        self.cluster[1].restart()
        code, said = run_tool("ready", "--write", "--timeout", "20000", url=self.cluster.url())
        self.assertEqual(code, 0, said)
        self.assertIn("has expired", run_tool("ping", url=self.url("localhost"))[1])
        self.assertIn("or has expired", self.cluster[1].log_text())
        self.check_that_a_changed_cluster_key_is_taken()
        self.assertIn("has expired", run_tool("ping", url=self.url("localhost"))[1])
        self.certify("localhost", 2)
        self.wait_for(lambda: run_tool("ping", url=self.url("localhost"))[0] == 0)

    def check_that_a_changed_cluster_key_is_taken(self):
        url = self.cluster.url().replace(self.cluster.token(), "{}")
        make_key(self.at("new.key"))
        with open(self.cluster.key, "a", encoding="ascii") as key, open(self.at("new.key"), encoding="ascii") as new:
            key.write(new.read())
        new_one = url.format(first_token_of(self.at("new.key"))) + "&follow=off"
        self.wait_for(lambda: run_tool("ping", url=new_one)[0] == 0)

    def wait_for(self, holds):
        os.kill(self.cluster[1].pid(), signal.SIGHUP)
        deadline = time.monotonic() + 30  # they are looked at each 10 s, too
        while not holds():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.2)


class Appender:
    """Appends through the Python client, which tries again what is safe, until it is ended."""

    def __init__(self, url):
        self.count, self.failures, self.url = 0, [], url
        self._over = False
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self):
        while not self._over:
            url = self.url
            with client.connect(with_long_timeout(url)) as store:
                while url == self.url and not self._over:
                    try:
                        store.append(client.new("Load-1", "Counted", {"n": self.count}))
                        self.count += 1
                    except client.AnnalError as error:
                        self.failures.append(str(error))

    def go_on_with(self, url):
        self.url = url

    def end(self):
        self._over = True
        self._thread.join()


class RollingTest(OwnCase):
    """What operators do node by node while a program appends, and never hears that it could not."""

    def setUp(self):
        super().setUp()
        self.confs = {}
        for node in self.cluster.nodes.values():
            with open(node.conf, encoding="utf-8") as file:
                self.confs[node] = file.read()
        self.load = Appender(self.url())
        self.addCleanup(self.load.end)

    def url(self, *keys, of=None):
        addresses = ",".join(node.address for node in ([of] if of else self.cluster.nodes.values()))
        ca = ",".join(f"sha256:{fingerprint_of(key)}" for key in keys)
        return f"annals://{first_token_of(keys[0])}@{addresses}?ca={ca}" if keys else f"annal://{addresses}"

    def configure(self, url_of, **settings):
        """Restarts one after the other with these settings, each when the one before takes writes again."""
        lines = "\n".join(f"{name.replace('_', '-')} = {value}" for name, value in settings.items())
        for node, conf in self.confs.items():
            with open(node.conf, "w", encoding="utf-8") as file:
                file.write(f"{conf}\n[security]\n{lines}\n")
            node.restart()
            self.wait_ready(url_of(node))

    def wait_ready(self, url):
        code, said = run_tool("ready", "--write", "--timeout", "20000", url=url)
        self.assertEqual(code, 0, said)

    def check_load(self, stage):
        before, deadline = self.load.count, time.monotonic() + 60
        while self.load.count < before + 20 and time.monotonic() < deadline:
            time.sleep(0.05)
        self.assertEqual(self.load.failures, [], stage)
        self.assertGreater(self.load.count, before, stage)

    def test_from_plain_to_encrypted_and_back(self):
        key = os.path.join(self.cluster.folder, "new.key")
        make_key(key)
        plain, encrypted = self.url, lambda node=None: self.url(key, of=node)
        self.configure(lambda node: plain(of=node), cluster_key_file=key, allow_plain="yes")
        self.check_load("both are taken")
        self.load.go_on_with(encrypted())
        self.check_load("the program encrypts")
        # The others connected to the last node before it had the key. They must switch to TLS when it requires it.
        self.confs = dict(reversed(self.confs.items()))
        self.configure(encrypted, cluster_key_file=key)
        self.check_load("all encrypt")
        self.assertNotEqual(run_tool("ping", url=plain())[0], 0)
        self.configure(encrypted, cluster_key_file=key, allow_plain="yes")
        self.load.go_on_with(plain())
        self.check_load("both are taken again")
        self.configure(lambda node: plain(of=node))
        self.check_load("nothing is encrypted")

    def test_a_key_is_replaced_while_the_nodes_run(self):
        """The files alone change: no node is restarted."""
        old, new = (os.path.join(self.cluster.folder, name) for name in ("old.key", "new.key"))
        for one in (old, new):
            make_key(one)
        files = {node: os.path.join(node.folder, "key") for node in self.confs}
        contents = {}
        for path in (old, new):
            with open(path, encoding="ascii") as file:
                contents[path] = file.read()
        for node, file in files.items():
            shutil.copy(old, file)
            self.confs[node] += f"\n[security]\ncluster-key-file = {file}\nallow-plain = yes\n"
            with open(node.conf, "w", encoding="utf-8") as conf:
                conf.write(self.confs[node])
            node.restart()
            self.wait_ready(self.url(of=node))
        self.load.go_on_with(self.url(old, new))
        leaver = self.connect_as_node(next(iter(files)), old)
        for stage in ((old, new), (new, old), (new,)):
            for node, path in files.items():
                with open(path, "w", encoding="ascii") as file:
                    file.write("".join(contents[one] for one in stage))
                os.kill(node.pid(), signal.SIGHUP)
                self.wait_ready(self.url(*stage, of=node))
            self.load.go_on_with(self.url(new, old))  # with the token of the new key, which all know by now
            self.check_load(f"{len(stage)} keys")
        self.wait_refused(self.url(old))
        leaver.settimeout(60)
        self.assertIn(b"was replaced", leaver.recv(65536))  # who had the old key keeps nothing by staying connected
        self.load.go_on_with(self.url(new))
        self.check_load("the new key alone")

    def connect_as_node(self, node, key):
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.load_cert_chain(key)
        host, port = node.address.rsplit(":", 1)
        connection = context.wrap_socket(socket.create_connection((host, int(port))), server_hostname="annal.cluster")
        self.addCleanup(connection.close)
        connection.sendall(packed([0, 1, "user_list", [{}]]))
        self.assertIn(b"users", connection.recv(65536))
        return connection

    def wait_refused(self, url):
        deadline = time.monotonic() + 60
        while run_tool("ping", url=url + "&timeout_ms=500")[0] == 0:
            self.assertLess(time.monotonic(), deadline, "the old key is still taken")


if __name__ == "__main__":
    unittest.main()
