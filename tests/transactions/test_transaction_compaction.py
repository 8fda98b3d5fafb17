"""Transactions that overlap and span tiny segments, in a compacted and in a plain topic, over kills of the broker.

CHRONIK_SEED chooses other transactions, and CHRONIK_ROUNDS more kills.
"""

import os
import random
from contextlib import closing
from typing import NamedTuple

import pytest

from differential.scenarios.transacting import FIRST, SECOND
from support.admin import create_topic
from support.deadline import PATIENCE_S, wait_until
from support.reading import assert_same, read_topic
from transactions.by_hand import COMPACTED, SMALL, TINY, Brokers, ByHand

pytestmark = pytest.mark.chronik_only

SEED = int(os.environ.get("CHRONIK_SEED", "1"))
ROUNDS = int(os.environ.get("CHRONIK_ROUNDS", "4"))
STEPS, KEYS, PADDING = 80, 12, 500
PROPERTIES = SMALL | {"log.cleaner.backoff.ms": "10", "chronik.journal.bytes": str(32 << 20)}


class Written(NamedTuple):
    # In the plain topic. The compacted one has the same order.
    offset: int
    key: bytes
    value: bytes


class Story:
    """Three producers write the same to both topics. It knows what each transaction has come to."""

    def __init__(self, brokers: Brokers):
        self.brokers, self.chance = brokers, random.Random(SEED)
        dialects = (FIRST, SECOND, SECOND)
        self.open = {ByHand(brokers, one, f"writer-{number}"): [] for number, one in enumerate(dialects)}
        self.committed: list[Written] = []
        self.aborted: list[Written] = []
        self.count = 0

    def step(self) -> None:
        producer = self.chance.choice(list(self.open))
        if self.open[producer] and self.chance.random() < 0.35:
            self.end(producer, commit=self.chance.random() < 0.5)
        else:
            self.write(producer)

    def write(self, producer: ByHand) -> None:
        self.count += 1
        # Some keys come once only. Their records stay, and so must the markers of their transactions.
        key = b"%d" % (self.chance.randrange(KEYS) if self.chance.random() < 0.85 else KEYS + self.count)
        value = b"%s %d " % (key, self.count) + b"." * PADDING
        producer.write("compacted", value, keys=(key,))
        self.open[producer].append(Written(producer.write("plain", value), key, value))

    def end(self, producer: ByHand, commit: bool) -> None:
        producer.finish(commit)
        (self.committed if commit else self.aborted).extend(self.open[producer])
        self.open[producer] = []

    def check(self) -> None:
        stable, end = self.brokers.ends("plain")
        assert stable == min((written[0].offset for written in self.open.values() if written), default=end)
        visible = sorted(one for one in self.committed if one.offset < stable)
        for start in (0, *(one.offset for one in self.aborted[-2:] if one.offset < stable)):
            expected = [one.value for one in visible if one.offset >= start]
            assert_same(self.brokers.committed("plain", start=start), expected, f"plain from offset {start}")

        read = self.brokers.committed("compacted")
        assert set(read) <= {one.value for one in visible}, "an aborted or undecided record was read"
        assert {value.split()[0]: value for value in read} == {one.key: one.value for one in visible}

    def stored(self) -> set[bytes]:
        """What the compacted topic still has, aborted records included."""
        settings = {"isolation_level": "read_uncommitted", "fetch_wait_max_ms": 10}
        return {one.value() for one in read_topic(self.brokers.bootstrap, "compacted", **settings)}


def test_a_new_reader_sees_the_committed_records_and_no_others(start_broker):
    broker = start_broker(PROPERTIES)
    create_topic(broker.bootstrap, "plain", config=TINY)
    create_topic(broker.bootstrap, "compacted", config=COMPACTED)
    with closing(Brokers([broker])) as brokers:
        story = Story(brokers)
        for number in range(ROUNDS):
            for _ in range(STEPS):
                story.step()
            broker.stop() if number % 4 == 2 else broker.kill9()
            broker.start()
            story.check()

        for producer in [one for one, written in story.open.items() if written]:
            story.end(producer, commit=False)
        newest = {one.key: one for one in sorted(story.committed)}
        obsolete = {one.value for one in story.aborted + story.committed} - {one.value for one in newest.values()}
        # These close the segments that have all of that.
        last = next(iter(story.open))
        for _ in range(10):
            story.write(last)
        story.end(last, commit=True)
        wait_until("aborted and replaced records to go", PATIENCE_S, lambda: not obsolete & story.stored())
        story.check()
        broker.kill9()
        broker.start()
        story.check()
