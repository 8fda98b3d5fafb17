"""Commands that read or write records need at most twice the round trips of kcat, and 1.5 times its bytes."""

import itertools
import json
import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest
from confluent_kafka import Producer

from search.indexing import INDEXED, wait_indexed
from support import wire
from support.admin import create_topic
from support.commands import command, command_line, json_of, output_of
from support.deadline import PATIENCE_S, wait_until
from support.harness import SMALL, ChronikBroker
from support.meter import Counts, Meter
from support.metrics import requests_to
from support.serving import enter, scratch, serve
from support.tools import require_tool

pytestmark = [pytest.mark.chronik_only, pytest.mark.own_hardware]

RECORDS = int(os.environ.get("CHRONIK_RECORDS", "8000"))
OFFSET_FOR_LEADER_EPOCH = 23
CHANGE_RECORDS = 10_018
# Some commands also read settings and groups, for which kcat has no equal.
OF_LOGS = (wire.FETCH, wire.LIST_OFFSETS, OFFSET_FOR_LEADER_EPOCH)


class Far(NamedTuple):
    """A broker behind a meter, and a file with orders of about 1 KB, each with its key."""

    broker: ChronikBroker
    meter: Meter
    orders: Path

    def kcat(self, *words: object) -> Counts:
        with self.meter.counting() as counts:
            line = [require_tool("kcat"), "-q", "-b", self.meter.bootstrap, *map(str, words)]
            subprocess.run(line, stdout=subprocess.DEVNULL, check=True, timeout=PATIENCE_S)
        return counts

    def kcat_writes(self, topic: str, *words: object) -> Counts:
        """Only an idempotent producer keeps the order."""
        return self.kcat("-P", "-t", topic, "-X", "enable.idempotence=true", *words, "-l", self.orders)

    def run(self, *words: object, **options: object) -> tuple[Counts, str]:
        with self.meter.counting() as counts:
            return counts, output_of(self.meter.bootstrap, *words, **options)

    def lines(self) -> list[str]:
        return self.orders.read_text().splitlines()


class Filled(NamedTuple):
    """A topic with the orders, and what it has cost kcat to read them."""

    topic: str
    partitions: int
    reading: Counts


Compare = Callable[..., None]


@pytest.fixture(scope="module")
def far(request: pytest.FixtureRequest) -> Far:
    root = scratch(request)
    broker = ChronikBroker(root, SMALL)
    meter = enter(request, Meter(broker))
    order = lambda n: json.dumps({"id": n, "word": f"order{n}", "note": "." * (200 + n * 7_919 % 1_600)})
    (root / "orders").write_text("".join(f"key-{n}:{order(n)}\n" for n in range(RECORDS)))
    return Far(serve(request, broker), meter, root / "orders")


@pytest.fixture(scope="module", params=["24-large", "240-large", "24-small", "240-small"])
def filled(request: pytest.FixtureRequest, far: Far) -> Filled:
    """By partitions and the size of batches."""
    topic, partitions = f"orders-{request.param}", int(request.param.partition("-")[0])
    create_topic(far.meter.bootstrap, topic, partitions)
    size = ["-X", "batch.size=16384"] if topic.endswith("small") else []
    write = [require_tool("kcat"), "-P", "-b", far.meter.bootstrap, "-t", topic, "-K", ":", *size, "-l", far.orders]
    subprocess.run(write, check=True, timeout=PATIENCE_S)
    return Filled(topic, partitions, far.kcat("-C", "-t", topic, "-e"))


@pytest.fixture
def compare(request: pytest.FixtureRequest, record_property: Callable[[str, object], None]) -> Compare:
    def check(ours: Counts, kcat: Counts, *keys: int, has_records: bool = True) -> None:
        told = lambda it: f"{it.round_trips()} round trips, {it.requests.total()} requests, {it.response_bytes} bytes"
        figures = f"{told(ours)}; {ours.round_trips(*keys)} count; kcat {told(kcat)}"
        record_property(request.node.name, figures)
        assert ours.round_trips(*keys) <= 2 * kcat.round_trips(), figures
        assert not has_records or ours.response_bytes <= 1.5 * kcat.response_bytes, figures

    return check


def values(lines: list[str]) -> list[str]:
    return sorted(line.partition(":")[2] for line in lines)


