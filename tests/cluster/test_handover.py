"""No planned change of leader loses or doubles a record, also with `acks=1` and without idempotence."""

import signal
import time
from collections import Counter
from collections.abc import Callable

import pytest
from confluent_kafka.admin import NewTopic

from cluster.wal_links import closed, wal_links
from support.clusters import Cluster, partitions_of
from support.injecting import SYNCS, WRITES, SlowCalls
from support.nodes import Node
from support.requests import ask
from support.routes import CALM, call, move_lead
from support.writer import Writer

pytestmark = [pytest.mark.chronik_only, pytest.mark.alone]

# Followers get each record this much later than their leader, and it hears of that later still.
DELAY_S = 0.15


def reassign(node: Node, replicas: list[int]) -> None:
    topics = [{"name": "t", "partitions": [{"partitionIndex": 0, "replicas": replicas}]}]
    call(node, ask("AlterPartitionReassignments", "", timeoutMs=30_000, topics=topics))


def wait_replaced(cluster: Cluster) -> None:
    cluster.wait_for("t", "another leader", lambda it: it.leader in (2, 3), cluster.nodes[1:])


def lost_and_doubled(cluster: Cluster, writer: Writer) -> tuple[int, int]:
    (stored,) = cluster.read("t", writer.acks[-1][1] + 1)
    copies = Counter(entry.value for entry in stored)
    return sum(not copies[it.value] for it in writer.sent), len(stored) - len(copies)


def stop(cluster: Cluster) -> None:
    """And the return of the leadership after the restart."""
    cluster.node(1).stop()
    wait_replaced(cluster)
    cluster.node(1).start()
    cluster.wait_healed("t")


def elect(cluster: Cluster) -> None:
    move_lead(cluster.node(3), "t", [2, 1, 3])
    assert partitions_of(cluster.node(3), "t")[0].leader == 2, "the answer came before the election"


def move(cluster: Cluster) -> None:
    reassign(cluster.node(3), [2, 3])
    wait_replaced(cluster)


def demote(cluster: Cluster) -> None:
    with SlowCalls(cluster.node(1), [], f"{WRITES},{SYNCS}", "enter", 0.05):
        wait_replaced(cluster)


@pytest.mark.parametrize("acks", ["1", "all"])
@pytest.mark.parametrize("change", [stop, elect, move, demote])
def test_each_record_is_there_once(cluster: Cluster, change: Callable[[Cluster], None], acks: str):
    with wal_links(cluster) as links:
        # Only a restart is followed by an election that nobody has asked for.
        cluster.start({"auto.leader.rebalance.enable": str(change is stop).lower()})
        cluster.create(NewTopic("t", 1, replica_assignment=[[1, 2, 3]]))
        cluster.wait_healed("t")
        for link in links.values():
            link.delay_s = DELAY_S
        with Writer(cluster, "t", 300, acks=acks, enable_idempotence="false") as writer:
            change(cluster)
            writer.wait_for_progress()
        assert lost_and_doubled(cluster, writer) == (0, 0)
        cluster.stop()


@pytest.mark.parametrize("acks", ["1", "all"])
@pytest.mark.parametrize("change", ["stop", "move"])
def test_also_if_the_first_follower_gets_nothing(cluster: Cluster, change: str, acks: str):
    with wal_links(cluster) as links:
        cluster.start({"auto.leader.rebalance.enable": "false"})
        cluster.create(NewTopic("t", 1, replica_assignment=[[1, 2, 3]]))
        cluster.wait_healed("t")
        with Writer(cluster, "t", 300, acks=acks, enable_idempotence="false") as writer:
            with closed([links[2, 1]]):
                time.sleep(1)
                if change == "move":
                    reassign(cluster.node(3), [3, 2])
                    time.sleep(3)
                else:
                    cluster.node(1).stop()
            wait_replaced(cluster)
            writer.wait_for_progress()
        assert lost_and_doubled(cluster, writer) == (0, 0)


@pytest.mark.parametrize(("replicas", "min_isr"), [([1, 2, 3], 3), ([1, 2], 1), ([1, 2], 2)])
def test_a_stop_elects_no_follower_that_gets_nothing(cluster: Cluster, replicas: list[int], min_isr: int):
    with wal_links(cluster) as links:
        cluster.start({"auto.leader.rebalance.enable": "false"})
        config = {"min.insync.replicas": str(min_isr)}
        cluster.create(NewTopic("t", 1, replica_assignment=[replicas], config=config))
        cluster.wait_for("t", "a full ISR", lambda it: len(it.isr) == len(replicas), cluster.nodes)
        with Writer(cluster, "t", 300, acks="1", enable_idempotence="false") as writer:
            with closed([links[2, 1]]):
                time.sleep(1)
                cluster.node(1).stop()
            cluster.node(1).start()
            writer.wait_for_progress()
        assert lost_and_doubled(cluster, writer) == (0, 0)


def test_producers_do_not_time_out_for_the_only_follower(cluster: Cluster):
    with wal_links(cluster) as links:
        cluster.start({"auto.leader.rebalance.enable": "false"})
        cluster.create(NewTopic("t", 1, replica_assignment=[[1, 2]], config={"min.insync.replicas": "1"}))
        cluster.wait_for("t", "a full ISR", lambda it: len(it.isr) == 2, cluster.nodes)
        with Writer(cluster, "t", 300, acks="all", enable_idempotence="false") as writer, closed([links[2, 1]]):
            cluster.wait_for("t", "the leader alone", lambda it: len(it.isr) == 1, cluster.nodes)
            writer.wait_for_progress()
        assert lost_and_doubled(cluster, writer) == (0, 0)


def test_a_leader_that_stands_still_is_not_waited_for_long(cluster: Cluster):
    cluster.start(CALM | {"auto.leader.rebalance.enable": "false"})
    controller = cluster.controller()
    leader, successor = cluster.others(controller)
    cluster.create(NewTopic("t", 1, replica_assignment=[[leader.node_id, successor.node_id, controller.node_id]]))
    cluster.wait_healed("t")
    leader.process.send_signal(signal.SIGSTOP)
    try:
        began = time.monotonic()
        move_lead(controller, "t", [successor.node_id, leader.node_id, controller.node_id])
        assert time.monotonic() - began < 10
        assert partitions_of(controller, "t")[0].leader == successor.node_id
    finally:
        leader.process.send_signal(signal.SIGCONT)
