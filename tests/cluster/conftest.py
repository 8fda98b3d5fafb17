"""Disks of their own for the nodes of a cluster."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from support.clusters import Cluster
from support.disks import HARSH, LoopDisk, make_disk
from support.nodes import Node

DISK_BYTES = 512 << 20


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
