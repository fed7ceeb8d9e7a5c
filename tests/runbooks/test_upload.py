"""The upload of a continuous backup, through rclone to a MinIO server on db1's loopback interface."""

import os
import shutil
import signal
import subprocess
from pathlib import Path

from pages import ROOT
from runbook_case import PLACES, follows
from test_backups import CONTINUOUS, BackupsCase

DIRECTORY, UNIT, RCLONE = "/var/backups/annal-follow", "annal-backup-follow", "rclone --config /etc/annal/rclone.conf"
STORAGE = {
    "ENDPOINT": "http://127.0.0.1:9000",
    "REGION": "us-east-1",
    "ACCESS_KEY": "made-up-access-key",
    "SECRET_KEY": "made-up-secret-key",
    "BUCKET": "backups",
}
MINIO = {
    "MINIO_ROOT_USER": STORAGE["ACCESS_KEY"],
    "MINIO_ROOT_PASSWORD": STORAGE["SECRET_KEY"],
    "MINIO_UPDATE": "off",
    "MINIO_BROWSER": "off",
    "MINIO_CALLHOME_ENABLE": "off",
    "MINIO_CI_CD": "on",  # allows a drive on the root file system, and reserves little memory
}


class UploadTest(BackupsCase):
    others = ()

    def start_storage(self):
        script = f"exec {ROOT}/build/minio/bin/minio server --quiet --certs-dir certs --address 127.0.0.1:9000 objects"
        with open(self.directory / "db1" / "minio.log", "a") as log:
            self.storage = self.spawn("db1", script, MINIO, stdout=log, stderr=subprocess.STDOUT)
        self.addCleanup(self.kill_storage)
        ready = "curl -fsS $ENDPOINT/minio/health/cluster && echo ready"
        self.until(lambda: self.shell("db1", ready, code=None))

    def kill_storage(self):
        self.storage.kill()
        self.storage.wait()

    def said(self):
        return self.machines.log("db1", UNIT)

    def configure_backup(self, *lines):
        with self.path("db1", "/etc/annal/backup-follow.env").open("a") as file:
            file.writelines(f"{line}\n" for line in lines)

    def confirmed_at(self):
        """Returns when the backup was last confirmed to any node."""
        script = 'for n in 1 2 3; do curl -fsSk -H "Authorization: Bearer $READER" https://db$n:7001/metrics; done'
        lines = self.shell("app", script).splitlines()
        return max((float(x.split()[1]) for x in lines if x.startswith("annal_backup_follow_timestamp")), default=0)

    def write(self):
        self.annal("append Customer-8 --type Registered")
        self.await_backup(DIRECTORY)

    def await_current(self):
        before = self.confirmed_at()
        self.until(lambda: self.confirmed_at() > before)

    def assert_not_current(self):
        """The first two increments end any upload and confirmation that were under way."""
        self.write()
        self.write()
        before = self.confirmed_at()
        self.write()
        self.write()
        self.assertEqual(self.confirmed_at(), before)

    def uploaders(self):
        """Returns the IDs of the processes that the backup has started."""
        tasks = Path("/proc", (self.directory / "db1" / f"{UNIT}.pid").read_text(), "task")
        return [int(child) for path in tasks.glob("*/children") for child in path.read_text().split()]

    def local_files(self):
        return sorted(path.name for path in self.path("db1", DIRECTORY).glob("[!.]*"))

    def remote_files(self):
        return sorted(self.shell("db1", f"{RCLONE} lsf vault:$COPY").split())

    @follows(
        CONTINUOUS,
        "backup-restore.md#Upload to object storage",
        "backup-restore.md#Verify a directory",
        "backup-restore.md#Restore to a point in time",
    )
    def test_restore_from_the_remote_copy_alone(self, continuous, upload, verify, restore):
        self.machines.environment["AWS_EC2_METADATA_DISABLED"] = "true"
        self.start_all()
        self.stop_application()
        self.variables |= STORAGE | {"URL": self.backup_url(), "CLUSTER_ID": self.status()["cluster_id"]}
        self.variables["READER"] = self.token("monitor", "admin")
        self.path("db1", "objects/backups").mkdir(parents=True)
        self.start_storage()
        self.annal("append Customer-7 --type Registered --data 7")
        self.configure_backup("ANNAL_EVERY=1s", "ANNAL_BACKUPS_KEPT=1")
        continuous.take()  # the command without systemd
        continuous.finish()
        self.write()
        upload.step()  # for a directory that has files
        self.until(lambda: "the remote copy is current" in self.said())
        self.variables["COPY"] = self.shell("db1", f"{RCLONE} lsf -R --dirs-only vault:").split()[-1].rstrip("/")
        oldest = self.remote_files()[0]

        # An outage, during which a removal must fail too.
        self.kill_storage()
        self.assert_not_current()
        ids = "ANNAL_CLUSTER_ID=$CLUSTER_ID ANNAL_BACKUP_ID=${COPY#*/}"
        remove = f"env {ids} RCLONE_LOW_LEVEL_RETRIES=1 RCLONE_RETRIES=1 /etc/annal/remove"
        self.shell("db1", f"! {remove} {oldest}")
        self.start_storage()
        self.await_current()
        self.shell("db1", f"{remove} full-0.annal")  # a repeated removal finds no file
        self.shell("db1", f"env RCLONE_CONFIG_VAULT_REMOTE=objects {remove} full-0.annal")  # an error outside S3

        # A kill during an upload, which hangs because the server is frozen.
        self.storage.send_signal(signal.SIGSTOP)
        self.assert_not_current()
        self.until(self.uploaders)
        os.kill(int((self.directory / "db1" / f"{UNIT}.pid").read_text()), signal.SIGKILL)
        options = "--upload /etc/annal/upload --remove /etc/annal/remove --upload-timeout 2s"
        self.configure_backup(f"ANNAL_BACKUP_OPTIONS={options}")
        self.shell("db1", f"systemctl restart {UNIT}")
        self.until(lambda: "(--upload-timeout)" in self.said())
        self.storage.send_signal(signal.SIGCONT)
        self.await_current()

        # A new chain replaces the one with the erased event.
        self.annal("erase Customer-7 --yes")
        self.configure_backup("ANNAL_FULL_EVERY=1s")
        self.shell("db1", f"systemctl restart {UNIT}")
        self.until(lambda: oldest not in self.local_files())
        self.configure_backup("ANNAL_FULL_EVERY=30d", f"ANNAL_BACKUP_OPTIONS={options.replace('2s', '1m')}")
        self.shell("db1", f"systemctl restart {UNIT}")
        self.until(lambda: self.remote_files() == self.local_files())

        self.start_application()
        self.stop_application()
        acknowledged = self.acknowledged()
        self.shell("db1", f"systemctl stop {UNIT}")
        self.assertIn("has every write", self.said().splitlines()[-1])

        self.shell("db1", f"{RCLONE} copy s3:backups stored")
        stored = [path.read_bytes() for path in self.path("db1", "stored").rglob("*") if path.is_file()]
        local = b"".join(path.read_bytes() for path in self.path("db1", DIRECTORY).glob("[!.]*"))
        self.assertGreaterEqual(len(stored), 3)
        # Backup files are compressed, so searching for an event's text would prove nothing.
        pieces, everything = [local[at : at + 16] for at in range(0, len(local) - 16, 16)], b"".join(stored)
        self.assertGreater(len(everything), len(local))
        self.assertEqual([piece for piece in pieces if piece in everything], [])

        self.lose_the_cluster()
        shutil.rmtree(self.path("db1", DIRECTORY))
        self.assertEqual(self.variables["COPY"].split("/")[0], self.variables["CLUSTER_ID"])
        upload.finish()
        verify.finish()
        self.assertEqual(self.errors, "")
        restore.finish(PLACES | {"--until 2026-01-31T09:14:00Z": ""})
        self.assertEqual(self.start_restored_cluster(), list(range(1, acknowledged + 1)))
        self.assertEqual([event.get("erased") for event in self.annal("read Customer-7")], [True])
        self.start_application("--rebuild --resend")
        self.check_totals()
