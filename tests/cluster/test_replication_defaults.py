"""The replicas of a topic, and how many must be in sync, where no request has named them."""

import pytest

from backup.backups import backup
from cluster.members import configure_as_kafka
from support.clusters import Cluster
from support.commands import json_of
from support.deadline import PATIENCE_S, wait_until
from support.nodes import make_nodes

pytestmark = pytest.mark.chronik_only

MIN_ISR = "min.insync.replicas"


def start(cluster: Cluster, properties: dict[str, str]) -> None:
    """All nodes anew, from files that have only these keys of replication."""
    cluster.stop()
    for node in cluster.nodes:
        node.properties = properties
        configure_as_kafka(node, cluster.nodes, "voters")
    cluster.start()


def check_new_topic(cluster: Cluster, name: str, replicas: int, min_isr: int) -> None:
    cluster.nodes[0].create_topic(name)
    cluster.wait_for(name, f"{replicas} replicas", lambda it: len(it.isr) == len(it.replicas) == replicas)
    shown = lambda: json_of(cluster.bootstrap, "config", "get", "--topic", name, MIN_ISR)
    wait_until(f"{MIN_ISR}={min_isr}", PATIENCE_S / 3, lambda: [it["value"] for it in shown()] == [str(min_isr)])


def test_three_nodes_give_three_replicas_and_two_in_sync(cluster: Cluster):
    start(cluster, {})

    check_new_topic(cluster, "t", 3, 2)
    assert "unset" not in "".join(cluster.nodes[0].run("config", "get", "--broker-default"))


def test_a_single_server_creates_topics_after_a_restore_from_three_nodes(cluster: Cluster, start_broker, tmp_path):
    start(cluster, {})
    check_new_topic(cluster, "t", 3, 2)
    backup("create", tmp_path / "backup", brokers=cluster.bootstrap)
    single = start_broker()

    backup("restore", tmp_path / "backup", "--replicas", "1", brokers=single.bootstrap)

    json_of(single.bootstrap, "topic", "create", "new")


def test_the_files_count_unless_a_request_has_set_a_value(cluster: Cluster):
    start(cluster, {})
    start(cluster, {MIN_ISR: "3", "default.replication.factor": "2"})
    check_new_topic(cluster, "of-the-files", 2, 3)

    cluster.nodes[0].run("config", "set", "--broker-default", f"{MIN_ISR}=3")
    start(cluster, {MIN_ISR: "1"})
    check_new_topic(cluster, "of-the-request", 3, 3)

    cluster.nodes[0].run("config", "delete", "--broker-default", MIN_ISR)
    check_new_topic(cluster, "of-the-files-again", 3, 1)


def test_a_dry_run_and_the_warnings_know_the_values_that_a_deletion_brings(cluster: Cluster):
    start(cluster, {})
    keys = ("default.replication.factor", MIN_ISR)
    cluster.nodes[0].run("config", "set", "--broker-default", *(f"{it}=1" for it in keys))
    cluster.nodes[0].run("topic", "create", "pair", "-r", "2")

    told = json_of(cluster.bootstrap, "config", "delete", "--broker-default", *keys, "--dry-run")

    assert [(it["old"], it["new"]) for it in told["keys"]] == [("1", "3"), ("1", "2")]
    (warning,) = told["warnings"]
    assert "pair" in warning and "no failover" in warning


def test_the_third_broker_counts_and_no_controller_does(tmp_path):
    controller, *brokers = nodes = make_nodes(tmp_path, count=4)
    for node in nodes:
        configure_as_kafka(node, [controller], "voters", "controller" if node is controller else "broker")
    try:
        controller.spawn()
        check_new_topic(Cluster(brokers[:2]).start(), "on-two", 1, 1)
        check_new_topic(Cluster(brokers).start(), "on-three", 3, 2)
    finally:
        Cluster(nodes).kill9()
