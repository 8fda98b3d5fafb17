"""Clients of librdkafka that work in their racks beside a test."""

import os
import random
import struct
import time
from collections.abc import Iterable
from contextlib import ExitStack, closing
from functools import partial
from typing import Any, NamedTuple, Self

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

from staging.network import RACKS
from staging.racks import Racks
from support.deadline import PATIENCE_S, wait_until
from support.producing import deliver
from support.reading import Entry, consumer, dotted, without_errors
from support.threads import Working
from support.writer import Writer

RECORD_BYTES = 16_000
SENT_AT = struct.Struct("d")


class Timed(NamedTuple):
    sent_at: float
    took_s: float


class Load:
    """A producer in each rack, and a consumer of each group. Each producer writes to all partitions."""

    def __init__(
        self,
        racks: Racks,
        topic: str,
        partitions: int,
        bytes_per_s: float,
        batch_records: int = 4,
        record_bytes: int = RECORD_BYTES,
        groups: int = 1,
    ):
        self.acked: list[Timed] = []
        self.read: list[Timed] = []
        self.record_bytes, self._groups = record_bytes, groups
        self._racks, self._topic, self._partitions, self._batch_records = racks, topic, partitions, batch_records
        self._interval_s = batch_records * record_bytes / bytes_per_s
        self._filling = os.urandom(record_bytes - SENT_AT.size)
        self._errors: list[KafkaError] = []
        self._producers: list[Producer] = []
        self._batches = 0

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            for number, rack in enumerate(RACKS):
                self._join(stack, rack, [it for it in range(self._partitions) if it * 3 // self._partitions == number])
            self._began = time.monotonic()
            self._sending = stack.enter_context(Working(self._send))
            wait_until("the first records", PATIENCE_S, lambda: self.read or self._errors)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, error_type: object, *_error: object) -> None:
        """Each record must have been acknowledged, and read once by each group."""
        with self._stack:
            self._sending.close()
            if error_type is None:
                assert not any(it.flush(PATIENCE_S) for it in self._producers) and not self._errors, self._errors[:3]
                expected = sorted(it.sent_at for it in self.acked * self._groups)
                wait_until("the last records", PATIENCE_S, lambda: len(self.read) >= len(expected))
                assert sorted(it.sent_at for it in self.read) == expected

    @property
    def acked_bytes(self) -> int:
        return len(self.acked) * self.record_bytes

    def _join(self, stack: ExitStack, rack: str, partitions: list[int]) -> None:
        """Without `az=`: the address tells the rack."""
        config = self._racks.client(rack) | {"client.id": "load"}
        with self._racks.inside(rack):
            batches = {"batch.num.messages": self._batch_records, "linger.ms": 1_000}
            self._producers.append(Producer(config | batches | {"socket.nagle.disable": True}))
            config |= {"client.rack": rack, "enable.partition.eof": False}
            readers = [consumer(self._racks.bootstrap, **config) for _ in range(self._groups)]
        self._producers[-1].list_topics(self._topic, PATIENCE_S)
        for reader in readers:
            stack.enter_context(closing(reader)).assign([TopicPartition(self._topic, it, 0) for it in partitions])
            stack.enter_context(Working(partial(self._read, reader)))

    def _read(self, reader: Consumer) -> None:
        if (message := reader.poll(0.1)) is not None:
            assert not message.error(), message.error()
            self.read.append(_timed(message))

    def _send(self) -> None:
        if time.monotonic() < self._began + self._batches * self._interval_s:
            time.sleep(0.002)
        else:
            turn, rack = divmod(self._batches, len(RACKS))
            for _ in range(self._batch_records):
                value, partition = SENT_AT.pack(time.monotonic()) + self._filling, turn % self._partitions
                self._producers[rack].produce(self._topic, value, partition=partition, on_delivery=self._delivered)
            self._batches += 1
        for producer in self._producers:
            producer.poll(0)

    def _delivered(self, error: KafkaError | None, message: Message) -> None:
        if error:
            self._errors.append(error)
        else:
            self.acked.append(_timed(message))


class RackWriter(Writer):
    """An idempotent producer with records of 2 KiB. Its usual rate makes objects at a linger of 400 ms."""

    def __init__(self, racks: Racks, topic: str, rack: str, rate: int = 500):
        with racks.inside(rack):
            config = racks.client(rack) | {"batch.num.messages": 10_000, "linger.ms": 100}
            super().__init__(racks, topic, rate, 4 * rate, **config)

    def send(self, key: bytes, value: bytes) -> None:
        super().send(key, value * 8)


class RackReader(Working):
    """Keeps all that it is given, from offset 0 on. An offset out of range fails the test."""

    def __init__(self, racks: Racks, topic: str, partitions: int, rack: str, **config: Any):
        self.entries: list[list[Entry]] = [[] for _ in range(partitions)]
        with racks.inside(rack):
            config = racks.client(rack) | {"enable.partition.eof": False, "check.crcs": True} | dotted(config)
            self._consumer = consumer(racks.bootstrap, **config)
        self._consumer.assign([TopicPartition(topic, it, 0) for it in range(partitions)])
        super().__init__(self._read)

    def close(self) -> None:
        with closing(self._consumer):
            super().close()

    def wait_for(self, count: int) -> list[list[Entry]]:
        wait_until(f"{count} records", PATIENCE_S, lambda: self.check() or sum(map(len, self.entries)) >= count)
        return self.entries

    def _read(self) -> None:
        for message in without_errors(self._consumer.consume(1_000, 0.1)):
            self.entries[message.partition()].append(Entry(message.offset(), message.key(), message.value()))


def values(count: int, size: int = 10_000, seed: object = 0) -> list[bytes]:
    """Different ones that do not compress."""
    chance = random.Random(str(seed))
    return [chance.randbytes(size) for _ in range(count)]


def write(config: dict[str, Any], topic: str, sent: Iterable[bytes], partitions: int = 3) -> list[int]:
    """To the partitions in turn, with a new producer. Returns the error codes."""
    producer = Producer({"enable.idempotence": "acks" not in config, "linger.ms": 50} | config)
    producer.list_topics(topic, PATIENCE_S)
    return deliver(producer, topic, ({"value": it, "partition": n % partitions} for n, it in enumerate(sent)))


def read(racks: Racks, topic: str, rack: str, count: int, partitions: int = 3, **config: Any) -> list[bytes]:
    """The values in the order of `write`."""
    with RackReader(racks, topic, partitions, rack, **config) as reader:
        entries = reader.wait_for(count)
    places = ((it.offset, number, it.value) for number, partition in enumerate(entries) for it in partition)
    return [value for *_place, value in sorted(places)]


def percentile_ms(times: Iterable[Timed], since: float, until: float, share: float = 0.99) -> float:
    """Of the records that were sent in this time."""
    took = sorted(it.took_s for it in times if since <= it.sent_at < until)
    return 1_000 * took[round(share * (len(took) - 1))]


def _timed(message: Message) -> Timed:
    (sent_at,) = SENT_AT.unpack_from(message.value())
    return Timed(sent_at, time.monotonic() - sent_at)
