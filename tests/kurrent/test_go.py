"""Runs the guide's Go program. go_suite.py runs the client's own tests."""

import os
import tempfile
import unittest

from servers import HERE, ClusterCase, guide_program


class Guide(ClusterCase):
    def test_the_program_in_the_guide(self):
        source = os.path.join(self.enterContext(tempfile.TemporaryDirectory()), "main.go")
        with open(source, "w", encoding="utf-8") as file:
            file.write(guide_program("go", self.url))
        self.assertEqual(self.output_of(os.path.join(HERE, "go", "go.sh"), "run", source), "0 OrderPlaced\n")


if __name__ == "__main__":
    unittest.main()
