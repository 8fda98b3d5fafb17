"""Nodes with TLS on every port."""

from pathlib import Path

from security.certificates import Authority, Certificate
from security.encrypted import PATIENCE_S, replace
from support.deadline import wait_until
from support.harness import SMALL_JOURNAL, free_port
from support.nodes import Node, make_nodes


class EncryptedNode:
    """A node of a cluster file, with a key store that can be replaced."""

    def __init__(self, node: Node, ca: Authority):
        self.node, self.ca, self.store = node, ca, node.root / "tls" / "own.pem"
        self.store.parent.mkdir()
        self.ports = {kind: node.port_of(kind) for kind in ("kafka", "wal", "raft")}
        self.ports |= {"metrics": node.metrics_port, "search": free_port()}
        node.properties |= {"ssl.keystore.location": str(self.store), "ssl.truststore.location": ca.path}
        node.properties["listener.security.protocol.map"] = "PLAINTEXT:SSL,METRICS:SSL"
        node.properties["search.listener"] = f"127.0.0.1:{self.ports['search']}"
        self.install(self.issue())

    def issue(self, **options) -> Certificate:
        return self.ca.server(f"/CN=node-{self.node.node_id}", **options)

    def install(self, certificate: Certificate) -> None:
        replace(self.store, certificate.pem.read_bytes())


def make_encrypted_nodes(root: Path, ca: Authority, count: int = 3) -> list[EncryptedNode]:
    """Not started."""
    return [EncryptedNode(node, ca) for node in make_nodes(root, SMALL_JOURNAL, count)]


def start(nodes: list[EncryptedNode]) -> None:
    def starts() -> list[int]:
        return [one.node.stderr().count("Kafka Server started") for one in nodes]

    expected = [count + 1 for count in starts()]
    for one in nodes:
        one.node.spawn()
    wait_until("the nodes to serve", PATIENCE_S, lambda: starts() == expected)
