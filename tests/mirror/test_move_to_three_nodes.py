"""A cluster of three nodes as the target of an import, and as a source that loses a node."""

from pathlib import Path

import pytest

from mirror.moves import findings, imported, run, subjects
from support.clusters import Cluster, partitions_of
from support.deadline import PATIENCE_S, wait_until
from support.harness import SMALL_JOURNAL
from support.serving import new_cluster

pytestmark = pytest.mark.chronik_only


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Cluster:
    return new_cluster(request, SMALL_JOURNAL).start()


def test_users_reach_all_nodes_and_a_lost_partition_is_a_problem(cluster: Cluster, start_broker) -> None:
    follower = cluster.others(cluster.controller())[0]
    assert imported(follower, Path(__file__).with_name("kafka-4.3.1-metadata.txt"))["ann"] == "imported"
    for node in cluster.nodes:
        wait_until("the users", PATIENCE_S, lambda node=node: "bob" in run(node, "user", "list")[0])
    single = start_broker(SMALL_JOURNAL)
    run(follower, "topic", "create", "wide", "--replicas", 3)
    run(follower, "topic", "create", "thin", "--replicas", 1)
    run(single, "produce", "new", "a value")
    assert not [it for it in findings(follower, single.bootstrap) if it["level"] == "problem"]

    lost = cluster.leader("thin")
    lost.kill9()
    alive = cluster.others(lost)[0]
    wait_until("the loss to be seen", PATIENCE_S, lambda: partitions_of(alive, "thin")[0].leader != lost.node_id)
    found = findings(single, alive.bootstrap, "--timeout", "3s", status=3)

    assert subjects(found, "warning", "topics", "fewer replicas") == ["wide"]
    assert subjects(found, "problem", "records", "can not be read") == ["thin [0] (it has no leader)"]
    assert subjects(found, "problem", "users", "missing")[:2] == ["ann", "bob"]
    for_backup = findings(single, alive.bootstrap, "--timeout", "3s", "--backup", status=3)
    assert subjects(for_backup, "problem", "topics", "more replicas") == ["wide"]
