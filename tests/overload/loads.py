"""Producers in processes of their own, and what they were told."""

import contextlib
import json
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import TopicPartition

from overload.offer import DRAIN_S
from support.deadline import PATIENCE_S, watch
from support.harness import KAFKA_LIB, QUICK_JVM, die_with_parent
from support.reading import consumer

HERE = Path(__file__).parent
CLIENTS = {
    "librdkafka": [sys.executable, str(HERE / "offer.py")],
    "java": ["java", *QUICK_JVM, "-cp", f"{KAFKA_LIB}/*", str(HERE / "Offer.java")],
}


class Load(NamedTuple):
    topic: str
    record_bytes: int
    # Of all producers together.
    records_per_s: float
    seconds: float
    producers: int = 1
    client: str = "librdkafka"
    # KEY=VALUE, for librdkafka.
    config: Sequence[str] = ()


class Outcome(NamedTuple):
    load: Load
    sent: int
    # By partition: how many records were acknowledged, and the sum of their offsets.
    counts: Counter[int]
    offsets: Counter[int]
    # Of the producer that has waited longest.
    p99_s: float
    took_s: float

    def mb_per_s(self) -> float:
        return self.counts.total() * self.load.record_bytes / self.took_s / 1e6

    def assert_stored_once(self, bootstrap: str) -> None:
        """Each record was acknowledged with an offset of its own, and the topic has no other offsets."""
        assert self.counts.total() == self.sent, f"{self.counts.total()} of {self.sent} records were acknowledged"
        assert self.offsets == Counter({it: count * (count - 1) // 2 for it, count in self.counts.items()})
        with contextlib.closing(consumer(bootstrap)) as client:
            end = lambda index: client.get_watermark_offsets(TopicPartition(self.load.topic, index), PATIENCE_S)[1]
            ends = lambda: Counter({index: end(index) for index in self.counts})
            # With acks=1 the high watermark follows a moment later.
            stored = watch("all records to be committed", ends, lambda it: it.total() >= self.sent)
        assert stored == self.counts, f"{stored.total()} records are stored for {self.sent} that were sent"


class Running(NamedTuple):
    load: Load
    processes: list[subprocess.Popen[str]]

    def outcome(self) -> Outcome:
        """Waits for the producers to end."""
        told = [
            json.loads(it.communicate(timeout=self.load.seconds + DRAIN_S + PATIENCE_S)[0]) for it in self.processes
        ]
        summed = lambda key: sum((Counter({int(k): v for k, v in it[key].items()}) for it in told), Counter())
        longest = lambda key: max(it[key] for it in told)
        sent = sum(it["sent"] for it in told)
        return Outcome(self.load, sent, summed("counts"), summed("offsets"), longest("p99_s"), longest("took_s"))


@contextlib.contextmanager
def offering(bootstrap: str, load: Load) -> Iterator[Running]:
    numbers = (load.record_bytes, load.records_per_s / load.producers, load.seconds)
    command = [*CLIENTS[load.client], bootstrap, load.topic, *map(str, numbers), *load.config]
    start = lambda: subprocess.Popen(command, stdout=subprocess.PIPE, text=True, preexec_fn=die_with_parent)
    processes = [start() for _ in range(load.producers)]
    try:
        yield Running(load, processes)
    finally:
        for process in processes:
            process.kill()
            process.communicate()
