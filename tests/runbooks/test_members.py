"""Membership, restarts and maintenance. None of the application's calls may fail."""

import json
import os
import re
import shutil
from pathlib import Path
from types import SimpleNamespace

from pages import ROOT
from runbook_case import DATA, PRIMARY, RunbookCase, follows, rows

# isort: split
import cluster  # noqa: F401 (makes the system tests importable)
import test_last_write


class MembersTest(RunbookCase):
    @follows(
        "membership.md#Add a node",
        "membership.md#Move a node to another machine",
        "membership.md#Remove a node",
        "membership.md#Change a node's address",
    )
    def test_add_move_remove_and_replace(self, add, move, remove, change_address):
        self.start_all()
        self.prepare_new_node("db4", 4)
        self.shell("db4", "systemctl start annald")
        add.step()
        self.annal("cluster assign 4 standby")
        add.finish()

        self.annal("cluster transfer 3")
        move.finish({"ID": 4})
        self.assertNotEqual(self.status()["leader_id"], 3)
        remove.finish()
        self.shell("db3", "systemctl stop annald")
        self.await_orders()

        self.shell("db2", "sed -i '/-listen\\|-advertise/s/01$/02/' /etc/annal/annald.conf; systemctl restart annald")
        self.until(lambda: "annal cluster move 2 db2:7102 db2:7002" in self.machines.log("db2"))
        change_address.finish({"PEER_HOST:PORT": "db2:7102", "CLIENT_HOST:PORT": "db2:7002"})
        self.annal("ready --node 2")

        self.machines.cut_power("db4")
        self.await_orders()
        self.replace_node("db4", 4, 5)
        self.check_totals(voters=(1, 2, 5))

    @follows(*["membership.md#Replace a node"] * 2, "membership.md#Replace a large node from a copy")
    def test_replace_with_an_empty_node_and_from_a_copy(self, empty, again, from_copy):
        self.start_all()
        empty.finish(on=["db3"])
        self.shell("db2", f"systemctl stop annald; scp {DATA}/store/data.mdb db3:/etc/annal/; systemctl start annald")
        self.annal("ready --node 2")
        self.await_orders()
        self.variables["ANNAL_URL"] = self.url(hosts=["db1", "db2"])
        again.remaining.insert(2, from_copy.remaining.pop())
        output = again.finish({"4": 5, "3": 4, "COPY": "/etc/annal/data.mdb"}, on=["db3"])
        self.assertIn("database of node 2", output)
        self.check_totals(voters=(1, 2, 5))

    @follows(
        "upgrades.md#Hold the level to keep a rollback possible",
        "upgrades.md#Rolling restart or upgrade",
        "deployment.md#Change settings without a restart",
        "deployment.md#Compact the database",
    )
    def test_upgrade_and_compact(self, hold, restart, reload, compact):
        """A cluster held at the page's level stands in for the old release, which compat's rollback test runs."""
        page = (ROOT / "docs" / "operations" / "upgrades.md").read_text("utf-8")
        section, name, level = re.search(r"```ini\s+\[(\w+)\]\s+(\S+) = (\d+)", page).groups()
        self.start_all(lambda host: self.configure(host, section, {name: level}))
        self.assertIn(f'"level":{level},', hold.step())
        self.restart_in_turn()
        (status,) = rows(hold.step())
        self.assertEqual(status["level"], int(level))
        self.assertEqual([member["level_hold"] for member in status["nodes"]], [int(level)] * 3)
        for host in PRIMARY:
            self.configure(host, section, {name: None})
        reload.finish(on=PRIMARY)
        self.until(lambda: not any(member.get("level_hold") for member in self.status()["nodes"]))

        compact.step()
        self.shell("db2", "systemctl stop annald")
        compact.finish(on=["db2"])
        restart.finish({"ID": 2}, on=["db2"])
        self.check_totals()

    @follows("troubleshooting.md#One application slows down the others")
    def test_a_heavy_account_is_found_and_limited(self, heavy):
        self.start_all()
        batch = self.url(self.token("batch", "'writer:*'"))
        self.annal(f"append Job-1 --type Started --url '{batch}'")
        self.assertIn("token batch", heavy.step())
        self.annal("limit put token batch --events-per-second 10")
        heavy.finish()
        self.assert_rejected(batch, "token")
        self.check_totals()

    @follows("troubleshooting.md#A node has diverged")
    def test_a_diverged_leader(self, diverged):
        """The consumers store positions far beyond the end of the majority's log, and fail unless they are repaired."""
        mutant = shutil.copytree(Path(os.environ["ANNAL_BIN_DIR"], "mutant"), self.directory / "mutant")
        self.override("db3", "annald", f"ExecStart={mutant}/annald --config /etc/annal/annald.conf")
        self.start_all()
        self.stop_application()
        self.annal("group put audit --category Order")
        self.annal("cluster transfer 3")

        # While db2 is down, no majority agrees, so db3 keeps leading with positions that are too high.
        self.shell("db2", "systemctl stop annald")
        wrong = {"stream": "MutantAdds-1", "type": "Wrong"}
        lines = [wrong | {"expected_version": 7}] + [wrong] * 999
        self.path("app", "wrong.ndjson").write_text("".join(json.dumps(line) + "\n" for line in lines))
        self.annal("append --batch wrong.ndjson")
        self.start_application(url=self.url(self.shop, ["db3"]))
        self.stop_writer()
        self.until(lambda: len(set(self.amounts("Shipment"))) == self.acknowledged())
        self.until(lambda: self.acknowledged() in self.modeled())
        self.until(lambda: self.annal("checkpoint get payments")[0]["position"] > len(lines))
        self.stop_consumers()
        self.shell("app", f"annal group run audit --limit {self.acknowledged()} -- true")

        self.start_application("--write-only")
        self.shell("db2", "systemctl start annald")
        self.until(self.path("db3", f"{DATA}/diverged").exists)
        self.await_orders()
        self.stop_application()
        self.shell("db3", f"systemctl stop annald; cp -a {DATA} copy; rm -r /etc/systemd")
        self.replace_node("db3", 3, 4)
        self.assertEqual([group["floor"] > len(lines) for group in self.annal("group list")], [True, True])
        self.assertGreater(self.annal("checkpoint get payments")[0]["epoch"], len(lines))

        diverged.step({"HANDLED": 0})
        _, reset = diverged.take({"HANDLED": 0})
        for group in ("shipping", "audit"):
            self.shell("db1", reset.replace("shipping", group))
        diverged.step()
        self.start_application("--rebuild")
        self.variables["PATH"] = f"{mutant}:{self.machines.environment['PATH']}"
        differences = diverged.finish({"COPY": "copy"}, on=["db3"], code=1)
        self.assertRegex(differences, "(?m)^< .*MutantAdds-1")
        self.check_totals(voters=(1, 2, 4))
        self.shell("app", f"annal group run audit --limit {self.acknowledged()} -- true")

    @follows("troubleshooting.md#A node withholds its vote")
    def test_a_withheld_vote(self, withheld):
        """The last write is corrupt on db1 and missing on db2, and db3 never returns."""
        self.machines.environment["ANNAL_PACK_LOG"] = "no"  # so that the write can be found in the file
        self.start_all()
        self.annal("cluster transfer 3")
        self.stop_application()
        self.machines.cut_power("db2")
        self.annal(f"append Last-1 --type Written --data {test_last_write.MARK.decode()}")
        for host in ("db3", "db1"):
            self.machines.cut_power(host)
        test_last_write.LastWriteCase().corrupt(SimpleNamespace(data=self.path("db1", DATA)))
        for host in ("db1", "db2"):
            self.shell(host, "systemctl start annald")
        self.until(lambda: "withholds its vote" in self.machines.log("db1"))
        self.assertIn("At risk", withheld.finish({"DIR": f"{DATA} --yes"}))
        self.start_application()
        self.replace_node("db3", 3, 4)
        self.check_totals(voters=(1, 2, 4))
