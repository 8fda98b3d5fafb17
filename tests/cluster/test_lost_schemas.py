"""A cluster that loses its newest schemas gives their ids to no others."""

import pytest
from confluent_kafka.admin import NewTopic

from cluster.members import recover
from schemas.registries import call, fixed
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.nodes import Node

pytestmark = pytest.mark.chronik_only


def registered(node: Node, subject: str, size: int) -> int:
    """Asks again until the topic has a leader."""
    answered = lambda: call(node, f"POST /subjects/{subject}/versions", fixed(size))[1].get("id")
    return wait_until("an id", PATIENCE_S, answered)


def test_a_recovered_survivor_leaves_a_gap(cluster: Cluster):
    cluster.start()
    first, second, survivor = cluster.nodes
    registered(first, "kept", 1)
    cluster.wait_in_sync("_schemas")
    survivor.stop()
    cluster.wait_in_sync("_schemas", [first, second])
    lost = registered(first, "lost", 2)
    cluster.kill9()
    assert recover(survivor, "--accept-data-loss").returncode == 0
    survivor.start()
    survivor.run("cluster", "remove", "1", "2", "--accept-fewer-replicas")
    assert registered(survivor, "new", 3) > lost


def test_an_unclean_election_leaves_a_gap(cluster: Cluster):
    cluster.start()
    ahead, behind, witness = cluster.nodes
    settings = {"cleanup.policy": "compact", "min.insync.replicas": "1", "unclean.leader.election.enable": "true"}
    cluster.create(NewTopic("_schemas", 1, replica_assignment=[[1, 2]], config=settings))
    registered(ahead, "kept", 1)
    cluster.wait_in_sync("_schemas", [ahead, behind])
    behind.stop()
    cluster.wait_in_sync("_schemas", [ahead])
    lost = registered(ahead, "lost", 2)
    ahead.kill9()
    behind.start()
    cluster.wait_in_sync("_schemas", [behind])
    assert registered(witness, "new", 3) > lost
