"""Tiered topics: their keys, and their records once only the bucket has them. These need brokers with a bucket.

Both servers upload and evict when they like. So a topic keeps all on its disk until `evict` has emptied that, and what
is written afterwards stays local. Then both have the same records in each tier.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from differential.scenarios.records import (
    EARLIEST,
    EARLIEST_LOCAL,
    LATEST,
    LATEST_TIERED,
    MAX_TIMESTAMP,
    PLAIN,
    config,
    delete_records,
    epoch_end,
    log_dirs,
    numbered,
    producers,
)
from differential.scenarios.settings import BROKER, DELETE, TOPIC, alter, change, describe, replace_all
from differential.scenarios.transacting import FIRST, Writer, read_committed, stable_offset
from support.batches import FIRST_TIMESTAMP, Batch
from support.exchange import AGES, Kept, LeaderEpoch, Request, Step, TopicId
from support.requests import ask, create, delete, fetch, offsets_at, produce
from support.requests import topic as new_topic

PENDING_UPLOAD = -6
# Each special time, and the oldest version of ListOffsets that has it.
PLACES = {
    "the end": (LATEST, 1),
    "the log start": (EARLIEST, 1),
    "the largest time": (MAX_TIMESTAMP, 7),
    "the local start": (EARLIEST_LOCAL, 8),
    "the last tiered offset": (LATEST_TIERED, 9),
    "the next to upload": (PENDING_UPLOAD, 11),
}
OFFSET = ("topics", 0, "partitions", 0, "offset")
ON = {"remote.storage.enable": "true"}
# The records are old: any retention by time takes them.
KEPT = ON | {"retention.ms": "-1"}
OFF = {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}
PAUSED = {"remote.log.copy.disable": "true"}
BATCH_BYTES = len(PLAIN.encode())

TOPIC_VALUES = {
    "remote.storage.enable": ("true", "false", "1", ""),
    "remote.log.copy.disable": ("true", "false", "maybe"),
    "remote.log.delete.on.disable": ("true", "false", "maybe"),
    "local.retention.ms": ("-3", "-2", "-1", "0", "604800000", "604800001", "x"),
    "local.retention.bytes": ("-3", "-2", "-1", "0", "9223372036854775807", "x"),
    "cleanup.policy": ("delete", "", "compact", "compact,delete"),
}
TOGETHER = (
    {"retention.ms": "-1", "local.retention.ms": "-1"},
    {"retention.ms": "0", "local.retention.ms": "0"},
    {"retention.ms": "0", "local.retention.ms": "1"},
    *({"retention.bytes": "5", "local.retention.bytes": local} for local in ("-2", "-1", "5", "6")),
    {"retention.bytes": "-5", "local.retention.bytes": "6"},
    *(PAUSED | {"local.retention.ms": local} for local in ("5", "604800000")),
    *(PAUSED | {"local.retention.bytes": local} for local in ("5", "-1")),
    PAUSED | {"retention.bytes": "5", "local.retention.bytes": "5"},
    PAUSED | {"retention.ms": "-1", "local.retention.ms": "-1"},
    PAUSED | {"cleanup.policy": "compact"},
    PAUSED | OFF,
    OFF,
    OFF | {"retention.ms": "5", "local.retention.ms": "6"},
)
BROKER_VALUES = {
    "log.local.retention.ms": ("-3", "-2", "-1", "0", "604800000", "604800001", "x"),
    "log.local.retention.bytes": ("-3", "-2", "-1", "0", "x"),
    "remote.fetch.max.wait.ms": ("0", "1", "2147483648"),
    "remote.list.offsets.request.timeout.ms": ("0", "1", "x"),
    "remote.log.manager.copy.max.bytes.per.second": ("0", "1", "x"),
    "remote.log.manager.fetch.max.bytes.per.second": ("0", "1", "x"),
    "remote.log.manager.task.interval.ms": ("0", "1"),
    "remote.log.manager.copier.thread.pool.size": ("0", "11"),
    "remote.log.reader.threads": ("0", "11"),
    "remote.log.index.file.cache.total.size.bytes": ("0", "1"),
    "remote.log.storage.system.enable": ("false",),
    "remote.log.storage.manager.class.name": ("a.B",),
    "remote.log.storage.manager.impl.prefix": ("a.",),
    "remote.log.metadata.manager.listener.name": ("A",),
    "follower.fetch.last.tiered.offset.enable": ("true", "false", "maybe"),
    "rsm.config.dir": ("elsewhere",),
    "rlmm.config.remote.log.metadata.topic.min.isr": ("2",),
}


def topic(name: str, values: dict[str, str], partitions: int = 1) -> dict[str, Any]:
    return new_topic(name, partitions, configs=[config(*pair) for pair in values.items()])


def set_keys(about: str, name: str, values: dict[str, str], kind: int = TOPIC, **more: Any) -> Request:
    return alter(about, kind, name, *(change(*pair) for pair in values.items()), **more)


def said(values: dict[str, str]) -> str:
    return " ".join(f"{key}={value}" for key, value in values.items())


def at(seconds: int) -> Batch:
    """Two records that are so much later than the first."""
    return replace(PLAIN, first_timestamp=FIRST_TIMESTAMP + seconds * 1_000)


def write(name: str, *seconds: int, partition: int = 0) -> list[Request]:
    return [produce(f"at {one} s to {name}-{partition}", name, at(one), partition=partition) for one in seconds]


def reaches(name: str, place: str, offset: int, partition: int = 0) -> Request:
    """Waits until one of the `PLACES` is this offset."""
    timestamp, since = PLACES[place]
    request = offsets_at(f"{place} of {name}-{partition} becomes {offset}", name, timestamp, partition=partition)
    return replace(request, since=since, awaits=(OFFSET, offset))


def evict(name: str, *ends: int) -> list[Request]:
    """Leaves all records to the bucket. `ends` has the end of each partition."""
    return [
        set_keys(f"{name} keeps nothing before {ends}", name, {"local.retention.ms": "1"}),
        *(reaches(name, "the local start", end, partition) for partition, end in enumerate(ends)),
        set_keys(f"{name} keeps all behind {ends}", name, {"local.retention.ms": "-2"}),
    ]


def in_both_tiers(name: str) -> list[Request]:
    """A topic with offsets 0 to 5 in one upload, 6 to 9 in another, and 10 to 13 on the disk."""
    return [
        create(f"the topic {name}", topic(name, KEPT)),
        *write(name, 0, 10, 20),
        *evict(name, 6),
        *write(name, 30, 40),
        *evict(name, 10),
        *write(name, 50, 60),
    ]


def places(about: str, name: str, **more: Any) -> list[Request]:
    return [
        replace(offsets_at(f"{place} {about}", name, timestamp, **more), since=since)
        for place, (timestamp, since) in PLACES.items()
    ]


def in_each_version(first: int, last: int, *requests: Request) -> Iterator[Request]:
    """The ages share the versions among them."""
    for low in range(first, last + 1, len(AGES)):
        among = tuple(min(low + age, last) for age in range(len(AGES)))
        yield from (replace(request, among=among) for request in requests)


def fetch_of(about: str, name: str, offsets: dict[int, int], each: int = 10_000, **more: Any) -> Request:
    """Several partitions, with a limit for each."""
    wanted = [{"partition": index, "fetchOffset": at, "partitionMaxBytes": each} for index, at in offsets.items()]
    body = {"maxWaitMs": 0, "minBytes": 0, "maxBytes": 1_000_000} | more
    return ask("Fetch", about, topics=[{"topic": name, "topicId": TopicId(name), "partitions": wanted}], **body)


def topic_keys() -> Iterator[Step]:
    yield create("two topics", topic("~tiered", ON), topic("~local", {}))
    for name in ("~tiered", "~local"):
        yield describe(f"the keys of {name}", TOPIC, name, *TOPIC_VALUES, includeSynonyms=True)
    singles = [{key: value} for key, values in TOPIC_VALUES.items() for value in values]
    for values in (*singles, *TOGETHER):
        yield create(f"tiered with {said(values)}", topic("~new", ON | values), validateOnly=True)
        yield set_keys(f"tiered with {said(values)}", "~tiered", values, validateOnly=True)
        yield set_keys(f"local with {said(values)}", "~local", values, validateOnly=True)
        yield replace_all(f"tiered with {said(values)}", TOPIC, "~tiered", {"validateOnly": True}, **ON | values)
    yield set_keys("in capitals", "~tiered", {"remote.storage.enable": "TRUE"})
    yield describe("what is in capitals", TOPIC, "~tiered", "remote.storage.enable")
    yield alter("the key deleted", TOPIC, "~tiered", change("remote.storage.enable", None, DELETE))
    yield replace_all("the key left out", TOPIC, "~tiered", retention_ms="5")
    yield set_keys("an internal topic", "__consumer_offsets", ON, validateOnly=True)
    yield set_keys("a local retention", "~tiered", {"local.retention.ms": "5000"})
    yield set_keys("a retention below it", "~tiered", {"retention.ms": "4000"})
    yield describe("the local retention", TOPIC, "~tiered", "local.retention.ms", includeSynonyms=True)


def broker_keys() -> Iterator[Step]:
    for key, values in BROKER_VALUES.items():
        yield describe(key, BROKER, "1", key, includeSynonyms=True)
        for value in values:
            yield set_keys(f"{key}={value} for one", "1", {key: value}, BROKER, validateOnly=True)
            yield set_keys(f"{key}={value} for all", "", {key: value}, BROKER, validateOnly=True)
            yield replace_all(f"{key}={value}", BROKER, "1", {"validateOnly": True}, **{key: value})
    too_many = {"log.retention.bytes": "5", "log.local.retention.bytes": "6"}
    yield set_keys("more local bytes than bytes", "1", too_many, BROKER, validateOnly=True)
    defaults = {"log.local.retention.ms": "5000", "log.local.retention.bytes": "7000"}
    local = ("local.retention.ms", "local.retention.bytes")
    yield set_keys("defaults", "", defaults, BROKER)
    yield create("a topic with them", topic("~tiered", ON))
    yield describe("what the topic has of them", TOPIC, "~tiered", *local, includeSynonyms=True)
    yield create("a retention below the default", topic("~short", ON | {"retention.ms": "4000"}))
    yield create("the same without tiering", topic("~local", {"retention.ms": "4000"}))
    yield set_keys("a pause with the defaults", "~tiered", PAUSED)
    yield set_keys("a broker's retention below them", "1", {"log.retention.ms": "4000"}, BROKER, validateOnly=True)
    yield alter("no defaults", BROKER, "", *(change(key, None, DELETE) for key in defaults))


def transactions() -> Iterator[Step]:
    """The bucket has a committed transaction at 0, and aborted ones at 3 and 6. The one at 11 is open."""
    writer, name = Writer(FIRST, "~writer"), "~decided"
    # Markers have the time of the broker, so they would begin a segment.
    yield create("a topic", topic(name, KEPT | {"segment.ms": str(2**62)}))
    yield writer.init("a producer")
    yield from writer.write("the first", name)
    yield from writer.finish("the first", commit=True)
    yield from writer.write("the second", name, 2)
    yield from writer.finish("the second", commit=False)
    yield from writer.write("the third", name, 4)
    yield writer.produce("more of the third", name, 6)
    yield from writer.finish("the third", commit=False)
    yield from evict(name, 11)
    yield from writer.write("the fourth", name, 8)
    for offset in (0, 2, 3, 4, 5, 6, 8, 10, 11):
        yield read_committed(f"committed from {offset}", name, offset)
    for offset in (0, 3, 8):
        yield fetch_of(f"one committed batch from {offset}", name, {0: offset}, 1, isolationLevel=1)
    yield fetch("uncommitted", name)
    yield stable_offset("the stable end", name)
    yield stable_offset("a committed time", name, FIRST_TIMESTAMP + 1)
    for place in ("the local start", "the last tiered offset", "the next to upload"):
        yield replace(stable_offset(f"{place}, committed", name, PLACES[place][0]), since=PLACES[place][1])
    yield producers("with an open transaction", name, 0)
    yield from writer.finish("the fourth", commit=False)
    yield read_committed("the fourth", name, 11)
    yield create("a topic that evicts old records", topic("~split", KEPT | {"local.retention.ms": "3600000"}))
    yield from writer.write("the fifth", "~split")
    yield from writer.finish("the fifth", commit=False)
    yield reaches("~split", "the local start", 2)
    yield fetch_of("aborted by a marker on the disk", "~split", {0: 0}, 1, isolationLevel=1)
    yield read_committed("the marker on the disk", "~split", 2)


SCENARIOS: dict[str, list[Step]] = {
    "keys of tiered topics": list(topic_keys()),
    "keys of tiering brokers": list(broker_keys()),
    "fetch": [
        *in_both_tiers("~read"),
        *in_each_version(4, 18, fetch("from the log start", "~read")),
        *(fetch(f"from {offset}", "~read", offset) for offset in (-1, 1, 2, 5, 6, 9, 10, 13, 14, 15)),
        *(
            fetch_of(f"{limit} bytes of the partition", "~read", {0: 0}, limit)
            for limit in (0, 1, BATCH_BYTES, BATCH_BYTES + 20, 2 * BATCH_BYTES)
        ),
        *(fetch(f"{limit} bytes in all", "~read", maxBytes=limit) for limit in (0, 1, 2 * BATCH_BYTES)),
        fetch("more bytes than there are", "~read", 6, minBytes=1_000_000, maxWaitMs=100),
        fetch("committed records", "~read", isolationLevel=1),
        fetch("with the right epoch", "~read", currentLeaderEpoch=LeaderEpoch()),
        fetch("with a future epoch", "~read", currentLeaderEpoch=LeaderEpoch(7)),
        fetch("after the epoch", "~read", 2, lastFetchedEpoch=LeaderEpoch(), currentLeaderEpoch=LeaderEpoch()),
        fetch("after a future epoch", "~read", 2, lastFetchedEpoch=LeaderEpoch(7), currentLeaderEpoch=LeaderEpoch()),
        replace(fetch("a session", "~read", sessionEpoch=0), keep={"session": ("sessionId",)}, since=7),
        *(
            replace(
                fetch(f"the session at {offset}", "~read", offset, sessionId=Kept("session"), sessionEpoch=epoch),
                since=7,
            )
            for epoch, offset in enumerate((6, 10, 14, 2), 1)
        ),
        replace(ask("Fetch", "the session stays", sessionId=Kept("session"), sessionEpoch=5, topics=[]), since=7),
    ],
    "several partitions": [
        create("a topic", topic("~wide", KEPT, 3)),
        *write("~wide", 0, 10),
        *write("~wide", 0, 10, partition=1),
        *evict("~wide", 4, 4),
        *write("~wide", 0, partition=2),
        # A Fetch that has records of one partition leaves out those of another that are still being loaded.
        *(fetch_of(f"partition {it} alone", "~wide", {it: 0}) for it in (0, 1)),
        fetch_of("both tiers", "~wide", {0: 0, 1: 2, 2: 0}),
        fetch_of("the local one first", "~wide", {2: 0, 1: 0}),
        fetch_of("one batch of each", "~wide", {0: 0, 1: 0}, BATCH_BYTES),
        fetch_of("one byte in all", "~wide", {0: 0, 1: 0}, maxBytes=1),
        fetch_of("one byte of each", "~wide", {0: 0, 1: 0}, 1),
        fetch_of("one at its end", "~wide", {0: 4, 1: 0}),
        fetch_of("one behind its end", "~wide", {0: 9, 1: 0}),
    ],
    "transactions": list(transactions()),
    "offsets": [
        create("three topics", topic("~empty", KEPT), topic("~waiting", KEPT), topic("~local", {"retention.ms": "-1"})),
        *write("~waiting", 0),
        *write("~local", 0),
        *in_both_tiers("~timed"),
        *(
            request
            for name in ("~empty", "~waiting", "~local", "~timed")
            for request in in_each_version(
                1, 11, *places(f"of {name}", name), offsets_at(f"a time of {name}", name, FIRST_TIMESTAMP + 1)
            )
        ),
        *(
            offsets_at(f"{ms} ms behind the first", "~timed", FIRST_TIMESTAMP + ms)
            for ms in (-1, 0, 2, 20_001, 20_002, 30_001, 40_002, 60_001, 60_002)
        ),
        offsets_at("the time 0", "~timed", 0),
        offsets_at("an unknown special time", "~timed", -7),
        offsets_at("with a future epoch", "~timed", FIRST_TIMESTAMP, currentLeaderEpoch=LeaderEpoch(7)),
        *(
            epoch_end(f"{about} of {name}", name, epoch)
            for name in ("~empty", "~timed")
            for about, epoch in {"the first": LeaderEpoch(), "a future one": LeaderEpoch(7), "none": -1}.items()
        ),
        log_dirs("the local bytes", [{"topic": "~timed", "partitions": [0]}]),
    ],
    "all in the bucket": [
        create("a topic", topic("~gone", KEPT)),
        produce("the first", "~gone", numbered(0)),
        produce("the newest", "~gone", numbered(2, first_timestamp=FIRST_TIMESTAMP + 90_000)),
        produce("an older one", "~gone", numbered(4, compressed=True)),
        *evict("~gone", 6),
        *places("with an empty disk", "~gone"),
        offsets_at("a time out of order", "~gone", FIRST_TIMESTAMP + 2),
        offsets_at("a time behind all", "~gone", FIRST_TIMESTAMP + 99_000),
        fetch("all", "~gone"),
        fetch("at the end", "~gone", 6),
        epoch_end("of the first", "~gone", LeaderEpoch()),
        log_dirs("no local bytes", [{"topic": "~gone", "partitions": [0]}]),
        producers("of evicted records", "~gone", 0),
        produce("an evicted batch again", "~gone", numbered(2, first_timestamp=FIRST_TIMESTAMP + 90_000)),
        produce("one too far", "~gone", numbered(9)),
        produce("the next", "~gone", numbered(6)),
        *places("with older records on the disk", "~gone"),
    ],
    "delete records": [
        *in_both_tiers("~cut"),
        delete_records("more than there is", "~cut", 15),
        *(
            request
            for offset in (3, 6, 10, 11, 14)
            for request in (
                delete_records(f"before {offset}", "~cut", offset),
                delete_records(f"what is gone before {offset}", "~cut", 1),
                fetch(f"below the start {offset}", "~cut", offset - 1),
                fetch(f"at the start {offset}", "~cut", offset),
                offsets_at(f"a deleted time before {offset}", "~cut", FIRST_TIMESTAMP),
                epoch_end(f"from {offset}", "~cut", LeaderEpoch()),
                *places(f"from {offset}", "~cut"),
            )
        ),
        create("a topic that has uploaded nothing", topic("~new", KEPT)),
        *write("~new", 0, 10),
        delete_records("at once", "~new", 3),
        *places("of what waits", "~new"),
    ],
    "retention": [
        *in_both_tiers("~sized"),
        set_keys("the bytes of four batches", "~sized", {"retention.bytes": str(4 * BATCH_BYTES)}),
        reaches("~sized", "the log start", 6),
        fetch("below the start", "~sized", 5),
        fetch("at the start", "~sized", 6),
        *places("by size", "~sized"),
        set_keys("a short time", "~sized", {"retention.ms": "1000"}),
        reaches("~sized", "the log start", 14),
        fetch("what has expired", "~sized", 13),
        *write("~sized", 70),
        reaches("~sized", "the log start", 16),
        create("without a policy", topic("~never", KEPT | {"cleanup.policy": "", "local.retention.bytes": "0"})),
        *write("~never", 0),
        reaches("~never", "the local start", 2),
        fetch("what no policy deletes", "~never"),
    ],
    "switching": [
        create("a local topic", topic("~switched", {"retention.ms": "-1"})),
        *write("~switched", 0, 10),
        delete_records("before tiering", "~switched", 2),
        set_keys("on", "~switched", ON),
        *evict("~switched", 4),
        *write("~switched", 20),
        *places("when on", "~switched"),
        set_keys("paused", "~switched", PAUSED),
        fetch("while paused", "~switched", 2),
        *places("while paused", "~switched"),
        set_keys("resumed", "~switched", {"remote.log.copy.disable": "false"}),
        *evict("~switched", 6),
        *write("~switched", 30),
        set_keys("off, without giving up the bucket", "~switched", {"remote.storage.enable": "false"}),
        set_keys("off", "~switched", OFF),
        describe("what is off", TOPIC, "~switched", *OFF),
        reaches("~switched", "the log start", 6),
        reaches("~switched", "the last tiered offset", -1),
        *places("when off", "~switched"),
        fetch("what the bucket had", "~switched", 4),
        fetch("what the disk has", "~switched", 6),
        replace(set_keys("on again", "~switched", ON), until=0),
        *evict("~switched", 8),
        fetch("from the bucket again", "~switched", 6),
        *places("when on again", "~switched"),
    ],
    "retention in a pause": [
        *in_both_tiers("~paused"),
        set_keys("paused, with a short time", "~paused", PAUSED | {"retention.ms": "1000"}),
        reaches("~paused", "the log start", 14),
        fetch("what has expired", "~paused", 10),
    ],
    "topics": [
        *in_both_tiers("~deleted"),
        ask(
            "CreatePartitions",
            "a second one",
            topics=[{"name": "~deleted", "count": 2, "assignments": None}],
            timeoutMs=10_000,
        ),
        *write("~deleted", 0, partition=1),
        *evict("~deleted", 14, 2),
        fetch("of the new partition", "~deleted", partition=1),
        delete("a tiered topic", "~deleted"),
        fetch("of the deleted topic", "~deleted"),
        create("the same name", topic("~deleted", KEPT)),
        fetch("of the new topic", "~deleted"),
        *places("of the new topic", "~deleted"),
        produce("to the new topic", "~deleted", at(70)),
        *evict("~deleted", 2),
        fetch("its own records", "~deleted"),
    ],
}
