"""Clusters of real processes."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from support.clusters import Cluster
from support.disks import HARSH, LoopDisk, make_disk
from support.nodes import Node, make_nodes
from support.serving import RUNNING, scratch

# A small journal is quick to prepare, and has checkpoints within a test.
PROPERTIES = {"chronik.journal.bytes": str(32 << 20)}
DISK_BYTES = 512 << 20


@pytest.fixture
def cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three nodes that are not started. Those that still run at the end of a passed test must stop gracefully."""
    running = request.config.stash[RUNNING]
    failed_before = request.session.testsfailed
    with scratch(request.session, tmp_path_factory, "cluster") as root:
        made = Cluster(make_nodes(root, PROPERTIES))
        running.extend(made.nodes)
        try:
            yield made
            if request.session.testsfailed == failed_before:
                made.stop()
        finally:
            made.kill9()
            for node in made.nodes:
                running.remove(node)


@pytest.fixture
def add_node(request: pytest.FixtureRequest, cluster: Cluster) -> Callable[[int, Node], Node]:
    """Makes one more node of the cluster, not started. It lists itself and one other node."""

    def add(node_id: int, known: Node) -> Node:
        node = Node(known.root.with_name(str(node_id)), node_id, known.properties)
        node.peers = {one.node_id: dict(one.addresses) for one in (known, node)}
        cluster.nodes.append(node)
        request.config.stash[RUNNING].append(node)
        return node

    return add


@pytest.fixture
def own_disk(cluster: Cluster) -> Iterator[Callable[[Node], LoopDisk]]:
    """Gives a node that has not started yet a filesystem of its own."""
    with ExitStack() as disks:

        def give(node: Node) -> LoopDisk:
            disk = make_disk(node.root, DISK_BYTES, HARSH)
            disks.callback(disk.remove)
            node.data_dir = disk.path / "data"
            return disk

        yield give
        cluster.kill9()
