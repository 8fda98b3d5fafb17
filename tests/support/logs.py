"""The logs of a broker as ListOffsets and Fetch give them, batch by batch."""

import contextlib
import struct
from collections.abc import Iterable
from typing import NamedTuple

from support import raw, wire
from support.batches import next_offset, split
from support.clusters import partitions_of
from support.codes import MOVING
from support.deadline import PATIENCE_S, Deadline, wait_until
from support.harness import Broker
from support.messages import decode_response, encode_request
from support.reading import assert_same

# The first version of Fetch that gets every batch.
WITH_EMPTY_BATCHES = 12
# ListOffsets v1.
OFFSETS = [["s", ["i", "h", "q", "q"]]]
EARLIEST, LATEST = -2, -1


class Log(NamedTuple):
    start: int
    end: int
    batches: list[bytes]


def segment_bytes(broker: Broker, topic: str) -> int:
    """What has reached the segments of a topic. A file may go while they are counted."""
    size = 0
    with contextlib.suppress(FileNotFoundError):
        for path in broker.data_dir.glob(f"topics/{topic}-*/*.log"):
            size += path.stat().st_size
    return size


def offsets_at(connection: wire.Connection, topic: str, partitions: Iterable[int], time: int) -> dict[int, int]:
    """A partition is left out while the broker is not its leader, or not sure of its high watermark."""
    wanted = wire.array([wire.string(topic) + wire.array(struct.pack(">iq", index, time) for index in partitions)])
    ([(_name, rows)],) = wire.decode(OFFSETS, connection.call(wire.LIST_OFFSETS, 1, struct.pack(">i", -1) + wanted))
    assert all(error in {0, *MOVING} for _index, error, _time, _offset in rows), rows
    return {index: offset for index, error, _time, offset in rows if not error}


def offset_at(connection: wire.Connection, topic: str, partition: int, time: int) -> int | None:
    return offsets_at(connection, topic, [partition], time).get(partition)


def fetch(
    connection: wire.Connection, topic: str, partition: int, offset: int, version: int = raw.FETCH_VERSION
) -> tuple[int, list[bytes]]:
    """The error code and the batches."""
    wanted = {"partition": partition, "fetchOffset": offset, "partitionMaxBytes": 1 << 20}
    body = {"minBytes": 1, "maxBytes": 1 << 20, "topics": [{"topic": topic, "partitions": [wanted]}]}
    answer = connection.exchange(encode_request("Fetch", version, body, wire.CLIENT_ID))
    (found,) = decode_response("Fetch", version, answer)["responses"][0]["partitions"]
    return found["errorCode"], split(found["records"] or b"")


def log_of(brokers: list[Broker], topic: str, partition: int) -> Log:
    """A partition as whichever of the brokers leads it serves it."""

    def read(broker: Broker) -> Log | None:
        with wire.Connection(broker.port, PATIENCE_S) as connection:
            start, end = (offset_at(connection, topic, partition, time) for time in (EARLIEST, LATEST))
            if start is None or end is None:
                return None
            batches, at, deadline = [], start, Deadline(PATIENCE_S)
            while at < end:
                deadline.check(f"offset {at} of {topic} [{partition}]")
                error, found = fetch(connection, topic, partition, at, WITH_EMPTY_BATCHES)
                if error:
                    # Retention may have taken the offset meanwhile.
                    assert error in MOVING or offset_at(connection, topic, partition, EARLIEST) != start, error
                    return None
                batches += found
                at = next_offset(found[-1]) if found else at
            return Log(start, end, batches)

    running = [broker for broker in brokers if broker.process]
    return wait_until(f"a leader of {topic}", PATIENCE_S, lambda: next(filter(None, map(read, running)), None))


def logs_of(brokers: list[Broker], topic: str) -> list[Log]:
    asked = next(broker for broker in brokers if broker.process)
    count = wait_until(f"topic {topic}", PATIENCE_S, lambda: len(partitions_of(asked, topic)))
    return [log_of(brokers, topic, partition) for partition in range(count)]


def assert_equal(restored: list[Log], original: list[Log]) -> None:
    """The same start and end, and each batch byte for byte: its offset is a part of it."""
    assert [log[:2] for log in restored] == [log[:2] for log in original]
    for index, (got, expected) in enumerate(zip(restored, original)):
        assert_same(got.batches, expected.batches, f"partition {index}")
