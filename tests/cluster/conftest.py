"""Clusters of real processes."""

from collections.abc import Iterator

import pytest

from clients.serving import RUNNING, scratch
from nodes import Node, make_nodes

NODES = 3


@pytest.fixture
def nodes(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    """Three nodes of one cluster that are not started. Those that still run at the end must stop gracefully."""
    running = request.config.stash[RUNNING]
    with scratch(request.session, tmp_path_factory, "cluster") as root:
        made = make_nodes(root, NODES)
        running.extend(made)
        try:
            yield made
            for node in made:
                node.close()
        finally:
            for node in made:
                running.remove(node)
                if node.process is not None:
                    node.kill9()
