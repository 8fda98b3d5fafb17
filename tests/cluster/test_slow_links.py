"""A transfer between nodes may take any time while its bytes move (rule T15)."""

import signal
import time
from contextlib import ExitStack, closing

import pytest
from confluent_kafka.admin import NewTopic

from support import raw, wire
from support.admin import admin
from support.batches import split
from support.clusters import Cluster, partitions_of
from support.deadline import PATIENCE_S, wait_until
from support.exchange import Peer
from support.nodes import Node
from support.requests import fetch
from support.routes import CALM, add_forwarding_listener, partitions
from support.throttle import Throttle

pytestmark = [pytest.mark.chronik_only, pytest.mark.slow]

# A small budget would make the answers small.
PATIENT = CALM | {"chronik.slow.node.detection.enable": "false", "chronik.memory.bytes": str(1 << 30)}
LARGE_BATCHES = {"max.message.bytes": "20000000"}
RATE = 150_000
# 16 s at that rate. An answer has 10 s to begin.
LACKING_BYTES = 2_400_000
GIVEN_UP = "does not answer: check its process"


def create_on(cluster: Cluster, count: int, *replicas: Node) -> None:
    """Creates the topic t, with all partitions on these nodes."""
    ids = [node.node_id for node in replicas]
    cluster.create_topic("all-have-registered", 1)
    config = LARGE_BATCHES | {"min.insync.replicas": "1"}
    cluster.create(NewTopic("t", count, replica_assignment=[ids] * count, config=config))
    cluster.wait_healed("t")


def send(leader: Node, partition: int, size: int) -> None:
    with wire.Connection(leader.port, PATIENCE_S) as producer:
        assert raw.produce(producer, "t", partition, raw.record_batch(bytes(size))) == wire.ERROR_NONE


@pytest.mark.parametrize(("count", "batches"), [(6, 30), (1, 1)], ids=["many-batches", "one-batch"])
def test_a_follower_catches_up_over_a_slow_link(cluster: Cluster, count: int, batches: int):
    leader, follower, _ = cluster.nodes
    with Throttle(cluster.nodes, leader, "wal") as link:
        cluster.start(PATIENT)
        create_on(cluster, count, leader, follower)
        follower.stop()
        cluster.wait_in_sync("t", [leader])
        for number in range(batches):
            send(leader, number % count, LACKING_BYTES // batches)
        link.bytes_per_s = RATE
        follower.start()
        cluster.wait_in_sync("t", [leader, follower])
        assert link.carried_bytes < 1.5 * LACKING_BYTES


def test_a_large_push_is_sent_once_and_a_leader_that_stops_in_it_is_given_up(cluster: Cluster):
    leader, follower, _ = cluster.nodes
    with Throttle(cluster.nodes, leader, "wal") as link:
        cluster.start(PATIENT)
        create_on(cluster, 1, leader, follower)
        send(leader, 0, 1)
        link.bytes_per_s = RATE
        send(leader, 0, LACKING_BYTES)
        assert link.carried_bytes < 1.5 * LACKING_BYTES
        assert partitions_of(leader, "t")[0].isr == {1, 2}

        # This is more than the system takes from the leader.
        before, address = link.carried_bytes, leader.advertised["wal"]
        with wire.Connection(leader.port, PATIENCE_S) as producer:
            assert raw.produce(producer, "t", 0, raw.record_batch(bytes(15_000_000)), acks=1) == wire.ERROR_NONE
        wait_until("the first bytes", PATIENCE_S, lambda: link.carried_bytes > before + RATE)
        assert GIVEN_UP not in follower.stderr()
        leader.process.send_signal(signal.SIGSTOP)
        try:
            link.bytes_per_s = None
            follower.wait_for_line(address, GIVEN_UP)
        finally:
            leader.process.send_signal(signal.SIGCONT)


def test_a_leader_that_is_short_of_memory_keeps_a_follower_that_reads_slowly(cluster: Cluster):
    leader, follower, _ = cluster.nodes
    with Throttle(cluster.nodes, leader, "wal") as link:
        cluster.start(PATIENT | {"chronik.memory.bytes": str(96 << 20)})
        create_on(cluster, 1, leader, follower)
        send(leader, 0, 1)
        # The leader's socket takes 4 MB, and is writable again when a third of that has left, after 3 s.
        link.bytes_per_s, size, before = 400_000, 8_000_000, link.carried_bytes
        request = raw.produce_request("t", 0, raw.record_batch(bytes(size)))
        with wire.Connection(leader.port, PATIENCE_S) as producer, ExitStack() as stalled:
            producer.sock.sendall(request)
            wait_until("the first bytes", PATIENCE_S, lambda: link.carried_bytes > before + RATE)
            # These wait for memory, and get it in turns.
            for _ in range(30):
                stalled.enter_context(wire.Connection(leader.port, PATIENCE_S)).sock.sendall(request[:300_000])
            assert raw.produce_error(producer.receive()[1]) == wire.ERROR_NONE
        assert "memory is short" in leader.stderr()
        assert link.carried_bytes - before < 1.1 * size


@pytest.mark.parametrize("snapshot_bytes", [100_000, 100_000_000], ids=["snapshot", "entries"])
def test_metadata_crosses_a_slow_link_once(cluster: Cluster, snapshot_bytes: int):
    late = cluster.nodes[2]
    with Throttle(cluster.nodes, late, "raft") as link:
        cluster.start(PATIENT | {"metadata.log.max.record.bytes.between.snapshots": str(snapshot_bytes)})
        cluster.create_topic("all-have-registered", 1)
        late.stop()
        config = {"leader.replication.throttled.replicas": ",".join(f"{it}:1" for it in range(10_000, 13_750))}
        for number in range(LACKING_BYTES // 30_000):
            cluster.create(NewTopic(f"t{number}", 1, replica_assignment=[[1]], config=config))
        controller, before = cluster.controller(), link.carried_bytes
        given_up = controller.stderr().count(GIVEN_UP)
        link.bytes_per_s = RATE
        late.start()
        assert len(admin(late.bootstrap).list_topics(timeout=PATIENCE_S).topics) > LACKING_BYTES // 30_000
        assert controller.stderr().count(GIVEN_UP) == given_up
        # Any copies arrive now.
        link.bytes_per_s = None
        time.sleep(2)
        assert LACKING_BYTES < link.carried_bytes - before < 2.5 * LACKING_BYTES


@pytest.mark.kafka_tools
def test_a_forwarded_fetch_gets_its_batch_over_a_slow_link(cluster: Cluster):
    leader, forwarder, _ = cluster.nodes
    port = add_forwarding_listener(forwarder)
    with Throttle(cluster.nodes, leader, "wal") as link:
        cluster.start(PATIENT)
        create_on(cluster, 1, leader)
        # A tunnel has 35 s.
        send(leader, 0, 40 * RATE)
        link.bytes_per_s = RATE
        with closing(Peer(forwarder, 2 * PATIENCE_S, port)) as consumer:
            (found,) = partitions(consumer.exchange(fetch("", "t"), 12))
        assert found["errorCode"] == 0 and len(split(found["records"])) == 1
