"""A replica that a move adds has what its leader has, and nothing else."""

import itertools

import pytest
from confluent_kafka.admin import NewTopic

from support import raw, wire
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until, watch
from support.exchange import error_codes
from support.nodes import Node
from support.producing import write_records
from support.reading import read_topic
from support.requests import ask
from support.routes import call

pytestmark = pytest.mark.chronik_only

COMPACTED = {
    "cleanup.policy": "compact",
    "segment.bytes": "4096",
    "min.cleanable.dirty.ratio": "0.01",
    "delete.retention.ms": "1",
}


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
