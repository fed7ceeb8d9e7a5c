"""Runs the test suite of KurrentDB's Go client, unchanged, against annal.

usage: go_suite.py [PATTERN]     PATTERN selects tests as `go test -run` does, such as TestDeleteSuite

The suite has fixed ports and tries foreign host names, so it runs in a network namespace that has only loopback.
"""

import concurrent.futures
import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile

from servers import CLIENTS, PATIENT, Cluster, SecureCluster, make_certificate, on_port

# isort: split
import namespace

SUITE = os.path.join(CLIENTS, "go-suite")
ONLY_FOR_OLD_SERVERS = "TestMultiAppendEventsSuite/TestMultiStreamAppendUnsupported"
# annal has no JavaScript projections and no OAuth. The other three only repeat other suites.
LEFT_OUT = {
    "TestProjectionSuite",
    "TestOAuthAuthenticationSuite",
    "TestStreams",
    "TestPersistentSubscriptions",
    "TestMisc",
}
SETTINGS = ["kurrent-acl=ignore"]
# TestConnectionClosing and TestSubscriptionClosing call WaitGroup.Add after they start the goroutine that calls Done,
# and panic if it gets there first. With one scheduler thread, a goroutine does not run in parallel with its creator.
ONE_THREAD = ["-test.cpu=1"]


def make_directory(top):
    """Lays out the files that the suite reads, and returns its working directory.

    The certificates are new, because those in the module expire."""
    for made, name in (("trusted", "ca"), ("untrusted", "untrusted-ca")):
        make_certificate(f"{top}/{made}")
        os.makedirs(f"{top}/certs/{name}")
        shutil.copy(f"{top}/{made}/ca.pem", f"{top}/certs/{name}/ca.crt")
    os.mkdir(f"{top}/test")
    return f"{top}/test"


def start_clusters(stack, certificates):
    clusters = [
        on_port(SecureCluster(3, certificates, SETTINGS), 2111),
        on_port(Cluster(1, [*PATIENT, *SETTINGS]), 2114),
        on_port(SecureCluster(1, certificates, SETTINGS), 2115),
    ]
    for cluster in clusters:
        stack.callback(cluster.close)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda cluster: cluster.start(), clusters))
    return clusters


def run(directory, pattern):
    """Returns the verdict of each test that has no subtests, by name. Prints the output if a test failed."""
    command = [SUITE, "-test.v", "-test.timeout=5m", *ONE_THREAD, "-test.run", pattern]
    done = subprocess.run(
        command, cwd=directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace"
    )
    verdicts = {name: verdict for verdict, name in re.findall(r"^ *--- (PASS|FAIL|SKIP): (\S+)", done.stdout, re.M)}
    verdicts = {
        name: verdict for name, verdict in verdicts.items() if not any(n.startswith(name + "/") for n in verdicts)
    }
    if done.returncode:
        print(done.stdout, flush=True)
        # After a panic, the remaining tests have not run.
        if "FAIL" not in verdicts.values() or re.search(r"^panic: ", done.stdout, re.M):
            return {pattern.strip("^$").replace("$/^", "/"): "FAIL"}
    return verdicts


def main():
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    namespace.enter()
    verdicts = {}
    with contextlib.ExitStack() as stack:
        top = stack.enter_context(tempfile.TemporaryDirectory(prefix="annal-go-suite-"))
        directory = make_directory(top)
        clusters = start_clusters(stack, f"{top}/trusted")
        if sys.argv[1:]:
            verdicts = run(directory, sys.argv[1])
        else:
            for name in subprocess.check_output([SUITE, "-test.list", "."], text=True).split():
                if name not in LEFT_OUT:
                    print(name, flush=True)
                    verdicts.update(run(directory, f"^{name}$"))
        for node in [node for cluster in clusters for node in cluster.nodes.values() if node.pid() is None]:
            print(node.log_text()[-4000:])
            verdicts[f"the node on {node.address} keeps running"] = "FAIL"
    for name, verdict in verdicts.items():
        if verdict == "SKIP" and name != ONLY_FOR_OLD_SERVERS:
            verdicts[name] = "FAIL"
        if verdict != "PASS":
            print(f"{verdict}: {name}")
    ran = [verdict for verdict in verdicts.values() if verdict != "SKIP"]
    failed = ran.count("FAIL")
    print(
        f"\nRan {len(ran)} tests with the Go client\n\n"
        + ("OK" if ran and not failed else f"FAILED (failures={failed})")
    )
    return 0 if ran and not failed else 1


if __name__ == "__main__":
    sys.exit(main())
