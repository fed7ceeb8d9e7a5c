"""PostgreSQL: a primary, two standbys, of which one must have each append; a table of events."""

from __future__ import annotations

import contextlib
import os
import pwd
import shutil
import signal
import subprocess

from store import NODES, Programs, Store, StoreError, wait_until

PLACE = "usr/lib/postgresql/15/bin/postgres"

TABLES = """
CREATE TABLE events (
  id uuid PRIMARY KEY DEFAULT gen_random_uuid(), stream_id text NOT NULL, stream_type text NOT NULL,
  event_type text NOT NULL, event_data jsonb NOT NULL, metadata jsonb NOT NULL DEFAULT '{}',
  version bigint NOT NULL, global_position bigserial, created_at timestamptz NOT NULL DEFAULT now(),
  UNIQUE (stream_id, version));
CREATE INDEX ON events (global_position);
CREATE INDEX ON events (event_type);
CREATE INDEX ON events (created_at);
CREATE FUNCTION append_events(p_stream text, p_type text, p_expected bigint, p_events jsonb)
RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE current bigint;
BEGIN
  SELECT coalesce(max(version), 0) INTO current FROM events WHERE stream_id = p_stream;
  IF current <> p_expected THEN
    RAISE EXCEPTION 'WrongExpectedVersion: % is at %', p_stream, current;
  END IF;
  INSERT INTO events (stream_id, stream_type, event_type, event_data, metadata, version)
  SELECT p_stream, p_type, e->>'type', e->'data', e->'meta', current + n
  FROM jsonb_array_elements(p_events) WITH ORDINALITY AS list (e, n) ORDER BY n;
  RETURN current + jsonb_array_length(p_events);
END $$;
CREATE FUNCTION append_event(p_stream text, p_type text, p_expected bigint, p_event text,
                             p_data jsonb, p_meta jsonb)
RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE current bigint; place bigint;
BEGIN
  SELECT coalesce(max(version), 0) INTO current FROM events WHERE stream_id = p_stream;
  IF current <> p_expected THEN
    RAISE EXCEPTION 'WrongExpectedVersion: % is at %', p_stream, current;
  END IF;
  INSERT INTO events (stream_id, stream_type, event_type, event_data, metadata, version)
  VALUES (p_stream, p_type, p_event, p_data, p_meta, current + 1)
  RETURNING global_position INTO place;
  RETURN place;
END $$;
"""

# For the history workload, whose events have their own IDs and tags.
HISTORY = """
ALTER TABLE events ADD COLUMN tags jsonb;
CREATE FUNCTION append_replayed(p_stream text, p_expected bigint, p_id uuid, p_event text,
                                p_data jsonb, p_meta jsonb, p_tags jsonb)
RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE current bigint;
BEGIN
  SELECT coalesce(max(version), 0) INTO current FROM events WHERE stream_id = p_stream;
  IF current <> p_expected THEN
    RAISE EXCEPTION 'WrongExpectedVersion: % is at %', p_stream, current;
  END IF;
  INSERT INTO events (id, stream_id, stream_type, event_type, event_data, metadata, tags, version)
  VALUES (p_id, p_stream, split_part(p_stream, '-', 1), p_event, p_data, p_meta, p_tags, current + 1);
  RETURN current + 1;
END $$;
"""
COMPRESSION = "wal_compression = lz4\ndefault_toast_compression = lz4\n"

SETTINGS = """
listen_addresses = '127.0.0.1'
unix_socket_directories = ''
max_connections = 400
shared_buffers = 1GB
wal_level = replica
max_wal_size = 4GB
wal_keep_size = 1GB
max_wal_senders = 10
hot_standby = on
jit = off
recovery_init_sync_method = syncfs
log_min_messages = error
log_min_error_statement = panic
"""


