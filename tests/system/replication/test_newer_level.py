"""Data that a newer version wrote is reported as such, with the exit code after which a service manager gives up."""

import ctypes
import os
import struct
import subprocess
import unittest

from case import OwnCase
from cluster import program

EXIT_PERMANENT = 4


def stored_level(level):
    """The key and value in LMDB's meta table: the level and its XXH3 checksum."""
    xxh3 = ctypes.CDLL("libxxhash.so.0").XXH3_64bits
    xxh3.restype, xxh3.argtypes = ctypes.c_uint64, (ctypes.c_char_p, ctypes.c_size_t)
    number = struct.pack("<Q", level)
    return number + struct.pack("<Q", xxh3(number, len(number)))


class NewerLevelTest(OwnCase):
    nodes = 1

    def test_the_node_and_the_offline_commands_ask_for_an_upgrade(self):
        node = self.cluster[1]
        level = node.call("hello")["max_level"]
        self.append(self.connect(), "Order-1")
        node.stop()
        with open(os.path.join(node.data, "store", "data.mdb"), "r+b") as file:
            content = file.read()
            self.assertIn(stored_level(level), content)
            file.seek(0)
            file.write(content.replace(stored_level(level), stored_level(level + 1)))
        commands = (
            ["--config", node.conf],
            ["verify", node.data],
            ["compact", node.data],
            ["recover", "--data", node.data, "--inspect", "--config", node.conf],
        )
        for command in commands:
            with self.subTest(command[0]):
                done = subprocess.run([program("annald"), *command], capture_output=True, text=True, timeout=60)
                self.assertEqual(done.returncode, EXIT_PERMANENT, done.stderr)
                self.assertIn("upgrade this node", done.stderr)
                self.assertNotIn("corrupt", done.stdout + done.stderr)


if __name__ == "__main__":
    unittest.main()
