"""Brokers with a bucket."""

import os
from collections.abc import Callable, Iterator

import pytest

from remote.fake_s3 import FakeS3
from remote.remotes import with_bucket
from support.harness import Broker
from support.web import serving_http


@pytest.fixture(autouse=True)
def _no_settings_of_this_machine(monkeypatch):
    for name in [name for name in os.environ if name.startswith(("AWS_", "CHRONIK_REMOTE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("NO_PROXY", "*")


@pytest.fixture
def started(start_broker) -> Callable[..., Broker]:
    """Makes a broker that runs, with this bucket and these further settings."""
    return lambda url, properties=None: start_broker(with_bucket(url) | (properties or {}))


@pytest.fixture
def store(_no_settings_of_this_machine, monkeypatch) -> Iterator[FakeS3]:
    """The S3 server that the environment of nodes and commands names."""
    with serving_http(FakeS3()) as made:
        for name, value in made.environment().items():
            monkeypatch.setenv(name, value)
        yield made
        made.has_ended.set()
