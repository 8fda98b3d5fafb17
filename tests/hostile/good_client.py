"""A client that does nothing wrong, and notes how long it waits."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from support import raw, wire
from support.deadline import wait_until
from support.threads import Working

PATIENCE_S = 60.0
PAUSE_S = 0.005
CALLS_AT_LEAST = 30
VALUE = b"a small record of a client that does nothing wrong"


class GoodClient(Working):
    """Pauses, produces a record and fetches it, until it is closed."""

    def __init__(self, connection: wire.Connection, topic: str):
        self._connection, self._topic = connection, topic
        # Seconds from the first byte sent to the last one received.
        self.produces: list[float] = []
        self.fetches: list[float] = []
        super().__init__(self._round)

    def _round(self) -> None:
        time.sleep(PAUSE_S)
        answer = self._call(raw.produce_request(self._topic, 0, raw.record_batch(VALUE)), self.produces)
        error, offset = raw.produce_result(answer)
        assert error == wire.ERROR_NONE
        answer = self._call(raw.fetch_request(self._topic, 0, offset, 1 << 20), self.fetches)
        assert VALUE in answer, "what was acknowledged can not be fetched"

    def _call(self, request: bytes, times: list[float]) -> bytes:
        began = time.monotonic()
        answer = self._connection.exchange(request)
        times.append(time.monotonic() - began)
        return answer


@contextmanager
def good_client(port: int, topic: str) -> Iterator[GoodClient]:
    """A client at work for the length of the block, and until enough can be said of it."""
    with wire.Connection(port, PATIENCE_S) as connection, GoodClient(connection, topic) as client:
        yield client
        wait_until(
            "the good client", PATIENCE_S, lambda: len(client.fetches) >= CALLS_AT_LEAST or not client.is_alive()
        )
    assert not client.is_alive(), "the good client is not answered"


def p99_ms(seconds: list[float]) -> float:
    """What 99 of 100 took at most, in ms."""
    assert len(seconds) >= CALLS_AT_LEAST, f"only {len(seconds)} calls: nothing can be said of them"
    return sorted(seconds)[(len(seconds) - 1) * 99 // 100] * 1_000


def quiet_p99_ms(port: int, topic: str, seconds: float) -> float:
    """The slower of produce and fetch while nobody else does anything, in ms."""
    with good_client(port, topic) as client:
        time.sleep(seconds)
    return max(p99_ms(client.produces), p99_ms(client.fetches))
