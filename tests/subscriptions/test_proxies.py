"""KurrentDB's Python client works behind HAProxy, nginx and Traefik, with and without TLS.

HAProxy runs the manual's configuration. Debian has no Traefik, so it is tested only if TRAEFIK names its program.
"""

import concurrent.futures
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import time
import unittest
import urllib.request

from kurrentdbclient import KurrentDBClient, NewEvent, StreamState, exceptions
from servers import PATIENT, ROOT, SecureCluster, make_certificate

# isort: split
from cluster import Cluster

SEARCH_PATH = os.pathsep.join(
    [os.environ["PATH"], "/usr/sbin", *(f"{ROOT}/build/{place}/usr/sbin" for place in ("servers", "nginx"))]
)
# nginx's read timeout is shorter than the idle time, and a node drops a client that ignores its pings after 20 seconds.
IDLE_SECONDS = int(os.environ.get("IDLE_SECONDS", "30"))
NGINX = """
daemon off;
master_process off;
pid nginx.pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path body;
    proxy_temp_path unused;
    fastcgi_temp_path unused;
    scgi_temp_path unused;
    uwsgi_temp_path unused;
    server {{
        listen 127.0.0.1:{port} http2 {ssl};
        ssl_certificate {tls}/node.pem;
        ssl_certificate_key {tls}/node.pem;
        client_max_body_size 0;
        client_body_timeout 24d;
        grpc_ssl_protocols TLSv1.3;
        grpc_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
        grpc_read_timeout 25s;
        location / {{ grpc_pass {scheme}://{leader}; }}
    }}
}}
"""
TRAEFIK = """
http:
  routers: {{annal: {{rule: 'PathPrefix("/")', service: annal{router}}}}}
  services: {{annal: {{loadBalancer: {{servers: [{{url: "{scheme}://{leader}"}}], healthCheck: {{path: /readyz}}}}}}}}
tls:
  stores: {{default: {{defaultCertificate: {{certFile: {tls}/node.pem, keyFile: {tls}/node.pem}}}}}}
"""


def find(name):
    program = shutil.which(name, path=SEARCH_PATH)
    assert program, f"{name} is missing: run make check-kurrent PART=proxies"
    return program


def leader_of(cluster):
    """Needs no credentials, unlike cluster.leader()."""

    def ask():
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        for node in cluster.nodes.values():
            with opener.open(f"http://{node.address}/info", timeout=60) as response:
                if json.load(response)["state"] == "leader":
                    return node.address
        raise ConnectionError("there is no leader")

    return eventually(ask)


def haproxy(directory, tls, cluster, port):
    guide = pathlib.Path(ROOT, "docs/guides/kurrentdb-subscriptions.md").read_text(encoding="utf-8")
    (text,) = re.findall(r"^```haproxy\n(.*?)^```$", guide, re.M | re.S)
    for printed, ours in {
        **{f"10.0.0.{number}:7001": node.address for number, node in cluster.nodes.items()},
        ":2113": f"127.0.0.1:{port}",
        "/etc/haproxy/events.pem": f"{tls}/node.pem",
        "/etc/haproxy/annal-ca.pem": f"{tls}/ca.pem",
    }.items():
        assert printed in text, printed
        text = text.replace(printed, ours)
    if not cluster.secure:
        text = re.sub(r" ssl crt .*", " proto h2", text)
        text = re.sub(r" ssl alpn .*", " proto h2", text)
    (directory / "haproxy.cfg").write_text(text)
    return [find("haproxy"), "-db", "-n", "100", "-f", directory / "haproxy.cfg"]


def nginx(directory, tls, cluster, port):
    mode = {"ssl": "ssl", "scheme": "grpcs"} if cluster.secure else {"ssl": "", "scheme": "grpc"}
    (directory / "nginx.conf").write_text(NGINX.format(port=port, tls=tls, leader=leader_of(cluster), **mode))
    return [find("nginx"), "-p", directory, "-c", "nginx.conf", "-e", "stderr"]


def traefik(directory, tls, cluster, port):
    mode = {"router": ", tls: {}", "scheme": "https"} if cluster.secure else {"router": "", "scheme": "h2c"}
    (directory / "routes.yml").write_text(TRAEFIK.format(tls=tls, leader=leader_of(cluster), **mode))
    return [
        os.environ["TRAEFIK"],
        "--global.checknewversion=false",
        "--global.sendanonymoususage=false",
        f"--entrypoints.main.address=127.0.0.1:{port}",
        "--entrypoints.main.transport.respondingtimeouts.readtimeout=0",
        f"--providers.file.filename={directory}/routes.yml",
        f"--serverstransport.rootcas={tls}/ca.pem",
    ]


def eventually(action):
    """Repeats an action while the proxy is starting or has not found the leader."""
    deadline = time.monotonic() + 60
    while True:
        try:
            return action()
        except (OSError, exceptions.KurrentDBClientError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


class ProxyTest(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.tls = self.directory / "tls"
        make_certificate(self.tls)

    def start(self, proxy, cluster, port):
        directory = self.directory / str(port)
        directory.mkdir()
        process = subprocess.Popen(proxy(directory, self.tls, cluster, port))
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)

    def check_health(self, secure, port):
        """Uses curl, because Python has no client for HTTP/2."""
        options = ["--cacert", self.tls / "ca.pem", "--http2"] if secure else ["--http2-prior-knowledge"]
        url = f"{'https' if secure else 'http'}://127.0.0.1:{port}/health/live"
        command = ["curl", "--silent", "--noproxy", "*", "--write-out", "%{http_code}", *options, url]
        if (status := subprocess.run(command, capture_output=True, text=True, check=False).stdout) != "204":
            raise ConnectionError(f"/health/live responds with {status}")

    def use(self, secure, port):
        def append(data):
            client.append_to_stream(stream, events=NewEvent("T", data), current_version=StreamState.ANY, timeout=60)

        eventually(lambda: self.check_health(secure, port))
        login, options = ("admin:changeit@", f"tlsCaFile={self.tls}/ca.pem") if secure else ("", "tls=false")
        stream = f"Order-{port}"
        with KurrentDBClient(f"kurrentdb://{login}127.0.0.1:{port}?{options}") as client:
            eventually(lambda: client.create_subscription_to_stream("g", stream))
            with (
                client.subscribe_to_stream(stream, timeout=IDLE_SECONDS + 120) as live,
                client.read_subscription_to_stream("g", stream, timeout=IDLE_SECONDS + 120) as persistent,
            ):
                for data, pause in ((b"1" * 2_000_000, IDLE_SECONDS), (b"2", 0)):
                    append(data)
                    event = next(persistent)
                    persistent.ack(event)
                    self.assertEqual((event.data, next(live).data), (data, data))
                    time.sleep(pause)

    def test_appends_health_checks_and_idle_subscriptions_pass_each_proxy(self):
        proxies = [haproxy, nginx] + [traefik] * ("TRAEFIK" in os.environ)
        clusters = [Cluster(3, PATIENT), SecureCluster(3, self.tls)]
        uses = {}
        with concurrent.futures.ThreadPoolExecutor(2 * len(proxies)) as pool:
            for cluster in clusters:
                self.addCleanup(cluster.close)
                cluster.start()
                for number, proxy in enumerate(proxies):
                    port = cluster.base_port + 7 + number
                    self.start(proxy, cluster, port)
                    uses[proxy.__name__, cluster.secure] = pool.submit(self.use, cluster.secure, port)
        for (name, secure), use in uses.items():
            with self.subTest(proxy=name, tls=secure):
                use.result()
