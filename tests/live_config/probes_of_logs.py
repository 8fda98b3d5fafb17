"""Defaults of topics, retention and compaction."""

import random
import re

from live_config.lab import EFFECT_S, HOUR_MS, LAZY, Lab, unique
from live_config.probes import probe, probe_each
from support.batches import describe
from support.deadline import wait_until
from support.injecting import SYNCS, Strace

MESSAGE_TOO_LARGE, INVALID_TIMESTAMP, INVALID_RECORD = 10, 32, 87
CODEC_BITS, ZSTD, TRANSACTIONAL = 7, 4, 16
QUICK_RETENTION = {"log.retention.check.interval.ms": 20}
QUICK_CLEANER = {"log.cleaner.backoff.ms": 20}
# Each batch of `overwrite` closes a segment.
COMPACTED = {"cleanup.policy": "compact", "segment.bytes": "1024"}
TEXT = b" ".join(random.Random(1).choices([b"%x" % (number * 7919) for number in range(500)], k=10_000))


@probe_each(
    {"log.retention.ms": HOUR_MS, "log.retention.minutes": 60, "log.retention.hours": 1, "log.retention.bytes": 0}
)
def retention(lab: Lab, key: str, value: int):
    topic = lab.topic()
    lab.write(topic, age_ms=3 * HOUR_MS)
    lab.set(QUICK_RETENTION)
    lab.releases(key, value, lambda: lab.start_of(topic) == 1)


@probe("log.retention.check.interval.ms")
def retention_check(lab: Lab):
    topic = lab.topic({"retention.ms": "1000"})
    lab.write(topic, age_ms=HOUR_MS)
    lab.set(QUICK_RETENTION)
    wait_until("the deletion", EFFECT_S, lambda: lab.start_of(topic) == 1)


@probe("transaction.partition.verification.enable")
def a_transaction_that_no_coordinator_knows(lab: Lab):
    topic = lab.topic()
    batch = {"attributes": TRANSACTIONAL, "producer_id": 778, "producer_epoch": 0, "base_sequence": 0}
    is_taken = lambda: lab.produce(topic, transactional_id=unique("unknown"), **batch)["errorCode"] == 0
    lab.turns("transaction.partition.verification.enable", "false", is_taken, False, True)


@probe("producer.id.expiration.ms")
def producers_are_forgotten(lab: Lab):
    topic = lab.topic()
    lab.write(topic, producer_id=777, producer_epoch=0, base_sequence=0)
    described = lambda: lab.ask("DescribeProducers", topics=[{"name": topic, "partitionIndexes": [0]}])
    lab.set(QUICK_RETENTION)
    lab.releases(
        "producer.id.expiration.ms", 1, lambda: not described()["topics"][0]["partitions"][0]["activeProducers"]
    )


