"""Builds a platform wheel from the Python client and the programs of the tarball. Needs no network.

usage: cluster/packaging/build_wheel.py TARBALL OUTPUT_DIRECTORY      prints the path of the wheel
"""

from __future__ import annotations

import base64
import hashlib
import platform
import re
import subprocess
import sys
import tempfile
import tomllib
import zipfile
from pathlib import Path
from typing import Any

CLIENT = Path(__file__).resolve().parents[2] / "client" / "python"
PROGRAMS = ("annald", "annal")
LICENSES = ("LICENSE", "THIRD-PARTY")
GLIBC = re.compile(r"(libc|libm|libdl|libpthread|librt|ld-linux[-\w]*)\.so\.\d+")


def output_of(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def platform_tag(programs: list[Path]) -> str:
    """Return the manylinux tag for the newest glibc version that the programs require."""
    headers = output_of("objdump", "--private-headers", *programs)
    foreign = [name for name in re.findall(r"NEEDED +(\S+)", headers) if not GLIBC.fullmatch(name)]
    if foreign:
        sys.exit(f"wheel: the programs may depend only on glibc, but they also need {', '.join(foreign)}")
    minor = max(int(number) for number in re.findall(r"GLIBC_2\.(\d+)", headers))
    return f"manylinux_2_{minor}_{platform.machine()}"


def version_of(annald: Path) -> str:
    """Return the client's version with a local label, so that pip replaces the pure client or an older wheel."""
    client = re.findall(r'^__version__ = "(.*)"$', (CLIENT / "annal" / "__init__.py").read_text("utf-8"), re.M)[0]
    commit = output_of(annald, "--version").strip().partition("+")[2]
    return f"{client}+server.g{commit}" if commit else f"{client}+server"


def metadata(project: dict[str, Any], version: str) -> str:
    lines = [
        "Metadata-Version: 2.4",
        f"Name: {project['name']}",
        f"Version: {version}",
        "Summary: The server, CLI and Python client of annal, a fault-tolerant database for event sourcing",
        f"Requires-Python: {project['requires-python']}",
        "Description-Content-Type: text/markdown",
        *(f"License-File: {name}" for name in LICENSES),
        *(f"Classifier: {name}" for name in project["classifiers"]),
        *(f"Requires-Dist: {name}" for name in project["dependencies"]),
    ]
    for extra, names in project["optional-dependencies"].items():
        lines += [f"Provides-Extra: {extra}", *(f'Requires-Dist: {name}; extra == "{extra}"' for name in names)]
    return "\n".join([*lines, "", (CLIENT / project["readme"]).read_text("utf-8")])


def client_files(packages: list[str]) -> dict[str, bytes]:
    paths = [path for package in packages for path in sorted((CLIENT / package.replace(".", "/")).glob("*.py"))]
    return {path.relative_to(CLIENT).as_posix(): path.read_bytes() for path in [*paths, CLIENT / "annal" / "py.typed"]}


def record_line(name: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    return f"{name},sha256={digest},{len(content)}\n"


def write_wheel(path: Path, files: dict[str, bytes], record: str) -> None:
    listing = "".join(record_line(name, content) for name, content in files.items()) + f"{record},,\n"
    with zipfile.ZipFile(path, "w") as wheel:
        for name, content in {**files, record: listing.encode()}.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (0o100755 if ".data/scripts/" in name else 0o100644) << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED)


def build(tree: Path, into: Path) -> Path:
    """Build the wheel from the unpacked tarball, and delete earlier wheels so that a wildcard matches only this one."""
    settings = tomllib.loads((CLIENT / "pyproject.toml").read_text("utf-8"))
    programs = [tree / "bin" / name for name in PROGRAMS]
    version, tag = version_of(programs[0]), f"py3-none-{platform_tag(programs)}"
    name = f"annal-{version}"
    files = {
        **client_files(settings["tool"]["setuptools"]["packages"]),
        **{f"{name}.data/scripts/{path.name}": path.read_bytes() for path in programs},
        **{f"{name}.dist-info/licenses/{file}": (tree / file).read_bytes() for file in LICENSES},
        f"{name}.dist-info/METADATA": metadata(settings["project"], version).encode(),
        f"{name}.dist-info/WHEEL": f"Wheel-Version: 1.0\nRoot-Is-Purelib: false\nTag: {tag}\n".encode(),
    }
    for earlier in into.glob("annal-*+server*.whl"):
        earlier.unlink()
    path = into / f"{name}-{tag}.whl"
    write_wheel(path, files, f"{name}.dist-info/RECORD")
    return path


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    into = Path(sys.argv[2])
    with tempfile.TemporaryDirectory(dir=into) as tree:
        subprocess.run(["tar", "-xf", sys.argv[1], "-C", tree, "--strip-components", "1"], check=True)
        print(build(Path(tree), into))


if __name__ == "__main__":
    main()
