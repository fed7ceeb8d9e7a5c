"""Runs a Python script many times, but imports its modules only once. Starting an interpreter and importing asyncio
take more CPU time than most cases do.

A server process imports the modules and forks for each run, so runs share no state. It exits with its parent.
"""

import functools
import gc
import json
import os
import runpy
import signal
import socket
import subprocess
import sys
from typing import Any

MESSAGE_BYTES = 65536


@functools.cache
def server_for(script: str, environment: tuple[tuple[str, str], ...]) -> tuple[socket.socket, subprocess.Popen[bytes]]:
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with theirs:
        return ours, subprocess.Popen([sys.executable, __file__, script], stdin=theirs.fileno(), env=dict(environment))


class Forked:
    """A run of the script, with the part of subprocess.Popen's interface that the runners use."""

    def __init__(self, script: str, argument: str, environment: dict[str, str]) -> None:
        self.server, _ = server_for(script, tuple(environment.items()))
        self.returncode: int | None = None
        their_input, our_input = os.pipe()
        our_output, their_output = os.pipe()
        self.pid = self.ask({"argument": argument}, their_input, their_output)
        os.close(their_input)
        os.close(their_output)
        self.stdin = os.fdopen(our_input, "w", encoding="utf-8")
        self.stdout = os.fdopen(our_output, encoding="utf-8")

    def ask(self, request: dict[str, Any], *descriptors: int) -> int:
        socket.send_fds(self.server, [json.dumps(request).encode()], descriptors)
        return int(self.server.recv(MESSAGE_BYTES))

    def kill(self) -> None:
        if self.returncode is None:
            os.kill(self.pid, signal.SIGKILL)

    def wait(self) -> int:
        if self.returncode is None:
            self.returncode = self.ask({"wait": self.pid})
        return self.returncode

    def communicate(self) -> None:
        self.stdin.close()
        self.stdout.close()
        self.wait()


def serve(script: str) -> None:
    runpy.run_path(script)  # imports its modules
    gc.freeze()  # or each child's collector would copy their pages
    parent = socket.socket(fileno=os.dup(0))
    while True:
        message, descriptors, _, _ = socket.recv_fds(parent, MESSAGE_BYTES, 2)
        if not message:
            parent.close()
            return
        request = json.loads(message)
        if "wait" in request:
            parent.send(b"%d" % os.waitstatus_to_exitcode(os.waitpid(request["wait"], 0)[1]))
            continue
        pid = os.fork()
        for standard, descriptor in enumerate(descriptors):
            if pid == 0:
                os.dup2(descriptor, standard)
            os.close(descriptor)
        if pid == 0:
            parent.close()
            sys.argv = [script, request["argument"]]
            runpy.run_path(script, run_name="__main__")
            return
        parent.send(b"%d" % pid)


if __name__ == "__main__":
    serve(sys.argv[1])
