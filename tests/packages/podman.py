"""A private Podman with the image in it. Requires root.

Call isolate() first. The containers, their network and their processes then end with this program, and no registry is
reachable."""

import contextlib
import json
import os
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FILES = ROOT / "cluster" / "packaging" / "containers"
PROGRAMS = Path(os.environ.get("ANNAL_BIN_DIR", ROOT / "build" / "release"))
WAIT_SECONDS = 180
# These settings also work without systemd, with hybrid cgroups, and under low hard limits.
ENGINE_SETTINGS = """
[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
http_proxy = false
log_driver = "k8s-file"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
[network]
network_backend = "netavark"
network_config_dir = "/run/networks"
"""


def run(*command, check=True, **options):
    """Returns the completed process. A failure shows the command's output."""
    result = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_SECONDS, check=False, **options)
    if check and result.returncode != 0:
        raise AssertionError(f"{command} ended with {result.returncode}:\n{result.stdout}{result.stderr}")
    return result


def podman(*arguments):
    return run("podman", *arguments).stdout.strip()


def inspect(name):
    return json.loads(podman("inspect", name))[0]


def log_of(name):
    return run("podman", "logs", name, check=False).stderr


def until(condition, describe=str, pause=0.2):
    deadline = time.monotonic() + WAIT_SECONDS
    while not (found := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out\n{describe()}")
        time.sleep(pause)
    return found


@contextlib.contextmanager
def docker_api():
    """Serves Docker's API, and yields the value for DOCKER_HOST."""
    url = "unix:///run/podman.sock"
    with subprocess.Popen(["podman", "system", "service", "--time", "0", url], stderr=subprocess.DEVNULL) as service:
        try:
            until(lambda: run("podman", "--url", url, "version", check=False).returncode == 0)
            yield url
        finally:
            service.terminate()


def enter_namespaces(storage=None, driver="vfs"):
    """Restarts this program in private namespaces, with a Podman that has no images.

    Images and volumes are kept in memory, unless `storage` names a directory to mount in their place."""
    if os.getppid() != 1 or "PODMAN_IS_ISOLATED" not in os.environ:
        flags = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        os.environ["PODMAN_IS_ISOLATED"] = "yes"
        os.execvp("unshare", ["unshare", *flags, "catatonit", "--", sys.executable, "-B", *sys.argv])
    os.umask(0o022)
    run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
    if storage:
        run("mount", "--mkdir", "--bind", storage, "/run/storage")
    run("ip", "link", "set", "lo", "up")
    Path("/run/containers.conf").write_text(ENGINE_SETTINGS)
    Path("/run/storage.conf").write_text(
        f'[storage]\ndriver = "{driver}"\ngraphroot = "/run/storage"\nrunroot = "/run/state"\n'
    )
    for name in [name for name in os.environ if name.startswith(("MAKE", "ANNAL_")) or name.lower().endswith("_proxy")]:
        del os.environ[name]
    os.environ.update(CONTAINERS_CONF="/run/containers.conf", CONTAINERS_STORAGE_CONF="/run/storage.conf")


def isolate(storage=None):
    """Calls enter_namespaces(), and builds the image there. Returns the image's name."""
    enter_namespaces(storage)
    return run("make", "--no-print-directory", "-C", ROOT, "--assume-old=image-files", "image").stdout.split()[-1]
