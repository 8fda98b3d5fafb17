"""While all disks refuse producers, groups join, read and commit. They leave room for deletions and metadata."""

import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing

import pytest
from confluent_kafka import Consumer, KafkaError, TopicPartition
from confluent_kafka.admin import NewTopic

from queues.sharing import Queue, commit, connect, take
from support import raw, wire
from support.admin import admin, delete_topic
from support.clusters import Cluster, partitions_of
from support.codes import MOVING
from support.commands import command
from support.deadline import PATIENCE_S, Deadline, wait_until
from support.disks import make_disk
from support.exchange import error_codes
from support.harness import SMALL_JOURNAL, ChronikBroker
from support.nodes import make_nodes
from support.producing import deliver, transactional
from support.reading import offsets_call, without_errors
from support.serving import adopt_all, scratch

pytestmark = [pytest.mark.chronik_only, pytest.mark.root]

MIB = 1 << 20
# Less than producers must leave.
LEFT_MIB = 60
# Groups must leave 32 MiB, and each shard may exceed its part by one request.
LAST_MIB = 28
SETTINGS = SMALL_JOURNAL | {"group.initial.rebalance.delay.ms": "0", "group.share.assignment.interval.ms": "0"}
SETTINGS |= {"group.share.min.heartbeat.interval.ms": "100", "group.share.heartbeat.interval.ms": "300"}


@pytest.fixture(params=[1, 3], ids=["one-node", "three-nodes"])
def servers(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Each has a small disk of its own."""
    root = scratch(request)
    made = Cluster(adopt_all(request, [ChronikBroker(root)] if request.param == 1 else make_nodes(root)))
    with ExitStack() as stack:
        for node in made.nodes:
            disk = make_disk(node.root, 256 * MIB)
            stack.callback(disk.remove)
            node.data_dir = disk.path / "data"
        stack.callback(made.kill9)
        yield made.start(SETTINGS)


def fill_all(servers: Cluster) -> None:
    """Leaves `LEFT_MIB` on each disk, and writes to the topic `filler` until each node refuses that."""
    ids = admin(servers.bootstrap).list_topics(timeout=PATIENCE_S).brokers
    by_port = {it.port: it.id for it in ids.values()}
    servers.create(NewTopic("filler", len(ids), replica_assignment=[[by_port[it.port]] for it in servers.nodes]))
    batch = raw.record_batch(bytes(500_000))
    for index, node in enumerate(servers.nodes):
        with (node.data_dir.parent / "ballast").open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(node.data_dir).free - LEFT_MIB * MIB)
        with wire.Connection(node.port, PATIENCE_S) as connection:
            deadline = Deadline(PATIENCE_S)
            while raw.produce(connection, "filler", index, batch) != KafkaError.KAFKA_STORAGE_ERROR:
                deadline.check("a refusal")


def read_and_commit(bootstrap: str, protocol: str, count: int) -> list[bytes | None]:
    config = {"bootstrap.servers": bootstrap, "group.id": protocol, "group.protocol": protocol}
    with closing(Consumer(config | {"auto.offset.reset": "earliest", "enable.auto.commit": False})) as consumer:
        consumer.subscribe(["orders"])
        found, deadline = [], Deadline(PATIENCE_S)
        while len(found) < count:
            deadline.check(f"records for a new {protocol} group")
            found += without_errors(consumer.consume(count, 0.1))
        end = TopicPartition("orders", 0, found[-1].offset() + 1)
        offsets_call(lambda: consumer.commit(offsets=[end], asynchronous=False))
        assert offsets_call(lambda: consumer.committed([end], PATIENCE_S))[0].offset == end.offset
    return [it.value() for it in found]


def test_new_groups_of_each_kind_read_and_commit(servers: Cluster):
    queue = Queue(servers.bootstrap, "orders")
    queue.produce([b"a", b"b"])
    fill_all(servers)
    assert not partitions_of(servers.nodes[0], "__consumer_offsets")

    for protocol in ("classic", "consumer"):
        assert read_and_commit(servers.bootstrap, protocol, 2) == [b"a", b"b"]
    with queue.consumer() as consumer:
        jobs = take(consumer)
        assert [it.value() for it in jobs] == [b"a", b"b"]
        assert commit(consumer, jobs)
    queue.wait_drained()


def test_a_transaction_ends_and_lets_consumers_pass(servers: Cluster):
    queue = Queue(servers.bootstrap, "orders")
    producer = transactional(servers.bootstrap, "left-open")
    producer.begin_transaction()
    assert deliver(producer, "orders", [b"aborted"]) == [0]
    queue.produce([b"behind"])
    fill_all(servers)

    producer.abort_transaction(PATIENCE_S)
    assert read_and_commit(servers.bootstrap, "classic", 1) == [b"behind"]


def wordy_commits(queue: Queue) -> Callable[[], bool]:
    """Each call commits 200 kB, and says whether they were taken."""
    offsets = [{"partitionIndex": it, "committedOffset": 0, "committedMetadata": "m" * 4_000} for it in range(50)]
    topics = [{"name": "orders", "topicId": queue.topic_id, "partitions": offsets}]

    def is_committed() -> bool:
        with connect(queue.coordinator()) as connection:
            codes = set(error_codes(connection.ask("OffsetCommit", groupId=queue.group, topics=topics)))
        assert codes <= MOVING | {0}
        return codes == {0}

    wait_until("the first commit", PATIENCE_S, is_committed)
    return is_committed


def test_groups_commit_more_than_their_reserve_holds(servers: Cluster):
    queue = Queue(servers.bootstrap, "orders", 50, group="wordy")
    fill_all(servers)
    is_committed = wordy_commits(queue)
    for _ in range(250):
        wait_until("the next commit", 20, is_committed)
    assert not any("space is back" in it.stderr() for it in servers.nodes)


def test_commits_leave_room_for_deletions_and_for_the_metadata(servers: Cluster):
    queue = Queue(servers.bootstrap, "orders", 50, group="wordy")
    command(servers.bootstrap, "config", "set", "--broker-default", "log.cleaner.threads=0", status=0)
    fill_all(servers)
    is_committed = wordy_commits(queue)
    deadline, taken = Deadline(PATIENCE_S), 0
    while not any("commits, joins and transactions are refused" in it.stderr() for it in servers.nodes):
        deadline.check("the end of the room for groups")
        taken += is_committed()
    assert taken > 50
    over = Deadline(2)
    while not over.expired():
        is_committed()
    assert min(shutil.disk_usage(it.data_dir).free for it in servers.nodes) > LAST_MIB * MIB

    delete_topic(servers.bootstrap, "filler")
    servers.create(NewTopic("new", 1))
    for node in servers.nodes:
        (node.data_dir.parent / "ballast").unlink()
    wait_until("a commit with new space", PATIENCE_S, is_committed)