@probe_each(
    {
        "log.cleanup.policy": ("compact", 0, INVALID_RECORD),
        "message.max.bytes": (1_000, 0, MESSAGE_TOO_LARGE),
        "log.message.timestamp.before.max.ms": (60_000, HOUR_MS, INVALID_TIMESTAMP),
        "log.message.timestamp.after.max.ms": (60_000, -HOUR_MS // 2, INVALID_TIMESTAMP),
    }
)
def a_batch_is_refused(lab: Lab, key: str, row: tuple):
    (value, age_ms, code), topic = row, lab.topic()
    lab.turns(key, value, lambda: lab.produce(topic, bytes(2_000), age_ms=age_ms)["errorCode"], 0, code)


@probe("log.message.timestamp.type")
def append_time(lab: Lab):
    topic = lab.topic()
    lab.turns(
        "log.message.timestamp.type", "LogAppendTime", lambda: lab.produce(topic)["logAppendTimeMs"] > 0, False, True
    )


@probe("compression.type")
def codec(lab: Lab):
    topic = lab.topic()
    stored = lambda: describe(lab.read(topic, lab.write(topic, TEXT)))[0]["attributes"] & CODEC_BITS
    lab.turns("compression.type", "zstd", stored, 0, ZSTD)


@probe_each({"compression.gzip.level": ("gzip", 1), "compression.zstd.level": ("zstd", -50)})
def less_effort_stores_more(lab: Lab, key: str, row: tuple):
    topic = lab.topic({"compression.type": row[0]})
    size = lambda: len(lab.read(topic, lab.write(topic, TEXT)))
    before = size()
    lab.set({key: row[1]})
    assert size() > before * 1.05


@probe_each({"log.roll.ms": HOUR_MS, "log.roll.hours": 1, "log.segment.bytes": 1_024})
def segments_close(lab: Lab, key: str, value: int):
    topic = lab.topic(LAZY)
    lab.write(topic, bytes(1_000), age_ms=3 * HOUR_MS)

    def segments() -> int:
        lab.write(topic, bytes(1_000))
        return len(lab.files(topic, "*.log"))

    lab.turns(key, value, segments, 1, 2)


@probe("chronik.search.enable")
def search_index(lab: Lab):
    topic = lab.topic()
    lab.write(topic)
    lab.releases("chronik.search.enable", "true", lambda: any(lab.node.data_dir.glob(f"search/{topic}-0.*/*.csx")))


@probe("log.index.interval.bytes")
def index_entries(lab: Lab):
    def index_bytes() -> int:
        topic = lab.topic(COMPACTED | {"segment.bytes": "20000"})
        for _ in range(21):
            lab.write(topic, bytes(1_000), keys=(b"key",))
        return wait_until("an index", EFFECT_S, lambda: sum(it.stat().st_size for it in lab.files(topic, "*.cidx")))

    before = index_bytes()
    lab.set({"log.index.interval.bytes": 100_000})
    assert index_bytes() < before


@probe("log.flush.interval.messages")
def records_go_past_the_journal(lab: Lab):
    def is_journaled() -> bool:
        marker = unique("marker").encode()
        lab.write(lab.topic(), marker)
        return any(marker in path.read_bytes() for path in (lab.node.data_dir / "journal").iterdir())

    lab.turns("log.flush.interval.messages", 1_000_000, is_journaled, True, False)


@probe_each({"log.flush.interval.ms": 20, "log.flush.scheduler.interval.ms": 20})
def segments_are_synced(lab: Lab, key: str, value: int):
    topic = lab.topic(LAZY)
    lab.write(topic)
    with Strace(lab.node, ["-e", f"trace={SYNCS}"]) as strace:
        lab.releases(key, value, lambda: any(topic in line and ".log>" in line for line in strace.lines()))


def overwrite(lab: Lab, topic: str, times: int = 3) -> None:
    for _ in range(times):
        lab.write(topic, bytes(1_000), keys=(b"key",), age_ms=HOUR_MS)


def compactions(lab: Lab, topic: str) -> list[int]:
    """How many keys each compaction of the topic has learned, as the log tells."""
    return [
        int(keys) for keys in re.findall(rf"{topic}-0\S* compacted up to offset \d+ \((\d+) keys", lab.node.stderr())
    ]


@probe_each(
    {
        "log.cleaner.backoff.ms": (HOUR_MS, 20),
        "log.cleaner.enable": ("false", "true"),
        "log.cleaner.threads": (0, 1),
        "log.cleaner.min.cleanable.ratio": (1, 0.1),
        "log.cleaner.min.compaction.lag.ms": (24 * HOUR_MS, 0),
        "log.cleaner.io.max.bytes.per.second": (0.1, 1e9),
    }
)
def compaction_waits(lab: Lab, key: str, row: tuple):
    holding, releasing = row
    lab.set(QUICK_CLEANER | {key: holding})
    topic = lab.topic(COMPACTED)
    overwrite(lab, topic)
    lab.releases(key, releasing, lambda: compactions(lab, topic))


@probe("log.cleaner.max.compaction.lag.ms")
def compaction_is_overdue(lab: Lab):
    lab.set(QUICK_CLEANER)
    topic = lab.topic(COMPACTED | {"min.cleanable.dirty.ratio": "1"})
    overwrite(lab, topic)
    lab.releases("log.cleaner.max.compaction.lag.ms", 60_000, lambda: compactions(lab, topic))


@probe("log.cleaner.delete.retention.ms")
def tombstones_go(lab: Lab):
    lab.set(QUICK_CLEANER)

    def has_tombstone() -> bool:
        topic = lab.topic(COMPACTED | {"min.cleanable.dirty.ratio": "0"})
        lab.write(topic, None, keys=(b"deleted",), age_ms=HOUR_MS)
        for _ in range(3):
            done = len(compactions(lab, topic))
            overwrite(lab, topic, 1)
            wait_until("a compaction", EFFECT_S, lambda done=done: len(compactions(lab, topic)) > done)
        return b"deleted" in lab.read(topic)

    assert has_tombstone()
    lab.set({"log.cleaner.delete.retention.ms": 0})
    wait_until("a topic that loses its tombstone", EFFECT_S, lambda: not has_tombstone())


@probe("log.cleaner.dedupe.buffer.size")
def a_compaction_learns_fewer_keys(lab: Lab):
    lab.set(QUICK_CLEANER)
    keys = tuple(b"%d" % number for number in range(6_000))

    def learned() -> int:
        topic = lab.topic(COMPACTED | {"segment.bytes": "150000"})
        for first in range(0, len(keys), 1_000):
            lab.write(topic, *[b""] * 1_000, keys=keys[first : first + 1_000])
        lab.write(topic, bytes(140_000), keys=(b"closes the segment",))
        return wait_until("a compaction", EFFECT_S, lambda: compactions(lab, topic))[0]

    before = learned()
    lab.set({"log.cleaner.dedupe.buffer.size": 1})
    assert learned() < before
