"""Three nodes in three racks, and requests whose bytes are known, for the tests of `cluster traffic` and `doctor`."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from confluent_kafka.admin import NewTopic

from support import raw, wire
from support.clusters import Cluster
from support.commands import json_of
from support.deadline import PATIENCE_S
from support.nodes import Node

RACKS = {1: "a", 2: "b", 3: "c"}
STAGED = {"chronik.staging.enable": "true"}
# A busy machine makes no object late, and a drawn budget none too large.
ROOMY = {"chronik.staging.timeout.ms": "5000", "chronik.memory.bytes": str(128 << 20)}
# It fills an object.
LARGE = 300_000


def start_in_racks(cluster: Cluster, url: Path | str, properties: dict[str, str] | None = None) -> Cluster:
    """A node keeps the settings that it has. An empty value takes one away."""
    if isinstance(url, Path):
        url.mkdir(exist_ok=True)
    for node in cluster.nodes:
        shared = {"broker.rack": RACKS[node.node_id], "chronik.staging.url": str(url)} | ROOMY | (properties or {})
        node.properties = {key: value for key, value in (shared | node.properties).items() if value}
    return cluster.start()


def create(cluster: Cluster, topic: str, config: dict[str, str] | None = None) -> None:
    """One partition that node 1 leads."""
    cluster.create(NewTopic(topic, 1, replica_assignment=[[1, 2, 3]], config=config or {}))
    cluster.wait_healed(topic)


def write(
    node: Node, topic: str, sizes: Sequence[int] = (LARGE,), client_id: str = "az=a", timeout_ms: int = raw.TIMEOUT_MS
) -> int:
    """Sends a batch with a value of each size, all before the first answer. Returns the bytes of the batches."""
    batches = [raw.record_batch(bytes(size)) for size in sizes]
    with wire.Connection(node.port, PATIENCE_S, node.host) as connection:
        for batch in batches:
            body = raw.produce_body(topic, {0: batch}, timeout_ms=timeout_ms)
            connection.sock.sendall(wire.request(wire.PRODUCE, raw.PRODUCE_VERSION, 1, body, client_id))
        assert {raw.produce_error(connection.receive()[1]) for _ in batches} == {0}
    return sum(map(len, batches))


def traffic(brokers: str, *words: str) -> dict[str | None, dict[str, Any]]:
    """The rows of `cluster traffic` by topic, without their zeros. The sum has no topic."""
    told = json_of(brokers, "cluster", "traffic", *words)
    rows = [*told["topics"], told["total"]]
    return {row["topic"]: {key: it for key, it in row.items() if it and key != "topic"} for row in rows}
