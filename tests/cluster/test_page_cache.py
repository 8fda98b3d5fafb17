"""Followers that nobody reads leave the page cache to others (rule J34), and lose nothing in a power cut."""

import itertools
import os
import random
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import NewTopic

from support import kafka_tools, raw, wire
from support.batches import base_offset
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.disks import LoopDisk, make_disk
from support.injecting import FOR_EVER_US, Strace
from support.metrics import scrape
from support.nodes import Node

pytestmark = pytest.mark.chronik_only

RACKS = {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}
# The first goes through the journal and is written back at once. The second bypasses the journal.
JOURNALED_BYTES, BULK_BYTES = 300_001, 1_100_003
LARGE = {"max.message.bytes": str(2 << 20)}
# A follower keeps up to 6 MiB of a segment, and gives up 2 MiB at a time.
WRITTEN_BYTES, KEPT_BYTES, PART_BYTES = 60_000_000, 6 << 20, 2 << 20
# From here on a batch is as its producer has made it.
CHECKED_FROM = 17
OPTIONS = {"ext4": "commit=300", "xfs": "defaults", "btrfs": "commit=300"}


class Writer:
    """Sends batches of one record to a topic's only partition, and remembers those that all replicas confirm."""

    def __init__(self, cluster: Cluster, topic: str):
        self.cluster, self.topic = cluster, topic
        self.promised: dict[int, bytes] = {}
        self._chance = random.Random(1)

    def send(self, size: int, acks: int = raw.ACKS_ALL) -> int:
        """Returns the size of the log, if all its batches are alike."""
        batch = raw.record_batch(self._chance.randbytes(size))
        with wire.Connection(self.cluster.leader(self.topic).port, PATIENCE_S) as connection:
            error, offset = raw.produce_result(connection.exchange(raw.produce_request(self.topic, 0, batch, acks)))
        assert error == wire.ERROR_NONE
        if acks == raw.ACKS_ALL:
            self.promised[offset] = batch[CHECKED_FROM:]
        return (offset + 1) * len(batch)

    def assert_kept_by(self, node: Node) -> None:
        stored = {base_offset(it): it[CHECKED_FROM:] for it in node.stored_batches(self.topic, 0)}
        assert [offset for offset, batch in self.promised.items() if stored.get(offset) != batch] == []


def segment_of(node: Node, topic: str) -> Path:
    (segment,) = wait_until("a segment", PATIENCE_S, lambda: list(node.data_dir.glob(f"topics/{topic}-0.*/*.log")))
    return segment


def cached_share(node: Node, topic: str, least_bytes: int) -> float:
    """How much of the segment is in the page cache, once it has so many bytes."""
    segment = segment_of(node, topic)
    wait_until("the write-back", PATIENCE_S, lambda: segment.stat().st_size >= least_bytes)
    cached, size = subprocess.check_output(["fincore", "--bytes", "--noheadings", "-o", "RES,SIZE", segment]).split()
    return int(cached) / int(size)


@pytest.mark.parametrize("size", [JOURNALED_BYTES, BULK_BYTES])
def test_the_page_cache_has_the_replicas_that_can_be_read(cluster: Cluster, size: int):
    for node in cluster.nodes:
        node.properties["broker.rack"] = f"rack-{node.node_id}"
    cluster.start(RACKS).create_topic("t", 1, LARGE)
    leader, writer = cluster.leader("t"), Writer(cluster, "t")
    read, unread = cluster.others(leader)
    writer.send(1)
    consumer = Consumer(
        {"bootstrap.servers": cluster.bootstrap, "group.id": "g", "client.rack": f"rack-{read.node_id}"}
    )
    consumer.assign([TopicPartition("t", 0, 0)])
    assert consumer.poll(PATIENCE_S) is not None
    consumer.close()
    batches = WRITTEN_BYTES // size
    for _ in range(batches):
        writer.send(size)
    shares = [cached_share(node, "t", batches * size) for node in (leader, read, unread)]
    assert min(shares[:2]) > 0.9 and shares[2] < 0.25, shares
    cluster.stop_and_compare("t")
    writer.assert_kept_by(unread)


def test_a_follower_keeps_what_it_is_going_to_index(cluster: Cluster):
    cluster.start().create_topic("t", 1, LARGE | {"chronik.search.enable": "true"})
    writer, batches = Writer(cluster, "t"), WRITTEN_BYTES // BULK_BYTES // 2
    for _ in range(batches):
        writer.send(BULK_BYTES)
    assert min(cached_share(node, "t", batches * BULK_BYTES) for node in cluster.nodes) > 0.9


