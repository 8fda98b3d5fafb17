"""Fixtures of the group suites."""

import pytest

from support import harness
from support.harness import Broker
from support.serving import scratch, serve


@pytest.fixture(scope="module")
def eager_broker(request: pytest.FixtureRequest) -> Broker:
    """One ready broker per test file whose groups do not wait for more members when the first one joins."""
    return serve(request, harness.make_broker(scratch(request), properties={"group.initial.rebalance.delay.ms": "0"}))
