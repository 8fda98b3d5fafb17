"""Records with a time and a key, and what a share group has stored about those that wait."""

import io
import struct
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple

from queues.sharing import ACCEPT, Member, Queue, has_succeeded, try_fetch
from support.batches import Batch, now_ms
from support.deadline import PATIENCE_S, wait_until, watch

DELAY, ORDER = "chronik.share.delay.ms", "chronik.share.order"
HOUR_MS = 3_600_000
MONTH_MS = 720 * HOUR_MS
LONGEST = 2**63 - 1
ANY_TIME: dict[str, object] = {"message.timestamp.after.max.ms": LONGEST}
SUPPLEMENT = "tag 10001"
RANGE_BYTES, STRETCH_BYTES, LOSSES = 19, 24, struct.Struct(">qq8x")


class Stored(NamedTuple):
    """Of the tagged field that docs/internals/formats/share-group-state.md describes."""

    stretches: int = 0
    waiting: int = 0
    given_up: int = 0
    expired: int = 0
    size: int = 0


def backoff(ms: int) -> dict[str, object]:
    """The settings for one that does not double. Jitter adds up to a fifth."""
    return {"chronik.share.redelivery.backoff.ms": ms, "chronik.share.redelivery.backoff.max.ms": ms}


def jobs(times: Sequence[int], keys: Iterable[bytes | None] = (), size: int = 10) -> Batch:
    """A compressed batch with a record of `size` bytes for each timestamp."""
    # Zeros would compress better than a broker allows.
    values = ((bytes(range(256)) * (size // 256 + 1))[:size],) * len(times)
    return Batch(values, tuple(keys), first_timestamp=times[0], timestamps=tuple(times), compressed=True)


def keyed(*keys: bytes | None, size: int = 10) -> Batch:
    return jobs([now_ms()] * len(keys), keys, size)


def stored(queue: Queue, partition: int = 0) -> Stored:
    topics = [{"topicId": queue.topic_id, "partitions": [{"partition": partition, "leaderEpoch": -1}]}]
    where = lambda: queue.state_coordinator(partition)
    (state,) = queue.ask("ReadShareGroupState", where, groupId=queue.group, topics=topics)["results"][0]["partitions"]
    assert not state["errorCode"], state
    if not (raw := state.get(SUPPLEMENT)):
        return Stored()
    rest = io.BytesIO(raw)
    for _range in range(_uvarint(rest) - 1):
        rest.read(RANGE_BYTES)
        for _tag in range(_uvarint(rest)):
            _uvarint(rest)
            rest.read(_uvarint(rest))
    stretches = _uvarint(rest) - 1
    rest.read(stretches * STRETCH_BYTES)
    # A reader that does not know the tag would take waiting records for finished ones.
    assert not (stretches and state["stateBatches"]), state
    waiting = int.from_bytes(rest.read(16)[:8])
    rest.read((_uvarint(rest) - 1) * STRETCH_BYTES + 1)
    return Stored(stretches, waiting, *LOSSES.unpack(rest.read(LOSSES.size)), len(raw))


def wait_stored(queue: Queue, partition: int = 0, **wanted: int) -> Stored:
    """Waits until these fields have these values."""
    holds = lambda found: found._replace(**wanted) == found
    return watch(f"a state with {wanted}", lambda: stored(queue, partition), holds)


def look(member: Member, waiting: int) -> None:
    """Has the leader look at the records, of which none is due and so many wait."""

    def are_counted() -> bool:
        assert try_fetch(member, 500) == {}
        return stored(member.queue, member.partition).waiting == waiting

    wait_until(f"{waiting} waiting records", PATIENCE_S, are_counted)


def get(member: Member, records: int = 500) -> dict[int, int]:
    """The delivery counts by offset of the first fetch that has records, while leaders may change."""
    counts = wait_until("records", PATIENCE_S, lambda: try_fetch(member, records))
    # Java's client takes what is out of order for gaps, and finishes it.
    assert list(counts) == sorted(counts)
    return counts


def finish(member: Member, count: int) -> list[int]:
    """Accepts records until so many different ones have come. Returns their offsets in the order of arrival.

    A record comes again only if its acknowledgement has failed.
    """
    is_confirmed: dict[int, bool] = {}
    while len(is_confirmed) < count:
        offsets = get(member, min(500, count - len(is_confirmed)))
        assert not any(map(is_confirmed.get, offsets)), f"some of {offsets} were confirmed, and are delivered again"
        is_confirmed |= dict.fromkeys(offsets, False)
        with suppress(OSError):
            code = member.acknowledge(*((offset, offset, ACCEPT) for offset in offsets))
            is_confirmed |= dict.fromkeys(offsets, has_succeeded(code))
    return list(is_confirmed)


def _uvarint(rest: io.BytesIO) -> int:
    (byte,) = rest.read(1)
    return byte if byte < 0x80 else byte & 0x7F | _uvarint(rest) << 7
