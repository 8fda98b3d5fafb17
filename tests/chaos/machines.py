"""Nodes with a network and a disk of their own. This process is the router between them, and has the clients."""

import contextlib
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

from support.clocks import make_adjustable
from support.disks import HARSH, LoopDisk
from support.harness import die_with_parent
from support.nodes import Node

DISK_BYTES = 2 << 30
PROPERTIES = {
    "chronik.journal.bytes": str(32 << 20),
    "replica.lag.time.max.ms": "5000",
    "log.retention.check.interval.ms": "1000",
    "offsets.topic.num.partitions": "3",
    "group.initial.rebalance.delay.ms": "0",
}


class Machine(Node):
    """Node N at 10.77.N.2, behind the router's 10.77.N.1."""

    def __init__(self, root: Path, node_id: int):
        self.host = f"10.77.{node_id}.2"
        super().__init__(root, node_id, PROPERTIES)
        self.router = f"10.77.{node_id}.1"
        self.device = f"node{node_id}"
        self.disk = LoopDisk(root, DISK_BYTES, HARSH)
        assert self.disk.mount(), "a loop mount is not permitted here"
        self.data_dir = self.disk.path / "data"
        make_adjustable(self)
        # Keeps the namespace while the server is down. Its line says that the namespace is there.
        keeper = ["unshare", "--net", "sh", "-c", "echo; exec sleep infinity"]
        self._keeper = subprocess.Popen(keeper, stdout=subprocess.PIPE, preexec_fn=die_with_parent)
        self._keeper.stdout.readline()
        self._inside = f"nsenter --net --target {self._keeper.pid}"
        run(f"ip link add name {self.device} up type veth peer name eth0 netns {self._keeper.pid}")
        run(f"ip address add {self.router}/24 dev {self.device}")
        for change in ("link set lo up", "link set eth0 up", f"address add {self.host}/24 dev eth0"):
            run(f"{self._inside} ip {change}")
        run(f"{self._inside} ip route add default via {self.router}")

    def command(self) -> list[str]:
        return [*self._inside.split(), *super().command()]


def make_machines(root: Path) -> list[Machine]:
    """Three nodes that know each other, not started."""
    assert len(run("ip -oneline link show up").splitlines()) == 0, "the network namespace is not a new one"
    run("ip link set lo up")
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    machines = [Machine(root / str(node_id), node_id) for node_id in (1, 2, 3)]
    for machine in machines:
        machine.peers = {other.node_id: dict(other.addresses) for other in machines}
    return machines


@contextlib.contextmanager
def dropping(routes: Iterable[tuple[Machine, Machine]], kind: str | None = None) -> Iterator[None]:
    """The router silently drops packets from the first node of each pair to the second, or to one listener of it."""
    port = lambda target: f"ipproto tcp dport {target.port_of(kind)}" if kind else ""
    rules = [f"from {source.host} to {target.host} {port(target)} blackhole" for source, target in routes]
    for rule in rules:
        run(f"ip rule add {rule}")
    yield
    for rule in rules:
        run(f"ip rule delete {rule}")


@contextlib.contextmanager
def narrowed(machine: Machine, bucket: str) -> Iterator[None]:
    """All packets to the node, those of clients too, pass this token bucket of `tc`."""
    run(f"tc qdisc add dev {machine.device} root tbf {bucket}")
    yield
    run(f"tc qdisc delete dev {machine.device} root")


def run(command: str) -> str:
    return subprocess.run(command.split(), check=True, stdout=subprocess.PIPE, text=True).stdout
