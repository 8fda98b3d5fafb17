"""On three brokers with transactions and groups, too, commands need at most twice the round trips of kcat."""

import json
import os
import signal
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Producer

from support import wire
from support.clusters import Cluster
from support.commands import command, json_of, output_of
from support.deadline import PATIENCE_S, wait_until
from support.harness import Broker
from support.meter import Counts, Meter
from support.routes import CALM

pytestmark = [pytest.mark.chronik_only, pytest.mark.own_hardware, pytest.mark.alone]

FEW = {
    "transaction.state.log.num.partitions": "3",
    "offsets.topic.num.partitions": "3",
    "share.coordinator.state.topic.num.partitions": "3",
}
DESCRIBE_PRODUCERS = 61


def begin(bootstrap: str, name: str, partitions: int) -> Producer:
    """A transaction with one record in each partition."""
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": name, "transaction.timeout.ms": 600_000})
    producer.init_transactions(PATIENCE_S)
    producer.begin_transaction()
    for index in range(partitions):
        producer.produce("t", name, partition=index)
    assert producer.flush(PATIENCE_S) == 0
    return producer


@pytest.mark.parametrize("partitions", [24, 240])
def test_backups_and_checks_of_partitions_with_open_transactions(
    cluster: Cluster, start_broker, kcat: str, tmp_path: Path, record_property, partitions: int
):
    def counted(*words: object) -> Counts:
        with meter.counting() as counts:
            output_of(at, *words)
        return counts

    def of_kcat(*words: str, given: str = "") -> int:
        with meter.counting() as counts:
            line = [kcat, "-q", "-b", at, *words]
            subprocess.run(line, capture_output=True, text=True, check=True, timeout=PATIENCE_S, input=given)
        return counts.round_trips()

    def values(topic: str) -> list[str]:
        return sorted(output_of(at, "consume", topic, "-b", "-e", "-f", "value").split())

    with Meter(*cluster.nodes) as meter:
        at, target = meter.bootstrap, start_broker()
        cluster.start(CALM | FEW).create_topic("t", partitions)
        for group, *kind in (["readers"], ["workers", "--share"]):
            output_of(at, "group", "reset-offsets", group, *kind, "--topic", "t", "--to-earliest", "--execute")
        begin(at, "before", partitions).commit_transaction(PATIENCE_S)
        unfinished = begin(at, "open", partitions)
        begin(at, "behind", partitions).commit_transaction(PATIENCE_S)
        states = lambda: [it["state"] for it in json.loads(output_of(at, "transaction", "list", "-o", "json"))]
        wait_until("the markers", PATIENCE_S, lambda: "PrepareCommit" not in states())

        reading = of_kcat("-C", "-t", "t", "-e")
        ours = {"create": counted("backup", "create", tmp_path), "again": counted("backup", "create", tmp_path)}
        with meter.counting() as ours["check"]:
            checked = command(target.bootstrap, "mirror", "check", "--from", at)
        assert checked.returncode in (0, 3) and ours["check"].requests[DESCRIBE_PRODUCERS], checked.stderr
        ours["restore"] = counted("backup", "restore", tmp_path, "--as", "copy")
        assert values("copy") == ["before"] * partitions + ["behind"] * partitions
        lines = "".join(f"{n}:x\n" for n in range(10 * partitions))
        writing = of_kcat("-P", "-t", "copy", "-K", ":", "-X", "enable.idempotence=true", given=lines)
        unfinished.abort_transaction(PATIENCE_S)

    trips = {name: it.round_trips() for name, it in ours.items()}
    figures = f"{trips}; kcat reads in {reading} and writes in {writing}"
    record_property("round trips", figures)
    assert max(trips["create"], trips["again"], trips["check"]) <= 2 * reading, figures
    assert trips["restore"] <= 2 * writing, figures
    assert ours["create"].round_trips(wire.FETCH) <= 4


def test_many_groups_are_described_together_as_each_alone(cluster: Cluster):
    names = [f"g{it}" for it in range(40)]
    with Meter(*cluster.nodes) as meter:
        at = meter.bootstrap
        cluster.start(CALM | FEW).create_topic("t", 6)
        begin(at, "some", 6).commit_transaction(PATIENCE_S)
        for number, name in enumerate(names):
            output_of(at, "group", "reset-offsets", name, "--topic", "t", "--to-offset", number % 2, "--execute")
        with meter.counting() as counts:
            together = json_of(at, "group", "describe", *names)
        assert together == [it for name in names for it in json_of(at, "group", "describe", name)]
        assert "nowhere not found" in command(at, "group", "describe", *names, "nowhere").stderr
    assert counts.round_trips() < len(names) / 2, counts


def test_groups_are_described_without_a_node_that_has_none_of_them(cluster: Cluster):
    with Meter(*cluster.nodes) as meter:
        at = meter.bootstrap
        cluster.start(CALM | {"offsets.topic.num.partitions": "1"}).create_topic("t", 1)
        for name in "ab":
            output_of(at, "group", "reset-offsets", name, "--topic", "t", "--to-offset", 0, "--execute")
        needed = {cluster.leader(it).node_id for it in ("t", "__consumer_offsets")}
        asked = set[int]()
        meter.loses = lambda node, _key: bool(asked.add(node.node_id))
        first = at.split(",")[min(needed) - 1]
        assert [it["group"] for it in json_of(first, "group", "describe", "a", "b")] == ["a", "b"]
    assert asked == needed


def test_consume_goes_on_when_a_leader_is_silent(cluster: Cluster):
    values = [f"value-{it}" for it in range(30)]
    with Meter(*cluster.nodes) as meter:
        cluster.start().create_topic("t", 1)
        output_of(meter.bootstrap, "produce", "t", *values)
        leader = cluster.leader("t")

        def pause(node: Broker, key: int) -> bool:
            if node is leader and key == wire.LIST_OFFSETS:
                os.kill(leader.pid, signal.SIGSTOP)
            return False

        meter.loses = pause
        try:
            others = ",".join(it for it, node in zip(meter.bootstrap.split(","), cluster.nodes) if node is not leader)
            assert output_of(others, "consume", "t", "-b", "-n", 30, "-f", "value").split() == values
        finally:
            os.kill(leader.pid, signal.SIGCONT)
