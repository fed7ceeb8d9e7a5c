"""No NULL argument ends a program that uses libannal."""

import subprocess
import sys
from pathlib import Path

from case import OwnCase
from cluster import program, with_long_timeout


class NullArgumentsTest(OwnCase):
    nodes = 1

    def test_every_pointer_of_the_public_header_can_be_null(self):
        self.append(self.connect(self.cluster[1]), "Order-1")
        script, url = Path(__file__).parents[1] / "null_calls.py", with_long_timeout(self.cluster.url())
        lines = subprocess.check_output([sys.executable, script, program("libannal.so"), url], text=True).splitlines()
        self.assertEqual([line for line in lines if line.endswith("crashed")], [])
        expected = {"annal_client_new url returned", "annal_read page INVALID_ARGUMENT", "annal_count query OK"}
        self.assertLessEqual(expected, set(lines))
        for function, argument, outcome in map(str.split, lines):
            if argument in ("client", "stream", "consumer", "holder", "group", "method"):
                self.assertIn(outcome, ("INVALID_ARGUMENT", "returned"), f"{argument} of {function}")
