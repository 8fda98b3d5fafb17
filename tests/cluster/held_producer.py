"""An idempotent producer of librdkafka, of which a test holds one thread as a busy machine would.

The threads of librdkafka call its logger themselves. Python's binding puts a queue in between, so this uses the C API.
"""

import ctypes
import threading
from ctypes import c_char_p, c_int, c_size_t, c_void_p

from confluent_kafka import cimpl

from support.deadline import PATIENCE_S, wait_until

LIBRARY = ctypes.CDLL(cimpl.__file__)
LOGGER = ctypes.CFUNCTYPE(None, c_void_p, c_int, c_char_p, c_char_p)
PRODUCER, COPY_VALUE = 0, 2
SETTINGS = {
    "enable.idempotence": "true",
    "enable.sparse.connections": "false",
    "topic.metadata.refresh.interval.ms": "200",
    "linger.ms": "0",
    # The held thread has so long to go on, once the other one has its answer.
    "retry.backoff.ms": "1000",
    "debug": "msg,eos",
}
# What a thread logs of an answer. The batch then no longer counts as in flight, and is not yet back in its queue.
FAILED, DELIVERED = ") encountered error", ") delivered"


class HeldProducer:
    """The first thread whose batch fails stands still until another thread has an answer."""

    def __init__(self, bootstrap: str, topic: str):
        self.lines: list[str] = []
        self.is_held, self.is_overtaken = threading.Event(), threading.Event()
        self._holds = False
        self._logger = LOGGER(self._log)
        conf = _create("conf_new")
        for key, value in (SETTINGS | {"bootstrap.servers": bootstrap}).items():
            assert LIBRARY.rd_kafka_conf_set(conf, key.encode(), value.encode(), None, c_size_t(0)) == 0, key
        LIBRARY.rd_kafka_conf_set_log_cb(conf, self._logger)
        self._client = _create("new", PRODUCER, conf, None, c_size_t(0))
        self._topic = _create("topic_new", self._client, topic.encode(), None)

    def send(self, partition: int, value: bytes) -> None:
        record = (value, c_size_t(len(value)), None, c_size_t(0), None)
        assert LIBRARY.rd_kafka_produce(self._topic, partition, COPY_VALUE, *record) == 0

    def flush(self) -> None:
        assert LIBRARY.rd_kafka_flush(self._client, int(PATIENCE_S * 1000)) == 0, self.lines[-20:]

    def hold_next_failure(self) -> None:
        """Also forgets the log so far."""
        self.lines, self._holds = [], True

    def wait_for_line(self, *parts: str) -> None:
        is_logged = lambda: any(all(part in line for part in parts) for line in self.lines)
        wait_until(f"librdkafka to log {parts}", PATIENCE_S, is_logged)

    def close(self) -> None:
        self.is_overtaken.set()
        LIBRARY.rd_kafka_topic_destroy(self._topic)
        LIBRARY.rd_kafka_destroy(self._client)

    def _log(self, _client: int, _level: int, _facility: bytes, text: bytes) -> None:
        line = text.decode()
        self.lines.append(line)
        if self.is_held.is_set() and (FAILED in line or DELIVERED in line):
            self.is_overtaken.set()
        elif self._holds and FAILED in line:
            self.is_held.set()
            self.is_overtaken.wait(PATIENCE_S)


def _create(name: str, *arguments: object) -> c_void_p:
    function = getattr(LIBRARY, f"rd_kafka_{name}")
    function.restype = c_void_p
    made = c_void_p(function(*arguments))
    assert made, name
    return made