def test_consume(far: Far, filled: Filled, compare: Compare):
    counts, printed = far.run("consume", filled.topic, "-b", "-e", "-f", "value")
    assert sorted(printed.splitlines()) == values(far.lines())
    compare(counts, filled.reading)
    assert counts.requests[wire.LIST_OFFSETS] == 2


def test_consume_of_the_last_records(far: Far, filled: Filled, compare: Compare):
    counts, printed = far.run("consume", filled.topic, "--offset", "-1", "-e", "-f", "value")
    assert len(printed.splitlines()) == filled.partitions
    compare(counts, far.kcat("-C", "-t", filled.topic, "-o", "-1", "-e"))


@pytest.mark.parametrize("order", ["", "--oldest-first"])
def test_search_for_a_rare_word(far: Far, filled: Filled, compare: Compare, order: str):
    counts, printed = far.run("search", filled.topic, "order1234", "-f", "value", *order.split())
    assert [json.loads(line)["id"] for line in printed.splitlines()] == [1234]
    compare(counts, filled.reading)


def test_search_for_all(far: Far, filled: Filled, compare: Compare):
    counts, printed = far.run("search", filled.topic, "*", "-f", "value")
    assert sorted(printed.splitlines()) == values(far.lines())
    compare(counts, filled.reading)


def test_search_for_the_newest(far: Far, filled: Filled, compare: Compare):
    counts, printed = far.run("search", filled.topic, "*", "-n", 10, "-f", "value")
    assert len(printed.splitlines()) == 10
    compare(counts, filled.reading)
    # It needs the last batch of each partition, which in the other topics is much of it.
    if filled.topic == "orders-24-small":
        assert counts.response_bytes < filled.reading.response_bytes / 2


def test_table_export(far: Far, filled: Filled, compare: Compare, tmp_path: Path):
    counts, printed = far.run("table", "export", filled.topic, tmp_path / "rows", "-o", "json")
    assert json.loads(printed)["rows"] == RECORDS
    compare(counts, filled.reading)


@pytest.mark.parametrize("keys", ["-K :", ""])
@pytest.mark.parametrize("partitions", [24, 240])
def test_produce_from_a_pipe(far: Far, compare: Compare, topic: str, partitions: int, keys: str):
    create_topic(far.meter.bootstrap, topic, partitions)
    counts, _ = far.run("produce", topic, *keys.split(), input=far.orders.read_text())
    printed = output_of(far.meter.bootstrap, "consume", topic, "-b", "-e", "-f", "value").splitlines()
    compare(counts, far.kcat_writes(topic, *keys.split()), has_records=False)
    assert sorted(printed) == (values(far.lines()) if keys else sorted(far.lines()))


def test_backup_and_restore(far: Far, filled: Filled, compare: Compare, tmp_path: Path):
    for group, *kind in (["readers"], ["workers", "--share"], ["more-workers", "--share"]):
        reset = ("group", "reset-offsets", f"{filled.topic}-{group}", *kind, "--topic", filled.topic)
        output_of(far.meter.bootstrap, *reset, "--to-earliest", "--execute")
    create = ("backup", "create", tmp_path, "--topic", filled.topic)
    compare(far.run(*create)[0], filled.reading)
    compare(far.run(*create)[0], filled.reading)
    counts, _ = far.run("backup", "restore", tmp_path, "--as", f"copy-{filled.topic}")
    printed = output_of(far.meter.bootstrap, "consume", f"copy-{filled.topic}", "-b", "-e", "-f", "value")
    assert sorted(printed.splitlines()) == values(far.lines())
    compare(counts, far.kcat_writes(f"copy-{filled.topic}", "-K", ":"), has_records=False)


def test_a_backup_of_ten_times_the_partitions_has_no_more_round_trips(far: Far, topic: str, tmp_path: Path):
    trips = []
    for partitions in (24, 240):
        name = f"{topic}-{partitions}"
        create_topic(far.meter.bootstrap, name, partitions)
        output_of(far.meter.bootstrap, "produce", name, "-K", ":", input="\n".join(far.lines()[:1_000]))
        output_of(
            far.meter.bootstrap,
            "group",
            "reset-offsets",
            name,
            "--share",
            "--topic",
            name,
            "--to-earliest",
            "--execute",
        )
        created, _ = far.run("backup", "create", tmp_path / name, "--topic", name)
        restored, _ = far.run("backup", "restore", tmp_path / name, "--as", f"copy-{name}")
        trips.append((created.round_trips(), restored.round_trips()))
        output_of(far.meter.bootstrap, "group", "delete", name)
    print(trips)
    # Threads do not always share a round trip.
    assert all(many <= few + 8 for few, many in zip(*trips, strict=True)), trips


