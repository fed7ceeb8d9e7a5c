"""Runs the node of annal.testing in a container, on a system without annald.

The container ends when its standard input does, so it cannot outlive the test, even one that is killed. The engine then
removes it with its data. Nothing is mounted: files that settings name are copied in through environment variables.
"""

import os
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from ._errors import AnnalError

ENGINES = ("docker", "podman")
HOST_SETTINGS = ("data-dir", "client-listen", "client-advertise", "http-listen")  # they name the host's resources

# The container's first process. It prints the URL of a secure node to standard output, and the log to standard error.
# test-container.ts in the TypeScript client has the same script.
SCRIPT = (
    'for name in ${!COPY_@}; do (umask 077; printf %s "${!name}" >"/tmp/$name"); done; '
    '[ -z "$COPY_CLUSTER_KEY_FILE" ] || annald "$@" --print-connection || exit; '
    'exec 3<&0; annald "$@" >&2 & node=$!; (read -r _ <&3; kill -KILL $node) & wait $node'
)


def _find_engine(image: str) -> str:
    """Return the path of the first container engine that has the image."""
    asked = os.environ.get("CONTAINER_ENGINE")
    problems = []
    for name in (asked,) if asked else ENGINES:
        engine = shutil.which(name)
        if engine is None:
            problems.append(f"{name}: not installed")
            continue
        found = subprocess.run([engine, "image", "inspect", image], capture_output=True, check=False)
        if found.returncode == 0:
            return engine
        problems.append(f"{name}: {found.stderr.decode(errors='replace').strip()}")
    advice = "start Docker or Podman, and pull the image or build it with `make image`"
    raise AnnalError("\n".join([f"cannot find ANNAL_IMAGE={image}; {advice}", *problems]))


@contextmanager
def running(
    image: str, address: str, settings: Mapping[str, str], output: str, log: str
) -> Iterator[subprocess.Popen[bytes]]:
    """Run a node that the host reaches at `address`, and yield the engine's process. `output` and `log` are files."""
    port = address.rpartition(":")[2]
    wanted = {"cluster-name": "testing", "client-listen": f"0.0.0.0:{port}", "client-advertise": address}
    wanted["allow-plain"] = "yes"  # the port is published only on 127.0.0.1
    copies = {}
    for name, value in settings.items():
        if name in HOST_SETTINGS:
            raise ValueError(f"a node in a container (ANNAL_IMAGE) cannot have the setting {name}; install annald")
        wanted[name] = value
        if name.endswith("-file") and value:
            variable = "COPY_" + name.replace("-", "_").upper()
            copies[variable] = Path(value).read_text("utf-8")
            wanted[name] = f"/tmp/{variable}"
    command = [_find_engine(image), "run", "--rm", "--interactive", "--no-healthcheck", "--entrypoint=bash"]
    command += [f"--name=annal-testing-{os.urandom(6).hex()}", f"--publish={address}:{port}"]
    command += [*(f"--env={variable}" for variable in copies), image, "-c", SCRIPT, "bash"]
    command += [part for name, value in wanted.items() for part in (f"--{name}", value)]
    with open(output, "wb") as output_file, open(log, "wb") as log_file:
        process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=output_file,
            stderr=log_file,
            env={**os.environ, **copies},
            start_new_session=True,
        )
    try:
        yield process
    finally:
        process.communicate(b"stop\n")  # a forked child may hold the pipe open
