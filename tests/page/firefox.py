"""Drives Debian's Firefox with Selenium. Debian has no geckodriver, so this speaks Firefox's protocol, Marionette."""

import json
import os
import socket
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any

START_SECONDS = 120
PREFERENCES = {
    "marionette.port": 0,  # any free port
    # Keep Firefox from contacting other hosts.
    "network.dns.disabled": True,
    "network.trr.mode": 5,
    "network.proxy.type": 0,
    "network.captive-portal-service.enabled": False,
    "network.connectivity-service.enabled": False,
    # Start fewer processes.
    "fission.autostart": False,
    "dom.ipc.processPrelaunch.enabled": False,
}
# Selenium's commands by their names in Marionette. Both have WebDriver's parameters.
COMMANDS = {
    "actions": "PerformActions",
    "clickElement": "ElementClick",
    "findElements": "FindElements",
    "get": "Navigate",
    "getElementText": "GetElementText",
    "newSession": "NewSession",
    "screenshot": "TakeScreenshot",
    "sendKeysToElement": "ElementSendKeys",
    "setWindowRect": "SetWindowRect",
    "w3cExecuteScript": "ExecuteScript",
    "w3cGetActiveElement": "GetActiveElement",
}


class Marionette:
    """A command executor for selenium.webdriver.Remote, with a Firefox of its own."""

    def __init__(self, environment: dict[str, str]) -> None:
        self.profile = tempfile.TemporaryDirectory(ignore_cleanup_errors=True)
        profile = Path(self.profile.name)
        lines = [f"user_pref({json.dumps(name)}, {json.dumps(value)});\n" for name, value in PREFERENCES.items()]
        (profile / "user.js").write_text("".join(lines))
        self.process = subprocess.Popen(
            ["firefox-esr", "--headless", "--marionette", "--no-remote", "--profile", profile],
            env={**os.environ, **environment, "HOME": str(profile)},
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        try:
            with socket.create_connection(("127.0.0.1", self.port(profile)), START_SECONDS) as connection:
                self.stream = connection.makefile("rwb")
            self.receive()  # the handshake
        except BaseException:
            self.close()
            raise

    def port(self, profile: Path) -> int:
        file, deadline = profile / "MarionetteActivePort", time.monotonic() + START_SECONDS
        while not (file.exists() and file.read_text()):
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError("Firefox has not started")
            time.sleep(0.1)
        return int(file.read_text())

    def receive(self) -> Any:
        size = b""
        while (byte := self.stream.read(1)) != b":":
            if not byte:
                raise ConnectionError("Firefox has closed the connection")
            size += byte
        return json.loads(self.stream.read(int(size)))

    def execute(self, command: str, params: dict[str, Any]) -> dict[str, Any]:
        if command == "quit":
            self.stream.close()
            return {"value": None}
        message = json.dumps([0, 0, f"WebDriver:{COMMANDS[command]}", {} if command == "newSession" else params])
        self.stream.write(f"{len(message)}:{message}".encode())
        self.stream.flush()
        _, _, error, result = self.receive()
        if error:
            return {"status": error["error"], "value": error}
        return result if isinstance(result, dict) and "value" in result else {"value": result}

    def close(self) -> None:
        self.process.terminate()
        self.process.wait()
        self.profile.cleanup()
