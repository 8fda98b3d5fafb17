"""Nodes that start from Kafka's `server.properties` alone, as Chronik or as Apache Kafka."""

import subprocess
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from support import harness, kafka_tools, wire
from support.clusters import metadata
from support.deadline import PATIENCE_S
from support.harness import HOST, Broker, free_port, server_binary

BOTH, BROKER, CONTROLLER = "broker,controller", "broker", "controller"
VOTERS, BOOTSTRAP = "controller.quorum.voters", "controller.quorum.bootstrap.servers"
STANDALONE, INITIAL, LATER = "--standalone", "--initial-controllers", "--no-initial-controllers"
CLUSTER_ID = "4L6g3nShT-eMCtK--X86sw"


@dataclass(frozen=True)
class Layout:
    """Nodes count from 1."""

    roles: list[str]
    # The key that has the list, and the nodes on it.
    key: str
    listed: list[int]
    # What `kafka-storage format` is told for each node. Static voters need nothing.
    formats: list[str] = field(default_factory=list)


class KraftNode(Broker):
    """Runs the server that CHRONIK_PEER names."""

    ready_deadline_s = 240.0

    def __init__(self, root: Path, node_id: int, roles: str):
        super().__init__(root)
        self.node_id, self.roles = node_id, roles
        self.quorum_port = free_port()
        self.quorum = f"{HOST}:{self.quorum_port}"
        listeners = {BROKER: f"PLAINTEXT://{self.bootstrap}", CONTROLLER: f"CONTROLLER://{self.quorum}"}
        self.properties = {
            "node.id": str(node_id),
            "process.roles": roles,
            "listeners": ",".join(listeners[role] for role in roles.split(",")),
            "controller.listener.names": "CONTROLLER",
            "log.dirs": str(self.data_dir),
        }
        # For Kafka's format, or for Chronik's start.
        self.flags: list[str] = []

    def command(self) -> list[str]:
        path = self.root / "server.properties"
        own = {"chronik.journal.bytes": str(32 << 20), "metrics.listener": f"{HOST}:0"}
        keys = self.properties | ({} if harness.PEER == "kafka" else own)
        path.write_text("".join(f"{key}={value}\n" for key, value in keys.items()))
        if harness.PEER != "kafka":
            return [str(server_binary()), "start", "--config", str(path), *self.flags]
        formatting = kafka_tools.java_command("kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", path)
        # A file that the format refuses is refused by the start too.
        with self.log_path.open("ab") as log:
            subprocess.run([*formatting, *self.flags], stdout=log, stderr=log, timeout=self.ready_deadline_s)
        return kafka_tools.java_command("kafka.Kafka", path)

    def brokers(self) -> dict[int, str]:
        """The hosts in its Metadata, by node id."""
        with wire.Connection(self.port, PATIENCE_S) as connection:
            return metadata(connection, with_topics=False).brokers


MakeNodes = Callable[[Layout], list[KraftNode]]


def make_nodes(root: Path, layout: Layout) -> list[KraftNode]:
    nodes = [KraftNode(root / str(node_id), node_id, roles) for node_id, roles in enumerate(layout.roles, 1)]
    listed = [nodes[node_id - 1] for node_id in layout.listed]
    entries = [f"{one.node_id}@{one.quorum}" if layout.key == VOTERS else one.quorum for one in listed]
    initial = ",".join(f"{one.node_id}@{one.quorum}:{str(one.node_id) * 21}A" for one in listed)
    for node in nodes:
        node.properties[layout.key] = ",".join(entries)
    for node, how in zip(nodes, layout.formats):
        if harness.PEER == "kafka":
            node.flags = [how, initial] if how == INITIAL else [how]
        elif how == STANDALONE and len(listed) > 1:
            node.flags = ["--found"]
    return nodes
