"""Empty nodes do not found a second cluster where they can know better, and those who wait say for whom."""

import re
import shutil
import signal

import pytest

from cluster.members import IMPATIENT
from support.clusters import Cluster
from support.commands import command
from support.deadline import PATIENCE_S, wait_until
from support.nodes import Node

pytestmark = pytest.mark.chronik_only


def wipe_two(cluster: Cluster) -> tuple[list[Node], Node]:
    """The two nodes that have lost their disks and do not run, and the one that runs with two topics."""
    cluster.start(IMPATIENT)
    *wiped, keeper = cluster.nodes
    # That an entry is committed reaches the disk only with the next one.
    for topic in ("kept", "next"):
        cluster.create_topic(topic)
        cluster.wait_healed(topic)
    for node in wiped:
        node.kill9()
        shutil.rmtree(node.data_dir)
        node.log_path.unlink()
    return wiped, keeper


def outcome(node: Node, waits: str) -> str:
    """Whether the node first says that it waits for this reason, or founds a cluster."""
    said = lambda: next((words for words in ("forming", waits) if words in node.stderr()), None)
    return wait_until(f"node {node.node_id} to decide", PATIENCE_S, said)


def test_no_cluster_is_founded_beside_a_node_that_is_paused(cluster: Cluster):
    wiped, keeper = wipe_two(cluster)
    keeper.process.send_signal(signal.SIGSTOP)
    for node in wiped:
        node.spawn()
    assert [outcome(node, "may have data") for node in wiped] == ["may have data"] * 2

    keeper.process.send_signal(signal.SIGCONT)
    for node in wiped:
        node.wait_for_line("this node's cluster is")
    assert not any("forming" in node.stderr() for node in wiped)
    cluster.kill9()


def test_both_sides_of_a_split_say_which_has_the_data(cluster: Cluster):
    wiped, keeper = wipe_two(cluster)
    keeper.stop()
    Cluster(wiped).start()
    keeper.spawn()

    for node, earlier, topics in [(keeper, "This node's", "[12]"), (wiped[0], "Node 3's", "0")]:
        node.wait_for_line("belongs to another cluster", "Clusters never merge")
        assert f"{earlier} cluster has the earlier data" in node.stderr()
        assert re.search(f"Topics in this node's cluster: {topics}", node.stderr())
    cluster.kill9()


@pytest.mark.parametrize("has_formed", [False, True], ids=["new", "restarted"])
def test_commands_name_the_nodes_that_one_of_three_waits_for(cluster: Cluster, has_formed: bool):
    first, *missing = cluster.nodes
    if has_formed:
        cluster.start()
        cluster.stop()
    first.log_path.unlink(missing_ok=True)
    first.spawn()
    first.wait_for_line("waiting")

    for arguments in (["cluster", "status"], ["topic", "list"]):
        done = command(cluster.bootstrap, *arguments)
        assert done.returncode == 1 and "standalone" not in done.stderr, done
        for node in missing:
            assert f"node {node.node_id} at {node.addresses['raft']}" in done.stderr
