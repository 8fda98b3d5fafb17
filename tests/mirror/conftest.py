"""The two sides of a mirror."""

import pytest

from mirror.mirrors import QUICK_KAFKA
from support.harness import SMALL, Broker, ChronikBroker, KafkaBroker
from support.serving import scratch, serve


@pytest.fixture(scope="module")
def kafka(request: pytest.FixtureRequest) -> Broker:
    """Apache Kafka, once for a file. The file's `kafka_settings` gives it further settings, from the broker."""
    broker = KafkaBroker(scratch(request), QUICK_KAFKA)
    broker.properties |= getattr(request.module, "kafka_settings", lambda _: {})(broker)
    return serve(request, broker)


@pytest.fixture
def target(start_broker) -> ChronikBroker:
    """An empty server that runs."""
    return start_broker(SMALL)
