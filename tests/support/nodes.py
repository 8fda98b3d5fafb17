"""Nodes of one cluster on this machine, each started from a cluster file of its own."""

import json
from pathlib import Path

from support.batches import split
from support.commands import output_of
from support.deadline import PATIENCE_S
from support.harness import ChronikBroker, free_port, server_binary
from support.metrics import scrape

KINDS = ("kafka", "wal", "raft")
# A preferred leader that is in sync again leads within a second, not within five minutes.
QUICK_RETURN = {"leader.imbalance.check.interval.seconds": "1"}
# What a creation ends with when the controller changes under it.
LEFT_OPEN = ("REQUEST_TIMED_OUT", "NOT_CONTROLLER", "TOPIC_ALREADY_EXISTS")


class Node(ChronikBroker):
    """`chronik-server start --config node.toml`. It serves once more than half of its cluster is there."""

    ready_deadline_s = PATIENCE_S

    def __init__(self, root: Path, node_id: int, properties: dict[str, str] | None = None):
        super().__init__(root, QUICK_RETURN | (properties or {}))
        self.node_id = node_id
        self.addresses = {kind: f"{self.host}:{free_port()}" for kind in KINDS} | {"kafka": self.bootstrap}
        # Where the others are told to connect, if that is elsewhere.
        self.advertised: dict[str, str] = {}
        # What [[peers]] lists, by node id.
        self.peers: dict[int, dict[str, str]] = {}

    def command(self) -> list[str]:
        lines = [f"node_id = {self.node_id}", "replication_factor = 3", "min_insync_replicas = 2"]
        lines += [f'data_dir = "{self.data_dir}"', "[config]", *toml_lines(self.properties)]
        lines += ["[bind]", *toml_lines(self.addresses), f'metrics = "{self.host}:{self.metrics_port}"']
        lines += ["[advertise]", *toml_lines(self.addresses | self.advertised)]
        for node_id, addresses in self.peers.items():
            lines += ["[[peers]]", f"id = {node_id}", *toml_lines(addresses)]
        path = self.root / "node.toml"
        path.write_text("\n".join(lines) + "\n")
        return [str(server_binary()), "start", "--config", str(path), *self.extra_args]

    def port_of(self, kind: str) -> int:
        return int(self.addresses[kind].rpartition(":")[2])

    def is_controller(self) -> bool:
        return scrape(self)["kafka_controller_kafkacontroller_activecontrollercount"] == 1

    def run(self, *arguments: str, records: list[str] | None = None) -> list[str]:
        """Lines that a client command prints, with this node as the only one that it knows."""
        given = None if records is None else "".join(f"{record}\n" for record in records)
        return output_of(self.bootstrap, *arguments, input=given, timeout_s=PATIENCE_S).splitlines()

    def create_topic(self, *arguments: str) -> None:
        """`topic create`, again where an election leaves open whether the topic was created."""
        try:
            self.run("topic", "create", *arguments)
        except AssertionError as error:
            if not any(code in str(error) for code in LEFT_OPEN):
                raise
            self.run("topic", "create", *arguments, "--if-not-exists")

    def stored_batches(self, topic: str, partition: int) -> list[bytes]:
        """What the segments of a replica hold. That is everything after a graceful stop."""
        (folder,) = (self.data_dir / "topics").glob(f"{topic}-{partition}.*")
        stored = b"".join(path.read_bytes() for path in sorted(folder.glob("*.log")))
        batches = split(stored)
        assert sum(map(len, batches)) == len(stored), f"{folder} ends within a batch"
        return batches


def toml_lines(values: dict[str, str]) -> list[str]:
    return [f"{json.dumps(key) if '.' in key else key} = {json.dumps(str(value))}" for key, value in values.items()]


def make_nodes(root: Path, properties: dict[str, str] | None = None, count: int = 3) -> list[Node]:
    """Nodes that know each other, with empty data directories, not started."""
    nodes = [Node(root / str(node_id), node_id, properties) for node_id in range(1, count + 1)]
    for node in nodes:
        node.peers = {other.node_id: dict(other.addresses) for other in nodes}
    return nodes
