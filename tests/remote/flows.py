"""Numbered records that cost little to make and to check: each value is a stretch of the same random bytes."""

import random
from collections.abc import Callable, Iterator, Sequence

from confluent_kafka import KafkaException, Producer, TopicPartition

from support.deadline import PATIENCE_S, Deadline
from support.reading import consumer, dotted

# A prime, so that the values of a partition begin at all places.
PLACES = 1_000_003
POOL = random.Random(1).randbytes(2 * PLACES)


class Flow:
    """One idempotent producer, which tries each record until it is stored. So a record's number is its offset."""

    def __init__(self, bootstrap: str, topic: str, partitions: int = 1, record_bytes: int = 10_000, **config: object):
        self.bootstrap, self.topic, self.record_bytes = bootstrap, topic, record_bytes
        self.sent, self.acked = [0] * partitions, [0] * partitions
        self.failures: list[str] = []
        base = {"bootstrap.servers": bootstrap, "enable.idempotence": True, "message.timeout.ms": 0, "log_level": 2}
        base |= {"queue.buffering.max.kbytes": 16_384, "reconnect.backoff.max.ms": 500, "retry.backoff.max.ms": 300}
        self.producer = Producer(base | dotted(config))

    @property
    def acked_bytes(self) -> int:
        return sum(self.acked) * self.record_bytes

    def write(self, size: int) -> None:
        """So many more bytes, acknowledged."""
        self.write_until(self.acked_bytes + size)

    def write_until(self, size: int, is_over: Callable[[], object] = lambda: False) -> None:
        """Returns when so many bytes are acknowledged in all, or `is_over` says so. It sends no more than those."""
        deadline, count = Deadline(PATIENCE_S), sum(self.sent)
        while (before := self.acked_bytes) < size and not is_over():
            while count * self.record_bytes < size and self._send(count % len(self.sent)):
                count += 1
            self.producer.poll(0.1)
            assert not self.failures, self.failures[:3]
            deadline = Deadline(PATIENCE_S) if self.acked_bytes > before else deadline
            deadline.check(f"an acknowledgement behind {self.acked}")

    def flush(self) -> None:
        """All that was sent is acknowledged."""
        self.write_until(sum(self.sent) * self.record_bytes)

    def check(self, starts: Sequence[int] | None = None, **config: object) -> None:
        """Every acknowledged record from these offsets on is there once, in order, with its bytes."""
        for _progress in self.read(starts, **config):
            pass

    def read(self, starts: Sequence[int] | None = None, **config: object) -> Iterator[list[int]]:
        """As `check`, and tells the next offsets now and then."""
        ends, places = list(self.acked), list(starts or [0] * len(self.acked))
        quick = {"fetch_queue_backoff_ms": 5, "fetch_wait_max_ms": 100, "reconnect_backoff_max_ms": 500}
        reader = consumer(self.bootstrap, **{"enable_partition_eof": False} | quick | config)
        try:
            reader.assign([TopicPartition(self.topic, *place) for place in enumerate(places)])
            deadline = Deadline(PATIENCE_S)
            while any(place < end for place, end in zip(places, ends)):
                deadline.check(f"records behind {places[:10]} of {ends[:10]}")
                messages = reader.consume(max(1, (4 << 20) // self.record_bytes), 0.05)
                for message in messages:
                    if message.error():
                        raise KafkaException(message.error())
                    self.assert_is(message, places[message.partition()])
                    places[message.partition()] += 1
                yield places
                deadline = Deadline(PATIENCE_S) if messages else deadline
        finally:
            reader.close()

    def assert_is(self, message, number: int) -> None:
        """The message is the record with this number in its partition."""
        partition, value = message.partition(), message.value()
        found = (message.offset(), message.key(), len(value), POOL.startswith(value, _place(partition, number)))
        assert found == (number, b"%d" % number, self.record_bytes, True), f"record {number} of {partition}: {found}"

    def _send(self, partition: int) -> bool:
        number = self.sent[partition]
        place = _place(partition, number)
        try:
            value = POOL[place : place + self.record_bytes]
            self.producer.produce(self.topic, value, b"%d" % number, partition, on_delivery=self._delivered)
        except BufferError:
            return False
        self.sent[partition] += 1
        return True

    def _delivered(self, error, message) -> None:
        # The answer to a repeated batch may lack its offset.
        if error or message.offset() not in (int(message.key()), None):
            self.failures.append(f"record {message.key()} of {message.partition()}: {error or message.offset()}")
        self.acked[message.partition()] += 1


def _place(partition: int, number: int) -> int:
    return (number * 7_919 + partition * 104_729) % PLACES
