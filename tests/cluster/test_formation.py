"""Empty nodes become one cluster: in any order, without one of them, and from Kafka's configuration."""

import itertools
import shutil
import time

import pytest

from cluster.members import IMPATIENT, cluster_id, configure_as_kafka, wait_for_quorum
from support import wire
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.nodes import Node
from support.statuses import reasons, row, wait_status
from support.writer import Writer

pytestmark = pytest.mark.chronik_only


def listens(port: int) -> bool:
    try:
        wire.Connection(port).close()
    except ConnectionError:
        return False
    return True


def spawn_until_it_asks(node: Node) -> None:
    node.spawn()
    wait_until("the raft listener", PATIENCE_S, lambda: listens(node.port_of("raft")))


@pytest.mark.parametrize("order", ["".join(order) for order in itertools.permutations("123")])
@pytest.mark.gate
def test_each_start_order_forms_a_cluster_that_survives_a_death_at_once(cluster: Cluster, order, record_property):
    first, second, last = (cluster.node(int(digit)) for digit in order)
    spawn_until_it_asks(first)
    spawn_until_it_asks(second)
    assert not listens(first.port), "clients are refused, so that they try another node"
    began = time.monotonic()
    cluster.start()
    record_property(f"start order {order}", f"all serve {time.monotonic() - began:.2f} s after the last start")

    first.create_topic("t", "--replicas", "3")
    first.kill9()
    cluster.wait_in_sync("t", [second, last])
    last.run("produce", "t", "--acks", "all", records=["record"])
    cluster.kill9()


@pytest.mark.parametrize("absent", [1, 2, 3])
def test_two_form_a_cluster_and_the_third_votes_when_it_comes(cluster: Cluster, absent: int, record_property):
    late = cluster.node(absent)
    present = Cluster(cluster.others(late))
    began = time.monotonic()
    present.start(IMPATIENT)
    record_property(f"node {absent} absent, timeout 0.5 s", f"both serve after {time.monotonic() - began:.2f} s")
    present.create_topic("t")
    assert any(f"without {late.addresses['raft']}" in node.stderr() for node in present.nodes)

    late.start()
    wait_for_quorum(late, cluster.nodes, 3)
    present.nodes[0].kill9()
    cluster.wait_in_sync("t", present.nodes[1:])
    cluster.kill9()


def test_two_wiped_nodes_wait_for_the_third_which_has_the_data(cluster: Cluster):
    cluster.start().stop()
    *wiped, third = cluster.nodes
    for node in wiped:
        shutil.rmtree(node.data_dir)
        node.log_path.unlink()
        node.spawn()

    for node in wiped:
        said = node.wait_for_line("waiting for node 3 at")
        assert "A new cluster needs all listed nodes" in said[-1] and not listens(node.port)
    third.spawn()
    wiped[0].wait_for_line(cluster_id(third))
    cluster.kill9()


def test_a_node_says_for_whom_it_waits_and_founds_when_it_is_told_to(cluster: Cluster):
    first = cluster.node(1)
    spawn_until_it_asks(first)
    first.wait_for_line("waiting for node 2 at", "node 3 at", "refused", "--found")
    first.stop()

    # The flag stays in the unit files of all three.
    for node in cluster.nodes:
        node.extra_args = ["--found"]
        node.start()
    wait_for_quorum(first, cluster.nodes, 3)


def test_a_second_cluster_on_the_same_list_is_named_and_never_mixed_with_the_first(cluster: Cluster):
    first, second, third = cluster.nodes
    first.extra_args = second.extra_args = ["--found"]
    first.start()
    first.create_topic("kept", "--replicas", "1")
    first.stop()
    second.start()
    first.start()
    third.spawn()

    first.wait_for_line("node 2", "belongs to another cluster")
    third.wait_for_line("different clusters", "joins none")
    assert "kept" not in "".join(second.run("topic", "list"))

    second.kill9()
    shutil.rmtree(second.data_dir)
    cluster.start()
    assert "kept" in "".join(second.run("topic", "list"))


@pytest.mark.parametrize("style", ["voters", "bootstrap", "environment"])
@pytest.mark.gate
def test_kafkas_configuration_forms_a_cluster(cluster: Cluster, style: str):
    for node in cluster.nodes:
        configure_as_kafka(node, cluster.nodes, style)
    cluster.start()
    wait_for_quorum(cluster.node(2), cluster.nodes, 3)
    (formed,) = {cluster_id(node) for node in cluster.nodes}
    assert style != "environment" or formed == "4L6g3nShT-eMCtK--X86sw"
    cluster.create_topic("t")
    with Writer(cluster, "t") as writer:
        pass
    writer.check()


def test_controllers_and_brokers_may_be_processes_of_their_own(cluster: Cluster):
    controller, *rest = cluster.nodes
    brokers = Cluster(rest)
    for node in cluster.nodes:
        configure_as_kafka(node, [controller], "voters", "controller" if node is controller else "broker")
    controller.spawn()
    brokers.start()
    wait_for_quorum(rest[0], cluster.nodes, 1)
    brokers.create_topic("t")
    status = wait_status(controller, "healing", lambda it: it["healed"]["ok"])
    assert [[it["id"] for it in status["quorum"][kind]] for kind in ("voters", "learners")] == [[1], [2, 3]]
    assert "no-spare" in reasons(row(status, 1)["safe_to_stop"])
    with Writer(brokers, "t") as writer:
        # It comes back with another port for the quorum.
        rest[0].restart()
        writer.wait_for_progress()
    writer.check()
