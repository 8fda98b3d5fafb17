"""Brokers to restore into."""

from collections.abc import Callable

import pytest

from support.harness import SMALL, Broker


@pytest.fixture
def started(start_broker) -> Callable[..., Broker]:
    """Makes a broker that runs, with these settings."""
    return lambda properties=None: start_broker(SMALL | (properties or {}))
