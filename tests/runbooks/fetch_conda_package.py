"""Installs a package from conda-forge on a system without micromamba. Requires py-rattler.

usage: tests/runbooks/fetch_conda_package.py DIRECTORY NAME=VERSION
"""

import asyncio
import sys

from rattler import VirtualPackage, install, solve


async def fetch(directory: str, package: str) -> None:
    records = await solve(["conda-forge"], [package], virtual_packages=VirtualPackage.detect())
    await install(records, directory, show_progress=False)


if __name__ == "__main__":
    asyncio.run(fetch(*sys.argv[1:]))
