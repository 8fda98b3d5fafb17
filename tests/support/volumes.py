"""Filesystems with the limits of a cloud's volume, which `chronik-race` keeps in memory (tools/race/src/volume.rs)."""

import contextlib
import os
import signal
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import pytest

from support.harness import Broker, program

SECTOR_BYTES = 512
# Of /sys/block/*/stat.
SECTORS_WRITTEN_FIELD = 6


class Volume(NamedTuple):
    path: Path
    keeper: subprocess.Popen[str]
    stat: Path

    def written_bytes(self) -> int:
        """Up to now. Only differences have a meaning."""
        return int(self.stat.read_text().split()[SECTORS_WRITTEN_FIELD]) * SECTOR_BYTES

    @contextlib.contextmanager
    def hanging(self) -> Iterator[None]:
        """The device answers nothing until the end of the block, also no read."""
        self.keeper.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.keeper.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def volume(path: Path, mb_per_s: int, mib: int = 1024) -> Iterator[Volume]:
    """Mounted at `path` until the end of the block, or a skip that says what is missing."""
    if os.geteuid() != 0 or not Path("/dev/fuse").exists():
        pytest.skip("NOT TESTED: a volume with limits needs root and FUSE")
    path.mkdir(parents=True)
    limits = [f"--volume-bytes-per-s={mb_per_s * 1_000_000}", f"--volume-mib={mib}"]
    command = [str(program("chronik-race")), f"--keep-volume={path}", *limits]
    # It unmounts when its input ends.
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, process_group=0) as keeper:
        assert keeper.stdin is not None
        assert keeper.stdout is not None
        try:
            stat = keeper.stdout.readline().strip()
            assert stat, f"no volume can be made at {path}"
            yield Volume(path, keeper, Path(stat))
        finally:
            keeper.stdin.close()


@contextlib.contextmanager
def on_volumes(brokers: Sequence[Broker], mb_per_s: int, mib: int = 1024) -> Iterator[list[Volume]]:
    """Gives each broker a volume for its data. Those that still run at the end of the block are killed."""
    with contextlib.ExitStack() as stack:
        volumes = [stack.enter_context(volume(broker.root / "volume", mb_per_s, mib)) for broker in brokers]
        for broker, own in zip(brokers, volumes, strict=True):
            broker.data_dir = own.path / "data"
        try:
            yield volumes
        finally:
            for broker in brokers:
                if broker.process is not None:
                    broker.kill9()
