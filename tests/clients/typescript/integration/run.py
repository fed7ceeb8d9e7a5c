"""Runs the tests in this directory with a private PostgreSQL server."""

import os
import subprocess
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "..", "..", "frameworks"))

from server import Server  # noqa: E402


def main():
    server = Server()
    try:
        environment = {**os.environ, "DATABASE_URL": server.create("owed")}
        return subprocess.run(["node", "--test", os.path.join(HERE, "project.test.js")], env=environment).returncode
    finally:
        server.close()


if __name__ == "__main__":
    sys.exit(main())
