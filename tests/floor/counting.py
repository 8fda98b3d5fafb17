"""What a request costs the server, counted by callgrind, which varies far less than time does.

A server is run twice, with few and with many records; the difference is what the records between cost, without the
start.
"""

import re
from dataclasses import dataclass
from pathlib import Path

from bench_tool.benching import OK, bench
from support.harness import ChronikBroker

# How every allocation of a Rust program reaches the allocator.
ALLOCATIONS = re.compile(r"mi_w?(malloc|zalloc|realloc)(_aligned|_small)?$")
NAME = re.compile(r"c?fn=\((\d+)\)(?: (.+))?")
DEADLINE_S = 60.0


@dataclass(frozen=True)
class Counts:
    """Instructions outside the kernel, and calls of the allocator."""

    instructions: float
    allocations: float

    def between(self, fewer: Counts, records: int) -> Counts:
        """Of each record by which two runs differ."""
        return Counts(
            (self.instructions - fewer.instructions) / records, (self.allocations - fewer.allocations) / records
        )


class CountedBroker(ChronikBroker):
    """A server whose instructions are counted."""

    ready_deadline_s = DEADLINE_S

    def __init__(self, root: Path, server: Path):
        super().__init__(root)
        self.server = server

    @property
    def profile(self) -> Path:
        return self.root / "callgrind.out"

    def command(self) -> list[str]:
        _, *arguments = super().command()
        return ["valgrind", "--tool=callgrind", f"--callgrind-out-file={self.profile}", str(self.server), *arguments]


def per_record(root: Path, server: Path, few: int, many: int, *load: str | int) -> Counts:
    """What one record of this load costs this server."""
    return counted(root / "many", server, many, *load).between(counted(root / "few", server, few, *load), many - few)


def counted(root: Path, server: Path, records: int, *load: str | int) -> Counts:
    """What a server does from its start to its end, with so many records in between."""
    broker = CountedBroker(root, server)
    broker.start()
    try:
        arguments = ["--driver", "native", "--create-topic", "--warmup", 0, "--message-count", records]
        bench("-b", broker.bootstrap, *arguments, *load).expect(OK)
        broker.stop()
    finally:
        if broker.process is not None:
            broker.kill9()
    return read(broker.profile.read_text())


def read(profile: str) -> Counts:
    """Adds up a profile of callgrind.

    Its functions have their names once and numbers from then on; `calls=` follows the function that is called.
    """
    names: dict[str, str] = {}
    instructions, allocations, called = 0, 0, ""
    for line in profile.splitlines():
        if found := NAME.match(line):
            number, name = found.groups()
            names.setdefault(number, name or "")
            called = names[number]
        elif line.startswith("calls=") and ALLOCATIONS.match(called):
            allocations += int(line.removeprefix("calls=").split()[0])
        elif line.startswith("totals:"):
            instructions = int(line.removeprefix("totals:"))
    assert instructions and allocations, "not a profile of a server"
    return Counts(instructions, allocations)
