"""SIGHUP applies the reloadable settings of the configuration file, and reports every change that it does not apply."""

import contextlib
import itertools
import os
import re
import signal
import socket
import subprocess
import time

from annal_rpc import RpcError, event
from case import OwnCase
from cluster import ROOT, program
from systemd_unit import Unit


class ReloadTest(OwnCase):
    nodes = 1
    one_for_all = True

    def setUp(self):
        super().setUp()
        self.node = self.cluster[1]
        with open(self.node.conf, encoding="utf-8") as file:
            self.addCleanup(self.restore, file.read())

    def restore(self, text):
        with open(self.node.conf, "w", encoding="utf-8") as file:
            file.write(text)
        if self.node.pid() is not None:
            self.node.reload()

    def rejects_appends(self):
        try:
            self.node.call("append", {"stream": "Probe-1", "events": [event()], "timeout_ms": 500})
        except RpcError as error:
            return (error.code, error.fields.get("reason")) == ("OVERLOADED", "disk")
        return False

    def hold(self):
        return self.node.call("stats")["feature_level_hold"]

    def test_the_disk_floor_changes_in_both_directions(self):
        self.node.configure("limits", "disk-free-bytes", "1000T")
        self.assertRegex(self.node.reload(), r'setting=disk-free-bytes old="512 MiB" new="1000 TiB"')
        self.until(self.rejects_appends)
        self.node.configure("limits", "disk-free-bytes", "1M")
        self.node.reload()
        self.cluster.wait_writable()

    def test_the_log_level_changes(self):
        for level, is_logged in (("error", False), ("info", True)):
            self.node.configure("node", "log-level", level)
            self.assertIn("setting=log-level", self.node.reload())
            start = len(self.node.log_text())
            self.node.call("backup", {"path": os.path.join(self.cluster.parent, f"{level}.annal")})
            self.assertEqual("backup started" in self.node.log_text()[start:], is_logged)

    def test_a_setting_that_needs_a_restart_is_named_and_keeps_its_value(self):
        self.node.configure("limits", "max-message", "32M")
        logged = self.node.reload()
        self.assertRegex(logged, "after a restart.* setting=max-message")
        self.assertIn("changed=0 need_restart=1", logged)
        self.assertNotEqual(self.node.call("hello")["limits"]["max_message"], 32 << 20)

    def test_a_bad_file_changes_nothing(self):
        self.node.configure("node", "max-feature-level", 200)
        for name, value in (("log-level", "loud"), ("log-levle", "info"), ("node-id", "one")):
            self.node.configure("node", name, value)
            self.assertRegex(self.node.reload(), f"cannot reload.*{name}")
            self.node.configure("node", name, None)
        os.remove(self.node.conf)
        self.assertIn("cannot reload", self.node.reload())
        os.mkfifo(self.node.conf)
        self.addCleanup(os.remove, self.node.conf)
        self.assertIn("cannot reload", self.node.reload())
        self.assertEqual(self.hold(), 0)

    def test_flags_and_the_environment_still_override_the_file(self):
        self.cluster.environment = {**os.environ, "ANNAL_MAX_FEATURE_LEVEL": "100"}
        self.node.restart()
        self.cluster.environment = None
        self.addCleanup(self.node.stop)
        self.node.configure("node", "max-feature-level", 200)
        self.node.configure("limits", "segment-bytes", "100M")
        logged = self.node.reload()
        overridden = re.findall(r"overridden_by=(\S+)", logged)
        self.assertEqual(overridden, ["ANNAL_MAX_FEATURE_LEVEL", "--segment-bytes"])
        self.assertEqual(self.hold(), 100)

    def test_a_reload_during_the_start_does_not_end_the_node(self):
        self.node.stop()
        pipe = self.node.conf + ".pipe"
        os.mkfifo(pipe)
        process = self.node.launch(conf=pipe)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        # Opening the pipe returns when the node has begun to read its settings.
        with open(pipe, "w", encoding="utf-8") as file, open(self.node.conf, encoding="utf-8") as settings:
            process.send_signal(signal.SIGHUP)
            file.write(settings.read())
        self.assertTrue(any("cannot reload" in line for line in process.stdout))
        self.assertIsNone(process.poll())

    def test_an_edit_during_the_start_counts_as_a_change(self):
        self.node.stop()
        process = self.node.launch()
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        host, port = self.node.address.split(":")
        while process.poll() is None:  # the port opens after the settings are read, and before the data is
            with contextlib.suppress(ConnectionRefusedError), socket.create_connection((host, int(port))):
                break
            time.sleep(0.001)
        self.node.configure("limits", "segment-bytes", "100M")
        process.send_signal(signal.SIGHUP)
        logged = itertools.takewhile(lambda line: not re.search("reload(ed)? the config", line), process.stdout)
        self.assertIn("overridden_by=--segment-bytes", "".join(logged))

    def test_the_systemd_unit_reloads(self):
        self.node.configure("node", "max-feature-level", 200)
        unit = Unit(os.path.join(ROOT, "cluster", "annald.service"))
        for command in unit.commands("ExecReload", {"MAINPID": str(self.node.pid())}):
            subprocess.run(command, check=True)
        self.until(lambda: self.hold() == 200)

    def test_a_node_reloads_in_an_open_terminal_and_under_nohup(self):
        self.node.stop()
        terminal, log = os.openpty()
        self.addCleanup(os.close, terminal)
        self.addCleanup(os.close, log)
        flags = [f"--{setting}" for setting in self.cluster.settings]
        for hold, before in ((201, []), (202, ["nohup"])):
            command = [*before, program("annald"), "--config", self.node.conf, *flags]
            with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=log) as process:
                try:
                    self.cluster.wait_writable(self.node)
                    self.node.configure("node", "max-feature-level", hold)
                    process.send_signal(signal.SIGHUP)
                    self.until(lambda hold=hold: self.hold() == hold)
                finally:
                    process.terminate()
