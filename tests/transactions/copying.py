"""Load for tests that kill nodes: a steady input, and a librdkafka client that copies it in transactions."""

import itertools
import time
from collections.abc import Callable
from contextlib import closing

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from support.codes import TRANSACTION_EXPIRED, is_moving
from support.deadline import PATIENCE_S, wait_until
from support.reading import offsets_call, without_errors
from support.threads import Working

QUICK = {"reconnect.backoff.max.ms": 200, "log_level": 0}
PAUSE_S, ANSWER_S = 0.04, 5.0
# Every third transaction is aborted on purpose.
ABORTED_EVERY = 3


class Input(Working):
    """Writes `value(0)`, `value(1)` and so on to the partitions in turn, each once."""

    def __init__(self, bootstrap: str, topic: str, partitions: int, value: Callable[[int], bytes]):
        self.written: list[bytes] = []
        self._topic, self._partitions, self._value = topic, partitions, value
        self._producer = Producer(QUICK | {"bootstrap.servers": bootstrap, "enable.idempotence": True})
        super().__init__(self._write)

    def close(self) -> None:
        super().close()
        assert self._producer.flush(PATIENCE_S) == 0
        self.check()

    def _write(self) -> None:
        number = len(self.written)
        self.written.append(self._value(number))
        self._producer.produce(self._topic, self.written[-1], None, number % self._partitions, self._delivered)
        self._producer.poll(0)
        time.sleep(PAUSE_S)

    def _delivered(self, error: KafkaError | None, _message: object) -> None:
        self._error = self._error or (error and KafkaException(error))


class Copier(Working):
    """Copies records to the same partition of another topic. Its name is its group and its transactional id."""

    def __init__(self, bootstrap: str, name: str, source: str, target: str, partitions: int):
        self.copied = 0
        self._copies, self._turns = target, itertools.count(1)
        self._partitions = [TopicPartition(source, one) for one in range(partitions)]
        settings = QUICK | {"bootstrap.servers": bootstrap}
        self._producer = Producer(settings | {"transactional.id": name})
        self._producer.init_transactions(PATIENCE_S)
        reading = {"group.id": name, "enable.auto.commit": False}
        self._consumer = Consumer(settings | reading | {"fetch.wait.max.ms": 20})
        self._rewind()
        super().__init__(self._copy)

    def wait_for(self, count: int) -> None:
        try:
            wait_until(f"{count} copies", PATIENCE_S, lambda: self.check() or self.copied >= count)
        except TimeoutError as error:
            error.add_note(f"there are {self.copied}, and it reads at {self._consumer.position(self._partitions)}")
            raise

    def close(self) -> None:
        with closing(self._consumer):
            super().close()

    def _copy(self) -> None:
        records = without_errors(self._consumer.consume(100, PAUSE_S))
        if not records:
            return
        self._producer.begin_transaction()
        for one in records:
            self._producer.produce(self._copies, one.value(), partition=one.partition())
        ends = {one.partition(): TopicPartition(one.topic(), one.partition(), one.offset() + 1) for one in records}
        try:
            metadata = self._consumer.consumer_group_metadata()
            self._producer.send_offsets_to_transaction(list(ends.values()), metadata, PATIENCE_S)
            if next(self._turns) % ABORTED_EVERY:
                self._producer.commit_transaction(PATIENCE_S)
                self.copied += len(records)
                return
            self._producer.flush(PATIENCE_S)
        except KafkaException as failure:
            error = failure.args[0]
            if not (error.txn_requires_abort() and (is_moving(error.code()) or error.code() in TRANSACTION_EXPIRED)):
                raise
        self._producer.abort_transaction(PATIENCE_S)
        self._rewind()

    def _rewind(self) -> None:
        """Goes on from what the group has committed, so a wrong offset there loses or repeats records."""
        found = offsets_call(lambda: self._consumer.committed(self._partitions, ANSWER_S))
        self._consumer.assign([TopicPartition(one.topic, one.partition, max(one.offset, 0)) for one in found])
