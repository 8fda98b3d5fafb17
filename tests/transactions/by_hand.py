"""A transactional producer that sends one request at a time, so that a test can act between any two."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, TopicPartition

from differential.scenarios.transacting import LONG_MS, Dialect, Writer, stable_commit, stable_offset
from support.batches import now_ms
from support.codes import MOVING
from support.deadline import PATIENCE_S, Deadline, wait_until
from support.exchange import GROUP, TRANSACTION, Peer, Request, error_codes
from support.harness import Broker
from support.reading import messages
from support.requests import ask, offsets_at

Answer = dict[str, Any]

CONCURRENT_TRANSACTIONS, UNSTABLE_OFFSET_COMMIT, TRANSACTIONAL_ID_NOT_FOUND = 51, 88, 105
# Few partitions are quick to make and to load.
SMALL = {"offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3"}
TINY = {"segment.bytes": "4096"}
# A marker may go as soon as nothing needs it.
COMPACTED = TINY | {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": "1"}


class Brokers:
    """Finds the broker for a request among those that run, and asks again where a client would."""

    def __init__(self, brokers: Sequence[Broker]):
        self.brokers = brokers
        self.bootstrap = ",".join(one.bootstrap for one in brokers)
        # By process id, so that a restart ends the connection.
        self._peers: dict[int, Peer] = {}

    def close(self) -> None:
        for peer in self._peers.values():
            peer.close()

    def running(self) -> list[Broker]:
        return [one for one in self.brokers if one.process is not None]

    def once(self, broker: Broker, request: Request) -> Answer:
        """The answer of this broker, whatever it is."""
        if broker.pid not in self._peers:
            peer = self._peers[broker.pid] = Peer(broker, PATIENCE_S)
            peer.transient = frozenset()
        peer = self._peers[broker.pid]
        return peer.exchange(request, (request.among or peer.served[request.api][::-1])[0])

    def coordinator(self, key: str, kind: int = TRANSACTION) -> Broker:
        def found() -> Broker | None:
            request = ask("FindCoordinator", "", keyType=kind, coordinatorKeys=[key])
            return self._at(self.once(self.running()[0], request)["coordinators"][0]["port"])

        return wait_until(f"the coordinator of {key}", PATIENCE_S, found)

    def leader(self, topic: str, partition: int) -> Broker:
        if len(self.brokers) == 1:
            return self.brokers[0]

        def found() -> Broker | None:
            told = self.once(self.running()[0], ask("Metadata", "", topics=[{"name": topic}]))
            leaders = {one["partitionIndex"]: one["leaderId"] for one in told["topics"][0]["partitions"]}
            ports = {one["nodeId"]: one["port"] for one in told["brokers"]}
            return self._at(ports.get(leaders.get(partition)))

        return wait_until(f"the leader of {topic}-{partition}", PATIENCE_S, found)

    def ask(self, find: Callable[[], Broker], request: Request, again: frozenset[int] = MOVING) -> Answer:
        answer: Answer = {}

        def is_answered() -> bool:
            nonlocal answer
            answer = self.once(find(), request)
            assert "connection" not in answer, f"{request.api}: {answer}"
            return not again.intersection(error_codes(answer))

        try:
            wait_until(f"an answer to {request.api}", PATIENCE_S, is_answered)
        except TimeoutError as error:
            error.add_note(f"the last one was {answer}")
            raise
        return answer

    def must(self, find: Callable[[], Broker], request: Request) -> Answer:
        answer = self.ask(find, request, MOVING | {CONCURRENT_TRANSACTIONS})
        assert not any(error_codes(answer)), f"{request.api}: {answer}"
        return answer

    def ends(self, topic: str, partition: int = 0) -> tuple[int, int]:
        """The last stable offset and the high watermark."""
        requests = stable_offset("", topic, partition=partition), offsets_at("", topic, -1, partition=partition)
        answers = [self.must(lambda: self.leader(topic, partition), one) for one in requests]
        return tuple(one["topics"][0]["partitions"][0]["offset"] for one in answers)

    def producers(self, topic: str, partition: int = 0) -> list[Answer]:
        request = ask("DescribeProducers", "", topics=[{"name": topic, "partitionIndexes": [partition]}])
        answer = self.must(lambda: self.leader(topic, partition), request)
        return answer["topics"][0]["partitions"][0]["activeProducers"]

    def offset(self, group: str, topic: str) -> int | None:
        """What the group has committed for partition 0; None while a transaction has another offset pending."""
        answer = self.ask(lambda: self.coordinator(group, GROUP), stable_commit("", group, topic, 0))
        if UNSTABLE_OFFSET_COMMIT in error_codes(answer):
            return None
        assert not any(error_codes(answer)), answer
        return answer["groups"][0]["topics"][0]["partitions"][0]["committedOffset"]

    def committed(self, topic: str, partition: int = 0, start: int = OFFSET_BEGINNING) -> list[bytes]:
        """The values that a new reader of committed records gets from librdkafka."""
        settings = {"isolation_level": "read_committed", "fetch_wait_max_ms": 10}
        bootstrap = self.leader(topic, partition).bootstrap
        return [one.value() for one in messages(bootstrap, [TopicPartition(topic, partition, start)], **settings)]

    def wait_decided(self, topic: str, partitions: int) -> None:
        """Waits until no transaction is open in the topic."""
        deadline = Deadline(PATIENCE_S)
        for partition in range(partitions):
            is_decided = lambda partition=partition: len(set(self.ends(topic, partition))) == 1
            wait_until(f"the end of all transactions in {topic}-{partition}", deadline.remaining(), is_decided)

    def _at(self, port: int | None) -> Broker | None:
        return next((one for one in self.running() if one.port == port), None)


class ByHand:
    """Every call must succeed. `writer` makes requests with the present id and epoch for those that need not."""

    def __init__(self, brokers: Brokers, dialect: Dialect, name: str, timeout_ms: int = LONG_MS):
        self.brokers, self.name, self.protocol = brokers, name, dialect.protocol
        self.writer = Writer(dialect, name)
        self._sequences: dict[tuple[str, int], int] = {}
        self._take(self._must(self.writer.try_init("", timeout_ms)))

    def coordinator(self) -> Broker:
        return self.brokers.coordinator(self.name)

    def add(self, topic: str, partition: int = 0) -> None:
        self._must(self.writer.add("", topic, partition))

    def write(self, topic: str, *values: bytes | None, partition: int = 0, keys: tuple[bytes, ...] = ()) -> int:
        """One batch; returns its first offset."""
        if self.protocol == 1:
            self.add(topic, partition)
        sequence = self._sequences.get((topic, partition), 0)
        request = self.writer.produce(
            "", topic, sequence, partition, values=values, keys=keys, first_timestamp=now_ms()
        )
        answer = self.brokers.must(lambda: self.brokers.leader(topic, partition), request)
        self._sequences[topic, partition] = sequence + len(values)
        return answer["responses"][0]["partitionResponses"][0]["baseOffset"]

    def send_offset(self, group: str, topic: str, offset: int) -> None:
        find = lambda: self.brokers.coordinator(group, GROUP)
        # The first question makes the topic of offsets.
        find()
        if self.protocol == 1:
            self._must(self.writer.add_group("", group))
        self.brokers.must(find, self.writer.offsets("", group, topic, offset))

    def end(self, commit: bool) -> None:
        """Returns when the decision is stored. The markers may be written later."""
        answer = self._must(self.writer.end("", commit))
        if self.protocol == 2:
            self._take(answer)

    def finish(self, commit: bool) -> None:
        self.end(commit)
        self.wait_for("CompleteCommit" if commit else "CompleteAbort")

    def describe(self) -> Answer:
        return self.brokers.ask(self.coordinator, self.writer.describe(""))["transactionStates"][0]

    def wait_for(self, state: str) -> None:
        wait_until(f"{self.name} to be in {state}", PATIENCE_S, lambda: self.describe()["transactionState"] == state)

    def _must(self, request: Request) -> Answer:
        return self.brokers.must(self.coordinator, request)

    def _take(self, answer: Answer) -> None:
        self.writer = replace(self.writer, producer=answer["producerId"], epoch=answer["producerEpoch"])
        self._sequences.clear()
