"""A node whose disk is full of work is not sick. One whose disk achieves much less is, also under such a load."""

from contextlib import ExitStack
from itertools import cycle, islice

import pytest
from confluent_kafka.admin import NewTopic

from support.clusters import Cluster
from support.producing import deliver, new_producer
from support.volumes import on_volumes

pytestmark = [pytest.mark.chronik_only, pytest.mark.alone, pytest.mark.root]

PARTITIONS = 32
RECORD_BYTES = 50_000
MB_PER_S = 30
DEMOTED = "is demoted"


def load(cluster: Cluster, acks: str, mb: int, places: list[list[int]] | None = None) -> int:
    """Sends as fast as librdkafka can. Without `places` node 2 leads all partitions. Returns the records sent."""
    cluster.start({"chronik.journal.bytes": str(128 << 20)})
    assignment = list(islice(cycle(places or [[2, 1, 3]]), PARTITIONS))
    cluster.create(NewTopic("t", PARTITIONS, replica_assignment=assignment))
    cluster.wait_healed("t")
    count = mb * 1_000_000 // RECORD_BYTES
    records = ({"value": (b"%d" % it).ljust(RECORD_BYTES), "partition": it % PARTITIONS} for it in range(count))
    assert not any(deliver(new_producer(cluster.bootstrap, {"acks": acks}), "t", records, 120))
    return count


@pytest.mark.parametrize("acks", ["1", "all"])
def test_a_leader_with_an_equal_disk_is_not_demoted_for_its_queue(cluster: Cluster, acks: str):
    with on_volumes(cluster.nodes, MB_PER_S):
        count = load(cluster, acks, 250)
        assert [line for line in cluster.node(1).stderr().splitlines() if DEMOTED in line] == []
        stored = [entry.value[:8] for entries in cluster.read("t", count) for entry in entries]
        assert len(stored) == len(set(stored)) == count


def test_nor_is_one_of_five_that_has_more_replicas_than_the_others(cluster: Cluster, add_node):
    for node_id in (4, 5):
        add_node(node_id, cluster.node(1))
    with on_volumes(cluster.nodes, 12):
        load(cluster, "all", 60, [[2, 1, 3], [2, 4, 5], [3, 2, 4], [5, 1, 2]])
        assert [line for line in cluster.node(1).stderr().splitlines() if DEMOTED in line] == []


@pytest.mark.parametrize("slow", [2, 3], ids=["leader", "follower"])
def test_a_node_with_a_much_slower_disk_is(cluster: Cluster, slow: int):
    sick = cluster.node(slow)
    with ExitStack() as stack:
        stack.enter_context(on_volumes([sick], 4))
        stack.enter_context(on_volumes(cluster.others(sick), 200))
        load(cluster, "all", 100)
        lines = [line for line in cluster.node(1).stderr().splitlines() if DEMOTED in line]
        assert len(lines) == 1 and f"node {slow} {DEMOTED} (slow-disk)" in lines[0], lines
