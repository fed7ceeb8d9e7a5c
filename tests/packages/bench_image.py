"""Prints the image's size, and how soon a new single node accepts an append. Requires root.

usage: tests/packages/bench_image.py DIRECTORY [JSON]      an empty directory on the disk to measure; the results
"""

import http.client
import json
import statistics
import sys
import time
from datetime import datetime

from podman import inspect, isolate, podman, until

ROUNDS = 5
ORIGINS = {"process_s": "the container has started", "start_s": "`podman start`"}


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
    results = {"bytes": inspect(image)["Size"], "runs": ROUNDS}
    print(f"size: {results['bytes'] / 1e6:.1f} MB")
    rounds = [measure(image) for _ in range(ROUNDS)]
    for (name, origin), seconds in zip(ORIGINS.items(), zip(*rounds, strict=True), strict=True):
        results[name] = [statistics.median(seconds), min(seconds), max(seconds)]
        print("ready after {}: {:.2f} s ({:.2f} to {:.2f})".format(origin, *results[name]))
    podman("rmi", "--all", "--force")
    for path in sys.argv[2:]:
        with open(path, "w", encoding="utf-8") as file:
            json.dump(results, file)


if __name__ == "__main__":
    main()
