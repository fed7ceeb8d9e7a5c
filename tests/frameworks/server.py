"""A private PostgreSQL server in a temporary directory. It listens on a Unix socket and on no port."""

import glob
import os
import shutil
import subprocess
import tempfile

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
UNPACKED = os.path.join(ROOT, "build", "servers")  # see tests/integration/unpack-server.sh


class Server:
    """Call create() for each database, and close() at the end."""

    def __init__(self, synced=False):
        self.folder = tempfile.mkdtemp(prefix="annal-postgres-")
        self.data = os.path.join(self.folder, "data")
        # PostgreSQL and PgBouncer do not run as root. This is the prefix for their commands.
        self.user = [] if os.getuid() else ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"]
        self.unpacked = UNPACKED
        if self.user:
            shutil.chown(self.folder, "nobody", "nogroup")
            self._copy_unpacked()
        options = ["--username=annal", "--auth=trust", "--encoding=UTF8", "--locale=C", "--no-sync"]
        self._run(self.program("initdb"), "--pgdata", self.data, *options)
        log = os.path.join(self.folder, "log")
        settings = f"-k {self.folder} -c listen_addresses= -c fsync={'on' if synced else 'off'}"
        self._run(self.program("pg_ctl"), "start", "--wait", "--pgdata", self.data, "--log", log, "--options", settings)

    def _copy_unpacked(self):
        """Copies the unpacked servers, because the user `nobody` may have no access to the repository."""
        if os.path.isdir(UNPACKED):
            self.unpacked = os.path.join(self.folder, "servers")
            unused = shutil.ignore_patterns("bitcode", "doc", "locale", "man", "prom*")
            shutil.copytree(UNPACKED, self.unpacked, symlinks=True, ignore=unused)

    def program(self, name):
        """Returns the path of a PostgreSQL program, or of `pgbouncer`."""
        for root in (self.unpacked, ""):
            if found := glob.glob(f"{root}/usr/lib/postgresql/*/bin/{name}") + glob.glob(f"{root}/usr/sbin/{name}"):
                return max(found)
        if found := shutil.which(name):
            return found
        raise FileNotFoundError(f"{name} was not found: run `make check-frameworks`")

    def _run(self, *command):
        done = subprocess.run(
            [*self.user, *command], cwd=self.folder, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True,
        )  # fmt: skip
        if done.returncode:
            raise RuntimeError(done.stdout)

    def url(self, database):
        return f"postgresql://annal@/{database}?host={self.folder}"

    def create(self, database):
        self._run(self.program("createdb"), "--host", self.folder, "--username=annal", database)
        return self.url(database)

    def close(self):
        self._run(self.program("pg_ctl"), "stop", "--wait", "--mode=immediate", "--pgdata", self.data)
        shutil.rmtree(self.folder, ignore_errors=True)
