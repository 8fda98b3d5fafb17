"""A replica that copies a log has what its leader has, and nothing else."""

import itertools
import shutil

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import NewTopic

from crash.cuts import flip
from support import raw, wire
from support.admin import delete_records
from support.clusters import Cluster
from support.commands import command
from support.deadline import PATIENCE_S, wait_until, watch
from support.exchange import error_codes
from support.logs import fetch
from support.nodes import Node
from support.producing import write_records
from support.reading import messages, read_topic, without_errors
from support.requests import ask
from support.routes import call

pytestmark = pytest.mark.chronik_only

COMPACTED = {
    "cleanup.policy": "compact",
    "segment.bytes": "4096",
    "min.cleanable.dirty.ratio": "0.01",
    "delete.retention.ms": "1",
}
THROTTLED = {"leader.replication.throttled.replicas": "*"}
INVALID_TIMESTAMP = 32


def create(cluster: Cluster, replicas: list[Node], config: dict[str, str]) -> None:
    assignment = [[it.node_id for it in replicas]]
    cluster.create(NewTopic("t", 1, replica_assignment=assignment, config={"min.insync.replicas": "1"} | config))
    cluster.wait_healed("t")


def move(cluster: Cluster, replicas: list[Node]) -> None:
    """Returns when those of the replicas that run are the ISR."""
    ids, running = [it.node_id for it in replicas], {it.node_id for it in cluster.running()}
    topics = [{"name": "t", "partitions": [{"partitionIndex": 0, "replicas": ids}]}]

    def has_moved(partition) -> bool:
        if partition.replicas != ids:
            call(cluster.running()[0], ask("AlterPartitionReassignments", "", timeoutMs=30_000, topics=topics))
        return partition.replicas == ids and partition.isr == running & set(ids) and partition.leader in ids

    cluster.wait_for("t", f"the move to {ids}", has_moved)


def throttle(node: Node, bytes_per_second: int) -> None:
    """A replica that is not in sync gets one answer from this node, and the next ones at this rate."""
    node.run("config", "set", "--broker", str(node.node_id), f"leader.replication.throttled.rate={bytes_per_second}")


def fill(node: Node, keys: range) -> None:
    write_records(node.bootstrap, "t", [{"key": f"filler {it}", "value": bytes(500_000)} for it in keys])


def has_stored(node: Node, part: bytes) -> bool:
    try:
        return any(part in it.read_bytes() for it in node.data_dir.glob("topics/t-0.*/*.log"))
    except FileNotFoundError:
        return has_stored(node, part)


def test_a_node_that_gets_a_partition_back_has_no_deleted_keys(cluster: Cluster):
    cluster.start({"log.cleaner.backoff.ms": "10"})
    leader, _, away = cluster.nodes
    create(cluster, [leader, away], COMPACTED)
    write_records(leader.bootstrap, "t", [{"key": "deleted", "value": "old"}])
    away.stop()
    move(cluster, [leader])
    write_records(leader.bootstrap, "t", [{"key": "deleted", "value": None}])
    keys, numbers = lambda node: {it.key() for it in read_topic(node.bootstrap, "t")}, itertools.count()

    def is_gone() -> bool:
        write_records(leader.bootstrap, "t", [{"key": f"other {next(numbers)}", "value": bytes(3_000)}])
        return b"deleted" not in keys(leader)

    wait_until("the removal of the tombstone", PATIENCE_S, is_gone)
    move(cluster, [leader, away])
    expected = keys(leader)
    away.start()
    move(cluster, [away])
    assert keys(away) == expected


def test_a_new_replica_knows_the_retry_of_a_deleted_batch(cluster: Cluster):
    cluster.start()
    old, new, _ = cluster.nodes
    create(cluster, [old], {})
    request = raw.produce_request("t", 0, raw.record_batch(b"once", (7, 0, 0)))

    def offset_at(node: Node) -> int:
        with wire.Connection(node.port, PATIENCE_S, node.host) as connection:
            results = lambda: raw.produce_result(connection.exchange(request))
            return watch("an offset", results, lambda it: it[0] == 0)[1]

    assert offset_at(old) == 0
    deleted = [{"name": "t", "partitions": [{"partitionIndex": 0, "offset": 1}]}]
    assert not any(error_codes(call(old, ask("DeleteRecords", "", timeoutMs=30_000, topics=deleted))))
    move(cluster, [new])
    assert offset_at(new) == 0
    new.kill9()
    new.start()
    assert offset_at(new) == 0


