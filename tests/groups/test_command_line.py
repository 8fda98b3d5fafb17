"""The commands about groups: list, describe, reset-offsets, delete, and consuming as a member."""

import json
import subprocess
import time
from pathlib import Path

import pytest
from confluent_kafka import Producer

from support.admin import create_topic
from support.commands import output_of
from support.deadline import wait_until
from support.harness import Broker, server_binary
from support.producing import write_records

pytestmark = pytest.mark.chronik_only

RECORDS = 40
PARTITIONS = 4
DEADLINE_S = 30.0
# More than pipes and buffers hold.
SLOWLY_READ = 10_000
MANY = 30_000
# How long the command line stays a member without a word.
SESSION_S = 10


@pytest.fixture
def filled(eager_broker: Broker, topic: str) -> str:
    """A topic with ten records in each of its partitions."""
    create_topic(eager_broker.bootstrap, topic, PARTITIONS)
    records = ({"value": b"%d" % number, "partition": number % PARTITIONS} for number in range(RECORDS))
    write_records(eager_broker.bootstrap, topic, records, timeout_s=DEADLINE_S)
    return topic


@pytest.mark.gate
def test_a_group_reads_once_and_goes_on_where_it_was(eager_broker: Broker, filled: str):
    group = f"{filled}-reader"

    first = consume(eager_broker, filled, group, "-n", "15")
    rest = consume(eager_broker, filled, group, "--exit-at-end")

    assert sorted(map(int, first + rest)) == list(range(RECORDS))
    assert consume(eager_broker, filled, group, "--exit-at-end") == []
    described = describe(eager_broker, group)
    assert (described["state"], described["type"], described["lag"]) == ("Empty", "classic", 0)
    assert [row["committed"] for row in described["partitions"]] == [RECORDS // PARTITIONS] * PARTITIONS


@pytest.mark.gate
def test_two_members_share_the_partitions(eager_broker: Broker, filled: str):
    group = f"{filled}-pair"
    command = arguments(eager_broker, "consume", filled, "--group", group, "--timeout", "20s")
    members = [subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) for _ in range(2)]
    try:

        def shared() -> bool:
            listed = run(eager_broker, "group", "list", "-o", "json")
            if not any(row["group"] == group and row["state"] == "Stable" for row in json.loads(listed)):
                return False
            return sorted(member["partitions"] for member in describe(eager_broker, group)["members"]) == [2, 2]

        wait_until("two members with two partitions each", DEADLINE_S, shared)
        refused = failed(eager_broker, "group", "delete", group)
        assert "NON_EMPTY_GROUP" in refused, refused
        refused = failed(eager_broker, "group", "reset-offsets", group, "--topic", filled, "--to-earliest", "--execute")
        assert "members" in refused, refused
    finally:
        for member in members:
            member.kill()
            member.wait()


@pytest.mark.gate
def test_offsets_are_moved_only_when_told_to(eager_broker: Broker, filled: str):
    group = f"{filled}-moved"
    consume(eager_broker, filled, group, "--exit-at-end")

    run(eager_broker, "group", "reset-offsets", group, "--all-topics", "--to-earliest")
    assert describe(eager_broker, group)["lag"] == 0

    for where, lag in (
        (("--to-earliest",), RECORDS),
        (("--to-offset", "7"), 3 * PARTITIONS),
        (("--shift-by", "-2"), 5 * PARTITIONS),
        (("--to-timestamp", "0"), RECORDS),
        (("--to-latest",), 0),
    ):
        run(eager_broker, "group", "reset-offsets", group, "--all-topics", *where, "--execute")
        assert describe(eager_broker, group)["lag"] == lag, where
    one = f"{filled}:1"
    run(eager_broker, "group", "reset-offsets", group, "--topic", one, "--to-earliest", "--execute")
    assert describe(eager_broker, group)["lag"] == RECORDS // PARTITIONS


def test_a_deleted_group_is_gone(eager_broker: Broker, filled: str):
    group = f"{filled}-gone"
    consume(eager_broker, filled, group, "--exit-at-end")

    run(eager_broker, "group", "delete", group)

    assert group not in run(eager_broker, "group", "list")
    assert "GROUP_ID_NOT_FOUND" in failed(eager_broker, "group", "describe", group)


