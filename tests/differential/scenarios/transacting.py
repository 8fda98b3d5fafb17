"""Short words for the requests of a transactional producer, in both protocols."""

from dataclasses import dataclass, replace
from typing import Any

from differential.scenarios.groups import committed
from support import requests
from support.batches import TRANSACTIONAL, Batch
from support.exchange import Kept, Request, TopicId
from support.requests import ask

READ_COMMITTED = 1
LONG_MS = 600_000
UNKNOWN_PRODUCER = 5_000_000
PRODUCER, EPOCH = Kept("producer"), Kept("epoch")
STATE = ("transactionStates", 0, "transactionState")


@dataclass(frozen=True)
class Dialect:
    """The versions that a producer speaks. Each API has one for each age, from the newest to the oldest."""

    protocol: int
    versions: dict[str, tuple[int, int, int]]

    def request(self, api: str, about: str, **body: Any) -> Request:
        return Request(api, about, body, among=self.versions[api])


def _dialect(protocol: int, produce: tuple[int, int, int], **others: tuple[int, int, int]) -> Dialect:
    names = {
        "init": "InitProducerId",
        "add": "AddPartitionsToTxn",
        "group": "AddOffsetsToTxn",
        "offsets": "TxnOffsetCommit",
        "end": "EndTxn",
    }
    return Dialect(protocol, {"Produce": produce} | {names[short]: versions for short, versions in others.items()})


EARLY = _dialect(1, (8, 5, 3), init=(2, 1, 0), add=(2, 1, 0), group=(2, 1, 0), offsets=(2, 1, 0), end=(2, 1, 0))
FIRST = _dialect(1, (11, 10, 9), init=(5, 4, 3), add=(3, 3, 3), group=(4, 3, 3), offsets=(4, 3, 3), end=(4, 3, 3))
SECOND = _dialect(2, (13, 13, 12), init=(5, 5, 4), add=(3, 3, 3), group=(4, 4, 4), offsets=(6, 5, 5), end=(5, 5, 5))


@dataclass(frozen=True)
class Writer:
    """A producer with the id and the epoch that `init` has kept, or with others."""

    dialect: Dialect
    name: str | None
    producer: Kept | int = PRODUCER
    epoch: Kept | int = EPOCH

    def later(self, epochs: int) -> Writer:
        return replace(self, epoch=replace(self.epoch, later=self.epoch.later + epochs))

    def next(self) -> Writer:
        """The producer after the end of a transaction."""
        return self.later(self.dialect.protocol - 1)

    def init(self, about: str, timeout_ms: int = LONG_MS) -> Request:
        """A new producer, which asks until it is served."""
        keep = {self.producer.name: ("producerId",), self.epoch.name: ("producerEpoch",)}
        return replace(self.try_init(about, timeout_ms), keep=keep, until=0)

    def try_init(self, about: str, timeout_ms: int = LONG_MS, **more: Any) -> Request:
        body = {"transactionalId": self.name, "transactionTimeoutMs": timeout_ms}
        return self.dialect.request("InitProducerId", about, **body, **more)

    def resume(self, about: str) -> Request:
        """Asks for the next epoch of this producer (KIP-360)."""
        return self.try_init(about, producerId=self.producer, producerEpoch=self.epoch)

    def add(self, about: str, topic: str, *partitions: int) -> Request:
        return self.dialect.request(
            "AddPartitionsToTxn",
            about,
            v3AndBelowTransactionalId=self.name,
            v3AndBelowProducerId=self.producer,
            v3AndBelowProducerEpoch=self.epoch,
            v3AndBelowTopics=[{"name": topic, "partitions": list(partitions)}],
        )

    def add_group(self, about: str, group: str) -> Request:
        return self.dialect.request("AddOffsetsToTxn", about, **self._names(), groupId=group)

    def question(self, topic: str, *partitions: int, verify: bool) -> dict[str, Any]:
        """What a broker asks about this producer in AddPartitionsToTxn."""
        return self._names() | {"verifyOnly": verify, "topics": [{"name": topic, "partitions": list(partitions)}]}

    def produce(self, about: str, topic: str, sequence: int = 0, partition: int = 0, **batch: Any) -> Request:
        """Two records."""
        numbers = {"producer_id": self.producer, "producer_epoch": self.epoch, "base_sequence": sequence}
        records = Batch(**{"attributes": TRANSACTIONAL} | numbers | batch)
        request = requests.produce(about, topic, records, partition=partition, transactionalId=self.name)
        return replace(request, among=self.dialect.versions["Produce"])

    def write(self, about: str, topic: str, sequence: int = 0, partition: int = 0, **batch: Any) -> list[Request]:
        """The first batch for a partition, after what the protocol wants before it."""
        added = [self.add(about, topic, partition)] if self.dialect.protocol == 1 else []
        return [*added, self.produce(about, topic, sequence, partition, **batch)]

    def offsets(self, about: str, group: str, topic: str, offset: int, partition: int = 0, **more: Any) -> Request:
        wanted = {"partitionIndex": partition, "committedOffset": offset, "committedMetadata": more.pop("text", "")}
        topics = [{"name": topic, "topicId": TopicId(topic), "partitions": [wanted]}]
        return self.dialect.request("TxnOffsetCommit", about, **self._names(), groupId=group, topics=topics, **more)

    def send_offsets(self, about: str, group: str, topic: str, offset: int, **more: Any) -> list[Request]:
        """The first offsets for a group, after what the protocol wants before them."""
        added = [self.add_group(about, group)] if self.dialect.protocol == 1 else []
        return [*added, self.offsets(about, group, topic, offset, **more)]

    def end(self, about: str, commit: bool) -> Request:
        return self.dialect.request("EndTxn", about, **self._names(), committed=commit)

    def finish(self, about: str, commit: bool) -> list[Request]:
        """Ends the transaction and waits for its markers."""
        return [self.end(about, commit), self.reaches(about, "CompleteCommit" if commit else "CompleteAbort")]

    def describe(self, about: str) -> Request:
        return ask("DescribeTransactions", about, transactionalIds=[self.name])

    def reaches(self, about: str, state: str) -> Request:
        return replace(self.describe(about), awaits=(STATE, state))

    def marker(self, about: str, topic: str, *partitions: int, commit: bool = False, **more: Any) -> Request:
        """What a coordinator sends, and an administrator who aborts."""
        topics = [{"name": topic, "partitionIndexes": list(partitions)}]
        marker = {"producerId": self.producer, "producerEpoch": self.epoch, "transactionResult": commit}
        return ask("WriteTxnMarkers", about, markers=[marker | {"topics": topics} | more])

    def _names(self) -> dict[str, Any]:
        return {"transactionalId": self.name, "producerId": self.producer, "producerEpoch": self.epoch}


def read_committed(about: str, topic: str, offset: int = 0, partition: int = 0) -> Request:
    return requests.fetch(about, topic, offset, partition, isolationLevel=READ_COMMITTED)


def stable_offset(about: str, topic: str, timestamp: int = -1, partition: int = 0) -> Request:
    """ListOffsets of a reader of committed records; without a time, the last stable offset."""
    request = requests.offsets_at(about, topic, timestamp, partition=partition)
    return replace(request, body=request.body | {"isolationLevel": READ_COMMITTED}, since=2)


def stable_commit(about: str, group: str, topic: str | None, *partitions: int) -> Request:
    """OffsetFetch of a consumer that waits for pending offsets."""
    request = committed(about, group, topic, *partitions)
    return replace(request, body=request.body | {"requireStable": True}, since=7)
