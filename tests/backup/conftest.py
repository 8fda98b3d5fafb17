"""Brokers to restore into."""

from collections.abc import Callable

import pytest

from backup.backups import SMALL
from support.harness import Broker


@pytest.fixture
def started(new_broker) -> Callable[..., Broker]:
    """Makes a broker that runs, with these settings."""

    def start(properties: dict[str, str] | None = None) -> Broker:
        broker = new_broker(properties=SMALL | (properties or {}))
        broker.start()
        return broker

    return start
