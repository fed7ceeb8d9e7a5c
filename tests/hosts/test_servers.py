"""The first service, and the READMEs' way to run consumers, inside web servers and a task queue."""

import http.client
import json
import signal
import socket
from concurrent.futures import ThreadPoolExecutor

from cluster import free_base_port
from project import PATIENCE, HostCase, code_block

import annal

SEATS = [f"A{number}" for number in range(8)]
PYTHON_README = "client/python/README.md"


class ServerCase(HostCase):
    def setUp(self):
        super().setUp()
        self.port = free_base_port()
        self.address = f"127.0.0.1:{self.port}"

    def request(self, method, path):
        """Returns the status code and the worker's process ID, or None twice while nothing listens."""
        connection = http.client.HTTPConnection(self.address, timeout=PATIENCE)
        try:
            connection.request(method, path)
            response = connection.getresponse()
            return response.status, response.getheader("Worker")
        except ConnectionRefusedError:
            return None, None
        finally:
            connection.close()

    def wait_until_healthy(self, workers):
        healthy = set()

        def poll():
            responses = pool.map(lambda _: self.request("GET", "/health"), range(8))
            healthy.update(worker for status, worker in responses if status == 200)
            return len(healthy) >= workers

        with ThreadPoolExecutor(8) as pool:
            self.until(poll, f"{workers} healthy workers")

    def stop(self, host):
        """Every host's grace period is longer than the tests' patience."""
        host.send_signal(signal.SIGTERM)
        self.ended(host)
        self.assertNotIn("Traceback", self.output())

    def check_box_office(self, *command, workers=2, inherited=False):
        """Two customers race for each seat, and all connections are cut halfway. With `inherited`, the workers are
        forked from a process that runs the consumers."""
        host = self.start(*command, INHERITED="yes" if inherited else "")
        if inherited:
            self.until(lambda: self.request("GET", "/health")[0], "a response")
        else:
            self.wait_until_healthy(workers)
        with ThreadPoolExecutor(4) as pool:
            for seats in (SEATS[:4], SEATS[4:]):
                paths = [f"/{customer}{seat}/{seat}" for seat in seats for customer in ("ada", "bob")]
                statuses = [status for status, _ in pool.map(lambda path: self.request("POST", path), paths)]
                self.assertEqual(sorted(statuses), [201] * 4 + [409] * 4, self.output())
                self.relay.cut()
        self.stop(host)
        self.assert_log_matches(SEATS)
        if not inherited:
            self.assert_claims_are_released("billing", "tickets")

    def check_mails(self, *command):
        """Checks a README's service, whose consumer prints each order's total."""
        host = self.start(*command)
        self.wait_until_healthy(2)
        orders = [annal.new("Order-1", "Placed", {"total": total}) for total in range(5)]
        self.store.checkpoint_wait("mails", self.store.append(orders).position)
        self.stop(host)
        mails = [line for line in self.output().splitlines() if line.startswith("confirming")]
        self.assertEqual(mails, [f"confirming {total}" for total in range(5)])
        self.assert_claims_are_released("mails")

    def add_readme_service(self, more=""):
        self.write("app.py", code_block(PYTHON_README, "def start_consumers") + more)
        self.write("mails.py", "from app import app\nfrom worker_header import add_to\nadd_to(app)\n")


class GunicornTest(ServerCase):
    def gunicorn(self, *options, application="wsgi:app"):
        limits = ["--workers=2", "--graceful-timeout=600", "--timeout=600", "--no-control-socket"]
        return "gunicorn", f"--bind={self.address}", *limits, *options, application

    def test_sync(self):
        self.check_box_office(*self.gunicorn())

    def test_gthread(self):
        self.check_box_office(*self.gunicorn("--threads=4"))

    def test_gevent(self):
        self.check_box_office(*self.gunicorn("--worker-class=gevent"))

    def test_preload(self):
        self.check_box_office(*self.gunicorn("--preload"), inherited=True)

    def check_readme(self, *options):
        self.add_readme_service()
        self.write("gunicorn.conf.py", code_block(PYTHON_README, "def post_worker_init"))
        self.check_mails(*self.gunicorn(*options, application="mails:app"))

    def test_readme(self):
        self.check_readme()

    def test_readme_with_preload(self):
        self.check_readme("--preload")

    def test_a_closed_tab_frees_its_worker(self):
        host = self.start(*self.gunicorn("--workers=1"))
        self.wait_until_healthy(1)
        self.assertEqual(self.request("GET", "/events")[0], 200)
        self.assertEqual(self.request("GET", "/health")[0], 200)
        self.stop(host)


class EventletTest(ServerCase):
    def test_wsgi_server(self):
        self.check_box_office("python", "green.py", str(self.port), workers=1)


class UwsgiTest(ServerCase):
    def uwsgi(self, module, *options):
        common = ["--master", "--processes=2", "--enable-threads", "--die-on-term", "--worker-reload-mercy=600"]
        common.append(f"--stats=127.0.0.1:{self.port + 1}")
        return "pyuwsgi", f"--http-socket={self.address}", f"--module={module}:app", "--need-app", *common, *options

    def stop(self, host):
        """A worker is still busy just after its response, and uWSGI then ends it without its `atexit` functions."""

        def is_idle():
            with socket.create_connection(("127.0.0.1", self.port + 1), PATIENCE) as link, link.makefile() as stats:
                return all(worker["status"] == "idle" for worker in json.load(stats)["workers"])

        self.until(is_idle, "idle workers")
        super().stop(host)

    def test_forking_after_the_import(self):
        """Without the hooks, uWSGI can fork while any other thread holds the GIL, and that worker hangs."""
        self.check_box_office(*self.uwsgi("wsgi", "--py-call-uwsgi-fork-hooks"), inherited=True)

    def test_lazy_apps(self):
        self.check_box_office(*self.uwsgi("wsgi", "--lazy-apps"))

    def test_readme(self):
        self.add_readme_service("import uwsgi\nuwsgi.post_fork_hook = start_consumers\n")
        self.check_mails(*self.uwsgi("mails"))


class UvicornTest(ServerCase):
    def test_workers(self):
        self.check_box_office("uvicorn", "asgi:app", "--host=127.0.0.1", f"--port={self.port}", "--workers=2")


class CeleryTest(HostCase):
    def test_prefork_pool(self):
        host = self.start("celery", "--app=tasks", "worker", "--pool=prefork", "--concurrency=2", "--without-mingle")
        self.complete("python", "-c", f"import tasks; tasks.race({SEATS})")
        host.send_signal(signal.SIGTERM)
        self.ended(host)
        self.assert_log_matches(SEATS)
        self.assert_claims_are_released("billing", "tickets")


class NodeClusterTest(ServerCase):
    def test_readme(self):
        self.add_typescript()
        snippet = code_block("client/typescript/README.md", 'app.get("/health"')
        listening = snippet.replace("listen(3000)", f'listen({self.port}, "127.0.0.1")')
        self.assertNotEqual(listening, snippet)
        self.write("service.mjs", 'import { app, store } from "./mails.mjs";\n' + listening)
        self.check_mails("node", "cluster.mjs")
