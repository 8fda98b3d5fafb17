"""Idempotent producers with five requests in flight, of whose records one in a hundred is bad."""

import random
import subprocess
from pathlib import Path

from confluent_kafka import Producer

from schemas.validating import framing, note
from support.kafka_tools import java_command
from support.reading import read_partitions
from support.tools import require_tool

RECORDS, PARTITIONS = 4_000, 2
DEADLINE_S = 240.0
# What the producer was told of each record, by its number: an offset or an error.
Told = dict[int, int | str]


def values(number: int, bad: bytes) -> list[bytes]:
    """The very first is bad: a partition takes any sequence from a producer that it does not know."""
    chance = random.Random(1)
    return [bad if at == 0 or chance.random() < 0.01 else note(number, str(at)) for at in range(RECORDS)]


def bad_value(depth: str, number: int) -> bytes:
    return framing(number) + b"\x7f" if depth == "payload" else note(number + 100)


def by_librdkafka(bootstrap: str, topic: str, sent: list[bytes], _folder: Path) -> Told:
    told: Told = {}
    settings = {"enable.idempotence": True, "max.in.flight": 5, "batch.num.messages": 10, "linger.ms": 0}
    producer = Producer({"bootstrap.servers": bootstrap, "retry.backoff.ms": 1, "log_level": 2} | settings)
    for at, value in enumerate(sent):

        def delivered(error, record, at: int = at) -> None:
            told[at] = error.str() if error else record.offset()

        producer.produce(topic, value, partition=at % PARTITIONS, on_delivery=delivered)
    assert producer.flush(DEADLINE_S) == 0
    return told


def by_java(bootstrap: str, topic: str, sent: list[bytes], folder: Path) -> Told:
    require_tool("java")
    (folder / "values").write_text("".join(f"{it.hex()}\n" for it in sent))
    source = Path(__file__).with_name("java") / "SpoiledProducer.java"
    line = java_command(str(source), bootstrap, topic, str(PARTITIONS), folder / "values")
    done = subprocess.run(line, capture_output=True, text=True, timeout=DEADLINE_S, check=False)
    assert done.returncode == 0, done.stderr[-2_000:]
    lines = (it.split(" ", 1) for it in done.stdout.splitlines() if it[:1].isdigit())
    return {int(at): int(rest) if rest.lstrip("-").isdigit() else rest for at, rest in lines}


def check(bootstrap: str, topic: str, sent: list[bytes], told: Told) -> None:
    """The logs have the acknowledged records and no others, once each, in order, and where the producer was told."""
    assert len(told) == len(sent)
    for partition, entries in enumerate(read_partitions(bootstrap, topic, PARTITIONS)):
        own = range(partition, len(sent), PARTITIONS)
        acknowledged = [(told[at], sent[at]) for at in own if isinstance(told[at], int)]
        assert [(it.offset, it.value) for it in entries] == acknowledged
        assert len(acknowledged) > len(own) * 0.7
    errors = {told[at] for at, value in enumerate(sent) if value == sent[0]}
    assert all(isinstance(it, str) and "valid" in it for it in errors), errors