def test_mirror_check_and_verify(far: Far, filled: Filled, compare: Compare, start_broker):
    target, source = start_broker(), ("--from", far.meter.bootstrap, "--topic", filled.topic)
    with far.meter.counting() as counts:
        checked = command(target.bootstrap, "mirror", "check", *source)
    assert checked.returncode in (0, 3), checked.stderr
    assert counts.round_trips(wire.FETCH) <= 4
    compare(counts, filled.reading, has_records=False)
    output_of(target.bootstrap, "mirror", "create", "old", *source)
    copied = lambda: command(target.bootstrap, "consume", filled.topic, "-b", "-e", "-f", "value").stdout.count("\n")
    wait_until("the copy", 30, lambda: copied() == RECORDS)
    output_of(target.bootstrap, "mirror", "pause", "old")
    with requests_to(target) as here, far.meter.counting() as counts:
        assert json_of(target.bootstrap, "mirror", "verify", "old")["records"] == RECORDS
    compare(counts, filled.reading, *OF_LOGS)
    assert here["ListOffsets"] + here["Fetch"] <= 2 * filled.reading.round_trips(), here


@pytest.mark.parametrize("width", [1, 240])
def test_redrive_reads_partitions_together(far: Far, filled: Filled, topic: str, width: int):
    """The first partition of the dead letters names two records of each partition. Another group has the rest."""
    at = far.meter.bootstrap
    create_topic(at, topic, width)
    output_of(at, "group", "reset-offsets", topic, "--share", "--topic", filled.topic, "--to-earliest", "--execute")
    producer = Producer({"bootstrap.servers": at})
    for offset in (9, 2):
        for index in range(filled.partitions):
            place = {"group": topic, "topic": filled.topic, "partition": index, "offset": offset}
            producer.produce(topic, partition=0, headers={f"__dlq.errors.{k}": str(v) for k, v in place.items()})
    for index in range(1, width):
        producer.produce(topic, partition=index, headers={"__dlq.errors.group": "another"})
    assert producer.flush(PATIENCE_S) == 0
    counts, printed = far.run("group", "redrive", topic, "--from", topic, "-o", "json")
    assert [it["originals"] for it in json.loads(printed)] == [2] * filled.partitions
    assert counts.round_trips(*OF_LOGS) <= 2 * filled.reading.round_trips()


def test_commands_that_need_only_offsets(far: Far, filled: Filled):
    topic = filled.topic
    for words in (
        f"group reset-offsets {topic} --topic {topic} --to-earliest --execute",
        f"group describe {topic}",
        f"topic delete-records {topic} --before -1h --dry-run",
        f"topic describe {topic}",
    ):
        assert far.run(*words.split())[0].requests[wire.LIST_OFFSETS] <= 5, words


@pytest.mark.parametrize("limit", [1_048_588, 200_000])
def test_one_partition_gets_a_megabyte_in_a_round_trip(far: Far, topic: str, limit: int):
    create_topic(far.meter.bootstrap, topic, 1, {"max.message.bytes": str(limit)})
    with far.orders.open() as orders:
        counts, printed = far.run("produce", topic, "-o", "json", stdin=orders)
    assert sum(json.loads(line)["count"] for line in printed.splitlines()) == RECORDS
    assert counts.round_trips(wire.PRODUCE) <= 3 + far.orders.stat().st_size / min(1e6, 4 * limit)
    assert output_of(far.meter.bootstrap, "consume", topic, "-b", "-e", "-f", "value").splitlines() == far.lines()


def test_a_line_is_written_while_the_next_is_incomplete(far: Far, topic: str):
    create_topic(far.meter.bootstrap, topic)
    with subprocess.Popen(command_line(far.meter.bootstrap, "produce", topic), stdin=subprocess.PIPE, bufsize=0) as run:
        assert run.stdin
        run.stdin.write(b"first\nsec")
        words = ("consume", topic, "-b", "-n", 1, "-f", "value", "--timeout", "10s")
        assert output_of(far.meter.bootstrap, *words) == "first\n"
    assert run.returncode == 0


