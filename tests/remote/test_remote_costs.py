"""What many readers, a long history and idleness cost. `CHRONIK_OBJECTS` sets the length of the history."""

import os
import random
import re
import time
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition

from backup.backups import produce
from remote.fake_s3 import URL, Answer, FakeS3, Request, Serve
from remote.flows import Flow
from remote.remotes import (
    LOCAL_START,
    TIERED,
    answer_at,
    configure,
    edge,
    remote,
    wait_edge,
    wait_uploaded,
    with_bucket,
)
from support.admin import commit, create_topic
from support.clusters import Cluster
from support.deadline import PATIENCE_S, Deadline, wait_until, watch
from support.harness import Broker
from support.metrics import scrape
from support.reading import assert_same, read_partitions

pytestmark = pytest.mark.chronik_only

# More than a root holds.
OBJECTS = int(os.environ.get("CHRONIK_OBJECTS", "300"))
# How long a GET of the slow store takes.
GET_S = float(os.environ.get("CHRONIK_GET_SECONDS", "0.3"))
# Fifteen rounds of each partition.
QUIET_S = 3.0


def wait_quiet(store: FakeS3) -> None:
    """Returns once no request has come for `QUIET_S`."""
    deadline, seen = Deadline(PATIENCE_S), None
    while seen != len(store.requests):
        deadline.check(f"the end of requests such as {store.requests[-3:]}")
        seen = len(store.requests)
        time.sleep(QUIET_S)


def test_idle_nodes_make_no_request(cluster: Cluster, store: FakeS3):
    cluster.start(with_bucket(URL))
    cluster.create_topic("plain")
    Flow(cluster.bootstrap, "plain", 3).write(100_000)
    commit(cluster.bootstrap, "billing", [TopicPartition("plain", 0, 1)])
    wait_quiet(store)
    assert store.requests == []

    cluster.create_topic("orders", 3, TIERED | {"file.delete.delay.ms": "0"})
    flow = Flow(cluster.bootstrap, "orders", 3)
    flow.write(1_000_000)
    wait_uploaded(cluster.bootstrap, "orders")
    flow.check()
    wait_quiet(store)
    cluster.controller().kill9()
    cluster.start()
    cluster.wait_healed("orders")
    wait_quiet(store)


@pytest.mark.parametrize(("partitions", "bytes_each"), [(1_000, 20_000), (16, 3_000_000)])
def test_more_readers_than_the_cache_holds_all_advance(started, store: FakeS3, partitions, bytes_each, record_property):
    """A GET takes at least three times as long as a Fetch waits."""
    small = {"chronik.remote.memory.bytes": str(8 << 20), "remote.fetch.max.wait.ms": "100"}
    broker = started(URL, small | {"remote.log.manager.task.interval.ms": "2000"})
    create_topic(broker.bootstrap, "orders", partitions, {"segment.bytes": str(1 << 20)})
    flow = Flow(broker.bootstrap, "orders", partitions)
    flow.write(partitions * bytes_each)
    configure(broker.bootstrap, "--topic", "orders", "remote.storage.enable=true", "local.retention.ms=1")
    wait_until("the uploads", 3 * PATIENCE_S, lambda: store.size("/log/") >= flow.acked_bytes or time.sleep(0.5))
    wait_uploaded(broker.bootstrap, "orders")
    wait_quiet(store)
    loaded, slow = [], store.slow(GET_S)

    def counted(request: Request, serve: Serve) -> Answer:
        answer = slow(request, serve)
        loaded.append(len(answer.body))
        return answer

    store.fault, began, cache_bytes = counted, time.monotonic(), 0
    for turn, _places in enumerate(flow.read()):
        if turn % 20 == 0:
            cache_bytes = max(cache_bytes, scrape(broker)["chronik_remote_cache_bytes"])
    ratio, seconds = sum(loaded) / flow.acked_bytes, time.monotonic() - began
    assert 1 <= ratio <= 1.2 and 0 < cache_bytes <= 4 << 20
    record_property(f"{partitions} cold partitions", f"{ratio:.2f} bytes loaded per byte, {seconds:.0f} s")


def test_a_batch_may_be_larger_than_an_object_and_than_the_cache(started, store: FakeS3):
    large, value = {"message.max.bytes": str(20 << 20)}, random.Random(1).randbytes(5_000_000).hex()
    broker = started(URL, large | {"chronik.remote.memory.bytes": str(8 << 20)})
    create_topic(broker.bootstrap, "orders", 2, TIERED)
    records = [("a", "small"), ("a", value), ("a", "small"), ("d", value), ("d", value)]
    produce(broker.bootstrap, "orders", records, message_max_bytes=20 << 20)
    wait_uploaded(broker.bootstrap, "orders")
    read = [
        (it.key.decode(), it.value.decode()) for one in read_partitions(broker.bootstrap, "orders", 2) for it in one
    ]
    assert_same(sorted(read, key=lambda record: record[0]), records, "the records")


def memory_kb(broker: Broker) -> int:
    return int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{broker.pid}/status").read_text())[1])


def test_tiny_objects_lengthen_no_start_and_no_read(started, store: FakeS3, record_property):
    hurried = {"remote.log.manager.task.interval.ms": "5", "log.retention.check.interval.ms": "5"}
    broker = started(URL, hurried)
    create_topic(broker.bootstrap, "orders", 1, TIERED | {"file.delete.delay.ms": "0"})
    flow, figures = Flow(broker.bootstrap, "orders", 1, 100, linger_ms=0), []
    for count in (10, OBJECTS):
        # An upload replaces a small last object only while the disk has its records.
        while flow.acked[0] < count:
            flow.write(flow.record_bytes)
            wait_until("the eviction", PATIENCE_S, lambda: edge(broker, "orders", LOCAL_START) == flow.acked[0])
        broker.stop()
        store.fault = store.slow(3_600)
        store.has_ended.clear()
        seconds = broker.start()
        wait_edge(broker, "orders", LOCAL_START, count)
        store.has_ended.set()
        wait_quiet(store)
        gets = store.count("GET")
        assert answer_at(broker, "orders", 3)[0] == 0
        assert store.count("GET") - gets <= 4
        figures.append((seconds, memory_kb(broker)))
    assert len(store.names("/log/")) == OBJECTS and store.names("/page/")
    assert watch("one root", lambda: store.names("/root/"), lambda it: len(it) == 1) and store.size("/root/") < 50_000
    assert figures[1][1] < figures[0][1] + 8_000, figures
    flow.check()
    assert remote("verify", URL)["faults"] == []
    record_property(f"10 and {OBJECTS} objects", "; ".join(f"start {it:.2f} s, {kb} kB" for it, kb in figures))
