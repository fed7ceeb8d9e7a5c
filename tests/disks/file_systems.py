"""Small file systems in image files. Use them as root, in a private mount namespace."""

import errno
import os
import subprocess
from pathlib import Path

MIB = 1 << 20
MKFS = {
    "ext4": "mkfs.ext4 -qF -b 4096 -m 0 -J size=4 -N 512 -E lazy_itable_init=0,lazy_journal_init=0",
    "xfs": "mkfs.xfs -qf",
    "btrfs": "mkfs.btrfs -qf",
}


class CommandError(Exception):
    pass


def run(*words: str | Path) -> None:
    done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise CommandError(f"{' '.join(map(str, words))}: {done.stderr.strip()}")


class Disk:
    def __init__(self, image: Path, path: Path, kind: str, mebibytes: int) -> None:
        self.device, self.path, self.kind = image, path, kind
        with image.open("wb") as file:
            file.truncate(mebibytes * MIB)
        run(*MKFS[kind].split(), image)
        path.mkdir(exist_ok=True)

    def mount(self) -> None:
        run("mount", "-t", self.kind, "-o", "loop", self.device, self.path)

    def unmount(self) -> None:
        run("umount", self.path)

    def free_bytes(self) -> int:
        found = os.statvfs(self.path)
        return found.f_bavail * found.f_frsize

    def fill(self, leave_bytes: int = 0) -> None:
        """Takes the free space, as another program would."""
        assert self.path.is_mount()
        with (self.path / "ballast").open("ab") as file:
            step = 1024 * MIB
            while step >= 4096:
                if leave_bytes and self.free_bytes() - step < leave_bytes:
                    step //= 2
                    continue
                try:
                    os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, step)
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                    step //= 2

    def use_up_inodes(self) -> None:
        assert self.path.is_mount()
        while count := os.statvfs(self.path).f_favail:
            (self.path / f"ballast-{count}-{os.urandom(4).hex()}").touch()

    def free_up(self) -> None:
        for path in self.path.glob("ballast*"):
            path.unlink()
        run("sync", "--file-system", self.path)


def mount_small_disk(path: Path, mebibytes: int) -> Disk:
    """Mounts ext4, or a tmpfs with the same limits if this machine cannot mount an image."""
    disk = Disk(path.with_suffix(".image"), path, "ext4", mebibytes)
    try:
        disk.mount()
    except CommandError as error:
        print(f"using tmpfs instead of ext4: {error}", flush=True)
        run("mount", "-t", "tmpfs", "-o", f"size={mebibytes}m,nr_inodes=512,mode=755", "tmpfs", path)
    return disk
