"""One broker with a REST port and a registry port for each file."""

from typing import NamedTuple

import pytest

from rest.proxies import SMALL, Proxy, open_port
from schemas.registries import Registry
from support.harness import ChronikBroker
from support.serving import scratch, serve


class Site(NamedTuple):
    broker: ChronikBroker
    proxy: Proxy
    registry: Registry


@pytest.fixture(scope="module")
def site(request: pytest.FixtureRequest) -> Site:
    broker = ChronikBroker(scratch(request), dict(SMALL))
    made = Site(broker, open_port(broker), Registry(broker))
    serve(request, broker)
    return made


@pytest.fixture
def proxy(site: Site) -> Proxy:
    return site.proxy


@pytest.fixture
def bootstrap(site: Site) -> str:
    return site.broker.bootstrap
