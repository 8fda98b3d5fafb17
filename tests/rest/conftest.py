"""One broker with a REST port and a registry port for each file, and the three nodes of the cluster's tests."""

from collections.abc import Iterator
from typing import NamedTuple

import pytest

from cluster.conftest import cluster
from rest.proxies import SMALL, Proxy, open_port
from schemas.registries import Registry
from support.harness import ChronikBroker
from support.serving import scratch, serve

__all__ = ["cluster"]


class Site(NamedTuple):
    broker: ChronikBroker
    proxy: Proxy
    registry: Registry


@pytest.fixture(scope="module")
def site(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with scratch(request.session, tmp_path_factory, "rest") as root:
        broker = ChronikBroker(root, dict(SMALL))
        made = Site(broker, open_port(broker), Registry(broker))
        for _ in serve(request.config, broker):
            yield made


@pytest.fixture
def proxy(site: Site) -> Proxy:
    return site.proxy


@pytest.fixture
def bootstrap(site: Site) -> str:
    return site.broker.bootstrap
