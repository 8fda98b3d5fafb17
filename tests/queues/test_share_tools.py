"""Kafka's own tools for share groups, on one node and on three."""

import json

import pytest

from queues.sharing import ACCEPT, Member, Queue
from support import harness, kafka_tools
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.kafka_tools import run_tool, try_tool

pytestmark = [
    pytest.mark.kafka_tools,
    pytest.mark.skipif(not kafka_tools.installed(), reason="Kafka's jars are missing"),
]

CONSOLE = "org.apache.kafka.tools.consumer.ConsoleShareConsumer"
GROUPS = "org.apache.kafka.tools.consumer.group.ShareGroupCommand"
ALL_GROUPS = "org.apache.kafka.tools.GroupsCommand"
PERFORMANCE = "org.apache.kafka.tools.ShareConsumerPerformance"
VERIFIABLE = "org.apache.kafka.tools.VerifiableShareConsumer"


def consume(tool: str, queue: Queue, *arguments: str) -> list[str]:
    group = "--group-id" if tool == VERIFIABLE else "--group"
    common = ("--bootstrap-server", queue.bootstrap, "--topic", queue.topic, group, queue.group)
    return run_tool(tool, *common, *arguments).splitlines()


def rows(queue: Queue, *arguments: str, tool: str = GROUPS) -> list[list[str]]:
    """What a tool prints of the group, without its name."""
    lines = map(str.split, run_tool(tool, "--bootstrap-server", queue.bootstrap, *arguments).splitlines())
    return [words[1:] for words in lines if words[:1] == [queue.group]]


def test_the_console_consumer_releases_and_accepts(servers: Cluster, topic: str):
    queue = Queue(servers.bootstrap, topic)
    queue.produce([b"one", b"two"])
    shown = ("--max-messages", "2", "--formatter-property", "print.delivery=true")

    assert consume(CONSOLE, queue, *shown, "--release") == ["Delivery:1\tone", "Delivery:1\ttwo"]
    assert consume(CONSOLE, queue, *shown) == ["Delivery:2\tone", "Delivery:2\ttwo"]
    queue.wait_drained()


def test_the_verifiable_consumer_has_every_record_acknowledged(servers: Cluster, topic: str):
    queue = Queue(servers.bootstrap, topic, 3)
    written = queue.fill(batches=4, records=50)
    lines = consume(VERIFIABLE, queue, "--max-messages", str(len(written)), "--acknowledgement-mode", "async")

    events = [event for event in map(json.loads, lines) if event["name"] == "offsets_acknowledged"]
    assert all(event["success"] for event in events), events
    partitions = [one for event in events for one in event["partitions"]]
    assert sorted((one["partition"], offset) for one in partitions for offset in one["offsets"]) == sorted(written)
    queue.wait_drained()


def test_the_performance_tool_reads_every_record(servers: Cluster, topic: str):
    queue = Queue(servers.bootstrap, topic, 2)
    count = len(queue.fill(batches=10, records=500))
    header, *_, figures = consume(PERFORMANCE, queue, "--num-records", str(count), "--timeout", "50000")

    assert dict(zip(header.split(", "), figures.split(", ")))["data.consumed.in.nMsg"] == str(count)
    queue.wait_drained()


def test_the_tool_for_groups_describes_resets_and_deletes(servers: Cluster, topic: str):
    queue = Queue(servers.bootstrap, topic)
    queue.produce(10)
    member = Member(queue)
    assert member.take() == [(0, 9, 1)]
    assert member.acknowledge((0, 2, ACCEPT), (6, 7, ACCEPT)) == 0
    group = ("--group", queue.group)
    reset = (*group, "--reset-offsets", "--topic", topic, "--to-earliest", "--execute")

    def ask(*arguments: str) -> list[list[str]]:
        # The tools together may take longer than a session.
        member.heartbeat()
        return rows(queue, *arguments)

    assert rows(queue, "--list", tool=ALL_GROUPS) == [["Share", "share"]]
    assert ask("--list", "--state") == [["Stable"]]
    # Kafka stores the start offset from before an acknowledgement.
    assert ask(*group, "--describe") == [[topic, "0", "0" if harness.PEER == "kafka" else "3", "5"]]
    assert ask(*group, "--describe", "--members") == [[member.id, "/127.0.0.1", "queues", "1", f"{topic}:0"]]
    refused = try_tool(GROUPS, "--bootstrap-server", queue.bootstrap, *reset)
    assert "not empty" in refused.stdout + refused.stderr

    member.leave()
    wait_until("an empty group", PATIENCE_S, lambda: queue.describe()["groupState"] == "Empty")
    assert rows(queue, *reset) == [[topic, "0", "0"]]
    assert queue.offsets()[0][0] == 0
    member = Member(queue)
    assert member.take() == [(0, 9, 1)]
    member.leave()

    rows(queue, *group, "--delete-offsets", "--topic", topic)
    assert queue.offsets() == {}
    rows(queue, *group, "--delete")
    assert queue.describe()["errorCode"] == 69
