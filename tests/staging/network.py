"""A network namespace for each rack, with a link between each two. The kernel counts what passes these links.

The test has a namespace too, with the bucket, and a link of its own to each rack. That does not count, as a region's
traffic to its bucket is free.
"""

import os
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from itertools import combinations
from pathlib import Path
from typing import NamedTuple

import pytest

from support.tools import require_tool

RACKS = ("a", "b", "c")
REGION = "region"
ADDRESSES = {name: f"10.77.{number}.1" for number, name in enumerate((REGION, *RACKS))}
# Of Ethernet, IP, and TCP with timestamps.
PACKET_HEADER_BYTES = 66
OWN = Path("/proc/thread-self/ns/net")


class Carried(NamedTuple):
    """A packet can have 64 KiB, since these links do not divide it."""

    payload_bytes: int
    packets: int


class Network:
    def __init__(self, stack: ExitStack):
        self._spaces: dict[str, int] = {}
        for name in (*RACKS, REGION):
            os.unshare(os.CLONE_NEWNET)
            self._spaces[name] = os.open(OWN, os.O_RDONLY)
            stack.callback(os.close, self._spaces[name])
            self.ip(name, "link set lo up", f"address add {ADDRESSES[name]} dev lo")
        for one, other in combinations(self._spaces, 2):
            space = f"/proc/{os.getpid()}/fd/{self._spaces[other]}"
            self.ip(one, f"link add name to-{other} type veth peer name to-{one} netns {space}")
            for near, far in ((one, other), (other, one)):
                route = f"route add {ADDRESSES[far]} dev to-{far} src {ADDRESSES[near]}"
                self.ip(near, f"link set to-{far} addrgenmode none", f"link set to-{far} up", route)

    @contextmanager
    def inside(self, rack: str) -> Iterator[None]:
        """The sockets, threads and processes that this thread makes meanwhile stay in the rack."""
        with _returning():
            os.setns(self._spaces[rack], os.CLONE_NEWNET)
            yield

    def carried(self) -> Carried:
        """Between racks so far, in both directions."""
        sent, packets = 0, 0
        for rack in RACKS:
            with self.inside(rack):
                devices = Path("/proc/thread-self/net/dev").read_text()
            for name, *counts in map(str.split, devices.splitlines()):
                if name in (f"to-{it}:" for it in RACKS):
                    sent, packets = sent + int(counts[8]), packets + int(counts[9])
        return Carried(sent - packets * PACKET_HEADER_BYTES, packets)

    @contextmanager
    def dropping(self, rack: str, ports: Iterable[int]) -> Iterator[None]:
        """The rack's packets from and to these ports get lost."""
        rules = [f"ipproto tcp {end} {port} blackhole" for port in ports for end in ("sport", "dport")]
        self.ip(rack, *(f"rule add {it}" for it in rules))
        try:
            yield
        finally:
            self.ip(rack, *(f"rule delete {it}" for it in rules))

    def ip(self, rack: str, *commands: str) -> None:
        with self.inside(rack):
            subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


@contextmanager
def own_network() -> Iterator[Network]:
    """This thread is in the region until the end of the block."""
    probe = f"{require_tool('ip')} link add name one type veth peer name two && ip rule add from 10.77.1.1 blackhole"
    if subprocess.run(["unshare", "--net", "sh", "-c", probe]).returncode:
        pytest.skip("NOT TESTED: racks need network namespaces with veth and routing rules")
    with _returning(), ExitStack() as stack:
        yield Network(stack)


@contextmanager
def _returning() -> Iterator[None]:
    with OWN.open() as former:
        try:
            yield
        finally:
            os.setns(former, os.CLONE_NEWNET)
