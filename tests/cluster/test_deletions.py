"""Deletions free space on every node: also on one that was away, and when full disks have emptied the ISR."""

import os
import shutil

import pytest
from confluent_kafka import KafkaError, TopicPartition
from confluent_kafka.admin import NewTopic

from support.admin import admin, delete_records, delete_topic
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.disks import fill_up
from support.nodes import Node
from support.producing import deliver, new_producer

pytestmark = pytest.mark.chronik_only

VALUE_BYTES = 500_000
# Less than a server keeps free.
LEFT_BYTES = 40 << 20


def write(cluster: Cluster, topic: str, count: int, acks: str = "all") -> None:
    producer = new_producer(cluster.bootstrap, {"acks": acks})
    for _ in range(count):
        assert deliver(producer, topic, [bytes(VALUE_BYTES)]) == [0]


def segment_bytes(node: Node, topic: str) -> int:
    total = 0
    for path in node.data_dir.glob(f"topics/{topic}-*/*.log"):
        try:
            total += path.stat().st_size
        except FileNotFoundError:
            continue
    return total


@pytest.mark.root
def test_records_are_deleted_after_full_followers_have_left_the_isr(cluster: Cluster, own_disk):
    leader, *followers = cluster.nodes
    disks = [own_disk(node) for node in followers]
    cluster.start({"replica.lag.time.max.ms": "2000"})
    cluster.create(NewTopic("t", 1, replica_assignment=[[1, 2, 3]]))
    cluster.wait_healed("t")
    write(cluster, "t", 200)
    for disk in disks:
        with (disk.path / "ballast").open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(disk.path).free - LEFT_BYTES)
    write(cluster, "t", 40, acks="1")
    cluster.wait_in_sync("t", [leader])

    assert delete_records(leader.bootstrap, TopicPartition("t", 0, 100)) == 100
    # One segment has them all, and goes with the last record that a follower has. If the followers end at different
    # offsets, the shorter one gets space first, and its return lets the high watermark pass the other.
    wait_until(
        "all records to be deleted",
        PATIENCE_S,
        lambda: delete_records(leader.bootstrap, TopicPartition("t", 0, -1)) == 240,
    )

    cluster.wait_in_sync("t")
    write(cluster, "t", 1)
    assert delete_records(leader.bootstrap, TopicPartition("t", 0, -1)) == 241
    wait_until("free space", PATIENCE_S, lambda: not any(segment_bytes(node, "t") for node in cluster.nodes))


def test_a_deletion_that_an_eligible_replica_misses_frees_space_and_is_not_called_done(cluster: Cluster):
    leader, _, away = cluster.nodes
    cluster.start()
    cluster.create(NewTopic("t", 1, replica_assignment=[[1, 3]]))
    cluster.wait_healed("t")
    write(cluster, "t", 2)
    away.kill9()
    cluster.wait_in_sync("t", [leader])

    client = admin(leader.bootstrap)
    (done,) = client.delete_records([TopicPartition("t", 0, 2)]).values()
    assert done.exception(PATIENCE_S).args[0].code() == KafkaError.NOT_ENOUGH_REPLICAS
    wait_until("free space", PATIENCE_S, lambda: segment_bytes(leader, "t") == 0)

    away.start()
    cluster.wait_in_sync("t", [leader, away])
    assert delete_records(leader.bootstrap, TopicPartition("t", 0, 2)) == 2
    wait_until("free space", PATIENCE_S, lambda: segment_bytes(away, "t") == 0)


@pytest.mark.root
def test_a_cluster_starts_on_disks_without_a_free_byte_and_takes_deletions(cluster: Cluster, own_disk):
    disks = [own_disk(node) for node in cluster.nodes]
    cluster.start()
    for topic, count in (("to-delete", 250), ("kept", 1)):
        cluster.create_topic(topic, 1)
        write(cluster, topic, count)
    cluster.kill9()
    for disk in disks:
        fill_up(disk.path)

    cluster.start()
    cluster.wait_in_sync("kept")
    delete_topic(cluster.bootstrap, "to-delete")

    write(cluster, "kept", 1)
    assert len(cluster.read("kept", 2)[0]) == 2


@pytest.mark.parametrize("snapshot_bytes", [1_000, 20_000_000], ids=["by a snapshot", "by the log"])
def test_topics_that_were_deleted_while_a_node_was_away_leave_its_disk(cluster: Cluster, snapshot_bytes: int):
    cluster.start({"metadata.log.max.record.bytes.between.snapshots": str(snapshot_bytes)})
    topics = [f"gone{number}" for number in range(6)]
    for topic in ("kept", *topics):
        cluster.create_topic(topic, 1)
        write(cluster, topic, 1)
    away = cluster.others(cluster.controller())[0]
    away.kill9()
    rest = Cluster(cluster.others(away))
    for topic in topics:
        delete_topic(rest.bootstrap, topic)
    for number in range(30):
        rest.create(NewTopic(f"later{number}", 1, 2))

    away.start()

    wait_until("the files to go", 30, lambda: not list(away.data_dir.glob("topics/gone*")))
    assert "quarantined" not in away.stderr()
    cluster.stop_and_compare("kept")