def test_a_new_replica_of_many_producers_stores_no_retry_again(cluster: Cluster):
    cluster.start()
    old, new, _ = cluster.nodes
    create(cluster, [old], {})
    requests = [raw.produce_request("t", 0, raw.record_batch(b"once", (it, 0, 0))) for it in range(10_100)]
    with wire.Connection(old.port, PATIENCE_S, old.host) as connection:
        for some in itertools.batched(requests, 100, strict=True):
            connection.sock.sendall(b"".join(some))
            assert not any(raw.produce_error(connection.receive()[1]) for _ in some)
    delete_records(old.bootstrap, TopicPartition("t", 0, len(requests)))
    move(cluster, [new])
    for _life in range(2):
        with wire.Connection(new.port, PATIENCE_S, new.host) as connection:
            stored = watch(
                "an offset", lambda: raw.produce_result(connection.exchange(requests[100])), lambda it: it[0] == 0
            )
            assert stored == (0, 100)
            assert [raw.produce_result(connection.exchange(requests[it]))[0] for it in (0, 99)] == [
                INVALID_TIMESTAMP
            ] * 2
        new.kill9()
        new.start()
    with wire.Connection(new.port, PATIENCE_S, new.host) as connection:
        newcomer = lambda: raw.produce(connection, "t", 0, raw.record_batch(b"new", (20_000, 0, 0)))
        watch("a new producer's batch", newcomer, lambda code: code == 0)


def test_a_damaged_log_leads_again_if_the_disk_that_it_is_copied_from_is_lost(cluster: Cluster):
    cluster.start()
    damaged, source, other = cluster.nodes
    create(cluster, [damaged, source], THROTTLED | {"segment.bytes": "1000000"})
    fill(damaged, range(40))
    damaged.stop()
    flip(first := min(damaged.data_dir.glob("topics/t-0.*/*.log")), 1_000)
    damaged.start()
    cluster.wait_healed("t")
    throttle(source, 1)

    def has_found_it() -> bool:
        with wire.Connection(damaged.port, PATIENCE_S, damaged.host) as connection:
            fetch(connection, "t", 0, 0)
        return "is copied anew" in damaged.stderr()

    wait_until("the damage to be found", PATIENCE_S, has_found_it)
    damaged.restart()
    source.kill9()
    cluster.wait_for("t", "no leader", lambda it: it.leader < 0)
    elect = lambda: command(other.bootstrap, "cluster", "elect", "--topic=t", "--accept-data-loss")
    doctor = command(other.bootstrap, "doctor").stdout
    watch("an election", elect, lambda done: done.returncode == 0)
    assert cluster.leader("t") is damaged
    found = without_errors(messages(damaged.bootstrap, [TopicPartition("t", 0, 1)]))
    assert [it.offset() for it in found] == list(range(1, 40))
    assert first.parent.name in doctor


def test_a_copy_that_restarts_and_goes_on_from_another_leader_has_no_deleted_keys(cluster: Cluster):
    uncompacted, compacted, copying = cluster.nodes
    uncompacted.properties["log.cleaner.enable"] = "false"
    cluster.start({"log.cleaner.backoff.ms": "10"})
    create(cluster, cluster.nodes, COMPACTED | THROTTLED | {"segment.bytes": "1000000"})
    write_records(uncompacted.bootstrap, "t", [{"key": "deleted", "value": "old"}])
    fill(uncompacted, range(30))
    write_records(uncompacted.bootstrap, "t", [{"key": "deleted", "value": None}])

    def is_gone() -> bool:
        fill(uncompacted, range(2))
        return not has_stored(compacted, b"deleted")

    fill(uncompacted, range(4))
    wait_until("the removal of the tombstone", PATIENCE_S, is_gone)
    throttle(uncompacted, 1)
    copying.stop()
    shutil.rmtree(copying.data_dir)
    copying.start()
    wait_until("the copy of the old value", PATIENCE_S, lambda: has_stored(copying, b"deleted"))
    copying.stop()
    move(cluster, [compacted, uncompacted, copying])
    cluster.wait_for("t", "another leader", lambda it: it.leader == compacted.node_id)
    copying.start()
    cluster.wait_in_sync("t")
    wait_until("one log", PATIENCE_S, lambda: len(list(copying.data_dir.glob("topics/t-0.*"))) == 1)
    move(cluster, [copying])
    assert b"deleted" not in {it.key() for it in read_topic(copying.bootstrap, "t")}
