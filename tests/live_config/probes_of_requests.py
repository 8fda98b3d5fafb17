"""Connections, requests, memory and metadata."""

import struct

from live_config.lab import EFFECT_S, Lab, unique
from live_config.probes import probe, probe_each
from schemas.registries import fixed, register
from support import wire
from support.deadline import wait_until
from support.metrics import scrape

UNKNOWN_TOPIC_OR_PARTITION, POLICY_VIOLATION, TOPIC_DELETION_DISABLED = 3, 44, 73
MIB = 1 << 20


def is_served(lab: Lab, padding: int = 0) -> bool:
    """Whether a new connection gets an answer to a Metadata request for a topic with a name of this length."""
    names = [wire.string("x" * min(30_000, padding - done)) for done in range(0, padding, 30_000)]
    try:
        with wire.Connection(lab.node.port, EFFECT_S) as connection:
            connection.send(wire.METADATA, 4, 1, wire.array(names) + struct.pack(">?", False))
            connection.receive()
    except ConnectionError:
        return False
    return True


@probe_each({"max.connections": 1, "max.connections.per.ip": 1, "chronik.max.connections.per.user": 1})
def connections_are_refused(lab: Lab, key: str, value: int):
    # The connection over which the change is taken back.
    lab.ask("ApiVersions", version=0)
    lab.turns(key, value, lambda: is_served(lab), True, False)


@probe("socket.request.max.bytes")
def large_requests_are_refused(lab: Lab):
    lab.turns("socket.request.max.bytes", 2 * MIB, lambda: is_served(lab, 3 * MIB), True, False)


@probe("connections.max.idle.ms")
def an_idle_connection_is_closed(lab: Lab):
    with wire.Connection(lab.node.port, EFFECT_S) as connection:
        lab.set({"connections.max.idle.ms": 1_000})
        assert connection.closed_by_peer()


@probe_each({"fetch.max.bytes": 300_000, "chronik.memory.bytes": 32 * MIB})
def answers_get_smaller(lab: Lab, key: str, value: int):
    topic = lab.topic()
    for _ in range(10):
        lab.write(topic, bytes(100_000))
    wait_until("all records in one answer", EFFECT_S, lambda: len(lab.read(topic)) > 1_000_000)
    limit = lambda: scrape(lab.node)["chronik_memory_limit_bytes"]
    before = limit()
    lab.set({key: value})
    assert 0 < len(lab.read(topic)) < 600_000
    assert limit() == (value if "memory" in key else before)


@probe("max.incremental.fetch.session.cache.slots")
def fetch_sessions(lab: Lab):
    topic = lab.topic()
    has_session = lambda: lab.fetch(topic, sessionId=0, sessionEpoch=0)["sessionId"] != 0
    lab.turns("max.incremental.fetch.session.cache.slots", 0, has_session, True, False)


@probe("max.request.partition.size.limit")
def described_partitions(lab: Lab):
    topics = [{"name": lab.create(numPartitions=3)["name"]}]
    count = lambda: len(lab.ask("DescribeTopicPartitions", topics=topics, cursor=None)["topics"][0]["partitions"])
    lab.turns("max.request.partition.size.limit", 2, count, 3, 2)


@probe("auto.create.topics.enable")
def topics_are_not_created_by_asking(lab: Lab):
    asked = lambda: lab.ask("Metadata", topics=[{"name": unique("asked")}], allowAutoTopicCreation=True)
    lab.turns(
        "auto.create.topics.enable", "false", lambda: asked()["topics"][0]["errorCode"], 0, UNKNOWN_TOPIC_OR_PARTITION
    )


@probe("num.partitions")
def partitions_of_new_topics(lab: Lab):
    lab.turns("num.partitions", 4, lambda: lab.create()["numPartitions"], 1, 4)


@probe("delete.topic.enable")
def topics_stay(lab: Lab):
    deleted = lambda: lab.ask("DeleteTopics", topics=[{"name": lab.topic()}], timeoutMs=30_000)["responses"][0]
    lab.turns("delete.topic.enable", "false", lambda: deleted()["errorCode"], 0, TOPIC_DELETION_DISABLED)


@probe("chronik.registry.id.floor", "chronik.registry.topic.delete.enable")
def the_registry_leaves_a_gap_and_goes(lab: Lab):
    sizes, floor = iter([1, 2]), 100_000_000
    is_above = lambda: register(lab.node, unique("subject"), fixed(next(sizes))) > floor
    lab.turns("chronik.registry.id.floor", floor, is_above, False, True)
    deleted = lambda: lab.ask("DeleteTopics", topics=[{"name": "_schemas"}], timeoutMs=30_000)["responses"][0]
    lab.turns("chronik.registry.topic.delete.enable", "true", lambda: deleted()["errorCode"], POLICY_VIOLATION, 0)


@probe("cordoned.log.dirs")
def nothing_is_placed(lab: Lab):
    assert lab.create()["errorCode"] == 0
    lab.set({"cordoned.log.dirs": "*"}, broker="1")
    assert lab.create()["errorCode"] != 0


@probe_each({"metadata.log.max.record.bytes.between.snapshots": 1, "metadata.log.max.snapshot.interval.ms": 1})
def a_snapshot_is_written(lab: Lab, key: str, value: int):
    newest = lambda: max((lab.node.data_dir / "metadata").glob("*.checkpoint"), default=lab.node.data_dir)
    for _ in range(2):
        # One that was under way before the change does not count.
        before = newest()
        lab.set({key: value})
        lab.topic()
        wait_until("a snapshot", EFFECT_S, lambda before=before: newest() > before)
