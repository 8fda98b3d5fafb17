"""A consumer gets its stable offset only from a coordinator that can prove that it still leads."""

from contextlib import closing

import pytest
from confluent_kafka import Consumer, TopicPartition

from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until

pytestmark = pytest.mark.chronik_only

OFFSETS = "__consumer_offsets"


def test_a_consumer_waits_below_min_isr_and_then_goes_on_at_its_offset(cluster: Cluster):
    cluster.start({"offsets.topic.num.partitions": "1"})
    cluster.create_topic("t", 1)
    first = cluster.nodes[0]
    first.run("produce", "t", records=["a", "b", "c"])
    first.run("group", "reset-offsets", "g", "--topic", "t", "--to-offset", "2", "--execute")
    first.run("config", "set", "--topic", OFFSETS, "min.insync.replicas=3")
    cluster.wait_healed(OFFSETS)
    coordinator = cluster.leader(OFFSETS)
    cluster.others(coordinator)[0].stop()
    cluster.wait_in_sync(OFFSETS, cluster.running())

    def consumer(isolation: str) -> closing[Consumer]:
        config = {"bootstrap.servers": coordinator.bootstrap, "group.id": "g", "enable.auto.commit": False}
        made = Consumer(config | {"isolation.level": isolation})
        made.assign([TopicPartition("t", 0)])
        return closing(made)

    next_value = lambda it: wait_until("a record", PATIENCE_S, lambda: it.consume(1, 0.1))[0].value()
    with consumer("read_committed") as stable, consumer("read_uncommitted") as other:
        assert next_value(other) == b"c"
        # Longer than the client's usual retries take.
        assert stable.poll(10) is None
        coordinator.run("config", "set", "--topic", OFFSETS, "min.insync.replicas=2")
        assert next_value(stable) == b"c"
