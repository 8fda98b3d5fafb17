"""A mirror between two brokers: its commands, its status, and the logs of both sides as they are stored."""

import json
from dataclasses import dataclass
from typing import Any, NamedTuple

from mirror.moves import run
from security.logins import PATIENCE_S
from support.batches import base_offset, leader_epoch, next_offset, split
from support.deadline import wait_until
from support.exchange import Peer, Request, error_codes
from support.harness import Broker
from support.logs import EARLIEST, LATEST
from support.reading import assert_same

# A Kafka that starts quickly, and compacts as soon as it may.
QUICK_KAFKA = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "log.cleaner.backoff.ms": "200",
    "log.cleaner.dedupe.buffer.size": str(8 << 20),
}
FETCH_BY_NAME = 12


class Stored(NamedTuple):
    """One batch."""

    offset: int
    epoch: int
    raw: bytes


class Logs:
    """Reads and changes the topics of one broker, which may have been restarted between two calls."""

    def __init__(self, broker: Broker, peer: Peer | None = None):
        self.broker, self.peer = broker, peer or Peer(broker)

    def must(self, api: str, version: int | None = None, **body: Any) -> dict[str, Any]:
        def answered() -> dict[str, Any] | None:
            try:
                answer = self.peer.exchange(Request(api, "", body), version or self.peer.served[api][-1])
            except ConnectionError:
                self.peer.close()
                self.peer._connections.clear()
                return None
            return None if "connection" in answer else answer

        answer = wait_until(f"an answer to {api}", PATIENCE_S, answered)
        assert not any(error_codes(answer)), answer
        return answer

    def create(self, topic: str, *settings: str, partitions: int = 1) -> None:
        configs = [dict(zip(("name", "value"), it.split("=", 1), strict=True)) for it in settings]
        new = {"name": topic, "numPartitions": partitions, "replicationFactor": 1, "configs": configs}
        self.must("CreateTopics", topics=[new], timeoutMs=30_000)

    def described(self, topic: str) -> dict[str, Any]:
        return self.must("Metadata", topics=[{"name": topic}], allowAutoTopicCreation=False)["topics"][0]

    def offset(self, topic: str, time: int, partition: int = 0) -> int:
        wanted = {"name": topic, "partitions": [{"partitionIndex": partition, "timestamp": time}]}
        return self.must("ListOffsets", replicaId=-1, topics=[wanted])["topics"][0]["partitions"][0]["offset"]

    def wait_readable(self, topic: str, end: int, partition: int) -> None:
        wait_until(f"high watermark {end}", PATIENCE_S, lambda: self.offset(topic, LATEST, partition) >= end)

    def delete_before(self, topic: str, offset: int, partition: int = 0) -> None:
        wanted = {"name": topic, "partitions": [{"partitionIndex": partition, "offset": offset}]}
        self.must("DeleteRecords", topics=[wanted], timeoutMs=30_000)

    def batches(self, topic: str, partition: int = 0) -> list[Stored]:
        """From the log start to the high watermark, with those of aborted and open transactions."""
        at, end = self.offset(topic, EARLIEST, partition), self.offset(topic, LATEST, partition)
        found = []
        while at < end:
            wanted = {"partition": partition, "fetchOffset": at, "partitionMaxBytes": 8 << 20}
            answer = self.must("Fetch", FETCH_BY_NAME, topics=[{"topic": topic, "partitions": [wanted]}])
            batches = split(answer["responses"][0]["partitions"][0]["records"])
            assert batches, answer
            found += [Stored(base_offset(it), leader_epoch(it), it) for it in batches]
            at = next_offset(batches[-1])
        return found


@dataclass
class Mirror:
    """It copies the topics whose names begin with its own."""

    name: str
    source: Broker
    target: Broker

    def create(self, *options: object, status: int = 0, address: str = "") -> str:
        words = ("--from", address or self.source.bootstrap, "--topic", f"{self.name}*", *options)
        return self.run("create", *words, status=status)

    def run(self, command: str, *options: object, status: int = 0) -> str:
        """Output and errors."""
        return "".join(run(self.target, "mirror", command, self.name, *options, status=status))

    def status(self) -> dict[str, Any]:
        return json.loads(run(self.target, "-o", "json", "mirror", "status", self.name)[0])

    def partition(self, topic: str = "", index: int = 0) -> dict[str, Any]:
        """Its row in the status; empty if the topic is not here."""
        rows = (it["partitions"][index] for it in self.status()["topics"] if it["topic"] == (topic or self.name))
        return next(rows, {})

    def wait_for(self, topic: str = "", index: int = 0, **fields: object) -> dict[str, Any]:
        """Until the row of a partition has these fields."""

        def found() -> dict[str, Any] | None:
            row = self.partition(topic, index)
            return row if fields.items() <= row.items() else None

        try:
            return wait_until(f"{fields} in the status", PATIENCE_S, found)
        except TimeoutError as error:
            error.add_note(self.run("status", "--partitions"))
            raise

    def assert_equal_logs(self, topic: str = "") -> None:
        """Once the copy has reached the source's ends, both sides must have the same batches, byte for byte."""
        topic, source, target = topic or self.name, Logs(self.source), Logs(self.target)
        for index in range(len(source.described(topic)["partitions"])):
            expected, end = source.batches(topic, index), source.offset(topic, LATEST, index)
            self.wait_for(topic, index, state="copying", end=end)
            # The status has the log end, which is ahead of the high watermark until the disk has the records.
            target.wait_readable(topic, end, index)
            assert_same(target.batches(topic, index), expected, f"the batches of {topic} [{index}]")
