"""Clusters grow, shrink and lose their majority."""

import json
import os
import shutil
import subprocess
from collections import Counter
from pathlib import Path

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import NewTopic

from cluster.members import (
    IMPATIENT,
    INVALID_REQUEST,
    NOT_REGISTERED,
    cluster_id,
    recover,
    start_standalone,
    unregister,
    wait_for_quorum,
    wait_retired,
)
from stored import stock
from support.clusters import Cluster
from support.codes import is_moving
from support.deadline import PATIENCE_S, wait_until
from support.nodes import Node
from support.reader import Reader
from support.writer import Writer

pytestmark = pytest.mark.chronik_only

RELEASED = Path(stock.__file__).with_name("2026-12-24")


def remove(cluster: Cluster, nodes: list[Node], *flags: str) -> None:
    staying = next(node for node in cluster.running() if node not in nodes)
    staying.run("cluster", "remove", *(str(node.node_id) for node in nodes), *flags)
    for node in nodes:
        wait_retired(node)


def create_on(cluster: Cluster, topic: str, replicas: list[int]) -> None:
    cluster.create(NewTopic(topic, 1, replica_assignment=[replicas]))


@pytest.mark.gate
def test_one_node_with_data_becomes_three_and_one_again_under_load(cluster: Cluster):
    first, *others = cluster.nodes
    alone = Cluster([first])
    start_standalone(first)
    own_id = cluster_id(first)
    alone.create_topic("t")
    with Writer(alone, "t", rate=200) as writer:
        first.restart()
        writer.wait_for_progress()
        cluster.start()
        wait_for_quorum(first, cluster.nodes, 3)
        assert {cluster_id(node) for node in cluster.nodes} == {own_id}
        cluster.wait_in_sync("t")

        remove(cluster, others, "--accept-fewer-replicas")
        wait_for_quorum(first, [first], 1)
        writer.wait_for_progress()
        first.stop()
        start_standalone(first)
        writer.wait_for_progress()
    writer.check()


@pytest.mark.parametrize("ended", ["clean", "killed"])
def test_released_data_becomes_the_first_of_three(cluster: Cluster, ended: str):
    first = cluster.node(1)
    first.data_dir.mkdir()
    subprocess.run(["tar", "xSf", RELEASED / f"{ended}.tar.xz", "-C", first.data_dir], check=True)
    cluster.start({"log.retention.check.interval.ms": str(24 * 3_600_000), "formation.timeout.ms": "-1"})
    wait_for_quorum(first, cluster.nodes, 3)
    expected = json.loads((RELEASED / "expected.json").read_text())
    # The reader does not ask again when a leader has moved.
    for topic in [*expected["topics"], "__consumer_offsets"]:
        cluster.wait_in_sync(topic)
        cluster.wait_healed(topic)

    def read() -> dict | None:
        try:
            return stock.state(cluster.node(3).bootstrap)
        except KafkaException as failure:
            if not is_moving(failure.args[0].code()):
                raise
            return None

    assert json.loads(json.dumps(wait_until("a reading without an election", PATIENCE_S, read))) == expected


def test_three_nodes_become_five_and_three_again_under_load(cluster: Cluster, add_node, record_property):
    cluster.start({"offsets.topic.num.partitions": "5"})
    cluster.create_topic("t", 5)
    with Reader(cluster, "t") as reader:
        with Writer(cluster, "t", rate=200) as writer:
            reader.wait_for(1)
            writer.take_gaps()
            fourth = add_node(4, cluster.node(3))
            fifth = add_node(5, fourth)
            fourth.start()
            wait_for_quorum(fourth, cluster.running(), 3)
            fifth.start()
            wait_for_quorum(fifth, cluster.nodes, 5)
            fourth.run("cluster", "add", "4", "5")
            held = Counter(node for it in cluster.wait_healed("t") for node in it.replicas)
            assert held == dict.fromkeys(range(1, 6), 3)
            writer.wait_for_progress()

            remove(cluster, [cluster.node(1), cluster.node(2)])
            rest = cluster.running()
            wait_for_quorum(rest[0], rest, 3)
            writer.wait_for_progress()
            pause_s = max(writer.take_gaps())
            # The three are a quorum of their own.
            cluster.controller().kill9()
            writer.wait_for_progress()
        reader.wait_for(len(writer.sent))
    rest = Cluster(rest)
    rest.start()
    rest.wait_healed("t")
    writer.assert_stored(rest.read("t", len(writer.sent)))
    rest.stop_and_compare("t")
    record_property("3 to 5 to 3 nodes", f"{len(writer.sent)} records, no error, longest pause {pause_s:.2f} s")


