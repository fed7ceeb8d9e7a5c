"""cluster/nginx.conf works with a real nginx in front of a cluster that requires TLS and authentication."""

import http.client
import json
import os
import pathlib
import shutil
import ssl
import subprocess
import unittest

from case import Case
from cluster import ROOT, Cluster, is_free
from keys import certificate_of
from test_http_standards import EventSource
from test_trusted_proxies import audited_addresses

SERVER_NAME = "events.example.org"
# tests/system/fetch-nginx.sh unpacks nginx into build/ where it is not installed.
NGINX_PATH = os.pathsep.join([os.environ["PATH"], "/usr/sbin", os.path.join(ROOT, "build/nginx/usr/sbin")])
MAIN_CONFIGURATION = """
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
    access_log off;
    client_body_temp_path body;
    proxy_temp_path proxy;
    fastcgi_temp_path unused;
    scgi_temp_path unused;
    uwsgi_temp_path unused;
    include annal.conf;
}
"""


class NginxTest(Case):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(3, [f"http-hosts={SERVER_NAME}", "trusted-proxies=127.0.0.1"], secure=True)
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()
        cls.port = cls.cluster.base_port + 9
        cls.host = f"{SERVER_NAME}:{cls.port}"
        cls.headers = {"Host": cls.host, "Authorization": f"Bearer {cls.cluster.token()}"}
        directory = pathlib.Path(cls.cluster.parent)
        (directory / "nginx.conf").write_text(MAIN_CONFIGURATION)
        (directory / "annal.conf").write_text(cls.adjust_configuration(directory))
        nginx = shutil.which("nginx", path=NGINX_PATH)
        assert nginx, "nginx is missing: run make deps"
        cls.nginx = subprocess.Popen([nginx, "-p", directory, "-c", "nginx.conf", "-e", "nginx.log"])
        cls.addClassCleanup(cls.nginx.wait)
        cls.addClassCleanup(cls.nginx.terminate)

    @classmethod
    def adjust_configuration(cls, directory):
        """Changes only what the file tells its user to change. The cluster key doubles as the proxy's certificate."""
        (directory / "annal-cluster.pem").write_text(certificate_of(cls.cluster.key))
        text = pathlib.Path(ROOT, "cluster/nginx.conf").read_text()
        for shipped, ours in {
            **{f"10.0.0.{number}:7001": node.address for number, node in cls.cluster.nodes.items()},
            "listen 443": f"listen 127.0.0.1:{cls.port}",
            f"/etc/nginx/{SERVER_NAME}.pem": cls.cluster.key,
            f"/etc/nginx/{SERVER_NAME}.key": cls.cluster.key,
            "/etc/nginx/annal-cluster.pem": str(directory / "annal-cluster.pem"),
        }.items():
            assert shipped in text, shipped
            text = text.replace(shipped, ours)
        return text

    def setUp(self):
        self.until(lambda: self.nginx.poll() is not None or not is_free(self.port), "nginx does not listen")
        self.assertIsNone(self.nginx.poll())
        self.cluster.start()
        self.until(lambda: self.request("GET", "/readyz?write")[0].status == 200)

    def connect_to_proxy(self):
        context = ssl.create_default_context(cafile=self.cluster.key)
        context.check_hostname = False
        return http.client.HTTPSConnection("127.0.0.1", self.port, timeout=60, context=context)

    def request(self, method, path, params=None, headers=None):
        connection = self.connect_to_proxy()
        self.addCleanup(connection.close)
        connection.request(method, path, params and json.dumps(params), headers or self.headers)
        response = connection.getresponse()
        return response, response.read()

    def append_through_proxy(self, stream, data=None):
        params = {"stream": stream, "events": [{"type": "T", "data": data}], "timeout_ms": 30000}
        response, body = self.request("POST", "/v1/append", params)
        self.assertEqual(response.status, 200, body)
        return json.loads(body)

    def test_a_large_event_is_appended_and_read_on_every_node(self):
        stream, data = self.new_stream(), "x" * 2_000_000
        position = self.append_through_proxy(stream, data)["position"]
        for _ in self.cluster.nodes:
            _, body = self.request("POST", "/v1/read_stream", {"stream": stream, "consistency": {"at_least": position}})
            self.assertEqual(json.loads(body)["events"][0]["data"], data)

    def test_requests_that_share_a_connection_to_a_node_do_not_share_its_token(self):
        for headers, status in ((self.headers, 200), ({"Host": self.host}, 401)):
            for _ in self.cluster.nodes:
                self.assertEqual(self.request("POST", "/v1/count", headers=headers)[0].status, status)

    def test_the_audit_log_has_the_address_of_the_client_even_if_it_claims_another(self):
        connection = self.connect_to_proxy()
        self.addCleanup(connection.close)
        connection.source_address = ("127.0.0.9", 0)
        body = json.dumps({"user": "stranger", "password": "not the password"})
        connection.request("POST", "/login", body, {"Host": self.host, "X-Forwarded-For": "192.0.2.1"})
        self.assertEqual(connection.getresponse().status, 401)
        self.until(lambda: "127.0.0.9:0" in audited_addresses(self.cluster.leader(), "login"))

    def test_the_login_of_the_web_ui_holds_on_every_node(self):
        browser = {"Host": self.host, "Origin": f"https://{self.host}"}
        self.assertEqual(self.request("GET", "/", headers=browser)[0].status, 200)
        response, _ = self.request("POST", "/login", {"token": self.cluster.token()}, browser)
        browser["Cookie"] = response.getheader("Set-Cookie").split(";")[0]
        for _ in self.cluster.nodes:
            self.assertEqual(self.request("POST", "/v1/count", headers=browser)[0].status, 200)

    def test_a_subscription_is_live_and_survives_the_loss_of_all_nodes(self):
        stream = self.new_stream()
        source = EventSource(self.connect_to_proxy, f"stream={stream}", **self.headers)
        self.addCleanup(source.close)
        source.open()
        self.append_through_proxy(stream)
        self.assertEqual(self.until(source.next_message)["version"], 1)

        self.cluster.stop()
        source.open()
        self.assertEqual(source.next()[0], "dropped")
        self.assertEqual(self.request("GET", source.path)[0].status, 502)

        for number in (2, 3):
            self.cluster[number].restart()
        self.cluster.wait_writable()
        self.until(lambda: self.request("GET", "/readyz?write")[0].status == 200)
        self.append_through_proxy(stream)
        self.assertEqual(self.until(source.next_message)["version"], 2)


if __name__ == "__main__":
    unittest.main()
