"""Three nodes find each other, and are one Kafka to their clients."""

import shutil
import subprocess
import urllib.error
import urllib.request

import pytest

from clients.deadline import wait_until
from clients.harness import server_binary
from nodes import HOST, Node

pytestmark = pytest.mark.chronik_only

COMMAND_DEADLINE_S = 30.0
WAITING_DEADLINE_S = 15.0
# The exit status of a node whose data does not fit its cluster.
WRONG_DATA = 70
RECORDS = [f"record {number}" for number in range(300)]


def start(nodes: list[Node]) -> None:
    """None of them serves before others are there."""
    for node in nodes:
        node.spawn()
    for node in nodes:
        node.wait_ready()


def run(node: Node, *arguments: str, records: list[str] | None = None) -> list[str]:
    """Lines that a client command prints, with this node as the only one that it knows."""
    command = [str(server_binary()), *arguments, "--brokers", node.bootstrap]
    given = None if records is None else "".join(f"{record}\n" for record in records)
    done = subprocess.run(command, input=given, capture_output=True, text=True, timeout=COMMAND_DEADLINE_S)
    assert done.returncode == 0, f"{command}: {done.stderr}"
    return done.stdout.splitlines()


def test_every_node_serves_what_one_has_taken(nodes):
    start(nodes)

    run(nodes[0], "topic", "create", "t", "--partitions", "3", "--replicas", "3")
    run(nodes[1], "produce", "t", "--acks", "all", records=RECORDS)

    for node in nodes:
        found = run(node, "consume", "t", "--from-beginning", "--exit-at-end", "--format", "value")
        assert sorted(found) == sorted(RECORDS), f"read through node {node.node_id}"


def test_a_node_alone_says_for_whom_it_waits_and_can_be_stopped(nodes):
    alone, *others = nodes
    alone.spawn()

    def is_told() -> bool:
        return all(f"node {other.node_id} at {other.addresses['raft']}" in alone.stderr() for other in others)

    wait_until("the node to name the others", WAITING_DEADLINE_S, is_told)
    with pytest.raises(urllib.error.HTTPError, match="503") as refused:
        urllib.request.urlopen(f"http://{HOST}:{alone.metrics_port}/readyz", timeout=WAITING_DEADLINE_S)
    assert "waiting for the registration" in refused.value.read().decode()

    alone.stop()


def test_a_node_without_its_data_is_refused_and_comes_back_with_it(nodes):
    start(nodes)
    run(nodes[0], "topic", "create", "t")
    run(nodes[0], "produce", "t", "--acks", "all", records=RECORDS)
    last = nodes[-1]
    last.stop()
    kept = last.data_dir.with_name("kept")
    last.data_dir.rename(kept)

    last.spawn()
    assert last.process.wait(WAITING_DEADLINE_S) == WRONG_DATA
    assert "directory that it had" in last.stderr()
    last.process = None

    shutil.rmtree(last.data_dir)
    kept.rename(last.data_dir)
    last.start()
    found = run(last, "consume", "t", "--from-beginning", "--exit-at-end", "--format", "value")
    assert sorted(found) == sorted(RECORDS)


def test_a_follower_that_was_killed_catches_up(nodes):
    start(nodes)
    run(nodes[0], "topic", "create", "t")
    for killed in nodes[1:]:
        killed.kill9()
        killed.start()
        run(killed, "produce", "t", "--acks", "all", records=RECORDS)

    found = run(nodes[0], "consume", "t", "--from-beginning", "--exit-at-end", "--format", "value")
    assert sorted(found) == sorted(RECORDS * 2)


def test_a_cluster_keeps_its_records_over_a_restart_of_all_nodes(nodes):
    start(nodes)
    run(nodes[0], "topic", "create", "t")
    run(nodes[0], "produce", "t", "--acks", "all", records=RECORDS)

    for node in nodes:
        node.stop()
    start(nodes)

    found = run(nodes[2], "consume", "t", "--from-beginning", "--exit-at-end", "--format", "value")
    assert sorted(found) == sorted(RECORDS)
