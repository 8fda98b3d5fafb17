"""Brokers with a bucket."""

import os
from collections.abc import Callable
from pathlib import Path

import pytest
from remotes import with_bucket

from clients.harness import Broker


@pytest.fixture(autouse=True)
def _no_settings_of_this_machine(monkeypatch):
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("NO_PROXY", "*")


@pytest.fixture
def started(new_broker) -> Callable[..., Broker]:
    """Makes a broker that runs, with this bucket and these further settings."""

    def start(url: str | Path, properties: dict[str, str] | None = None) -> Broker:
        broker = new_broker(properties=with_bucket(url) | (properties or {}))
        broker.start()
        return broker

    return start
