"""What a cluster has gathered after months in production, made by pipelined requests."""

import json
import os
import struct
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import cached_property, partial

from confluent_kafka import KafkaError
from confluent_kafka.admin import NewTopic

from schemas.registries import call_frame, receive_call
from support import flink_ids, raw, wire
from support.admin import admin
from support.clusters import Cluster
from support.codes import HTTP_UNAVAILABLE, UNDECIDED, final_code
from support.deadline import PATIENCE_S, wait_until
from support.flink_ids import AT_ONCE, Pipeline

# Multiplies all counts but that of the nodes.
SCALE = float(os.environ.get("CHRONIK_LARGE", "1"))
# One topic has a tenth of all partitions, and a group of the same name reads it.
WIDE = "wide"
TOPIC_PARTITIONS = 10
OFFSETS_TOPIC = "__consumer_offsets"


@dataclass(frozen=True)
class Content:
    """Each partition has one record, and each group has committed offset 0 in all partitions of one topic."""

    scale: float

    @cached_property
    def topics(self) -> dict[str, int]:
        """With their numbers of partitions."""
        return {f"events-{it:04}": TOPIC_PARTITIONS for it in range(self._of(2_700))} | {WIDE: self._of(3_000)}

    @cached_property
    def groups(self) -> dict[str, str]:
        """With their topics."""
        topics = [it for it in self.topics if it != WIDE]
        return {f"group-{it:04}": topics[it % len(topics)] for it in range(self._of(5_000) - 1)} | {WIDE: WIDE}

    @cached_property
    def ids(self) -> list[str]:
        return flink_ids.names(self._of(1_000_000))

    @cached_property
    def subjects(self) -> list[str]:
        return [f"subject-{it:05}" for it in range(self._of(10_000))]

    @property
    def partitions(self) -> int:
        return sum(self.topics.values())

    @property
    def offsets(self) -> int:
        return sum(self.topics[it] for it in self.groups.values())

    def _of(self, count: int) -> int:
        return max(2, round(count * self.scale))


def schema(name: str) -> str:
    fields = [{"name": f"field_{it}", "type": "string"} for it in range(10)]
    return json.dumps({"type": "record", "name": name.replace("-", "_"), "fields": fields})


def fill(cluster: Cluster, content: Content) -> None:
    for some in _pieces([NewTopic(*it, 3) for it in content.topics.items()], 100):
        _create(cluster, some)
    with Pipeline(cluster.bootstrap) as pipeline:
        # With a producer id, a request that is repeated stores nothing twice.
        ((producer, epoch),) = flink_ids.create(cluster.bootstrap, content.ids[:1])
        batch = raw.record_batch(b"needle", (producer, epoch, 0))
        for places in _pieces([(topic, it) for topic, count in content.topics.items() for it in range(count)]):
            pipeline.ask([(*it, raw.produce_request(*it, batch)) for it in places], raw.produce_error)
        pipeline.find_coordinators(key_type=0)
        for groups in _pieces(list(content.groups)):
            commits = [(OFFSETS_TOPIC, pipeline.partition_of(OFFSETS_TOPIC, it), _commit(content, it)) for it in groups]
            pipeline.ask(commits, lambda answer: int.from_bytes(answer[-2:], signed=True))
    flink_ids.create(cluster.bootstrap, content.ids[1:])
    with ThreadPoolExecutor(len(cluster.nodes)) as pool:
        list(pool.map(partial(_register_all, cluster), _pieces(content.subjects, 100)))


def _create(cluster: Cluster, topics: Sequence[NewTopic]) -> None:
    """Asks again where an election leaves open whether a topic was created."""
    client = admin(cluster.bootstrap)

    def exist() -> bool:
        errors = [it.exception(PATIENCE_S) for it in client.create_topics(list(topics)).values()]
        codes = {it.args[0].code() for it in errors if it} - {KafkaError.TOPIC_ALREADY_EXISTS}
        assert codes <= UNDECIDED, errors
        return not codes

    wait_until("the topics", PATIENCE_S, exist)


def _register_all(cluster: Cluster, subjects: Sequence[str]) -> None:
    with wire.Connection(cluster.nodes[0].port, PATIENCE_S) as connection:
        for subject in subjects:
            assert final_code(partial(_register, connection, subject), PATIENCE_S, HTTP_UNAVAILABLE) == 200


def _register(connection: wire.Connection, subject: str) -> int:
    connection.sock.sendall(call_frame(f"POST /subjects/{subject}/versions", {"schema": schema(subject)}))
    return receive_call(connection)[0]


def _commit(content: Content, group: str) -> bytes:
    topic = content.groups[group]
    partitions = wire.array(struct.pack(">iqh", it, 0, 0) for it in range(content.topics[topic]))
    no_member = struct.pack(">ih", -1, 0)
    return wire.request(
        wire.OFFSET_COMMIT, 5, 1, wire.string(group) + no_member + wire.array([wire.string(topic) + partitions])
    )


def _pieces[T](items: Sequence[T], size: int = AT_ONCE) -> Iterator[Sequence[T]]:
    return (items[at : at + size] for at in range(0, len(items), size))
