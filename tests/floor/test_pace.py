"""Chronik beside the least that a durable server can do, on the same machine and at the same time: ratios, no speeds.

`chronik-reference` (tools/race) receives, journals and answers, and does nothing else.
"""

import statistics
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from confluent_kafka import Producer

from bench_tool.benching import measured
from support.admin import create_topic
from support.deadline import wait_until
from support.harness import Broker, die_with_parent, program
from support.metrics import scrape

pytestmark = [pytest.mark.chronik_only, pytest.mark.alone]

PAIRS = 5
START_DEADLINE_S = 30.0
# Commits for 1,000 records of 128 connections: about 10 when all of them wait, more when the machine stalls clients.
COMMITS_PER_1000 = 100
# What both servers are given.
Load = list[str | int]
# Each with its floor: the share of the reference's speed that Chronik has at least.
LOADS: dict[str, tuple[Load, float]] = {
    "128 connections": (["-c", 128], 0.5),
    "8 connections, 64 in flight on each": (["--connections", 8, "--pipeline", 64], 0.5),
    # Bytes count here. Chronik writes each to its journal and to a segment, and the reference only to its journal.
    "batches of 64 KiB": (["--connections", 4, "--pipeline", 4, "--batch-size", 65_536], 0.35),
}


@dataclass(frozen=True)
class Reference:
    """A reference server that runs."""

    bootstrap: str
    journal: Path


@pytest.fixture(scope="module")
def reference(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Reference]:
    server = program("chronik-reference")
    root = tmp_path_factory.mktemp("reference")
    printed = root / "out"
    journal = root / "journal"
    with printed.open("wb") as out:
        process = subprocess.Popen([str(server), "--journal", str(journal)], stdout=out, preexec_fn=die_with_parent)
    try:
        wait_until("the reference server to listen", START_DEADLINE_S, lambda: "listening" in printed.read_text())
        yield Reference(printed.read_text().split()[-1], journal)
    finally:
        process.kill()
        process.wait()


def rate(folder: Path, bootstrap: str, topic: str, load: Load) -> float:
    arguments = ["--driver", "native", "--topic", topic, "--warmup", "500ms", "-d", "1s"]
    return measured(folder, "-b", bootstrap, *arguments, *load)["results"]["records_per_s"]


@pytest.mark.parametrize(("load", "floor"), LOADS.values(), ids=LOADS.keys())
def test_a_fair_share_of_the_least_server(
    broker: Broker, reference: Reference, topic: str, tmp_path, record_property, request, load: Load, floor: float
):
    create_topic(broker.bootstrap, topic)

    def pair() -> float:
        return rate(tmp_path, broker.bootstrap, topic, load) / rate(tmp_path, reference.bootstrap, topic, load)

    ratios = sorted(pair() for _ in range(PAIRS))
    median = statistics.median(ratios)
    record_property(
        f"of the reference, {request.node.callspec.id}", f"{median:.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})"
    )
    assert median >= floor, f"pairs: {ratios}"


@pytest.mark.parametrize("codec", ["gzip", "snappy", "lz4", "zstd"])
def test_the_reference_is_sent_what_a_broker_is(reference: Reference, codec: str):
    """librdkafka does not compress for a server that lacks certain APIs, and says nothing."""
    plain = codec.encode() * 10_000
    producer = Producer({"bootstrap.servers": reference.bootstrap, "compression.type": codec})
    producer.produce("compressed", plain)
    assert producer.flush(START_DEADLINE_S) == 0
    assert all(plain not in file.read_bytes() for file in reference.journal.iterdir())


def test_connections_share_their_commits(broker: Broker, topic: str, tmp_path, record_property):
    before = commits(broker)
    arguments = ["--driver", "native", "--create-topic", "--topic", topic, "--message-count", 50_000, "-c", 128]
    records = measured(tmp_path, "-b", broker.bootstrap, *arguments)["results"]["records"]
    each = (commits(broker) - before) / records * 1_000
    record_property("commits for 1,000 records of 128 connections", f"{each:.1f}")
    assert each <= COMMITS_PER_1000


def commits(broker: Broker) -> float:
    return scrape(broker)["chronik_journal_commit_records_count"]
