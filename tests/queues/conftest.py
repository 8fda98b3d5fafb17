"""One node and three, of Chronik or of the Apache Kafka that CHRONIK_PEER names."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from cluster.conftest import PROPERTIES, cluster
from support import harness
from support.clusters import Cluster
from support.kafka_nodes import make_kafka_nodes
from support.nodes import make_nodes
from support.serving import RUNNING, scratch

__all__ = ["cluster"]

# Lets a test choose locks of a second and a window of 100 records, and spares it Kafka's waits for an assignment.
QUICK = {
    "group.share.min.record.lock.duration.ms": "1000",
    "group.share.min.heartbeat.interval.ms": "100",
    "group.share.heartbeat.interval.ms": "300",
    "group.share.assignment.interval.ms": "0",
    "offsets.topic.num.partitions": "3",
    "share.coordinator.state.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "1",
}


@contextmanager
def started(request: pytest.FixtureRequest, factory: pytest.TempPathFactory, count: int) -> Iterator[Cluster]:
    running, failed_before = request.config.stash[RUNNING], request.session.testsfailed
    is_kafka = harness.PEER == "kafka"
    with scratch(request.session, factory, "queues") as root:
        if count == 1:
            made = Cluster([harness.make_broker(root, owned=True)])
        else:
            made = Cluster(make_kafka_nodes(root) if is_kafka else make_nodes(root))
        running.extend(made.nodes)
        try:
            made.start(QUICK if is_kafka else QUICK | PROPERTIES)
            yield made
            if not is_kafka and request.session.testsfailed == failed_before:
                made.stop()
        finally:
            made.kill9()
            for node in made.nodes:
                running.remove(node)


@pytest.fixture(scope="module", params=[1, 3], ids=["one-node", "three-nodes"])
def servers(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Running nodes for a whole file, whose tests run on one node and on three. Start again what you kill."""
    with started(request, tmp_path_factory, request.param) as made:
        yield made


@pytest.fixture(scope="module")
def one_node(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with started(request, tmp_path_factory, 1) as made:
        yield made


@pytest.fixture(scope="module")
def three_nodes(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with started(request, tmp_path_factory, 3) as made:
        yield made
