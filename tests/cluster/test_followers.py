"""Followers leave the ISR, and return with everything that they missed."""

import signal

import pytest
from confluent_kafka import KafkaError

from support import raw, wire
from support.clusters import Cluster
from support.deadline import PATIENCE_S, Deadline, wait_until
from support.injecting import WRITES, HangingCalls
from support.metrics import scrape
from support.nodes import Node
from support.producing import RecordingProducer
from support.writer import Writer

pytestmark = pytest.mark.chronik_only


def a_follower(cluster: Cluster, topic: str) -> Node:
    """A node that leads neither the topic's first partition nor the quorum."""
    controller = cluster.controller()
    return next(node for node in cluster.others(cluster.leader(topic)) if node is not controller)


@pytest.mark.gate
def test_a_killed_and_a_paused_follower_leave_the_isr_and_return(cluster: Cluster):
    cluster.start()
    cluster.create_topic("t", 1)
    follower = a_follower(cluster, "t")
    send = lambda number: lambda: follower.process.send_signal(number)
    with Writer(cluster, "t") as writer:
        for leave, come_back in [(follower.kill9, follower.start), (send(signal.SIGSTOP), send(signal.SIGCONT))]:
            leave()
            cluster.wait_in_sync("t", cluster.others(follower))
            writer.wait_for_progress()
            come_back()
            cluster.wait_in_sync("t")
    writer.check()


def test_a_follower_whose_disk_hangs_leaves_the_isr_and_returns(cluster: Cluster):
    cluster.start({"replica.lag.time.max.ms": "2000"})
    cluster.create_topic("t", 1)
    follower = a_follower(cluster, "t")
    with Writer(cluster, "t") as writer, HangingCalls(follower, (follower.data_dir / "journal").iterdir(), WRITES):
        cluster.wait_in_sync("t", cluster.others(follower))
        writer.wait_for_progress()
    writer.check()


def produce(node: Node, topic: str, value: bytes) -> int:
    """The error code of one Produce with acks=all, without retries."""
    with wire.Connection(node.port, PATIENCE_S) as connection:
        return raw.produce(connection, topic, 0, raw.record_batch(value))


@pytest.mark.gate
def test_acks_all_is_refused_below_min_insync_replicas(cluster: Cluster):
    cluster.start()
    cluster.create_topic("t", 1, {"min.insync.replicas": "3"})
    assert produce(cluster.leader("t"), "t", b"before") == wire.ERROR_NONE

    a_follower(cluster, "t").kill9()
    cluster.wait_in_sync("t", cluster.running())

    assert produce(cluster.leader("t"), "t", b"refused") == KafkaError.NOT_ENOUGH_REPLICAS
    cluster.leader("t").run("produce", "t", "--acks", "1", records=["hidden"])
    assert [entry.value for entry in cluster.read("t", 1)[0]] == [b"before"]

    cluster.start()
    cluster.wait_healed("t")

    assert produce(cluster.leader("t"), "t", b"after") == wire.ERROR_NONE
    assert [entry.value for entry in cluster.read("t", 3)[0]] == [b"before", b"hidden", b"after"]


def test_a_node_alone_acknowledges_nothing(cluster: Cluster):
    cluster.start()
    cluster.create_topic("t", 1)
    with Writer(cluster, "t") as writer:
        for follower in cluster.others(cluster.leader("t")):
            follower.kill9()
        position = len(writer.sent)
        wait_until("a second of records", PATIENCE_S, lambda: len(writer.sent) > position + 1_000)
        assert not any(writer.acks[position:])
        cluster.start()
    writer.check()


def test_a_replica_that_was_away_copies_a_compacted_topic_and_serves_it(cluster: Cluster):
    updates, value_bytes = 20_000, 300
    cluster.start({"log.cleaner.backoff.ms": "100"})
    config = {"cleanup.policy": "compact", "segment.bytes": str(512 << 10), "min.cleanable.dirty.ratio": "0.01"}
    cluster.create_topic("t", 1, config)
    # The preferred leader: in the end, its copy is the one that is read.
    away = cluster.node(cluster.wait_healed("t")[0].leader)
    producer = RecordingProducer(cluster.bootstrap, "t", Deadline(3 * PATIENCE_S))
    for number in range(updates):
        if number == 500:
            producer.flush()
            away.kill9()
        # Some keys come once, and stay between the gaps.
        key = b"once %d" % number if number % 700 == 0 else b"%d" % (number % 50)
        producer.send(key, (b"%d" % number).ljust(value_bytes))
    producer.flush()
    size = lambda: scrape(cluster.leader("t"))['chronik_partition_size_bytes{topic="t",partition="0"}']
    wait_until("a compaction", PATIENCE_S, lambda: size() < updates * value_bytes / 2)

    away.start()
    cluster.wait_in_sync("t")
    # The gaps have to come back from its journal, too.
    away.kill9()
    away.start()
    cluster.wait_healed("t")

    (entries,) = cluster.read("t", updates)
    assert len(entries) < updates
    assert all(int(entry.value) == entry.offset for entry in entries)
    assert {entry.key: entry.value for entry in entries} == dict(producer.sent)
