"""The dry run, the guard on a terminal, the history, the revert, and what a start says of its file."""

import os
import pty
import select
import subprocess
import sys
from collections.abc import Iterator
from datetime import datetime

import pytest

from differential.scenarios.settings import TOPIC, change, resource
from live_config.lab import EFFECT_S, HOUR_MS, Lab, config, paused, run
from support import kafka_tools
from support.batches import now_ms
from support.clusters import Cluster
from support.commands import json_of
from support.deadline import PATIENCE_S, Deadline, wait_until
from support.harness import ChronikBroker, server_binary
from support.serving import new_cluster, scratch, serve
from support.tools import require_tool

pytestmark = [
    pytest.mark.chronik_only,
    pytest.mark.kafka_tools,
    pytest.mark.skipif(not kafka_tools.installed(), reason="requests are written by the definitions in Kafka's jars"),
]

FILE = {"chronik.journal.bytes": str(32 << 20), "log.retention.check.interval.ms": "20"}
# Two batches of `fill` share a segment.
SEGMENTS = {"segment.bytes": "2500"}
QUESTION = b"Go on? [y/N]"
SAID_TO_SCRIPTS = "KEY           RESULT\nretention.ms  set\n"


@pytest.fixture(scope="module")
def server(request: pytest.FixtureRequest) -> ChronikBroker:
    return serve(request, ChronikBroker(scratch(request), FILE))


@pytest.fixture
def lab(server: ChronikBroker) -> Iterator[Lab]:
    made = Lab(Cluster([server]))
    yield made
    made.undo()


