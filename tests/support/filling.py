"""Large batches written by hand: more bytes than a client library would send in the time of a test."""

import os
import struct
from collections.abc import Iterable

from support import raw, wire
from support.batches import next_offset, split
from support.deadline import PATIENCE_S
from support.harness import Broker

# Fetch v4.
FETCHED = ["i", ["s", ["i", "h", "q", "q", ["q", "q"], "B"]]]


def fill(broker: Broker, topic: str, partitions: Iterable[int], batches: int, batch_bytes: int) -> None:
    """So many batches of one record in each partition, which the broker must lead."""
    batch = raw.record_batch(os.urandom(batch_bytes))
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        for partition in list(partitions) * batches:
            assert raw.produce(connection, topic, partition, batch) == wire.ERROR_NONE


def fetch_request(topic: str, offsets: dict[int, int], max_bytes: int) -> bytes:
    """A framed Fetch of several partitions, with Kafka's default limit for each."""
    wanted = wire.array(struct.pack(">iqi", partition, offset, 1 << 20) for partition, offset in offsets.items())
    body = struct.pack(">iiiib", -1, 0, 1, max_bytes, 0) + wire.array([wire.string(topic) + wanted])
    return wire.request(wire.FETCH, raw.FETCH_VERSION, 1, body)


def fetch_on(connection: wire.Connection, topic: str, offsets: dict[int, int], max_bytes: int) -> int:
    """Moves the offsets past what one Fetch brings, and returns its bytes. As in clients, served partitions go last."""
    _throttle, ((_topic, parts),) = wire.decode(FETCHED, connection.exchange(fetch_request(topic, offsets, max_bytes)))
    fetched = 0
    for partition, error, _end, _stable, _aborted, records in parts:
        assert error == wire.ERROR_NONE, (partition, error)
        if batches := split(records or b""):
            del offsets[partition]
            offsets[partition] = next_offset(batches[-1])
            fetched += sum(map(len, batches))
    return fetched
