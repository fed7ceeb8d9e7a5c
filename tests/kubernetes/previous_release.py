"""Collects release 1.3's image files, chart and kubernetes.yaml, for the upgrade scenarios.

usage: previous_release.py OUTPUT_DIRECTORY
"""

import shutil
import subprocess
import sys
from pathlib import Path

from release import BASELINE  # type: ignore[import-not-found]
from release_build import build_of, source_of  # type: ignore[import-not-found]

if __name__ == "__main__":
    output = Path(sys.argv[1]).resolve()
    print(f"  BUILD release {BASELINE.name}", flush=True)
    packaging = Path(source_of(BASELINE), "cluster/packaging")
    subprocess.run(["cluster/packaging/image.sh", build_of(BASELINE), output / "image"], check=True)
    shutil.copy(packaging / "containers/kubernetes.yaml", output)
    shutil.rmtree(output / "chart", ignore_errors=True)
    shutil.copytree(packaging / "chart", output / "chart")
