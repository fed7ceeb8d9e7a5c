"""Prints the image's size, and how soon a new single node accepts an append. Requires root.

usage: tests/packages/bench_image.py DIRECTORY      an empty directory on the disk to measure
"""

import http.client
import statistics
import sys
import time
from datetime import datetime

from podman import inspect, isolate, podman, until

ROUNDS = 5


def accepts_appends():
    connection = http.client.HTTPConnection("127.0.0.1", 7001, timeout=60)
    try:
        connection.request("GET", "/readyz?write")
        return connection.getresponse().status == 200
    except OSError:
        return False
    finally:
        connection.close()


def measure(image):
    """Returns the seconds until the node is ready, from the start of its process and from `podman start`."""
    podman("create", "--name", "node", "--network", "host", image)
    asked = time.time()
    podman("start", "node")
    until(accepts_appends, pause=0.005)
    ready = time.time()
    started = datetime.fromisoformat(inspect("node")["State"]["StartedAt"]).timestamp()
    podman("rm", "--force", "--volumes", "node")
    return ready - started, ready - asked


def main():
    image = isolate(storage=sys.argv[1])
    print(f"size: {inspect(image)['Size'] / 1e6:.1f} MB")
    rounds = [measure(image) for _ in range(ROUNDS)]
    for origin, seconds in zip(("the container has started", "`podman start`"), zip(*rounds, strict=True), strict=True):
        print(f"ready after {origin}: {statistics.median(seconds):.2f} s ({min(seconds):.2f} to {max(seconds):.2f})")
    podman("rmi", "--all", "--force")


if __name__ == "__main__":
    main()