def test_a_described_topic_has_offsets_and_sizes(eager_broker: Broker, filled: str):
    (described,) = json.loads(run(eager_broker, "topic", "describe", filled, "-o", "json"))

    rows = described["partitions"]
    assert [(row["start"], row["end"]) for row in rows] == [(0, RECORDS // PARTITIONS)] * PARTITIONS
    assert all(row["bytes"] > 0 for row in rows), rows


def test_reading_and_writing_go_on_when_the_broker_is_started_again(start_broker, topic: str):
    broker = start_broker()
    create_topic(broker.bootstrap, topic)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
    wanted = ("--from-beginning", "--format", "value", "-n", "4", "--timeout", "20s")
    reader = subprocess.Popen(arguments(broker, "consume", topic, *wanted), **pipes)
    writer = subprocess.Popen(arguments(broker, "produce", topic), **pipes)
    try:
        for line in ("one", "two"):
            print(line, file=writer.stdin, flush=True)
            assert reader.stdout.readline().strip() == line
        broker.restart()
        for line in ("three", "four"):
            print(line, file=writer.stdin, flush=True)
            assert reader.stdout.readline().strip() == line
        writer.stdin.close()
        assert (writer.wait(DEADLINE_S), reader.wait(DEADLINE_S)) == (0, 0)
    finally:
        for process in (reader, writer):
            process.kill()
            process.wait()


def test_a_slow_reader_of_the_output_gets_each_record_once(eager_broker: Broker, topic: str):
    create_topic(eager_broker.bootstrap, topic)
    producer = Producer({"bootstrap.servers": eager_broker.bootstrap})
    for number in range(SLOWLY_READ):
        producer.produce(topic, value=b"%0200d" % number)
    assert producer.flush(DEADLINE_S) == 0
    words = ("--group", f"{topic}-slow", "--from-beginning", "--format", "value", "--exit-at-end")
    command = arguments(eager_broker, "consume", topic, *words)
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as reader:
        first = int(reader.stdout.readline())
        time.sleep(SESSION_S + 2)  # Longer than the member may be silent.
        assert [first, *map(int, reader.stdout)] == list(range(SLOWLY_READ))


def test_joining_takes_as_long_as_it_does(start_broker, topic: str):
    broker = start_broker()
    create_topic(broker.bootstrap, topic)
    run(broker, "produce", topic, "one")
    # The first member of a group waits for others for 3 s.
    words = ("--group", topic, "--from-beginning", "--format", "value", "-n", "1", "--timeout", "2s")
    assert run(broker, "consume", topic, *words).strip() == "one"


def test_all_of_the_input_is_written_whoever_reads_the_report(eager_broker: Broker, topic: str, tmp_path: Path):
    create_topic(eager_broker.bootstrap, topic, 2, {"max.message.bytes": "200000"})
    lines = tmp_path / "lines"
    lines.write_text("".join(f"{number:0100}\n" for number in range(MANY)))
    with lines.open() as stdin:
        command = arguments(eager_broker, "produce", topic, "--verbose")
        writer = subprocess.Popen(command, stdin=stdin, stdout=subprocess.PIPE)
        writer.stdout.close()
        assert writer.wait(DEADLINE_S) == 0
    (described,) = json.loads(run(eager_broker, "topic", "describe", topic, "-o", "json"))
    assert sum(row["end"] for row in described["partitions"]) == MANY


def arguments(broker: Broker, *words: str) -> list[str]:
    return [str(Path(server_binary())), *words, "-X", broker.bootstrap]


def run(broker: Broker, *words: str) -> str:
    return output_of(None, *words, "-X", broker.bootstrap, timeout_s=DEADLINE_S)


def failed(broker: Broker, *words: str) -> str:
    done = subprocess.run(arguments(broker, *words), capture_output=True, text=True, timeout=DEADLINE_S, check=False)
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stderr


def consume(broker: Broker, topic: str, group: str, *words: str) -> list[str]:
    out = run(broker, "consume", topic, "--group", group, "--from-beginning", "--format", "value", *words)
    return out.splitlines()


def describe(broker: Broker, group: str) -> dict:
    (described,) = json.loads(run(broker, "group", "describe", group, "-o", "json"))
    return described
