"""Data of every kind that a broker stores, and what a client reads of it.

For a new version of any format, fill a broker with an empty data directory, and keep the directory once after a clean
stop and once after SIGKILL, beside what this prints:

    PYTHONPATH=tests target/venv/bin/python -m stored.stock 127.0.0.1:9092 > expected.json
    tar cSJf clean.tar.xz -C DATA_DIRECTORY .
"""

import hashlib
import json
import sys

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewPartitions, NewTopic, ResourceType

from support.admin import committed
from support.producing import write_records
from support.reading import consumer, without_errors

DEADLINE_S = 30.0
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
SETTINGS = {
    "compacted": {"cleanup.policy": "compact", "segment.bytes": "1048576", "min.cleanable.dirty.ratio": "0.01"},
    "rolled": {"segment.bytes": "1048576", "retention.ms": "-1"},
    "append-time": {"message.timestamp.type": "LogAppendTime"},
    "lazy": {"flush.messages": "10000"},
    "cut": {"retention.ms": "86400000123"},
}
GROUPS = {"old-group": "classic", "new-group": "consumer"}
GROUP_READS = 300
# Records have times of their own, so that what is read does not depend on when it was written.
FIRST_TIME_MS = 1_700_000_000_000
# The records are as old as the directories: what retention would take in these seconds is not the question.
LATER = {"log.retention.check.interval.ms": str(24 * 3_600_000)}


def fill(bootstrap: str, replicas: int = 1) -> None:
    """Stores everything that `state` describes."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    topics = [NewTopic(f"codec-{codec}", 2, replicas) for codec in CODECS]
    topics += [NewTopic(name, 3 if name == "rolled" else 1, replicas, config=it) for name, it in SETTINGS.items()]
    topics += [NewTopic("gone", 1, replicas), NewTopic("Odd.name_-1", 1, replicas)]
    _wait(admin.create_topics(topics))
    for codec in CODECS:
        _produce(bootstrap, f"codec-{codec}", 600, partitions=2, **{"compression.type": codec})
    _produce(bootstrap, "compacted", 30_000, size=100, keys=200)
    _produce(bootstrap, "rolled", 30_000, partitions=3, size=150, **{"enable.idempotence": True})
    for topic, count in {"append-time": 100, "lazy": 500, "cut": 100, "gone": 10, "Odd.name_-1": 10}.items():
        _produce(bootstrap, topic, count)
    _wait(admin.delete_records([TopicPartition("cut", 0, 40)]))
    _wait(admin.delete_topics(["gone"]))
    _wait(admin.create_partitions([NewPartitions("codec-none", 3)]))
    for group, protocol in GROUPS.items():
        _commit(bootstrap, group, protocol)


def state(bootstrap: str) -> dict:
    """What clients see: records, settings of topics, committed offsets."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    metadata = admin.list_topics(timeout=DEADLINE_S)
    topics = {name: topic for name, topic in sorted(metadata.topics.items()) if not name.startswith("__")}
    read = lambda name: [_read(bootstrap, name, part) for part in sorted(topics[name].partitions)]
    return {
        "cluster_id": metadata.cluster_id,
        "topics": {name: read(name) for name in topics},
        "configs": {name: _settings(admin, name) for name in topics},
        "groups": {group: _committed(bootstrap, group) for group in GROUPS},
    }


def _wait(futures: dict) -> None:
    for future in futures.values():
        future.result(DEADLINE_S)


def _produce(bootstrap: str, topic: str, count: int, partitions: int = 1, size: int = 60, keys: int = 0, **config):
    """Records with and without keys, values and headers, in turns."""

    def record(index: int) -> dict:
        return {
            "key": f"k{index % keys if keys else index}" if keys or index % 7 else None,
            "value": f"{topic}-{index}-{'x' * size}" if keys or index % 11 else None,
            "partition": index % partitions,
            "headers": [("n", str(index)), ("empty", b"")] if index % 5 == 0 else None,
            "timestamp": FIRST_TIME_MS + index,
        }

    write_records(bootstrap, topic, map(record, range(count)), {"acks": "all", "linger.ms": 5, **config}, 60)


def _commit(bootstrap: str, group: str, protocol: str) -> None:
    config = {"bootstrap.servers": bootstrap, "group.id": group, "group.protocol": protocol}
    member = Consumer(config | {"auto.offset.reset": "earliest", "enable.auto.commit": False})
    member.subscribe(["codec-gzip"])
    seen = 0
    while seen < GROUP_READS:
        seen += len(without_errors(member.consume(GROUP_READS - seen, 5)))
    member.commit(asynchronous=False)
    member.close()


def _read(bootstrap: str, topic: str, partition: int) -> dict:
    reader = consumer(bootstrap, fetch_wait_max_ms=10)
    low, high = reader.get_watermark_offsets(TopicPartition(topic, partition), DEADLINE_S)
    reader.assign([TopicPartition(topic, partition, low)])
    digest, newest, count = hashlib.sha256(), {}, 0
    while low < high:
        message = reader.poll(DEADLINE_S)
        assert message is not None, f"{topic}-{partition}: nothing more after {count} records"
        if message.error():
            assert message.error().name() == "_PARTITION_EOF", f"{topic}-{partition}: {message.error()}"
            break
        count += 1
        time = message.timestamp() if topic == "append-time" else message.timestamp()[1]
        fact = (message.offset(), message.key(), message.value(), message.headers(), time)
        digest.update(repr(fact).encode())
        newest[message.key()] = message.value()
    reader.close()
    if topic == "compacted":
        # How much was compacted when is up to the broker.
        last = hashlib.sha256(repr(sorted(newest.items())).encode()).hexdigest()
        return {"end": high, "last": last, "keys": len(newest)}
    return {"start": low, "end": high, "records": count, "hash": digest.hexdigest()}


def _settings(admin: AdminClient, topic: str) -> dict[str, str]:
    resource = ConfigResource(ResourceType.TOPIC, topic)
    entries = admin.describe_configs([resource])[resource].result(DEADLINE_S)
    set_by_somebody = 1
    return {key: entry.value for key, entry in sorted(entries.items()) if entry.source == set_by_somebody}


def _committed(bootstrap: str, group: str) -> dict[str, int]:
    return {f"{topic}-{index}": offset for (topic, index), (offset, _) in committed(bootstrap, group).items()}


if __name__ == "__main__":
    fill(sys.argv[1])
    json.dump(state(sys.argv[1]), sys.stdout, indent=1, sort_keys=True)
