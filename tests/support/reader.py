"""A member of a consumer group that reads a `Writer`'s records in the background."""

import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Self

from confluent_kafka import Consumer

from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.producing import UNHEARD


class Reader:
    """While entered, reads the topic from its start. Any error that the library reports fails the test."""

    def __init__(self, cluster: Cluster, topic: str, own: dict[str, str] | None = None):
        config = {"bootstrap.servers": cluster.bootstrap, "group.id": "g", "auto.offset.reset": "earliest"}
        self._config = config | {"logger": UNHEARD, "auto.commit.interval.ms": 200} | (own or {})
        self._topic = topic
        self._seen: set[int] = set()
        self._done = threading.Event()
        self._pool = ThreadPoolExecutor(1)

    def __enter__(self) -> Self:
        self._reading = self._pool.submit(self._read_until_done)
        return self

    def __exit__(self, *_error) -> None:
        self._done.set()
        self._pool.shutdown()
        self._reading.result()

    def wait_for(self, count: int) -> None:
        """Returns once so many different records were read."""
        wait_until(f"{count} records to be read", PATIENCE_S, lambda: len(self._seen) >= count or self._reading.done())

    def _read_until_done(self) -> None:
        consumer = Consumer(self._config)
        try:
            consumer.subscribe([self._topic])
            while not self._done.is_set():
                for message in consumer.consume(1_000, 0.1):
                    assert message.error() is None, message.error()
                    self._seen.add(int(message.value()))
        finally:
            consumer.close()
