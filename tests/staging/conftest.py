"""Networks and buckets that the tests of a file share."""

import pytest

from staging.network import Network, own_network
from support.serving import enter


@pytest.fixture(scope="module")
def network(request: pytest.FixtureRequest) -> Network:
    """All tests of the file run in it, from the first that asks."""
    return enter(request, own_network())