@pytest.mark.kafka_tools
def test_kafka_reads_the_segment_of_a_follower(cluster: Cluster):
    kafka_tools.require_jars()
    cluster.start().create_topic("t", 1, LARGE)
    follower, writer = cluster.others(cluster.leader("t"))[0], Writer(cluster, "t")
    sizes = [1, JOURNALED_BYTES, BULK_BYTES, 4_000, BULK_BYTES, JOURNALED_BYTES] * 5
    for size in sizes:
        writer.send(size)
    assert cached_share(follower, "t", sum(sizes)) < 0.6
    dumped = kafka_tools.run_tool(kafka_tools.DUMP_LOG, "--deep-iteration", "--files", segment_of(follower, "t"))
    assert dumped.count("isvalid: true") == len(sizes) and "invalid" not in dumped, dumped


@pytest.fixture(params=OPTIONS)
def disk(request: pytest.FixtureRequest, tmp_path: Path, cluster: Cluster) -> Iterator[LoopDisk]:
    disk = make_disk(tmp_path, 600 << 20, OPTIONS[request.param], request.param)
    yield disk
    cluster.kill9()
    disk.remove()


@pytest.mark.root
@pytest.mark.parametrize("size", [JOURNALED_BYTES, BULK_BYTES])
def test_a_power_cut_at_any_step_of_a_write_loses_nothing(cluster: Cluster, disk: LoopDisk, size: int, record_property):
    follower = cluster.node(3)
    follower.data_dir = disk.path / "data"
    cluster.start()
    cluster.create(NewTopic("t", 1, replica_assignment=[[1, 2, 3]], config=LARGE))
    writer = Writer(cluster, "t")
    for _ in range(KEPT_BYTES // size):
        writer.send(size)
    # The last of these comes after the whole write.
    cuts = next(it for it in itertools.count(1) if not cut_at(writer, disk, size, "pwritev", "enter", it))
    assert cuts > 1
    for call in ("sync_file_range", "fadvise64", "fdatasync")[: 3 if size == BULK_BYTES else 2]:
        for moment in ("enter", "exit"):
            assert cut_at(writer, disk, size, call, moment, 1)
            cuts += 1
    record_property("power cuts", str(cuts))
    cluster.stop_and_compare("t")


def cut_at(writer: Writer, disk: LoopDisk, size: int, call: str, moment: str, count: int) -> bool:
    """Cuts the power of node 3 in the `count`th such call for a batch, or after its write. Returns whether it came.

    The node then starts alone, so that no leader gives it what it has lost.
    """
    cluster, follower = writer.cluster, writer.cluster.node(3)
    cluster.wait_healed("t")
    segment, batch_bytes = segment_of(follower, "t"), len(raw.record_batch(bytes(size)))
    # The next batch completes a part.
    start = writer.send(size)
    while start % PART_BYTES + batch_bytes < PART_BYTES:
        start = writer.send(size)
    wait_until("the write-back", PATIENCE_S, lambda: segment.stat().st_size == start)
    is_written = lambda: call == "pwritev" and segment.stat().st_size == start + batch_bytes
    fault = f"delay_{moment}={FOR_EVER_US}:when={count}"
    with Strace(follower, ["-P", str(segment), "-e", f"trace={call}", "-e", f"inject={call}:{fault}"]) as strace:
        # A batch in bulk is confirmed only after its write.
        writer.send(size, raw.ACKS_ALL if size == JOURNALED_BYTES else 1)
        has_come = lambda: strace.log_path.read_text().count(f"{call}(") >= count
        wait_until("that call", PATIENCE_S, lambda: has_come() or is_written())
        # The sync of another file makes the segment's size durable, and leaves its pages in memory.
        with (disk.path / "other").open("ab", buffering=0) as other:
            other.write(b"x")
            os.fsync(other.fileno())
        is_hit, copy = has_come(), disk.copy()
        follower.running_process.send_signal(signal.SIGKILL)
        strace.kill()
    cluster.kill9()
    disk.unmount()
    disk.restore(copy)
    follower.spawn()
    wait_until("the end of its recovery", PATIENCE_S, lambda: is_listening(follower))
    writer.assert_kept_by(follower)
    cluster.start()
    return is_hit


def is_listening(node: Node) -> bool:
    try:
        scrape(node)
    except OSError:
        return False
    return True
