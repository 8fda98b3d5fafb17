"""Uploads, evictions and reads of tiered topics."""

import time
from pathlib import Path

from live_config.lab import EFFECT_S, HOUR_MS, Lab
from live_config.probes import THREE, probe, probe_each
from live_config.probes_of_clusters import reassign
from live_config.probes_of_logs import QUICK_RETENTION
from support.deadline import wait_until
from support.injecting import SlowCalls

EARLIEST_LOCAL, LATEST_TIERED = -4, -5
REQUEST_TIMED_OUT = 7
TIERED = {"remote.storage.enable": "true"}
AT_ONCE = {"chronik.remote.upload.ms": 0}
NO_LIMIT = 2**63 - 1
# At one byte a second, a batch of this is a debt of a day.
LARGE = bytes(100_000)
# Ten rounds.
WATCH_S = 0.5


def is_uploaded(lab: Lab, topic: str, offset: int) -> bool:
    return lab.start_of(topic, place=LATEST_TIERED) == offset


def evicted(lab: Lab) -> str:
    """A topic with one batch, which only the bucket has."""
    lab.set(QUICK_RETENTION)
    topic = lab.topic(TIERED | {"local.retention.bytes": "0"})
    lab.write(topic, LARGE)
    wait_until("the eviction", EFFECT_S, lambda: lab.start_of(topic, place=EARLIEST_LOCAL) == 1)
    return topic


def objects(lab: Lab) -> set[Path]:
    """Those with records, of all topics."""
    return set(Path(lab.node.properties["chronik.remote.url"]).glob("*/0/log/*"))


def over_the_rate_of_reads(lab: Lab) -> str:
    topic = evicted(lab)
    lab.set({"remote.log.manager.fetch.max.bytes.per.second": 1})
    wait_until("the read that exceeds the rate", EFFECT_S, lambda: lab.read(topic))
    return topic


@probe("chronik.remote.upload.ms")
def a_slow_partition_uploads(lab: Lab):
    topic = lab.topic(TIERED)
    lab.write(topic)
    lab.releases("chronik.remote.upload.ms", 0, lambda: is_uploaded(lab, topic, 0), WATCH_S)


@probe_each({"log.local.retention.ms": HOUR_MS, "log.local.retention.bytes": 0})
def local_retention(lab: Lab, key: str, value: int):
    topic = lab.topic(TIERED)
    lab.write(topic, age_ms=3 * HOUR_MS)
    lab.set(QUICK_RETENTION)
    lab.releases(key, value, lambda: lab.start_of(topic, place=EARLIEST_LOCAL) == 1, WATCH_S)
    assert lab.start_of(topic) == 0


@probe("log.segment.delete.delay.ms")
def objects_are_deleted_at_once(lab: Lab):
    def deleted_object() -> Path:
        before, topic = objects(lab), evicted(lab)
        (own,) = objects(lab) - before
        lab.ask(
            "DeleteRecords",
            topics=[{"name": topic, "partitions": [{"partitionIndex": 0, "offset": 1}]}],
            timeoutMs=30_000,
        )
        return own

    spared = deleted_object()
    time.sleep(WATCH_S)
    assert spared.exists()
    lab.set({"log.segment.delete.delay.ms": 0})
    gone = deleted_object()
    wait_until("the deletion", EFFECT_S, lambda: not gone.exists())


@probe("remote.log.manager.copy.max.bytes.per.second")
def uploads_wait_for_their_rate(lab: Lab):
    key, topic = "remote.log.manager.copy.max.bytes.per.second", lab.topic(TIERED)
    lab.set(AT_ONCE | {key: 1})
    lab.write(topic, LARGE)
    wait_until("the upload that exceeds the rate", EFFECT_S, lambda: is_uploaded(lab, topic, 0))
    lab.write(topic, LARGE)
    lab.releases(key, NO_LIMIT - 1, lambda: is_uploaded(lab, topic, 1), WATCH_S)


@probe("remote.log.manager.fetch.max.bytes.per.second")
def reads_wait_for_their_rate(lab: Lab):
    topic = over_the_rate_of_reads(lab)
    lab.releases("remote.log.manager.fetch.max.bytes.per.second", NO_LIMIT - 1, lambda: lab.read(topic))


@probe("remote.fetch.max.wait.ms")
def a_fetch_waits_for_the_bucket(lab: Lab):
    topic = over_the_rate_of_reads(lab)
    lab.set({"remote.fetch.max.wait.ms": 2_000})
    began = time.monotonic()
    assert not lab.read(topic)
    assert time.monotonic() - began > 1.9


@probe("remote.list.offsets.request.timeout.ms")
def a_search_by_time_gives_up(lab: Lab):
    topic = evicted(lab)
    lab.set({"remote.list.offsets.request.timeout.ms": 100})
    asked = [{"name": topic, "partitions": [{"partitionIndex": 0, "timestamp": 0}]}]
    with SlowCalls(lab.node, objects(lab), "openat", "exit", 2.0):
        # Later versions bring their own timeout.
        answer = lab.ask("ListOffsets", version=9, replicaId=-1, topics=asked)
    assert answer["topics"][0]["partitions"][0]["errorCode"] == REQUEST_TIMED_OUT


@probe("follower.fetch.last.tiered.offset.enable", nodes=THREE)
def a_new_replica_copies_what_the_bucket_has(lab: Lab):
    leader, follower, _ = lab.choose_nodes()
    lab.set(AT_ONCE)

    def copies() -> bool:
        topic = lab.topic(TIERED, on=[[leader]])
        # A partition uploads again when the upload before is published. A new replica skips only what is.
        for offset, value in enumerate((LARGE, b"small")):
            lab.write(topic, value)
            wait_until("the upload", EFFECT_S, lambda offset=offset: is_uploaded(lab, topic, offset))
        reassign(lab, topic, [leader, follower])
        wait_until("the new replica", EFFECT_S, lambda: follower.node_id in lab.partition(topic).isr)
        (directory,) = lab.ask("DescribeLogDirs", follower, topics=[{"topic": topic, "partitions": [0]}])["results"]
        return directory["topics"][0]["partitions"][0]["partitionSize"] > len(LARGE)

    lab.turns("follower.fetch.last.tiered.offset.enable", "false", copies, False, True)
