"""Nodes of one cluster on this machine, each started from a cluster file of its own."""

from pathlib import Path

from clients.harness import ChronikBroker, free_port, server_binary

HOST = "127.0.0.1"
KINDS = ("kafka", "wal", "raft")


class Node(ChronikBroker):
    """`chronik-server start --config node.toml`. It serves once more than half of its cluster is there."""

    def __init__(self, root: Path, node_id: int):
        super().__init__(root)
        self.node_id = node_id
        self.addresses = {kind: f"{HOST}:{free_port()}" for kind in KINDS} | {"kafka": self.bootstrap}
        self.config_path = root / "node.toml"

    def command(self) -> list[str]:
        return [str(server_binary()), "start", "--config", str(self.config_path)]

    def configure(self, nodes: list["Node"]) -> None:
        """Writes the cluster file, as docs/operating.md has it."""
        lines = [f"node_id = {self.node_id}", f"replication_factor = {len(nodes)}", "min_insync_replicas = 2"]
        lines += [f'data_dir = "{self.data_dir}"', "[bind]", *self._listed(), f'metrics = "{HOST}:{self.metrics_port}"']
        lines += ["[advertise]", *self._listed()]
        for node in nodes:
            lines += ["[[peers]]", f"id = {node.node_id}", *node._listed()]
        self.config_path.write_text("\n".join(lines) + "\n")

    def _listed(self) -> list[str]:
        return [f'{kind} = "{address}"' for kind, address in self.addresses.items()]


def make_nodes(root: Path, count: int) -> list[Node]:
    """Nodes that know each other, with empty data directories, not started."""
    nodes = [Node(root / str(node_id), node_id) for node_id in range(1, count + 1)]
    for node in nodes:
        node.configure(nodes)
    return nodes
