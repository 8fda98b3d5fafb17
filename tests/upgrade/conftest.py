"""Three nodes, as the tests of the cluster have them, and the server of the old release."""

import filecmp
from pathlib import Path

import pytest

from clients.harness import server_binary
from cluster.conftest import add_node, cluster
from tiers.tools import released_server_path

__all__ = ["add_node", "cluster"]


@pytest.fixture
def old() -> Path:
    """The server of the old release, which knows only level 0."""
    path = released_server_path()
    if not path.is_file():
        pytest.skip(f"NOT TESTED: {path} is missing; tests/run --long upgrade builds it")
    assert not filecmp.cmp(path, server_binary(), shallow=False), "the old server is the one under test"
    return path
