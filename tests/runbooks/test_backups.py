"""Backups and restores."""

import datetime
import subprocess
import time

from runbook_case import DATA, PASSWORD, PLACES, PRIMARY, WAIT_SECONDS, RunbookCase, follows

CONTINUOUS = "backup-restore.md#Continuous backup"
RESTORE = "backup-restore.md#Restore a cluster"
RESTORE_COMMAND = 2  # its index among that section's commands
UNDO = "backup-restore.md#Undo a mistaken deletion"


def insert_restore(undo, restore):
    """Puts the commands of "Restore a cluster" around the undo's own restore command."""
    steps, restore.remaining = restore.remaining, []
    steps[RESTORE_COMMAND] = undo.remaining[2]
    undo.remaining[2:3] = steps


class BackupsCase(RunbookCase):
    def backup_url(self):
        return self.url(self.token("backup", "users 'read:*'"))

    def await_backup(self, directory):
        """Waits until the directory has everything that was written so far."""
        head, state = self.annal("digest")[0]["position"], self.path("db1", f"{directory}/state")
        self.until(lambda: state.exists() and int(state.read_text().split("\nlast ")[1].split()[0]) >= head)

    def lose_the_cluster(self):
        for host in PRIMARY:
            self.machines.cut_power(host)
        self.kill_application()
        self.shell("db1", f"rm -r {DATA}")

    def start_restored_cluster(self):
        """Starts the restored node and two empty ones, and returns the restored orders."""
        self.shell("db1", "systemctl start annald")
        for node_id in (2, 3):
            self.prepare_new_node(f"db{node_id}", node_id)
            self.add_node(f"db{node_id}", node_id)
        return self.amounts("Order")


