"""One node and three, of Chronik or of the Apache Kafka that CHRONIK_PEER names."""

import pytest

from support import harness
from support.clusters import Cluster
from support.harness import SMALL_JOURNAL
from support.kafka_nodes import make_kafka_nodes
from support.nodes import make_nodes
from support.serving import adopt_all, must_stop, scratch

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


def started(request: pytest.FixtureRequest, count: int) -> Cluster:
    root, is_kafka = scratch(request), harness.PEER == "kafka"
    make_three = make_kafka_nodes if is_kafka else make_nodes
    made = Cluster(adopt_all(request, [harness.make_broker(root, owned=True)] if count == 1 else make_three(root)))
    return made.start(QUICK) if is_kafka else must_stop(request, made.start(QUICK | SMALL_JOURNAL))


@pytest.fixture(scope="module", params=[1, 3], ids=["one-node", "three-nodes"])
def servers(request: pytest.FixtureRequest) -> Cluster:
    """Running nodes for a whole file, whose tests run on one node and on three. Start again what you kill."""
    return started(request, request.param)


@pytest.fixture(scope="module")
def one_node(request: pytest.FixtureRequest) -> Cluster:
    return started(request, 1)


@pytest.fixture(scope="module")
def three_nodes(request: pytest.FixtureRequest) -> Cluster:
    return started(request, 3)