def test_no_batch_passes_one_that_is_refused(far: Far, topic: str):
    create_topic(far.meter.bootstrap, topic, 1, {"cleanup.policy": "compact"})
    record = lambda n: {"key": None if n == 3_000 else str(n), "value": f"{n:01000}"}
    given = "".join(f"{json.dumps(record(n))}\n" for n in range(1, 6_000))
    said = command(far.meter.bootstrap, "produce", topic, "--format", "json", input=given, status=1).stderr
    written = output_of(far.meter.bootstrap, "consume", topic, "-b", "-e", "-f", "value").split()
    assert list(map(int, written)) == list(range(1, len(written) + 1))
    assert f"among the lines {len(written) + 1} to" in said


def test_search_of_many_topics(far: Far):
    names = [f"many-{n}" for n in range(100)]
    output_of(far.meter.bootstrap, "topic", "create", *names)
    for name in names[::10]:
        output_of(far.meter.bootstrap, "produce", name, "needle")
    counts, printed = far.run("search", "many-*", "needle", "-f", "value")
    assert printed.split() == ["needle"] * 10
    assert counts.round_trips() <= 10


def test_search_with_an_index(far: Far, filled: Filled, compare: Compare):
    json_of(far.meter.bootstrap, "config", "set", "--topic", filled.topic, *(f"{k}={v}" for k, v in INDEXED.items()))
    wait_indexed(far.broker)
    counts, printed = far.run("search", filled.topic, "order1234 OR order77", "-f", "value")
    assert len(printed.splitlines()) == 2
    output_of(far.meter.bootstrap, "config", "delete", "--topic", filled.topic, *INDEXED)
    compare(counts, filled.reading)


@pytest.mark.parametrize("partitions", [24, 240])
def test_redrive_and_cancel_change_partitions_together(far: Far, compare: Compare, topic: str, partitions: int):
    """Each partition has one job, and each partition of the dead letters names one."""
    at, letters = far.meter.bootstrap, f"{topic}-letters"
    for name in (topic, letters):
        create_topic(at, name, partitions)
    output_of(at, "group", "reset-offsets", topic, "--share", "--topic", topic, "--to-earliest", "--execute")
    producer = Producer({"bootstrap.servers": at})
    for index in range(partitions):
        place = {"group": topic, "topic": topic, "partition": index, "offset": 0}
        producer.produce(topic, key="job", value=str(index), partition=index)
        producer.produce(letters, partition=index, headers={f"__dlq.errors.{k}": str(v) for k, v in place.items()})
    assert producer.flush(PATIENCE_S) == 0
    redrive = ("group", "redrive", topic, "--from", letters, "--execute", "-o", "json")
    redriven, printed = far.run(*redrive)
    assert [it["originals"] for it in json.loads(printed)] == [1] * partitions
    assert not any(it["originals"] for it in json.loads(output_of(at, *redrive)))
    cancelled, printed = far.run("group", "cancel", topic, "--topic", topic, "--key", "job", "--execute", "-o", "json")
    rows = [(it["partition"], it["first"], it["last"], it["result"]) for it in json.loads(printed)]
    assert rows == [(index, 0, 1, "cancelled") for index in range(partitions)]
    reading = far.kcat("-C", "-t", topic, "-e")
    compare(cancelled, reading, has_records=False)
    compare(redriven, reading, *OF_LOGS, wire.PRODUCE, wire.OFFSET_COMMIT, has_records=False)
    # The others connect, read two groups and a setting, and check the topic's id before and after the commit.
    assert redriven.round_trips() <= 14
    output_of(at, "group", "delete", topic)


def test_cancel_tells_what_it_has_done_if_some_partitions_fail(far: Far, topic: str, monkeypatch):
    at, answers = far.meter.bootstrap, itertools.count()
    create_topic(at, topic, 4)
    output_of(at, "group", "reset-offsets", topic, "--share", "--topic", topic, "--to-earliest", "--execute")
    for index in range(4):
        output_of(at, "produce", topic, "--partition", index, "-K", ":", input="job:x\n")
    cancel = ("group", "cancel", topic, "--topic", topic, "--key", "job", "--execute", "--timeout", "1s", "-o", "json")
    # It looks at all four, and is told of two changes.
    monkeypatch.setattr(far.meter, "loses", lambda _broker, key: key == CHANGE_RECORDS and next(answers) >= 6)
    done = command(at, *cancel, status=1)
    assert [(it["partition"], it["result"]) for it in json.loads(done.stdout)] == [(0, "cancelled"), (1, "cancelled")]
    assert "except perhaps in these partitions: 2, 3" in done.stderr
    output_of(at, "group", "delete", topic)
