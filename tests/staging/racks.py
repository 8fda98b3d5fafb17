"""Nodes in three racks, on loopback or in a `Network`, and the bytes on their connections."""

import re
import subprocess
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka.admin import NewTopic

from staging.network import ADDRESSES, RACKS, REGION, Network
from support.clusters import Cluster
from support.harness import HOST, SMALL
from support.nodes import KINDS, Node
from support.producing import UNHEARD
from support.reading import assert_same
from support.serving import adopt_all, must_stop, scratch
from support.tools import require_tool

KEY = "chronik.staging.enable"
STAGED = {KEY: "true"}
SETTINGS = SMALL | {"transaction.state.log.num.partitions": "3", "group.initial.rebalance.delay.ms": "0"}
# For tests that count on a share of the bytes being staged. The smallest budget has room for few.
ROOMY = {"chronik.memory.bytes": str(256 << 20)}
# An object is worth its requests at half the rate.
PATIENT = {"chronik.staging.linger.ms": "400", "chronik.staging.timeout.ms": "3000"}
# Clients in a network need not name their racks.
BY_ADDRESS = {"chronik.rack.networks": ",".join(f"{rack}={ADDRESSES[rack]}/32" for rack in RACKS)}
# For nodes whose data is in memory.
QUICK_RETENTION = {"log.retention.check.interval.ms": "1000", "log.initial.task.delay.ms": "0"}
SHORT = {"segment.bytes": str(8 << 20), "retention.bytes": str(16 << 20), "file.delete.delay.ms": "0"}
SOCKET = re.compile(r"\S+:(\d+)\s+(\S+):(\d+)\s*\n(.*)")


class RackNode(Node):
    """Nodes 1 and 4 are in rack a, 2 and 5 in b, and 3 in c."""

    def __init__(self, root: Path, node_id: int, properties: dict[str, str], network: Network | None):
        self.rack, self.network = RACKS[(node_id - 1) % len(RACKS)], network
        self.host = ADDRESSES[self.rack] if network else HOST
        super().__init__(root, node_id, SETTINGS | properties | {"broker.rack": self.rack})
        self.ports = {self.port_of(kind): kind for kind in KINDS}
        self.variables["NO_PROXY"] = "*"

    def inside(self) -> AbstractContextManager[None]:
        return self.network.inside(self.rack) if self.network else nullcontext()

    def spawn(self) -> None:
        with self.inside():
            super().spawn()

    def connections(self) -> Counter[tuple[str, str]]:
        """The bytes of each that it has accepted, by listener and peer. In a network, only those of other racks."""
        with self.inside():
            listed = subprocess.check_output([require_tool("ss"), "-tinH", "state", "established"], text=True)
        near = (self.host, ADDRESSES[REGION]) if self.network else ()
        counts: Counter[tuple[str, str]] = Counter()
        for port, host, peer_port, details in SOCKET.findall(listed):
            if int(port) in self.ports and host not in near:
                both_ways = re.findall(r"bytes_(?:acked|received):(\d+)", details)
                counts[self.ports[int(port)], f"{host}:{peer_port}>{port}"] = sum(map(int, both_ways))
        return counts


class Racks(Cluster):
    nodes: list[RackNode]

    def inside(self, rack: str) -> AbstractContextManager[None]:
        return self.nodes[RACKS.index(rack)].inside()

    def client(self, rack: str) -> dict[str, Any]:
        """The settings of librdkafka for a client that names its rack."""
        return {"bootstrap.servers": self.bootstrap, "client.id": f"tests,az={rack}", "logger": UNHEARD}

    def create_on(self, topic: str, replicas: Sequence[Sequence[int]], config: dict[str, str] = STAGED) -> None:
        """With these replicas for each partition."""
        self.create(NewTopic(topic, len(replicas), replica_assignment=list(map(list, replicas)), config=config))
        self.wait_healed(topic)

    def stop_and_compare_all(self, *topics: str) -> None:
        """As `stop_and_compare`, for several topics, and for replicas on only some nodes."""
        states = {topic: self.wait_healed(topic) for topic in topics}
        self.stop()
        for topic, partitions in states.items():
            for index, partition in enumerate(partitions):
                expected, *others = (self.node(it).stored_batches(topic, index) for it in partition.replicas)
                assert expected, f"{topic} [{index}] is empty"
                for node_id, batches in zip(partition.replicas[1:], others):
                    assert_same(batches, expected, f"{topic} [{index}] on node {node_id}")

    @contextmanager
    def counting(self) -> Iterator[Counter[str]]:
        """Has the bytes at each kind of listener, when the block has ended. `wal` has replication and tunnels."""
        so_far = lambda: sum((node.connections() for node in self.nodes), Counter())
        before, counts = so_far(), Counter[str]()
        yield counts
        for (kind, _peer), count in (so_far() - before).items():
            counts[kind] += count

    @contextmanager
    def staging(self, size: int) -> Iterator[None]:
        """The block writes so many bytes. Without staging, the nodes would send each other twice as many, or more."""
        with self.counting() as carried:
            yield
        assert 0 < carried["wal"] < size / 2, f"the nodes have sent {carried['wal']} bytes for {size}"


def in_turn(partitions: int, ids: Sequence[int] = (1, 2, 3)) -> list[list[int]]:
    """Replicas for so many partitions, which these nodes lead in turn."""
    return [[*ids[it % len(ids) :], *ids[: it % len(ids)]] for it in range(partitions)]


def new_racks(
    request: pytest.FixtureRequest,
    properties: dict[str, str],
    network: Network | None = None,
    count: int = 3,
    root: Path | None = None,
) -> Racks:
    """Not started. Those that still run at the end must stop gracefully."""
    root = root or scratch(request)
    nodes = [RackNode(root / str(node_id), node_id, properties, network) for node_id in range(1, count + 1)]
    for node in nodes:
        node.peers = {other.node_id: dict(other.addresses) for other in nodes}
    racks = Racks(adopt_all(request, nodes))
    must_stop(request, racks)
    return racks
