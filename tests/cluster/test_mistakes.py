"""Wrong directories, files, names, bytes and clocks: each is refused with a line in the log, or survived."""

import contextlib
import itertools
import random
import struct

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import NewTopic

from cluster.members import IMPATIENT
from support import wire
from support.clusters import Cluster
from support.deadline import PATIENCE_S
from support.harness import HOST, free_port
from support.nodes import Node
from support.writer import Writer

pytestmark = pytest.mark.chronik_only

WRONG_DIRECTORY = 73
RAFT_MESSAGE, CONTROLLER_REQUEST = 10_001, 10_002


def assert_serves(nodes: list[Node]) -> None:
    nodes[0].run("topic", "create", "t", "--replicas", "2")
    nodes[1].run("produce", "t", "--acks", "all", records=["record"])


def test_the_directory_of_another_cluster_or_node_is_refused(cluster: Cluster, start_broker):
    foreign = start_broker()
    foreign.stop()

    for node, reason in zip(cluster.nodes, ["belongs to cluster", "belongs to node 1, not 2"]):
        node.data_dir = foreign.data_dir
        node.properties["cluster.id"] = "chosen"
        assert node.refused_start() == WRONG_DIRECTORY
        assert reason in node.tail(1) and "--data-dir" in node.tail(1)


def test_a_second_process_with_the_id_of_a_live_node_is_told_so_and_does_no_harm(cluster: Cluster, tmp_path):
    cluster.start()
    cluster.create_topic("t")
    original = cluster.others(cluster.controller())[0]
    twin = Node(tmp_path, original.node_id, original.properties)
    twin.peers = original.peers
    with Writer(cluster, "t") as writer:
        assert twin.refused_start() > 0
        assert f"node id {twin.node_id} is in use" in twin.tail(1)
        writer.wait_for_progress()
    writer.check()


def test_a_node_whose_file_disagrees_founds_nothing_and_joins_later(cluster: Cluster):
    *agreeing, odd = cluster.nodes
    odd.peers[4] = {kind: f"{HOST}:{free_port()}" for kind in odd.addresses}
    odd.spawn()
    agreeing[0].properties |= IMPATIENT
    agreeing[0].spawn()
    agreeing[0].wait_for_line("node 3 at", "another list of nodes")

    cluster.start(IMPATIENT)
    assert_serves(agreeing)


def test_a_peer_whose_name_does_not_resolve_is_named_and_keeps_nobody_from_starting(cluster: Cluster):
    *present, absent = cluster.nodes
    # A label above 63 bytes fails in the resolver library: no name server is asked.
    name = "x" * 64 + ".invalid"
    for node in present:
        node.peers[3] = {kind: address.replace(HOST, name) for kind, address in absent.addresses.items()}
    Cluster(present).start(IMPATIENT)

    cluster.controller().wait_for_line(f"node 3 at {name}", "correct the name in [[peers]]")
    assert_serves(present)


def garbage(chance: random.Random) -> list[bytes]:
    sizes = [struct.pack(">i", size) for size in (-1, 0, 1 << 20, 2**31 - 1)]
    keys = (wire.PRODUCE, wire.FETCH, wire.METADATA, RAFT_MESSAGE, CONTROLLER_REQUEST)
    framed = [wire.request(key, 0, 1, chance.randbytes(size)) for key in keys for size in (0, 3, 40, 5_000)]
    return [b"GET / HTTP/1.1\r\n\r\n", chance.randbytes(100_000), *sizes, *framed]


def test_a_new_partition_needs_a_broker_that_runs(cluster: Cluster):
    cluster.start()
    cluster.nodes[2].stop()
    with pytest.raises(KafkaException, match=r"INVALID_REPLICA_ASSIGNMENT.*partition 1: all of its brokers are away"):
        cluster.create(NewTopic("t", 2, replica_assignment=[[1], [3]]))
    cluster.create(NewTopic("t", 1, replica_assignment=[[3, 1]]))


def test_garbage_on_the_ports_for_peers_closes_that_connection_only(cluster: Cluster):
    cluster.start()
    cluster.create_topic("t")
    ports = [node.port_of(kind) for node in cluster.nodes for kind in ("wal", "raft")]
    with Writer(cluster, "t") as writer:
        for port, content in itertools.product(ports, garbage(random.Random(1))):
            with wire.Connection(port, PATIENCE_S) as connection, contextlib.suppress(ConnectionError):
                connection.sock.sendall(content)
        with wire.Connection(ports[-1], PATIENCE_S) as connection:
            connection.send(wire.METADATA, 1, 1, wire.array([]))
            assert connection.closed_by_peer()
        writer.wait_for_progress()
    for node in cluster.nodes:
        node.wait_for_line(f"from {HOST} to the raft listener", "HTTP")
    writer.check()