class BackupsTest(BackupsCase):
    others = ("db4", "vault")

    @follows(
        "backup-restore.md#Take a backup",
        "backup-restore.md#Verify a backup",
        "backup-restore.md#Scheduled backups",
        "backup-restore.md#Seed a new node",
        RESTORE,
    )
    def test_back_up_seed_and_restore(self, take, verify, schedule, seed, restore):
        self.start_all()
        self.annal("cluster transfer 2")  # the page recommends backups on followers
        before, everyone = self.acknowledged(), self.url()
        self.variables["ANNAL_URL"] = self.url(hosts=["db1"])
        take.finish()
        verify.step()
        self.shell("vault", "annal verify orders.annal")
        schedule.step()
        second = int(time.time())
        self.until(lambda: int(time.time()) > second)  # backups are named after the time
        self.path("db1", "/etc/annal/backup.env").write_text(
            f"ANNAL_URL={self.url(self.token('nightly', 'operate'))}\n"
        )
        schedule.finish()
        self.assertEqual(len(list(self.path("db1", "/var/backups/annal").glob("*.annal"))), 3)

        self.variables["ANNAL_URL"] = everyone
        self.prepare_new_node("db4", 4)
        self.shell("db1", "scp orders.annal db4:")
        seed.finish(PLACES | {"FILE": "orders.annal"}, on=["db4"])
        self.add_node("db4", 4)
        self.await_orders()
        self.shell("db4", "systemctl stop annald")
        verify.finish(PLACES, on=["db4"])

        self.kill_application()
        restore.finish({"FILE": "/var/backups/annal/orders.annal"})
        self.assertGreaterEqual(len(self.amounts("Order")), before)
        self.start_application("--rebuild --resend")
        self.check_totals()

    @follows(CONTINUOUS, "backup-restore.md#Verify a directory", "backup-restore.md#Restore to a point in time")
    def test_restore_to_a_point_in_time(self, continuous, verify, restore):
        self.start_all()
        leaked, self.variables["URL"] = self.token("leaked", "'read:*'"), self.backup_url()
        url = {"ANNAL_URL": self.variables["URL"] + "&timeout_ms=60000"}
        backup = self.spawn(
            "db1", f"exec {continuous.take()[1]}", url, stderr=subprocess.PIPE, stdout=subprocess.DEVNULL
        )
        self.addCleanup(backup.kill)
        before = self.acknowledged()
        self.await_backup("/var/backups/orders")
        moment = datetime.datetime.now(datetime.UTC).isoformat(timespec="microseconds").replace("+00:00", "Z")
        self.await_orders()
        after = self.acknowledged()
        self.annal("token revoke leaked")
        self.stop_application()
        backup.terminate()
        errors = backup.communicate(timeout=WAIT_SECONDS)[1]
        self.assertEqual(backup.returncode, 0, errors)
        verify.finish()

        self.lose_the_cluster()
        restore.finish(PLACES | {"2026-01-31T09:14:00Z": moment})
        self.assertIn(len(self.start_restored_cluster()), range(before, after))
        self.assert_rejected(self.url(leaked), "token")
        self.start_application("--rebuild --resend")
        continuous.finish()
        self.await_backup("/var/backups/annal-follow")
        self.check_totals()

    @follows(CONTINUOUS, UNDO, RESTORE, "backup-restore.md#Repeat an intended deletion")
    def test_undo_a_deletion(self, continuous, undo, restore, repeat):
        self.start_all()
        insert_restore(undo, restore)
        self.undo_mistakes(continuous, undo)
        for amount in (1, 2, 3):
            self.annal(f"""append Cart-8 --type Added --data '{{"amount":{amount}}}'""")
        self.annal("snapshot put Cart-8 2 --data old")
        repeat.finish()
        self.assertEqual(self.amounts("Cart"), [7, 3])
        self.check_totals()
        self.shell("db1", "systemctl stop annal-backup-follow; annal verify /var/backups/annal-follow")

        # The restored node must not form a second cluster when it loses its data.
        self.shell("db1", f"systemctl stop annald; rm -r {DATA}; systemctl start annald")
        self.until(lambda: "waiting for the other initial members" in self.logs().partition("\n--- db2")[0])
        self.annal(f"ready --url '{self.url(hosts=['db1'])}&follow=off' --timeout 1s", code=1)

    @follows(CONTINUOUS, UNDO, RESTORE)
    def test_undo_a_deletion_with_auto_join(self, continuous, undo, restore):
        insert_restore(undo, restore)
        self.start_all(lambda host: self.configure(host, "peer", {"auto-join": "yes"}))
        undo.remaining = [one for one in undo.remaining if not one.script.startswith(("sed", "annal cluster add"))]
        self.undo_mistakes(continuous, undo)
        for host in PRIMARY:
            self.annal(f"ready --url '{self.url(hosts=[host])}&follow=off'")
        voters = sorted(member["id"] for member in self.status()["nodes"])
        self.assertEqual(len(voters), 3)
        self.check_totals(voters=voters)

    @follows("backup-restore.md#Restore into a staging cluster")
    def test_productions_accounts_do_not_work_in_staging(self, staging):
        self.start_all()
        report = self.token("report", "'read:*'")
        self.shell("db1", "annal backup - >orders.annal; scp orders.annal db4:")
        key, settings = "/etc/annal/staging.key", "--cluster-name staging --client-listen 127.0.0.1:7001"
        settings += f" --cluster-key-file {key} --data-dir /var/lib/annal"
        self.shell("db4", f"annald --make-cluster-key {key}; annald restore orders.annal {settings}")
        node = self.spawn("db4", f"exec annald {settings}", stderr=subprocess.DEVNULL)
        self.addCleanup(node.wait)
        self.addCleanup(node.kill)
        bootstrap = self.shell("db4", f"annald --print-connection {settings}").strip()
        place, production = bootstrap.partition("@")[2], self.variables["ANNAL_URL"]

        def as_account(login, command, code=0):
            return self.shell("db4", f"annal {command} --url 'annals://{login}@{place}'", code=code)

        self.variables["ANNAL_URL"] = bootstrap
        self.shell("db4", "annal ready --timeout 2m")
        self.shell("db4", staging.take()[1], typing=PASSWORD)
        as_account(f"staging:{PASSWORD}", "count")
        as_account(report, "count", code=1)
        as_account(f"anna:{PASSWORD}", "count", code=1)
        self.variables["ANNAL_URL"] = production
        self.annal(f"count --url '{self.url(report)}'")

    def undo_mistakes(self, continuous, undo):
        leaked, self.variables["URL"] = self.token("leaked", "'read:*'"), self.backup_url()
        self.path("db1", "/etc/annal/backup-follow.env").write_text("ANNAL_EVERY=500ms\n")
        continuous.take()  # the command without systemd
        continuous.finish()
        self.annal("""append Cart-7 --type Added --data '{"amount":7}'""")
        self.await_backup("/var/backups/annal-follow")
        since = self.annal("digest")[0]["position"] + 1
        self.annal("retention put --category Order --max-count 1 --yes")
        self.annal("stream tombstone Cart-7 --yes")
        self.await_orders()
        self.assertNotIn(1, self.amounts("Order"))
        self.assertEqual(self.amounts("Cart"), [])
        self.await_backup("/var/backups/annal-follow")

        self.variables |= {"SINCE": str(since), "POSITION": "0"}
        self.assertEqual((undo.step() + self.errors).count("undo position"), 2)
        self.stop_application()
        self.shell("db1", "systemctl stop annal-backup-follow; annal token revoke leaked")
        (host,), stop_backup = undo.take()
        self.assertIn("behind", self.shell(host, stop_backup, code=1))
        self.assertIn("$token-leaked", self.errors)
        self.shell(host, "systemctl start annal-backup-follow")
        self.await_backup("/var/backups/annal-follow")
        self.assertIn("current", self.shell(host, stop_backup))
        undo.finish()
        self.start_application("--rebuild")
        self.assertEqual(self.amounts("Cart"), [7])
        self.assert_rejected(self.url(leaked), "token")