def test_controllers_remove_themselves_and_return_only_with_empty_directories(cluster: Cluster):
    cluster.start()
    for _ in range(2):
        removed = cluster.controller()
        asked = next(node for node in cluster.running() if node is not removed)
        # An election may swallow the first answer.
        assert unregister(asked, removed.node_id)[0] in (0, NOT_REGISTERED)
        wait_retired(removed)
        wait_for_quorum(asked, cluster.running(), 1)
    code, message = unregister(asked, asked.node_id)
    assert code == INVALID_REQUEST and "the last broker" in message

    assert removed.refused_start() > 0
    assert "empty data directory" in removed.tail(1)
    shutil.rmtree(removed.data_dir)
    removed.start()
    wait_for_quorum(removed, cluster.running(), 1)


def test_a_listed_node_that_never_came_is_removed(cluster: Cluster):
    present = cluster.nodes[:2]
    Cluster(present).start(IMPATIENT)
    present[0].run("cluster", "remove", "3")
    wait_for_quorum(present[0], present, 1)


def test_a_node_with_replicas_is_not_unregistered(cluster: Cluster):
    cluster.start()
    create_on(cluster, "single", [3])
    create_on(cluster, "double", [1, 2])
    for node_id, expected, words in [
        (3, INVALID_REQUEST, "the only complete copy of single-0"),
        (2, INVALID_REQUEST, "cluster remove 2"),
        (9, NOT_REGISTERED, "no member"),
    ]:
        code, message = unregister(cluster.node(1), node_id)
        assert code == expected and words in message


def test_a_replaced_disk_makes_no_majority_under_its_old_identity(cluster: Cluster):
    cluster.start()
    behind, wiped, keeper = cluster.nodes
    behind.stop()
    Cluster([wiped, keeper]).create_topic("t")
    cluster.kill9()
    shutil.rmtree(wiped.data_dir)

    behind.spawn()
    wiped.spawn()
    behind.wait_for_line("node 2 comes with a new data directory, and has no vote")
    cluster.start()
    wait_for_quorum(behind, cluster.nodes, 3)
    cluster.wait_healed("t")


@pytest.mark.gate
def test_a_survivor_is_recovered_refuses_old_members_and_serves_alone(cluster: Cluster):
    cluster.start()
    survivor, returning, lost = cluster.nodes
    create_on(cluster, "elsewhere", [2, 3])
    cluster.create_topic("t")
    with Writer(cluster, "t", rate=200) as writer:
        assert recover(survivor, "--accept-data-loss").returncode > 0, "it runs"
    cluster.wait_in_sync("t")
    cluster.kill9()

    listed = recover(survivor)
    assert listed.returncode == 1 and "elsewhere-0" in listed.stdout and "Nothing was changed" in listed.stderr
    assert "Generation 2 has begun" in recover(survivor, "--accept-data-loss").stdout
    survivor.start()
    assert returning.refused_start() > 0
    assert "recovered without this node" in returning.tail(1)

    survivor.run("cluster", "remove", "2", "--accept-fewer-replicas")
    assert unregister(survivor, lost.node_id)[0] == 0
    wait_for_quorum(survivor, [survivor], 1)
    writer.assert_stored(Cluster([survivor]).read("t", len(writer.sent)))
    survivor.stop()
    start_standalone(survivor)
    for topic in ("t", "elsewhere"):
        survivor.run("produce", topic, "--acks", "all", records=["alone"])


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_root_is_told_to_give_the_recovered_directory_back_to_its_user(cluster: Cluster):
    cluster.start()
    cluster.kill9()
    survivor = cluster.nodes[0]
    subprocess.run(["chown", "-R", "999", survivor.data_dir], check=True)
    done = recover(survivor, "--accept-data-loss")
    assert done.returncode == 0 and done.stdout.endswith(f"chown -R 999 {survivor.data_dir}\n"), done


def test_recover_names_the_user_if_it_may_not_read_the_directory(cluster: Cluster):
    cluster.start()
    cluster.kill9()
    survivor = cluster.nodes[0]
    # Root reads everything as long as it has its capabilities.
    unprivileged = ("setpriv", "--bounding-set=-all", "--inh-caps=-all") * (os.geteuid() == 0)
    survivor.data_dir.chmod(0)
    refused = recover(survivor, "--accept-data-loss", through=unprivileged)
    survivor.data_dir.chmod(0o700)
    assert refused.returncode == 1 and "Run the command as the server's user" in refused.stderr, refused


def test_emptied_nodes_copy_everything_from_a_recovered_survivor(cluster: Cluster):
    cluster.start()
    cluster.create_topic("t")
    *lost, survivor = cluster.nodes
    with Writer(cluster, "t", rate=200) as writer:
        pass
    cluster.wait_in_sync("t")
    cluster.kill9()
    for node in lost:
        shutil.rmtree(node.data_dir)
    assert recover(survivor, "--accept-data-loss").returncode == 0
    survivor.start()
    cluster.start()
    wait_for_quorum(survivor, cluster.nodes, 3)
    writer.check()
