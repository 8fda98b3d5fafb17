"""Leaders without a session, where no network has to be cut; `chaos/test_cut_off.py` has the rest."""

import signal
from contextlib import closing

import pytest
from confluent_kafka.admin import NewTopic

from support import raw, wire
from support.clusters import Cluster, partitions_of
from support.deadline import PATIENCE_S
from support.disks import stand_still
from support.exchange import Peer
from support.nodes import Node
from support.reading import read_partitions
from support.writer import Writer

pytestmark = pytest.mark.chronik_only

NOT_LEADER_OR_FOLLOWER = 6
EARLIEST, LATEST = -2, -1
RESIGNED = "has lost touch with the controller"


def send_with_acks_1(connection: wire.Connection, topic: str) -> None:
    connection.sock.sendall(raw.produce_request(topic, 0, raw.record_batch(b"record"), acks=1))


def produce_with_acks_1(connection: wire.Connection, topic: str) -> int:
    """The error code."""
    send_with_acks_1(connection, topic)
    return raw.produce_error(connection.receive()[1])


def refusal_of_lookup(node: Node, topic: str, timestamp: int) -> int:
    """The error code of ListOffsets."""
    topics = [{"name": topic, "partitions": [{"partitionIndex": 0, "timestamp": timestamp}]}]
    with closing(Peer(node, PATIENCE_S)) as peer:
        return peer.ask("ListOffsets", replicaId=-1, topics=topics)["topics"][0]["partitions"][0]["errorCode"]


def start(cluster: Cluster, is_controller: bool) -> Node:
    """Returns the leader of both partitions of "t", and of "alone", which has no other replica."""
    cluster.start()
    leader = next(one for one in cluster.nodes if (one is cluster.controller()) == is_controller)
    replicas = [one.node_id for one in (leader, *cluster.others(leader))]
    cluster.create(NewTopic("t", 2, replica_assignment=[replicas] * 2))
    cluster.create(NewTopic("alone", 1, replica_assignment=[replicas[:1]]))
    cluster.wait_healed("t")
    cluster.wait_healed("alone")
    return leader


@pytest.mark.parametrize("is_controller", [False, True])
def test_a_leader_that_wakes_acknowledges_nothing_that_waited_for_it(cluster: Cluster, is_controller: bool):
    leader = start(cluster, is_controller)
    with closing(wire.Connection(leader.port, PATIENCE_S)) as connection:
        assert produce_with_acks_1(connection, "t") == 0
        stand_still(leader)
        for _ in range(20):
            send_with_acks_1(connection, "t")
        cluster.wait_in_sync("t", cluster.others(leader))
        leader.process.send_signal(signal.SIGCONT)
        assert {raw.produce_error(connection.receive()[1]) for _ in range(20)} == {NOT_LEADER_OR_FOLLOWER}


@pytest.mark.parametrize("end", [signal.SIGKILL, signal.SIGSTOP])
def test_the_last_node_serves_reads_and_refuses_what_others_could_lose(cluster: Cluster, end: signal.Signals):
    last = start(cluster, is_controller=False)
    with Writer(cluster, "t") as writer:
        writer.wait_for_progress()
    others = cluster.others(last)
    for node in others:
        node.process.send_signal(end)
    last.wait_for_line(RESIGNED)

    with closing(wire.Connection(last.port, PATIENCE_S)) as connection:
        assert produce_with_acks_1(connection, "t") == NOT_LEADER_OR_FOLLOWER
        assert produce_with_acks_1(connection, "alone") == 0
    assert [refusal_of_lookup(last, "t", it) for it in (EARLIEST, LATEST)] == [0, NOT_LEADER_OR_FOLLOWER]
    assert refusal_of_lookup(last, "alone", LATEST) == 0
    assert [one.leader for one in partitions_of(last, "t")] == [last.node_id] * 2
    writer.assert_stored(read_partitions(last.bootstrap, "t", 2))
    assert len(last.run("consume", "t", "--from-beginning", "-n", str(len(writer.sent)))) == len(writer.sent)

    for node in others:
        node.kill9()
    cluster.start()
    last.wait_for_line("this node is in touch again")
    with Writer(cluster, "t") as writer:
        writer.wait_for_progress()


def test_a_pause_of_all_nodes_costs_no_record_and_no_leader(cluster: Cluster):
    leader = start(cluster, is_controller=False)
    with Writer(cluster, "t") as writer:
        for node in cluster.nodes:
            stand_still(node)
        # The pause has to outlast every session.
        with pytest.raises(TimeoutError), closing(wire.Connection(leader.port, 4)) as connection:
            produce_with_acks_1(connection, "alone")
        for node in cluster.nodes:
            node.process.send_signal(signal.SIGCONT)
        writer.wait_for_progress()
    assert "is elected" not in leader.stderr()
    writer.check()
