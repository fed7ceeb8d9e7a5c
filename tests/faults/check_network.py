"""Checks that every kind of client makes progress while a network fault lasts. Start it with `make check-network`."""

import argparse
import sys
import unittest

from network_faults import FAULTS, MORE_FAULTS, parse_faults, running_site
from network_site import KURRENT, private_network

EVENTS = 50
TESTED = FAULTS | MORE_FAULTS


class FaultTest(unittest.TestCase):
    def __init__(self, name, secure):
        super().__init__()
        self.fault, self.secure = TESTED[name], secure

    def __str__(self):
        return f"{self.fault.title} ({'with' if self.secure else 'without'} a cluster key)"

    def runTest(self):
        with running_site(self.fault, self.secure) as site:
            self.fault.inject(site)
            site.wait_for_progress(site.roles, EVENTS)
            dropped = site.fabric.counts(site.fabric.asked)["held"]
            self.assertGreater(dropped + site.names.delayed, 0, "the fault had no effect")
            for role in site.roles:
                self.check_versions(role, list(role.versions))

    def check_versions(self, role, versions):
        complete = list(range(1, max(versions) + 1))
        if role.name.endswith("subscriber"):
            self.assertEqual(versions, complete, f"{role}: every event once, in order")
        elif role.name == "consumer":
            self.assertEqual(list(dict.fromkeys(versions)), complete, f"{role}: every event, in order")
        elif role.name == "writer":
            self.assertEqual(versions, sorted(set(versions)), f"{role}: no version is acknowledged twice")
        elif role.client != KURRENT:
            self.assertEqual(versions, sorted(versions), f"{role}: a session never reads older data")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--all", action="store_true", help="add the long faults, and run each with and without a key")
    arguments = parse_faults(parser, TESTED)
    tests = [
        FaultTest(name, secure)
        for name in arguments.faults
        for secure in ((False, True) if arguments.all else [list(TESTED).index(name) % 2 == 1])
    ]
    with private_network():
        return not unittest.TextTestRunner(verbosity=2).run(unittest.TestSuite(tests)).wasSuccessful()


if __name__ == "__main__":
    sys.exit(main())
