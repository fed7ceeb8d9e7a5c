"""A cluster fills its own disks, and the operator gets it out of that by deleting data."""

import base64
import json
import os
import shutil
import struct
import sys

from pages import ROOT
from runbook_case import PRIMARY, Runbook, RunbookCase, follows

sys.path.append(str(ROOT / "tests" / "disks"))

from file_systems import MIB, mount_small_disk  # noqa: E402

EVENTS_PER_MIB = 52
SMALL = {
    "ANNAL_DISK_FREE_BYTES": "32M",
    "ANNAL_TAIL_BYTES": "1M",
    "ANNAL_LOG_RETAINED_BYTES": "2M",
    "ANNAL_LOG_TRAILING_BYTES": "1M",
}


class FullDiskTest(RunbookCase):
    others = ()

    def setUp(self) -> None:
        super().setUp()
        self.disks = [mount_small_disk(self.directory / host / "lib", 72) for host in PRIMARY]
        for host, disk in zip(PRIMARY, self.disks):
            self.addCleanup(disk.unmount)
            self.addCleanup(self.machines.cut_power, host)
        self.clock = self.directory / "clock"
        self.clock.write_bytes(bytes(128))
        library = shutil.copy(f"{os.environ['ANNAL_BIN_DIR']}/model/shifted_clock.so", self.directory / "bin")
        self.machines.environment |= SMALL | {"LD_PRELOAD": library, "SHIFTED_CLOCK": str(self.clock)}

    def let_days_pass(self, days: int) -> None:
        for host in PRIMARY:
            self.shell(host, "systemctl stop annald")
        with self.clock.open("r+b") as file:
            file.write(struct.pack("q", days * 86400))
        for host in PRIMARY:
            self.shell(host, "systemctl start annald")

    def append_mebibyte(self, category: str) -> bool:
        """Returns false if the disks are full."""
        payloads = (base64.b64encode(os.urandom(15000)).decode() for _ in range(EVENTS_PER_MIB))
        stream = f"{category}-{os.urandom(8).hex()}"
        lines = (json.dumps({"stream": stream, "type": "Logged", "data": data}) + "\n" for data in payloads)
        self.path("app", "events.ndjson").write_text("".join(lines))
        self.shell("app", "annal import events.ndjson --timeout 15s || echo failed >&2")
        if has_failed := self.errors.endswith("failed\n"):
            self.assertIn("free space", self.errors)
        return not has_failed

    @follows("troubleshooting.md#Recover from a full disk")
    def test_deleting_data_lets_appends_resume(self, recover: Runbook) -> None:
        self.start_all()
        self.stop_application()
        self.assertTrue(all(map(self.append_mebibyte, ("Log", "Audit", "Log", "Log") * 5)))
        self.let_days_pass(8)
        self.until(lambda: not self.append_mebibyte("Recent"))
        self.annal("ready --write --timeout 2s", code=1)

        self.assertIn("disk-full", recover.step(code=None))
        recover.finish()

        self.until(lambda: "disk-full" not in self.shell("app", "annal status", code=None))
        self.assertEqual([self.append_mebibyte("Log") for _ in range(5)], [True] * 5)
        self.assertGreater(min(disk.free_bytes() for disk in self.disks), 16 * MIB)
        self.assertEqual(self.annal("count --category Audit")[0]["count"], 5 * EVENTS_PER_MIB)
        self.start_application()
        self.check_totals()
