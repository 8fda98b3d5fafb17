"""A small filesystem of its own in a file: one that can be full, and whose power can be cut.

Mounting it needs root and a loop device; elsewhere a test that asks for it is skipped and says so.
"""

import contextlib
import ctypes
import os
import random
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from support.deadline import Deadline
from support.harness import Broker, ChronikBroker
from support.proc import of_threads

STILL_DEADLINE_S = 20.0
# Of /sys/block/*/stat: writes that were completed, and requests of any kind that are under way.
WRITES_FIELD, UNDER_WAY_FIELD, DISCARDS_FIELD = 4, 8, 11
SYNC_FILE_RANGE_WRITE_AND_WAIT = 7

# Nothing becomes durable by itself while a test lasts: neither every few seconds, nor when a new file takes the place
# of an old one.
HARSH = "commit=300,noauto_da_alloc"
FORMAT_OPTIONS = {"ext4": ["-m", "0"], "xfs": [], "btrfs": []}

_libc = ctypes.CDLL(None, use_errno=True)


class LoopDisk:
    """A filesystem in an image file, mounted at `path`."""

    def __init__(self, folder: Path, size: int, options: str = "defaults", kind: str = "ext4"):
        self.path = folder / "mnt"
        self.kind = kind
        self._folder = folder
        self._options = options
        self._number = 0
        self.path.mkdir()
        with self.image.open("wb") as file:
            file.truncate(size)
        subprocess.run([f"mkfs.{kind}", "-q", *FORMAT_OPTIONS[kind], str(self.image)], check=True)

    @property
    def image(self) -> Path:
        return self._folder / f"disk-{self._number}.img"

    def mount(self) -> bool:
        """Whether it is mounted now."""
        command = ["mount", "-o", f"loop,{self._options}", str(self.image), str(self.path)]
        return subprocess.run(command).returncode == 0

    def unmount(self) -> None:
        subprocess.run(["umount", str(self.path)], check=True)

    def remove(self) -> None:
        """Unmounts it where it is mounted, and deletes the image."""
        if self.path.is_mount():
            self.unmount()
        self.image.unlink()

    def broker(self, root: Path, properties: dict[str, str]) -> Broker:
        """A broker whose data is here, while its output is in `root`."""
        broker = ChronikBroker(root, properties)
        broker.data_dir = self.path / "data"
        return broker

    def copy(self) -> Path:
        """What the disk holds at this moment, without anything that is only in memory.

        Whoever writes must stand still. The kernel may still write by itself: a copy during which the device wrote
        anything is no moment of this disk, and is made again.
        """
        target = self._folder / f"disk-{self._number + 1}.img"
        deadline = Deadline(STILL_DEADLINE_S)
        while True:
            deadline.check("the disk to stand still")
            before = self._activity()
            subprocess.run(["cp", "--sparse=always", str(self.image), str(target)], check=True)
            if before is not None and before == self._activity():
                return target

    def restore(self, copy: Path) -> None:
        """Comes up again, unmounted before, with what the copy holds."""
        self.image.unlink()
        self._number += 1
        assert copy == self.image
        assert self.mount(), "the copy can not be mounted"

    def check(self) -> None:
        """The unmounted filesystem is sound."""
        checked = subprocess.run(["e2fsck", "-fn", str(self.image)], capture_output=True, text=True)
        assert checked.returncode == 0, checked.stdout

    def report_error(self) -> None:
        """ext4 acts as if it had found itself damaged."""
        Path(f"/sys/fs/ext4/{self._device()}/trigger_fs_error").write_text("a test asks for it")

    def _device(self) -> str:
        """Such as "loop0". The number that btrfs gives its files is that of no device."""
        mounts = (line.split() for line in Path("/proc/self/mounts").read_text().splitlines())
        return next(Path(device).name for device, path, *_ in mounts if path == str(self.path))

    def _activity(self) -> tuple[str, str] | None:
        """How much the device has written, or None while it is at work."""
        fields = Path(f"/sys/block/{self._device()}/stat").read_text().split()
        return None if fields[UNDER_WAY_FIELD] != "0" else (fields[WRITES_FIELD], fields[DISCARDS_FIELD])