def fill(lab: Lab, topic: str, **where) -> None:
    """Nine batches of three records, from 8.5 hours old to half an hour."""
    for hours in range(8, -1, -1):
        lab.write(topic, *[bytes(300)] * 3, keys=(b"key",) * 3, age_ms=hours * HOUR_MS + HOUR_MS // 2, **where)


def stored(lab: Lab, topic: str, partition: int = 0, at=None) -> tuple[int, int]:
    """The log start and the size of a partition."""
    dirs = lab.ask("DescribeLogDirs", at, 2, topics=[{"topic": topic, "partitions": [partition]}])["results"]
    return lab.start_of(topic, partition, at), dirs[0]["topics"][0]["partitions"][0]["partitionSize"]


@pytest.mark.parametrize(
    ("configs", "assignment", "records"),
    [
        ({}, f"retention.ms={4 * HOUR_MS}", 12),
        # The segment that takes appends goes too.
        ({}, "retention.ms=1000", 27),
        ({}, "retention.bytes=2500", 18),
        ({}, "retention.bytes=0", 27),
        ({"cleanup.policy": "", "retention.ms": str(6 * HOUR_MS)}, "cleanup.policy=delete", 6),
        ({}, "log.retention.hours=4", 12),
        ({}, "log.retention.bytes=2500", 18),
    ],
)
@pytest.mark.gate
def test_retention_deletes_what_the_dry_run_said(lab: Lab, configs: dict, assignment: str, records: int):
    topic = lab.topic(SEGMENTS | configs)
    fill(lab, topic)
    exempt = lab.topic(SEGMENTS | {"retention.ms": "-1", "retention.bytes": "-1"})
    fill(lab, exempt)
    whose = ["--topic", topic]
    if assignment.startswith("log."):
        whose, lab.changed[""] = ["--broker-default"], {assignment.partition("=")[0]}
    _, size = stored(lab, topic)
    history = config(lab.node, "history")
    said = config(lab.node, "set", *whose, assignment, "--dry-run")
    assert (said["complete"], said["partitions"], said["effect"]["deleted_records"]) == (True, 1, records)
    assert config(lab.node, "history") == history and stored(lab, topic) == (0, size)

    config(lab.node, "set", *whose, assignment, "--yes")
    expected = (records, size - said["effect"]["deleted_bytes"])
    wait_until(f"log start and size {expected}", EFFECT_S, lambda: stored(lab, topic) == expected)
    # A later check finds nothing more.
    witness = lab.topic({"retention.ms": "1"})
    lab.write(witness, age_ms=HOUR_MS)
    wait_until("another check", EFFECT_S, lambda: lab.start_of(witness) == 1)
    assert (stored(lab, topic), stored(lab, exempt)) == (expected, (0, size))


def test_a_dry_run_speaks_to_people(lab: Lab):
    topic = lab.topic(SEGMENTS)
    fill(lab, topic)
    dry_run = lambda *words: run(lab.node, "config", "set", *words, "--dry-run")
    first, second, third, last = dry_run("--topic", topic, f"retention.ms={4 * HOUR_MS}").stdout.splitlines()
    assert first == "retention.ms  604800000 -> 14400000 (7 days -> 4 hours), takes effect at the next retention check"
    assert second.startswith("  deletes 4.0 kB (12 records) in 1 of 1 partition within 40 ms; the newest is of 2")
    assert third.startswith(
        f"  the 27 records of {topic} expire after 4 hours instead of 7 days, the last in 3.5 hours"
    )
    assert last == "nothing was changed"
    assert "compacts 9.0 kB in 1 of 1 partition" in dry_run("--topic", topic, "cleanup.policy=compact").stdout
    assert "deletes no record sooner" in dry_run("--topic", topic, "retention.ms=-1").stdout
    assert "1 -> 3, takes effect for new topics" in dry_run("--broker-default", "num.partitions=3").stdout
    for words, why in [
        (("--topic", topic, "retention.ms=soon"), "Not a number"),
        (("--topic", "absent", "retention.ms=1"), "does not exist"),
        (("--broker", "1", "log.dirs=/x"), "Cannot update these configs dynamically"),
        (("--broker", "1", "connections.max.idle.ms=0"), "at least 1000"),
        (("--broker-default", "socket.request.max.bytes=100000"), "lower message.max.bytes"),
        (("--broker-default", "group.max.session.timeout.ms=1"), "at least group.min.session.timeout.ms"),
    ]:
        refused = dry_run(*words)
        assert refused.returncode == 1 and why in refused.stderr, refused


def test_a_dry_run_names_the_groups_that_have_not_read_what_goes(lab: Lab):
    topic, at = lab.topic(SEGMENTS), lab.node.bootstrap
    fill(lab, topic)
    change = ["config", "set", "--topic", topic, f"retention.ms={HOUR_MS}", "--dry-run"]
    deleted = json_of(at, *change)["expiring_records"]
    for group, offset, *more in [("slow", 1), ("quick", deleted), ("queue", 0, "--share")]:
        json_of(at, "group", "reset-offsets", group, "--topic", topic, "--to-offset", offset, *more, "--execute")
    forecast = json_of(at, *change)
    groups = [{"group": "queue", "records": deleted}, {"group": "slow", "records": deleted - 1}]
    assert forecast["unread"] == {"groups": groups, "incomplete": None}
    assert f"  group slow has not read {deleted - 1} of these records" in forecast["lines"]


def test_a_key_that_only_the_start_reads_is_refused(lab: Lab):
    history = config(lab.node, "history")
    for whose in (["--broker-default"], ["--broker", "1"]):
        refused = run(lab.node, "config", "set", *whose, "console.enable=false")
        assert refused.returncode == 1, refused
        assert "Cannot update these configs dynamically: console.enable" in refused.stderr
    assert config(lab.node, "history") == history


def on_terminal(command: list[str], answer: bytes, *, by_ssh: bool = False) -> tuple[int, str]:
    """Runs a command as an interactive shell or `ssh -t` does, and answers its question. Gives status and output."""
    terminal, its_end = pty.openpty()
    group = {"start_new_session": True} if by_ssh else {"process_group": 0}
    process = subprocess.Popen(command, stdin=its_end, stdout=its_end, stderr=its_end, **group)
    os.close(its_end)
    shown, deadline = b"", Deadline(PATIENCE_S)
    try:
        while select.select([terminal], [], [], deadline.remaining())[0]:
            try:
                shown += os.read(terminal, 4_096)
            except OSError:
                return process.wait(PATIENCE_S), shown.decode().replace("\r\n", "\n")
            if answer and shown.rstrip().endswith(QUESTION):
                os.write(terminal, answer)
                answer = b""
        raise TimeoutError(f"{command} has not ended: {shown}")
    finally:
        process.kill()
        os.close(terminal)


def test_a_terminal_is_no_yes(lab: Lab):
    topic = lab.topic(SEGMENTS)
    fill(lab, topic)
    setting = [str(server_binary()), "config", "set", "--topic", topic, "-X", lab.node.bootstrap, "retention.ms=7h"]
    for by_ssh in (False, True):
        status, shown = on_terminal(setting, b"y\n", by_ssh=by_ssh)
        assert status == 3 and shown.endswith("add --yes\n"), shown
    assert on_terminal([*setting, "--yes"], b"n\n") == (0, SAID_TO_SCRIPTS)
    wait_until("retention", EFFECT_S, lambda: lab.start_of(topic) == 6)


def test_a_person_in_a_pid_namespace_is_asked_and_a_script_is_not(lab: Lab):
    topic = lab.topic(SEGMENTS)
    fill(lab, topic)
    inside = [require_tool("unshare"), *(["--map-root-user"] if os.geteuid() else []), "--pid", "--fork"]
    as_job = [sys.executable, "-c", "import os, sys; os.setpgid(0, 0); os.execv(sys.argv[1], sys.argv[1:])"]
    deleting = [str(server_binary()), "topic", "delete-records", topic, "--before=1", "-X", lab.node.bootstrap]

    # The session began outside of the namespace. For the script, so did the process group.
    status, shown = on_terminal([*inside, *as_job, *deleting], b"n\n")
    assert status == 3 and shown.endswith("nothing was changed\n"), shown
    assert on_terminal([*inside, *deleting], b"n\n")[0] == 0
    # Neither is a command that leads its session, nor a script that somebody has started on a terminal.
    assert on_terminal(deleting, b"n\n", by_ssh=True)[0] == 0
    assert on_terminal(["sh", "-c", '"$@"; exit $?', "sh", *deleting], b"n\n")[0] == 0


@pytest.mark.gate
def test_a_change_is_reverted_unless_its_key_has_changed_since(lab: Lab):
    topic = lab.topic({"retention.ms": "1000"})
    whose = ["--topic", topic]
    history = lambda: config(lab.node, "history", *whose)
    own = lambda: {it["key"]: it["value"] for it in config(lab.node, "get", *whose) if it["source"] == "topic"}
    began = now_ms()
    config(lab.node, "set", *whose, "retention.ms=2000", "segment.ms=5000")
    first = history()
    assert [(it["key"], it["old"], it["new"]) for it in first] == [
        ("retention.ms", "1000", "2000"),
        ("segment.ms", None, "5000"),
    ]
    assert {(it["change"], it["user"], it["resource"]) for it in first} == {
        (first[0]["change"], "User:ANONYMOUS", f"topic {topic}")
    }
    assert began <= datetime.fromisoformat(first[0]["time"]).timestamp() * 1_000 + 1 <= now_ms() + 1
    number = str(first[0]["change"])

    config(lab.node, "revert", number, "--dry-run")
    assert own() == {"retention.ms": "2000", "segment.ms": "5000"}
    assert "does not come back" in run(lab.node, "config", "revert", number).stdout
    assert own() == {"retention.ms": "1000"} and len(history()) == 4

    # The values are again those that the change left.
    config(lab.node, "revert", str(history()[-1]["change"]))
    refused = run(lab.node, "config", "revert", number)
    assert (
        refused.returncode == 1 and "retention.ms has changed since" in refused.stderr and "--force" in refused.stderr
    )
    assert own() == {"retention.ms": "2000", "segment.ms": "5000"}
    config(lab.node, "revert", number, "--force")
    assert own() == {"retention.ms": "1000"}

    number = str(history()[-1]["change"])
    lab.ask("DeleteTopics", topics=[{"name": topic}], timeoutMs=30_000)
    lab.create({"retention.ms": "1000"}, name=topic)
    assert "earlier topic of this name" in run(lab.node, "config", "revert", number).stderr
    assert "does not have it" in run(lab.node, "config", "revert", "987654").stderr


@pytest.mark.gate
def test_live_values_and_the_newest_thousand_changes_outlast_kills_and_snapshots(new_broker):
    broker = new_broker(
        properties=FILE | {"num.partitions": "2", "log.retention.ms": "5000", "fetch.max.bytes": "9999"}
    )
    broker.start()
    lab = Lab(Cluster([broker]))
    topics = [lab.topic() for _ in range(20)]
    for round_ in range(1, 52):
        changes = [resource(TOPIC, topic, configs=[change("segment.ms", str(round_))]) for topic in topics]
        lab.ask("IncrementalAlterConfigs", resources=changes)
    lab.set({"num.partitions": 5, "log.retention.hours": 2, "fetch.max.bytes": 9999})
    lab.set({"ssl.key.password": "sesame"}, broker="1")
    history = config(broker, "history")
    assert len(history) == 1_000 and (history[0]["change"], history[-1]["change"]) == (25, 1_022)
    assert (history[-1]["old"], history[-1]["new"]) == ("(hidden)", "(hidden)")
    assert "does not keep the values" in run(broker, "config", "revert", "1022").stderr

    broker.kill9()
    broker.start()
    assert config(broker, "history") == history
    assert lab.create()["numPartitions"] == 5
    (retention,) = config(broker, "get", "--topic", topics[0], "retention.ms")
    assert (retention["value"], retention["source"]) == (str(2 * HOUR_MS), "all brokers")
    wait_until("the start to end", EFFECT_S, lambda: broker.stderr().count('"message":"ready"') == 2)
    first, second = [line for line in broker.stderr().splitlines() if "is overruled" in line]
    assert "log.retention.ms of the start is overruled by the live value log.retention.hours=2 (change 1021 of" in first
    assert "config delete --broker-default num.partitions" in second

    # With the second snapshot the log loses the entries that the first one has.
    lab.set({"metadata.log.max.record.bytes.between.snapshots": 1})
    wait_until(
        "two snapshots", EFFECT_S, lambda: lab.topic() and len(list(broker.data_dir.glob("metadata/*.checkpoint"))) > 1
    )
    history = config(broker, "history")
    broker.kill9()
    broker.start()
    assert config(broker, "history") == history and lab.create()["numPartitions"] == 5
    config(broker, "delete", "--broker-default", "num.partitions")
    assert lab.create()["numPartitions"] == 2


def test_a_cluster_adds_up_its_leaders_and_names_the_silent_ones(request):
    # A paused node stays the leader of its partition.
    file = FILE | {"broker.session.timeout.ms": str(HOUR_MS)}
    ask_a_cluster(Lab(new_cluster(request, file).start()))


def ask_a_cluster(lab: Lab) -> None:
    nodes = one, two, three = lab.choose_nodes()
    topic = lab.topic(SEGMENTS | {"min.insync.replicas": "1"}, on=[[one, two], [two, three], [three, one]])
    for partition, leader in enumerate(nodes):
        fill(lab, topic, partition=partition, at=leader)
    sizes = lambda: [stored(lab, topic, partition, leader) for partition, leader in enumerate(nodes)]
    size = sum(size for _, size in sizes())
    shorter = ["set", "--broker-default", "log.retention.hours=4"]

    with paused(three):
        said = config(one, *shorter, "--dry-run", "--timeout", "5s")
    assert not said["complete"] and three.node_id in [it["broker"] for it in said["not_answered"]]
    assert said["effect"]["deleted_records"] == 12 * (3 - len(said["not_answered"]))
    said = config(two, *shorter, "--dry-run")
    assert (said["complete"], said["effect"]["deleting_partitions"], said["effect"]["deleted_records"]) == (True, 3, 36)
    config(two, *shorter, "--yes")
    expected = [(12, (size - said["effect"]["deleted_bytes"]) // 3)] * 3
    wait_until(f"log starts and sizes {expected}", EFFECT_S, lambda: sizes() == expected)

    # A broker's own value also counts for the partitions that it will lead one day.
    assert not config(one, "set", "--broker", str(two.node_id), "log.retention.ms=1", "--dry-run")["complete"]
    # Only another leader than the one that is asked has a shorter default than the topic's value.
    config(one, "set", "--topic", topic, f"retention.ms={4 * HOUR_MS}")
    config(two, "set", "--broker", str(two.node_id), "log.retention.ms=1", "--yes")
    said = config(one, "delete", "--topic", topic, "retention.ms", "--dry-run")
    assert (said["complete"], said["effect"]["deleting_partitions"], said["loses_records"]) == (True, 1, True)
    config(two, "delete", "--broker", str(two.node_id), "log.retention.ms")

    # A revert that is asked of another node than the controller keeps its condition.
    number = str(config(two, "history", "--broker-default")[-1]["change"])
    config(three, "set", "--broker-default", "log.retention.hours=5")
    assert "has changed since" in run(three, "config", "revert", number).stderr
    assert "set it for all brokers" in run(two, "config", "set", "--broker", "2", "num.partitions=2").stderr

    three.kill9()
    lab.cluster.wait_for(topic, "ISRs without the dead node", lambda it: three.node_id not in it.isr)
    said = config(one, "set", "--topic", topic, "min.insync.replicas=2", "--dry-run")
    assert (said["complete"], said["effect"]["refusing_partitions"]) == (True, 2)
    config(one, "set", "--topic", topic, "min.insync.replicas=2")
    refuses = lambda partition, at: lab.produce(topic, partition=partition, at=at)["errorCode"] != 0
    wait_until("refusals", EFFECT_S, lambda: [refuses(0, one), refuses(1, two), refuses(2, one)] == [False, True, True])
