"""The `backup` command, the files that it writes, and the batches of a cluster as a Fetch gives them."""

import contextlib
import hashlib
import json
import struct
import subprocess
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import ConfigResource, ConfigSource

from support import raw, wire
from support.clusters import partitions_of
from support.deadline import Deadline, wait_until
from support.harness import Broker, die_with_parent, server_binary
from support.nodes import BATCH_PREFIX, PATIENCE_S
from support.reading import admin, assert_same

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
# Fetch v4 and ListOffsets v1.
FETCHED = ["i", ["s", ["i", "h", "q", "q", ["q", "q"], "B"]]]
OFFSETS = [["s", ["i", "h", "q", "q"]]]
EARLIEST, LATEST = -2, -1


class Log(NamedTuple):
    start: int
    end: int
    batches: list[bytes]


def command(*arguments: object, brokers: str | None = None) -> list[str]:
    return [str(server_binary()), "backup", *map(str, arguments), *(["--brokers", brokers] if brokers else [])]


def attempt(*arguments: object, brokers: str | None = None) -> subprocess.CompletedProcess:
    return subprocess.run(command(*arguments, brokers=brokers), capture_output=True, text=True, timeout=2 * PATIENCE_S)


def backup(*arguments: object, brokers: str | None = None) -> dict | list:
    """The report of a command that must succeed."""
    done = attempt(*arguments, "--output", "json", brokers=brokers)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def refusal(status: int, *arguments: object, brokers: str | None = None) -> str:
    """All that a command says which must end with this status."""
    done = attempt(*arguments, brokers=brokers)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def begin(*arguments: object, brokers: str) -> subprocess.Popen:
    """A command that runs in the background."""
    pipes = {"stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE, "text": True}
    return subprocess.Popen(command(*arguments, brokers=brokers), preexec_fn=die_with_parent, **pipes)


def wait_for_threads(run: subprocess.Popen) -> None:
    """Returns once `create` has read the ends, and copies."""
    listing = ["ps", "-L", "-o", "comm=", "-p", str(run.pid)]
    wait_until("its threads", PATIENCE_S, lambda: b"backup" in subprocess.run(listing, capture_output=True).stdout)


def snapshot_path(place: Path, number: int) -> Path:
    return place / f"snapshots/{number:010}.json"


def read_snapshot(place: Path, number: int) -> dict:
    return json.loads(snapshot_path(place, number).read_text())["snapshot"]


def write_snapshot(place: Path, snapshot: dict) -> None:
    """As docs/internals/formats/backup.md describes it."""
    body = json.dumps(snapshot)
    text = f'{{"sha256":"{hashlib.sha256(body.encode()).hexdigest()}","snapshot":{body}}}\n'
    snapshot_path(place, snapshot["number"]).write_text(text)


def data_files(place: Path) -> list[Path]:
    return sorted(place.glob("data/*/*/*.log"))


def segment_bytes(broker: Broker, topic: str) -> int:
    """What has reached the segments of a topic. A file may go while they are counted."""
    size = 0
    with contextlib.suppress(FileNotFoundError):
        for path in broker.data_dir.glob(f"topics/{topic}-*/*.log"):
            size += path.stat().st_size
    return size


def split(records: bytes) -> list[bytes]:
    """The whole batches in these bytes."""
    batches, at = [], 0
    while at + BATCH_PREFIX.size <= len(records):
        end = at + BATCH_PREFIX.size + BATCH_PREFIX.unpack_from(records, at)[1]
        batches += [records[at:end]] if end <= len(records) else []
        at = end
    return batches


def base_offset(batch: bytes) -> int:
    return BATCH_PREFIX.unpack_from(batch)[0]


def next_offset(batch: bytes) -> int:
    return base_offset(batch) + raw.BATCH_REST.unpack_from(batch, raw.BATCH_PREFIX.size)[1] + 1


def offset_at(connection: wire.Connection, topic: str, partition: int, time: int) -> int | None:
    """Nothing while the broker is not the leader, or not sure of its high watermark."""
    wanted = wire.array([wire.string(topic) + wire.array([struct.pack(">iq", partition, time)])])
    connection.send(wire.LIST_OFFSETS, 1, 1, struct.pack(">i", -1) + wanted)
    ([(_name, [(_index, error, _time, offset)])],) = wire.decode(OFFSETS, connection.receive()[1])
    return None if error else offset


def fetch(connection: wire.Connection, topic: str, partition: int, offset: int) -> tuple[int, list[bytes]]:
    """The error code and the batches."""
    connection.sock.sendall(raw.fetch_request(topic, partition, offset, 1 << 20))
    _throttle, [(_name, [(_index, error, *_ends, records)])] = wire.decode(FETCHED, connection.receive()[1])
    return error, split(records or b"")


def log_of(brokers: list[Broker], topic: str, partition: int) -> Log:
    """A partition as whichever of the brokers leads it serves it."""

    def read(broker: Broker) -> Log | None:
        with wire.Connection(broker.port, PATIENCE_S) as connection:
            start, end = (offset_at(connection, topic, partition, time) for time in (EARLIEST, LATEST))
            if start is None or end is None:
                return None
            batches, at, deadline = [], start, Deadline(PATIENCE_S)
            while at < end:
                deadline.check(f"offset {at} of {topic} [{partition}]")
                error, found = fetch(connection, topic, partition, at)
                if error:
                    return None
                batches += found
                at = next_offset(found[-1]) if found else at
            return Log(start, end, batches)

    running = [broker for broker in brokers if broker.process]
    return wait_until(f"a leader of {topic}", PATIENCE_S, lambda: next(filter(None, map(read, running)), None))


def logs_of(brokers: list[Broker], topic: str) -> list[Log]:
    asked = next(broker for broker in brokers if broker.process)
    count = wait_until(f"topic {topic}", PATIENCE_S, lambda: len(partitions_of(asked, topic)))
    return [log_of(brokers, topic, partition) for partition in range(count)]


def assert_equal(restored: list[Log], original: list[Log]) -> None:
    """The same start and end, and each batch byte for byte: its offset is a part of it."""
    assert [log[:2] for log in restored] == [log[:2] for log in original]
    for index, (got, expected) in enumerate(zip(restored, original)):
        assert_same(got.batches, expected.batches, f"partition {index}")


def produce(bootstrap: str, topic: str, records: list[tuple[str | None, str | None]], **config: object) -> None:
    """Keys and values, by an idempotent producer, in batches of up to 50."""
    base = {"bootstrap.servers": bootstrap, "enable.idempotence": True, "batch.num.messages": 50}
    producer, errors = Producer(base | {key.replace("_", "."): value for key, value in config.items()}), []
    for key, value in records:
        producer.produce(topic, value, key, headers={"h": "v"}, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(PATIENCE_S) == 0
    assert errors == [None] * len(records)


def orders(first: int, count: int, size: int = 100) -> list[tuple[str, str]]:
    return [(f"key-{n}", f"order {n} ".ljust(size, "x")) for n in range(first, first + count)]


def commit(bootstrap: str, group: str, offsets: list[TopicPartition]) -> None:
    client = admin(bootstrap)
    answer = client.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(group, offsets)])[group]
    assert all(it.error is None for it in answer.result(PATIENCE_S).topic_partitions)


def committed(bootstrap: str, group: str) -> dict[tuple[str, int], tuple[int, str]]:
    """Offset and metadata, by topic and partition."""
    client = admin(bootstrap)

    def ask() -> list | None:
        answer = client.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group]
        return None if answer.exception(PATIENCE_S) else [answer.result().topic_partitions]

    (found,) = wait_until(f"the offsets of {group}", PATIENCE_S, ask)
    return {(it.topic, it.partition): (it.offset, it.metadata or "") for it in found}


def own_settings(bootstrap: str, topic: str) -> dict[str, str]:
    client, resource = admin(bootstrap), ConfigResource("topic", topic)
    entries = client.describe_configs([resource])[resource].result(PATIENCE_S).values()
    return {it.name: it.value for it in entries if it.source == ConfigSource.DYNAMIC_TOPIC_CONFIG.value}
