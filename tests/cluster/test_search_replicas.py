"""Every replica has a search index of its own, and none outlives the records that it was made of."""

import pytest
from confluent_kafka.admin import NewTopic

from search.indexing import INDEXED, LITTLE_BYTES, assert_looked_up, find, slices, wait_indexed, write
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.nodes import Node

pytestmark = pytest.mark.chronik_only

RECORDS = 4_000


def test_a_new_leader_has_its_index_at_once(cluster: Cluster):
    cluster.start()
    cluster.create_topic("t", 1, INDEXED)
    write(cluster.bootstrap, "t", range(RECORDS))
    leader = cluster.leader("t")
    others = cluster.others(leader)
    for node in others:
        wait_until(f"node {node.node_id} to index all", PATIENCE_S, lambda node=node: indexed_end(node) == RECORDS)
    leader.kill9()
    cluster.wait_in_sync("t", others)
    words, fetched = find(others, "t", "_key:key-1234")
    assert words == ["order1234"] and fetched < LITTLE_BYTES


def test_an_unclean_election_takes_slices_back_with_their_records(cluster: Cluster):
    cluster.start()
    one, two, three = cluster.nodes
    config = INDEXED | {"min.insync.replicas": "1", "unclean.leader.election.enable": "true"}
    cluster.create(NewTopic("t", 1, replica_assignment=[[1, 2]], config=config))
    cluster.wait_in_sync("t", [one, two])
    two.stop()
    cluster.wait_in_sync("t", [one])
    write(one.bootstrap, "t", range(RECORDS), "lost")
    wait_indexed(one)
    one.kill9()
    old_slices = {path: path.read_bytes() for path in slices(one, "t")}

    two.start()
    cluster.wait_in_sync("t", [two])
    # More than before, so that the old slices lie within the new log.
    write(two.bootstrap, "t", range(RECORDS + 100), "kept")
    one.start()
    cluster.wait_in_sync("t", [one, two])
    # As if the indexer had not looked while the log was short: only their leader epoch tells that they are old.
    one.stop()
    for path in slices(one, "t"):
        path.unlink()
    for path, content in old_slices.items():
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(content)
    one.start()
    cluster.wait_in_sync("t", [one, two])
    two.stop()
    cluster.wait_in_sync("t", [one])
    assert_looked_up([one, three], "t", "kept7 OR lost7", ["kept7"])


def indexed_end(node: Node) -> int:
    return max((int(path.stem.split("-")[1]) for path in slices(node, "t")), default=0)