def make_disk(folder: Path, size: int, options: str = "defaults", kind: str = "ext4") -> LoopDisk:
    """A mounted disk, or a skip that says what is missing."""
    if os.geteuid() != 0 or not shutil.which(f"mkfs.{kind}"):
        pytest.skip(f"NOT TESTED: a disk of its own needs root and mkfs.{kind}")
    disk = LoopDisk(folder, size, options, kind)
    if not disk.mount():
        disk.remove()
        pytest.skip("NOT TESTED: a disk of its own needs a loop mount, which is not permitted here")
    return disk


@contextlib.contextmanager
def broker_on(disk: LoopDisk, root: Path, properties: dict[str, str]) -> Iterator[Broker]:
    """A broker that has ended, one way or the other, before the disk is removed."""
    broker = disk.broker(root, properties)
    try:
        yield broker
    finally:
        if broker.process is not None:
            broker.kill9()
        disk.remove()


@contextlib.contextmanager
def frozen(disk: LoopDisk) -> Iterator[None]:
    """Every write to the disk hangs until the end of the block. Not even SIGKILL ends a process that waits for one."""
    subprocess.run(["fsfreeze", "--freeze", disk.path], check=True)
    try:
        yield
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", disk.path], check=True)


def drop_from_cache(folder: Path, pattern: str = "**/*.log") -> None:
    """The next reads of these files go to the disk."""
    for path in folder.glob(pattern):
        with path.open("rb") as file:
            os.fdatasync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def fill_up(disk: Path) -> None:
    """Takes every block of a small filesystem, with files in `ballast`."""
    (disk / "ballast").mkdir(exist_ok=True)
    # Blocks that were just released become free by a sync.
    for _round in range(2):
        with (disk / "ballast" / "file").open("ab") as file:
            size = 1 << 28
            while size >= 1 << 10:
                try:
                    os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, size)
                except OSError:
                    size //= 2
            _libc.syncfs(file.fileno())


def write_back_some(folder: Path, chance: random.Random) -> None:
    """Does what a kernel may do at any time: writes some of what is only in memory, in any order.

    Of each file nothing, a stretch of its pages without its size, or all of it.
    """
    files = [path for path in folder.rglob("*") if path.is_file()]
    chance.shuffle(files)
    choices: list[Callable[[int, int], object]] = [_leave, _write_stretch(chance), lambda fd, _size: os.fdatasync(fd)]
    for path in files:
        # Files come and go meanwhile.
        with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
            chance.choice(choices)(file.fileno(), os.fstat(file.fileno()).st_size)


def stand_still(broker: Broker) -> None:
    """SIGSTOP, and every thread has stopped: none is inside a write any more."""
    broker.running_process.send_signal(signal.SIGSTOP)
    deadline = Deadline(STILL_DEADLINE_S)
    while not all(_stopped(stat) for stat in of_threads(broker.pid, "stat").values()):
        deadline.check("all threads to stop")
        time.sleep(0)


def cut_power(disk: LoopDisk, broker: Broker) -> None:
    """The server is gone, and everything that was only in memory."""
    stand_still(broker)
    copy = disk.copy()
    broker.kill9()
    disk.unmount()
    disk.restore(copy)


def _stopped(stat: str) -> bool:
    return stat.rpartition(")")[2].split()[0] == "T"


def _leave(_fd: int, _size: int) -> None:
    """Stays in memory."""


def _write_stretch(chance: random.Random) -> Callable[[int, int], object]:
    def write(fd: int, size: int) -> None:
        start = chance.randint(0, size)
        length = chance.randint(1, max(1, size - start))
        _libc.sync_file_range(
            fd, ctypes.c_long(start), ctypes.c_long(length), ctypes.c_uint(SYNC_FILE_RANGE_WRITE_AND_WAIT)
        )

    return write
