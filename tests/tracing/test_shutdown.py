"""The tracing guide's workers, started by its commands, stop on SIGTERM and export their last spans."""

import http.server
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import textwrap
import threading
import unittest
from pathlib import Path

from case import Case
from cluster import ROOT

import annal
import annal.testing

GUIDE = Path(ROOT, "docs/guides/tracing.md").read_text().split("## Start and stop a worker")[1].split("\n## ")[0]
PYTHON, PYTHON_START, NODE, NODE_START, PYTHON_HANDLER, NODE_HANDLER = re.findall(r"```\w*\n(.*?)```", GUIDE, re.S)
# These handlers report an event, and finish it when their input has a line.
MAIL = {
    "mail.py": "def send_mail(event):\n    print('handling', flush=True)\n    input()\n",
    "mail.mjs": """export async function sendMail() {
        console.log("handling");
        await new Promise((resolve) => process.stdin.once("data", resolve));
        process.stdin.destroy();
    }""",
}


class Collector(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = b""
        if self.headers["Content-Length"]:
            body = self.rfile.read(int(self.headers["Content-Length"]))
        else:
            while size := int(self.rfile.readline(), 16):
                body += self.rfile.read(size + 2)[:size]
        self.server.received += body
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


class ShutdownTest(Case):
    def setUp(self):
        self.url = self.enterContext(annal.testing.node()) + "?timeout_ms=60000"
        self.store = self.enterContext(annal.connect(self.url))
        self.collector = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), Collector))
        self.collector.received = b""
        threading.Thread(target=self.collector.serve_forever).start()
        self.addCleanup(self.collector.shutdown)

    def start(self, program, commands, **variables):
        """Returns a worker that is handling an event. The suite has installed the guide's packages."""
        directory = self.enterContext(tempfile.TemporaryDirectory(dir=sys.prefix))
        _install, settings, command = commands.splitlines()
        for name, text in {**MAIL, command.split()[-1]: program}.items():
            Path(directory, name).write_text(text)
        environment = {
            "PATH": f"{sys.prefix}/bin:{os.environ['PATH']}",
            "PYTHONPATH": f"{ROOT}/client/python",
            "ANNAL_URL": self.url,
            "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{self.collector.server_port}",
            "OTEL_BSP_SCHEDULE_DELAY": "3600000",  # so only the shutdown exports
            "OTEL_METRICS_EXPORTER": "none",
            "OTEL_LOGS_EXPORTER": "none",
            "OTEL_NODE_RESOURCE_DETECTORS": "env",  # the others would contact the clouds' metadata services
            **variables,
        }
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        shell = ["sh", "-c", f"{settings}\nexec {command}"]
        worker = self.enterContext(subprocess.Popen(shell, cwd=directory, env=environment, text=True, **pipes))
        self.addCleanup(worker.kill)
        self.store.append(annal.new("Order-1", "Placed"))
        self.await_line(worker, "handling")
        return worker

    def await_line(self, worker, text):
        lines = []
        while text not in (line := worker.stdout.readline()):
            self.assertTrue(line, "".join(lines))
            lines.append(line)

    def assert_stops(self, worker, code):
        worker.terminate()
        output, _ = worker.communicate("finish\n", timeout=120)
        self.assertEqual(worker.returncode, code, output)
        self.assertIn(b"process Order", self.collector.received)
        group = self.store.group_get("mails")
        self.assertEqual((group.waiting, group.leased), (0, 0))

    def test_python_worker(self):
        self.assert_stops(self.start(PYTHON, PYTHON_START), -signal.SIGTERM)

    def test_python_worker_with_its_own_handler(self):
        handler = textwrap.indent(PYTHON_HANDLER, "    ")
        self.assert_stops(self.start(PYTHON.replace("    store.run()", handler + "    store.run()"), PYTHON_START), 0)

    def test_node_worker(self):
        self.assert_stops(self.start(NODE, NODE_START), -signal.SIGTERM)

    def test_node_worker_with_its_own_handler(self):
        self.assert_stops(self.start(NODE.replace("await store.run", NODE_HANDLER + "await store.run"), NODE_START), 0)

    def test_node_worker_with_its_own_handler_and_signal_exit(self):
        library = '(await import("signal-exit")).onExit(() => {});\n'
        for setup in library + NODE_HANDLER, NODE_HANDLER + library:
            self.collector.received = b""
            self.assert_stops(self.start(NODE.replace("await store.run", setup + "await store.run"), NODE_START), 0)

    def test_a_collector_that_never_responds_does_not_keep_a_worker_alive(self):
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        variables = {
            "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{silent.getsockname()[1]}",
            "OTEL_EXPORTER_OTLP_TIMEOUT": "3600000",
            "OTEL_BSP_EXPORT_TIMEOUT": "3600000",
        }
        for program, commands in (PYTHON, PYTHON_START), (NODE, NODE_START):
            worker = self.start(program, commands, **variables)
            worker.terminate()
            output, _ = worker.communicate("finish\n", timeout=120)
            self.assertEqual(worker.returncode, -signal.SIGTERM, output)

    def test_a_handler_that_replaces_another_finishes_its_work(self):
        replaced = """const first = () => {};
        process.on("SIGTERM", first);
        const run = store.run();
        process.prependOnceListener("SIGTERM", () => setImmediate(() => store.stop()));
        process.off("SIGTERM", first);
        await run"""
        program = NODE.replace("await store.run()", 'process.removeAllListeners("SIGTERM");' + replaced)
        self.assert_stops(self.start(program, NODE_START), 0)

    def test_a_handler_that_does_not_stop_keeps_control_and_is_warned_of(self):
        handler = 'process.on("SIGTERM", () => console.log("ignored"));'
        for program in (
            handler + NODE,
            NODE.replace("await store.run()", f"const run = store.run(); {handler} await run"),
        ):
            worker = self.start(program, NODE_START)
            worker.terminate()
            self.await_line(worker, "ignored")
            self.await_line(worker, "must call store.stop()")
            self.assertIsNone(worker.poll())
            worker.kill()
            worker.wait()
            self.store.group_delete("mails")


if __name__ == "__main__":
    unittest.main()
