"""Builds the TypeScript client, and describes the APIs of the Python and TypeScript clients of any source tree."""

from __future__ import annotations

import functools
import json
import os
import subprocess
import sys
from typing import Any

from nodes import HERE, ROOT

# The compiler and the client's dependencies, as tests/clients/typescript/build.sh installs them.
NODE_TOOLS = os.path.join(ROOT, "build", "typescript", "package", "node_modules")
TSC = os.path.join(NODE_TOOLS, ".bin", "tsc")


def output_of(*command: str, **environment: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, env={**os.environ, **environment}, check=False)
    if done.returncode != 0:
        raise AssertionError(f"{' '.join(command)} failed:\n{done.stdout[-6000:]}{done.stderr[-6000:]}")
    return done.stdout


@functools.cache
def typescript_modules(source: str) -> str:
    """Returns a node_modules directory with @annal/client, compiled from the source tree `source`."""
    build_script = os.path.join(ROOT, "tests", "clients", "typescript", "build.sh")
    if source == ROOT:
        output_of(build_script)
        return os.path.join(ROOT, "build", "typescript", "user", "node_modules")
    output_of(build_script, "tools")
    # Not in `source` itself, where the release's driver would find it before the client that NODE_PATH names.
    package, modules = os.path.join(source, "client", "typescript"), os.path.join(source, "user", "node_modules")
    installed = os.path.join(modules, "@annal", "client")
    if not os.path.exists(installed):
        if not os.path.lexists(os.path.join(package, "node_modules")):
            os.symlink(NODE_TOOLS, os.path.join(package, "node_modules"))
        output_of(TSC, "--project", package, "--noCheck")
        os.makedirs(os.path.dirname(installed), exist_ok=True)
        os.symlink(package, installed)
    return modules


def python_api_of(source: str) -> dict[str, Any]:
    package = os.path.join(source, "client", "python")
    return dict(json.loads(output_of(sys.executable, os.path.join(HERE, "python_api.py"), package)))


def typescript_api_of(source: str) -> dict[str, int]:
    declarations = os.path.realpath(os.path.join(typescript_modules(source), "@annal", "client", "dist"))
    typescript_modules(ROOT)  # installs the compiler that the script loads
    script = os.path.join(HERE, "typescript_api.js")
    return dict(json.loads(output_of("node", script, declarations)))