class Postgres(Store):
    name = program = "postgres"
    compression = "LZ4, which applies only to rows above 2 kB and to page images in the WAL"
    lacks = ("batch-100-packed",)
    promise = (
        "Synced on the primary and one standby. No automatic failover. Positions can become visible out of order, so "
        "a polling reader can miss events"
    )

    def __init__(self, programs: Programs, folder: str) -> None:
        super().__init__(programs, folder)
        self.bin = os.path.dirname(programs.find(PLACE))
        self.primary = 0
        self.user = self.server_user()

    @staticmethod
    def server_user() -> str | None:
        """It refuses to run as root."""
        if os.geteuid() != 0:
            return None
        for name in ("postgres", "nobody"):
            try:
                return pwd.getpwnam(name).pw_name
            except KeyError:
                continue
        raise StoreError("postgres: does not run as root, and there is no other user")

    def version(self) -> str:
        return "PostgreSQL " + self.programs.version(self.programs.find(PLACE), "--version")

    def run(self, program: str, *arguments: str) -> None:
        done = subprocess.run(
            [os.path.join(self.bin, program), *arguments],
            user=self.user,
            cwd=self.folder,
            env=self.programs.environment(),
            capture_output=True,
            text=True,
            check=False,
        )
        if done.returncode != 0:
            raise StoreError(f"postgres: {program}: {done.stderr.strip()[-300:]}")

    def psql_command(self, node: int) -> list[str]:
        return [
            os.path.join(self.bin, "psql"),
            "-qAtX",
            "-v",
            "ON_ERROR_STOP=1",
            "-h",
            "127.0.0.1",
            "-p",
            str(self.port(node)),
            "-U",
            "postgres",
            "postgres",
        ]

    def sql(self, node: int, *texts: str) -> str:
        words = [word for text in texts for word in ("-c", text)]
        done = subprocess.run(
            self.psql_command(node) + words,
            env=self.programs.environment(),
            capture_output=True,
            text=True,
            check=False,
        )
        if done.returncode != 0:
            raise OSError(f"postgres: {done.stderr.strip()}")
        return done.stdout.strip()

    def configure(self, node: int, upstream: int | None = None) -> None:
        with open(os.path.join(self.node_folder(node), "postgresql.conf"), "a", encoding="utf-8") as file:
            file.write(f"{SETTINGS}port = {self.port(node)}\ncluster_name = 's{node}'\n")
            if self.compresses:
                file.write(COMPRESSION)
            if upstream is not None:
                file.write(f"primary_conninfo = '{self.conninfo(node, upstream)}'\n")

    def conninfo(self, node: int, upstream: int) -> str:
        return f"host=127.0.0.1 port={self.port(upstream)} user=postgres application_name=s{node}"

    def run_node(self, node: int) -> None:
        self.launch(node, [os.path.join(self.bin, "postgres"), "-D", self.node_folder(node)], user=self.user)

        def answers() -> bool:
            self.check_alive()
            return self.sql(node, "SELECT 1") == "1"

        wait_until(answers, f"postgres: node {node} does not answer")

    def start(self) -> None:
        os.chmod(self.folder, 0o755)
        if self.user:
            shutil.chown(self.folder, self.user)
        self.run("initdb", "-D", self.node_folder(0), "-U", "postgres", "-A", "trust", "--no-sync")
        with open(os.path.join(self.node_folder(0), "pg_hba.conf"), "a", encoding="utf-8") as file:
            file.write("host replication all 127.0.0.1/32 trust\n")
        self.configure(0)
        self.run_node(0)
        self.sql(0, TABLES + (HISTORY if self.compresses else ""))
        for node in (1, 2):
            self.add_standby(node)
        self.want_synchronous()
        wait_until(self.is_replicated, "postgres: the standbys do not follow")

    def add_standby(self, node: int) -> None:
        folder = self.node_folder(node)
        self.run(
            "pg_basebackup",
            "-h",
            "127.0.0.1",
            "-p",
            str(self.port(self.primary)),
            "-U",
            "postgres",
            "-D",
            folder,
            "-c",
            "fast",
            "-X",
            "stream",
            "--no-sync",
        )
        # The last setting of a name counts; one made by ALTER SYSTEM would count more.
        with open(os.path.join(folder, "postgresql.auto.conf"), "w", encoding="utf-8"):
            pass
        self.configure(node, self.primary)
        with open(os.path.join(folder, "standby.signal"), "w", encoding="utf-8"):
            pass
        if self.user:
            shutil.chown(os.path.join(folder, "standby.signal"), self.user)
        self.run_node(node)

    def want_synchronous(self) -> None:
        self.sql(
            self.primary, "ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (s0,s1,s2)'", "SELECT pg_reload_conf()"
        )

    def is_replicated(self) -> bool:
        return (
            self.sql(
                self.primary,
                "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND sync_state = 'quorum'",
            )
            == "2"
        )

    def leader(self) -> int | None:
        return self.primary

    def prepare_reads(self) -> None:
        self.sql(self.primary, "VACUUM ANALYZE events")
        end = self.sql(self.primary, "SELECT pg_current_wal_lsn()")
        wait_until(
            lambda: all(
                self.sql(node, f"SELECT pg_last_wal_replay_lsn() >= '{end}'") == "t"
                for node in NODES
                if node != self.primary
            ),
            "postgres: the standbys lag",
        )

    def compact(self) -> None:
        self.prepare_reads()
        for node in NODES:
            self.sql(node, "CHECKPOINT")

    def data_bytes(self, node: int) -> int:
        return int(self.sql(node, "SELECT pg_total_relation_size('events')"))

    def after_kill(self, leader: int) -> str:
        """Promote the standby that received most; the other follows it."""
        one, two = [node for node in NODES if node != leader]
        received = "SELECT pg_last_wal_receive_lsn() - '0/0'"
        script = os.path.join(self.folder, "promote.sh")
        with open(script, "w", encoding="utf-8") as file:
            file.write(f"""export LD_LIBRARY_PATH='{self.programs.packages}/lib'
sql() {{ port=$1; shift
	'{self.bin}/psql' -qAtX -h 127.0.0.1 -p "$port" -U postgres postgres "$@" >/dev/null; }}
position() {{ '{self.bin}/psql' -qAtX -h 127.0.0.1 -p "$1" -U postgres postgres -c "{received}"; }}
next={self.port(one)} name=s{one} other={self.port(two)} other_name=s{two}
if [ "$(position $next)" -lt "$(position $other)" ]; then
	next={self.port(two)} name=s{two} other={self.port(one)} other_name=s{one}
fi
sql $next -c "SELECT pg_promote(true, 30)"
sql $next -c "ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (s0,s1,s2)'" \\
	-c "SELECT pg_reload_conf()"
upstream="host=127.0.0.1 port=$next user=postgres application_name=$other_name"
sql $other -c "ALTER SYSTEM SET primary_conninfo = '$upstream'" \\
	-c "SELECT pg_reload_conf()"
""")
        return f"sh '{script}'"

    def restart(self, node: int) -> None:
        """What was the primary becomes a standby of the new one, from a new copy."""
        for other in NODES:
            if other != node and self.sql(other, "SELECT pg_is_in_recovery()") == "f":
                self.primary = other
        shutil.rmtree(self.node_folder(node))
        self.add_standby(node)
        wait_until(self.is_replicated, "postgres: the standbys do not follow")

    def stop(self) -> None:
        for process in self.processes.values():
            if process.poll() is None:
                process.send_signal(signal.SIGQUIT)  # at once, with all of its children
        for process in self.processes.values():
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(timeout=10)
        super().stop()
