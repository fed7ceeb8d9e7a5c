"""Installs a package from conda-forge on a system without micromamba. Requires py-rattler.

usage: tests/runbooks/fetch_conda_package.py DIRECTORY NAME=VERSION
CONDA_SUBDIR selects another platform, such as win-64.
"""

import asyncio
import os
import sys

from rattler import Platform, VirtualPackage, install, solve


async def fetch(directory: str, package: str) -> None:
    platform = Platform(os.environ.get("CONDA_SUBDIR") or str(Platform.current()))
    virtual = VirtualPackage.detect()
    records = await solve(["conda-forge"], [package], platforms=[platform, "noarch"], virtual_packages=virtual)
    await install(records, directory, platform=platform, show_progress=False)


if __name__ == "__main__":
    asyncio.run(fetch(*sys.argv[1:]))
    os._exit(0)  # py-rattler's threads can crash the interpreter while it shuts down
